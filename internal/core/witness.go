package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/quorum"
)

// A witness votes and stores entries like any member, and has no state. So it can forget an entry only if enough data members
// have it, and it can give no member a snapshot. docs/internals/witness.md has the rules, by these numbers.

// IsWitness reports whether this node is a witness.
func (c *State) IsWitness() bool { return c.learned.IsWitness }

// IsWitness reports whether the follower is a witness.
func (p *Progress) IsWitness() bool { return p.isWitness }

// checkOwnKind stops a node that a configuration takes for a witness although it is none, or the other way round.
func (c *Core) checkOwnKind(next proto.Configuration) {
	isNamed := next.Origins[c.settings.ID].Incarnation == c.settings.Incarnation && c.settings.Incarnation > 0
	if isNamed && next.HasState(c.settings.ID) == c.IsWitness() {
		_ = c.Fail(fmt.Errorf("%w of node %q: entry %d and Config.Witness disagree on whether it is a witness: remove it, "+proto.DiscardData+", and add it again",
			proto.ErrConfig, c.settings.ID, next.Index))
	}
}

// CheckWitnesses returns an error if a change to next breaks rule 1, or has a witness replace a member. The witness of the
// configuration in force still counts, because the change may be lost.
func (c *State) CheckWitnesses(next proto.Configuration) error {
	first := cmp.Or(c.configuration.Witness(), next.Witness())
	if i := slices.IndexFunc(next.Members, func(m proto.Member) bool { return m.Witness && m.ID != first }); i >= 0 {
		return fmt.Errorf("%w: %s and %s are witnesses, and a cluster has at most one: remove the old one first", proto.ErrInvalidChange, first, next.Members[i].ID)
	}
	if old := next.Intents[next.Witness()].Replaces; old != "" { // the caller may not know which kind of member will answer
		return fmt.Errorf("%w: %s is a witness, and cannot replace %s, which would lose a copy of the state: add the one, and then remove the other",
			proto.ErrInvalidChange, first, old)
	}
	if len(next.DataVoters()) == 0 {
		return fmt.Errorf("%w: it would leave no voter but the witness %s", proto.ErrInvalidChange, first)
	}
	return nil
}

// dataQuorumValue returns the largest value that a data quorum of the voters of a configuration has reached. That is so many data
// voters that each majority has one of them: half of all voters, rounded up. So the failures that a cluster can bear leave a data quorum.
func dataQuorumValue(c proto.Configuration, of func(proto.NodeID) proto.Index) proto.Index {
	values := make([]proto.Index, 0, 8)
	for _, id := range c.Incoming {
		if c.HasState(id) {
			values = append(values, of(id))
		}
	}
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	spared := len(c.Incoming) - quorum.Majority(len(c.Incoming))
	return values[max(0, len(values)-1-spared)]
}

// HasDataQuorum reports whether a data quorum of the voters of a configuration meets a condition.
func HasDataQuorum(c proto.Configuration, meets func(proto.NodeID) bool) bool {
	return dataQuorumValue(c, func(id proto.NodeID) proto.Index { return proto.Index(proto.BoolToUint(meets(id))) }) == 1
}

// heldIn returns the last committed entry that a data quorum of the voters of a configuration has.
func (c *State) heldIn(voters proto.Configuration) proto.Index {
	return min(c.commitIndex, dataQuorumValue(voters, func(id proto.NodeID) proto.Index {
		switch p := c.Peer(id); {
		case id == c.settings.ID:
			return c.log.Durable()
		case p == nil || p.removed || p.otherIncarnation:
			return 0
		default:
			return p.match
		}
	}))
}

// Floor returns up to which entry a leader may let the witness compact its log, or 0 (rule 3). Amid a change the data quorum of
// the other voters may lack that entry.
func (c *State) Floor() proto.Index {
	if c.role != proto.Leader || !c.IsConfigurationFinal() || !c.CommittedInTerm() {
		return 0
	}
	return c.heldIn(c.configuration)
}

// AwaitsDataQuorum reports whether a change to next must wait, because its data quorum lacks committed entries (rule 7). The witness
// may have forgotten them, and a lost member of the old data quorum may have been the last one with them.
func (c *State) AwaitsDataQuorum(next proto.Configuration) bool {
	hasWitness := c.configuration.Witness() != "" || next.Witness() != ""
	return hasWitness && !slices.Equal(c.configuration.Incoming, next.Incoming) && c.heldIn(next) < c.commitIndex
}

// NoteFloor lets a witness follow a mark in its log, whether that is committed or not. The log is the leader's up to the mark, and
// the floor was committed before it was appended. A full witness could otherwise not take the entries that commit the mark.
func (c *Core) NoteFloor(entry proto.LogEntry) {
	if c.IsWitness() {
		c.floor = max(c.floor, proto.FloorIn(entry))
		c.commitTo(c.floor)
	}
}

// mayCompactUpTo returns up to which entry this node may compact its log, if a snapshot or the floor covers that.
func (c *Core) mayCompactUpTo() proto.Index {
	if c.IsWitness() {
		return min(c.floor, c.log.Durable())
	}
	return c.log.Last()
}

// needsStub reports whether a follower is a witness that lacks committed entries which are not in memory. It would only forget them.
func (c *State) needsStub(p *Progress) bool {
	return p.isWitness && !p.probing && p.next <= c.commitIndex && !c.log.IsCached(p.next)
}

// sendStub sends a witness the stub of the last committed entry (rule 5). That needs no floor: if the witness lacks the entry, a majority of
// data voters has committed it. And if it has the entry, its log stays.
func (c *Core) sendStub(now time.Duration, p *Progress) {
	if now < p.stubAt || now >= p.contact+c.settings.ElectionTimeout {
		return
	}
	term, _ := c.log.Term(c.commitIndex)
	at := c.ConfigurationAt(c.commitIndex)
	data := proto.EncodeStub(proto.ConfigurationEntry{Index: at.Index, Data: at.Data})
	p.stubAt = now + c.ackTimeout(p, len(data))
	c.Info("send stub", p.id, "it is a witness, and needs entry %d: it continues after entry %d", p.next, c.commitIndex)
	c.sendWithin(p.stubAt-now, p.id, &proto.InstallSnapshot{
		Header: c.Header(p.id, p.incarnation), Term: c.currentTerm, LastIndex: c.commitIndex, LastTerm: term, Size: uint64(len(data)), Data: data,
	})
}

// handleStub installs a stub. It needs no file, because one write stores the configuration and replaces the log.
func (c *Core) handleStub(now time.Duration, e proto.SnapshotChunk) {
	stub, err := proto.DecodeStub(e.Request)
	if err == nil && !c.IsWitness() {
		err = fmt.Errorf("%w: %s is no witness, and a stub has no state for it", proto.ErrInvalidMessage, c.settings.ID)
	}
	if err == nil {
		err = c.Install(now, stub)
	}
	if err != nil {
		c.replyError(e.Respond, err)
		return
	}
	c.replySnapshot(e, e.Request.Size, stub.Index)
}

func (c *Core) handleStubResponse(now time.Duration, response *proto.SnapshotResponse, e *ResponseReceived) {
	switch p := c.Peer(e.From); {
	case p == nil || e.Term != c.currentTerm:
	case response == nil:
		p.lastError, p.stubAt = proto.ErrorText(e.Err), now+c.settings.HeartbeatInterval
	case response.Term == c.currentTerm:
		p.contact, p.lastError, p.stuck, p.retryAt, p.stubAt = now, "", "", now, 0
		c.acknowledged(now, p, response.Match)
	}
}

// campaignAsWitness ends the wait of a witness that has refused a candidate for its log (rule 2). It may be the only member that
// is left with the newest entries.
func (c *Core) campaignAsWitness(now time.Duration) {
	if c.IsWitness() && c.MayLead() && c.role != proto.Candidate && c.obstacle() == "" {
		c.timer.gaveWayIn = c.currentTerm // the candidate has had its turn
		c.startPreElection(now)
	}
}
