package core

import (
	"fmt"

	proto "github.com/raft/raft/internal/proto"
)

// CheckInvariants makes each driver that is created from then on check its invariants after every step.
// Tests set it. In programs it stays false.
var CheckInvariants bool

// CheckInvariants panics if the node is in a state that no correct node can reach.
func (c *State) CheckInvariants() {
	must := func(ok bool, format string, args ...any) {
		if !ok {
			panic(fmt.Sprintf("raft: invariant broken on %s in term %d: ", c.settings.ID, c.currentTerm) + fmt.Sprintf(format, args...))
		}
	}
	last := c.log.Last()
	must(c.commitIndex <= last, "commit index %d is beyond the last entry %d", c.commitIndex, last)
	must(c.log.Durable() <= c.log.Submitted() && c.log.Writing() <= c.log.Submitted() && c.log.Submitted() <= last,
		"durable %d, writing %d <= handed %d <= last %d", c.log.Durable(), c.log.Writing(), c.log.Submitted(), last)
	must(c.durableChange <= c.writingChange && c.writingChange <= c.lastChange, "changes durable %d <= writing %d <= remembered %d",
		c.durableChange, c.writingChange, c.lastChange)
	must(c.log.LastTerm() <= c.currentTerm, "last entry is of the later term %d", c.log.LastTerm())
	must(!c.IsInstalling() || c.role == proto.Follower, "%s while a snapshot replaces the log", c.role)
	must(c.deferred == nil || c.deferred.Index > c.commitIndex && c.role != proto.Leader && c.role != proto.Candidate, "%s defers a snapshot at commit index %d", c.role, c.commitIndex)
	must(c.commitIndex >= c.log.Compacted().Index, "commit index %d is before the compacted entry %d", c.commitIndex, c.log.Compacted().Index)
	c.log.CheckInvariants(must)
	must((c.role == proto.Leader) == (c.leader == c.settings.ID), "role %s with leader %q", c.role, c.leader)
	must(c.role != proto.Leader || c.votedFor == c.settings.ID, "leads, having voted for %q", c.votedFor)
	must(c.role == proto.Leader || len(c.peers) == 0 && c.round == 0 && c.handover == nil, "%s keeps what only a leader knows", c.role)
	for _, p := range c.peers {
		must(p.match < p.next && p.match <= last && p.next <= last+1, "peer %s: match %d < next %d, last %d", p.id, p.match, p.next, last)
		if p.removed == c.isMember(p.id, nil) || !p.removed && c.CheckAnswer(p.id, p.incarnation) != nil { // ReceiveResponse relies on both
			must(false, "peer %s: removed %v, incarnation %016x, in configuration %s", p.id, p.removed, p.incarnation, c.configuration)
		}
		bytes := 0
		for _, f := range p.inflight {
			bytes += f.bytes
		}
		must(p.bytes == bytes, "peer %s: %d bytes under way, not %d", p.id, p.bytes, bytes)
	}
}

// Summary is the part of the state that CheckStep compares before and after a step.
type Summary struct {
	term     proto.Term
	votedFor proto.NodeID
	role     proto.Role
	commit   proto.EntryID // the last entry known to be committed
	last     proto.EntryID // the last entry of the log
	hasAsked bool          // a successor may be campaigning
}

func (c *State) Summary() Summary {
	term, _ := c.log.Term(c.commitIndex)
	return Summary{c.currentTerm, c.votedFor, c.role, proto.EntryID{Index: c.commitIndex, Term: term},
		proto.EntryID{Index: c.log.Last(), Term: c.log.LastTerm()}, c.HasAskedSuccessor()}
}

// CheckStep panics if a step has changed the state in a way that is never correct.
func CheckStep(before Summary, after *Core) {
	must := func(ok bool, format string, args ...any) {
		if !ok {
			panic(fmt.Sprintf("raft: step broke an invariant on %s: ", after.settings.ID) + fmt.Sprintf(format, args...))
		}
	}
	must(after.currentTerm >= before.term, "term %d after %d", after.currentTerm, before.term)
	must(after.currentTerm > before.term || before.votedFor == "" || after.votedFor == before.votedFor,
		"vote for %q after one for %q in term %d", after.votedFor, before.votedFor, after.currentTerm)
	must(after.commitIndex >= before.commit.Index, "commit index %d after %d", after.commitIndex, before.commit.Index)
	must(before.commit.Index < after.log.Compacted().Index || after.log.Matches(before.commit.Index, before.commit.Term),
		"committed entry %d of term %d is gone", before.commit.Index, before.commit.Term)
	if before.role == proto.Leader && after.role == proto.Leader { // §3.5, Leader Append-Only
		must(after.currentTerm == before.term, "a leader changed its term from %d to %d", before.term, after.currentTerm)
		must(after.log.Matches(before.last.Index, before.last.Term), "a leader lost entry %d of its log", before.last.Index)
		must(!before.hasAsked || after.configuration.Index <= before.last.Index,
			"a leader entered a configuration after it asked its successor to campaign")
	}
}
