package raft

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/quorum"
)

// A leader watches a member for a short while, for a caller that has to decide something about it.

// observationWanted: a caller waits for the leader to find something out about a member.
type observationWanted struct {
	id   NodeID
	goal observationGoal
	done
}

type observationGoal uint8

const (
	diskKnown   observationGoal = iota // the leader knows whether the member counts, and that it still leads
	diskGone                           // the disk that counts has been silent for two election timeouts
	dispensable                        // a majority without it follows this leader, and has the log
)

type observation struct {
	observationWanted
	since time.Duration
	round uint64 // the last round of heartbeats before it began
	last  Index  // of the log when it began
}

func (d *driver) handleObservationWanted(now time.Duration, e observationWanted) {
	switch r := &d.reconfiguration; {
	case d.core.role != Leader:
		d.endWait(e.done, 0, d.notLeader())
	case len(r.observations) == maxEarly:
		d.endWait(e.done, 0, fmt.Errorf("%w: %d others wait for members", ErrChangeInProgress, maxEarly))
	default:
		r.observations = append(r.observations, observation{observationWanted: e, since: now, round: d.core.round, last: d.core.log.last()})
		if e.id == d.core.settings.id {
			d.core.sendHeartbeats(now)
		}
	}
}

// finishObservation ends the wait once the result is known, and reports whether it did.
func (d *driver) finishObservation(now time.Duration, o observation) bool {
	isKnown, err := d.observe(now, o)
	if isKnown {
		d.endWait(o.done, 0, err)
	}
	return isKnown
}

func (d *driver) observe(now time.Duration, o observation) (isKnown bool, err error) {
	c, timeout := d.core, d.core.settings.electionTimeout
	stillLeads := c.confirmedRound() > o.round // otherwise another leader may have changed what the caller has seen
	switch p := c.peer(o.id); {
	case c.configuration.vacancy(o.id).ID != "":
		return true, fmt.Errorf("%w: the disk of %s is being replaced", ErrChangeInProgress, o.id)
	case o.goal == diskKnown && o.id == c.settings.id:
		return stillLeads, nil
	case p == nil || p.removed:
		return true, removedMeanwhile(o.id)
	case o.goal == diskKnown && p.otherDisk:
		return true, d.otherDiskError(p)
	case o.goal == diskKnown:
		isSilent := now >= o.since+timeout && !p.isNewAt(now-timeout, timeout) // the refusals of a new one do not count
		return stillLeads && (p.contact > o.since || isSilent || p.disk == awaitedDisk), nil
	case o.goal == diskGone && p.contact > o.since:
		return true, fmt.Errorf("%w: the disk that the cluster knows of %s still answers", ErrMemberExists, o.id)
	case o.goal == diskGone:
		return now >= o.since+2*timeout, nil
	case c.isDispensable(now, o):
		return true, nil
	case now >= o.since+2*timeout:
		return true, fmt.Errorf("%w: without %s no majority works and has the log up to entry %d", ErrInvalidChange, o.id, o.last)
	default:
		return false, nil
	}
}

// isDispensable reports whether a majority without a member has the log, and has answered heartbeats that
// left after the observation began. If the member votes, those that are learners only for a repair count against
// that majority. Vacancies do not, because one may never be filled. A member without a vote takes nothing more away.
// While the member still votes, no voter that differs may stand in for it: that one may stop at any moment.
func (c *core) isDispensable(now time.Duration, o observation) bool {
	works := c.configuration.isVoter(o.id) && now < c.peer(o.id).contact+c.settings.electionTimeout
	last := max(o.last, c.configuration.index) // a crash must not bring back voters that need the member
	votes, staying := 0, 0
	for _, m := range c.configuration.members {
		votes += int(boolToUint(m.Role == Voter || c.configuration.isVoter(o.id) && c.configuration.seat(m.ID).holdsVote()))
		switch p := c.peer(m.ID); {
		case m.Role != Voter || m.ID == o.id, works && p != nil && c.knownHandicap(p) == handicapDiverged:
		case p == nil && c.log.durable >= last, p != nil && p.answered > o.round && p.match >= last:
			staying++
		}
	}
	return !c.configuration.isJoint() && staying >= quorum.Majority(votes)
}

func removedMeanwhile(id NodeID) error {
	return fmt.Errorf("%w: %q was taken out meanwhile", ErrUnknownMember, id)
}

func (d *driver) otherDiskError(p *progress) error {
	return fmt.Errorf("%w: %s does not count: %s", ErrOtherDisk, p.id, orUnknown(d.lastErrorOf(p)))
}
