package driver

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/driver/catchup"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Status returns the status of the node. applied may be newer than what the driver knows. shortage
// is why a write does not end, if that is known.
func (d *Driver) Status(now time.Duration, applied proto.Index, shortage error) proto.Status {
	defer d.setNow(d.setNow(now))
	t := &d.turn
	s := proto.Status{
		ID: t.ID(), Role: shownRole(t), Term: t.Term(), Leader: t.ServingLeader(), LeaderAddress: t.ServingAddress(),
		CommitIndex: t.Commit(), AppliedIndex: max(applied, t.Applied), DurableIndex: t.Log().Durable(), LastIndex: t.Log().Last(),
		Members:            append([]proto.Member(nil), t.Configuration().Members...),
		ConfigurationIndex: t.Configuration().Index, Joint: t.Configuration().IsJoint(),
		Receiving: t.Incoming().Status(now), Asleep: t.IsAsleep,
		RetainedFrom: t.RetainedFrom(), RetentionLost: d.feed.IsRetentionLost(t),
	}
	if t.Settings().Fingerprint != [16]byte{} {
		s.Fingerprint = fmt.Sprintf("%x", t.Settings().Fingerprint)
	}
	if number := t.ConfigurationAt(t.Commit()).Founding; number != 0 {
		s.Founding = fmt.Sprintf("%016x", number)
	}
	if t.Log().Last() >= t.Log().FirstKept() {
		s.FirstIndex = t.Log().FirstKept()
	}
	for _, p := range t.Followers {
		peer := p.Status(now)
		peer.Trouble, peer.WaitsFor = d.members.TroubleOf(d.memberFacts(), p), catchup.WaitOf(t, p, d.viewOfCatchUp())
		s.Peers = append(s.Peers, peer)
	}
	d.explain(&s, shortage)
	return s
}

// explain says why there is no leader or no progress.
func (d *Driver) explain(s *proto.Status, shortage error) {
	t := &d.turn
	if shortage != nil {
		s.Addf(proto.CauseDiskStalled, "the log waits for a free file descriptor: %v", shortage)
	} else if t.DiskHangs(t.ElectionTimeout()) {
		s.Addf(proto.CauseDiskStalled, "the disk has not answered for %v", t.DiskWait().Round(time.Millisecond))
	}
	if t.Leads() {
		explainLag(t, s)
	} else {
		t.ExplainElection(t.Now, s)
	}
	d.standing.Explain(t, s)
	s.AddReason(proto.CauseMajorityLost, t.Deadlock())
	if s.AppliedIndex < t.Commit() {
		s.Addf(proto.CauseUnapplied, "the state machine has %d committed entries still to apply", t.Commit()-s.AppliedIndex)
	}
	d.lag.Explain(d.lagFacts(), s)
	s.AddReason(proto.CauseDiverged, d.comparison.DescribeOwn(t))
	s.AddReason(proto.CauseCutOff, d.peers.CutOff(t))
	if d.standing.AwaitsPromotion(t) {
		s.Addf(proto.CauseNotVoting, "it is meant to vote, and is not a voter yet")
	}
	d.room.Explain(d.spaceFacts(), s)
	if t.IsInstalling() {
		s.Addf(proto.CauseRestoring, "a snapshot is replacing the log")
	}
	if d.restore.IsChecking() {
		s.Addf(proto.CauseRestoring, "the state machine is checking a backup")
	}
	d.state.Explain(t, s)
	d.witness.Explain(t, s, int64(d.settings.MaxUnappliedBytes), d.room.Refuses())
	d.peers.Explain(t, s)
	d.comparison.Explain(t, s)
}

// explainLag says what a leader's uncommitted entries wait for. The status has the peers already.
func explainLag(t *part.Turn, s *proto.Status) {
	last := t.Log().Last()
	if t.Commit() == last {
		return
	}
	s.Addf(proto.CauseUncommitted, "entries %d to %d wait for %s", t.Commit()+1, last, t.Configuration().DescribeQuorum())
	if t.Log().Durable() < last {
		s.Addf(proto.CauseUncommitted, "this node's disk has them up to %d", t.Log().Durable())
	}
	for i, p := range t.Followers {
		if p.Match() >= last {
			continue
		}
		line := fmt.Sprintf("%s has them up to %d and last answered %v ago", p.ID(), p.Match(), (t.Now - p.Contact()).Round(time.Millisecond))
		if trouble := s.Peers[i].Trouble; trouble != "" {
			line += " (" + trouble + ")"
		}
		s.Addf(proto.CauseUncommitted, "%s", line)
	}
}
