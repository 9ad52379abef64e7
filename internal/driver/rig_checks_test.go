package driver

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// The checks G1 to G8 of internal/test/scenarios. They run on a node after each of its steps, because the other
// nodes were checked after their own.

// inspection is what the last inspection of a node has found.
type inspection struct {
	commitIndex  proto.Index
	reconfigured uint64
	log          raftlog.View
}

func (n *rigNode) inspect() {
	r, c := n.rig, n.driver.core
	if c.Role() == proto.Leader {
		n.checkLeader()
	}
	n.checkLog()
	n.checkCommitted()
	n.checkConfigurations()
	if n.lastInspection != nil {
		r.must(c.Commit() >= n.lastInspection.commitIndex, "G6: commit index of %s", n.id)
	}
	n.lastInspection = &inspection{c.Commit(), c.Reconfigured(), *c.Log()}
}

// must is for the checks after each step, because require is slow even when it passes.
func (r *rig) must(ok bool, format string, args ...any) {
	if !ok {
		require.Failf(r.t, "an invariant is broken", format, args...)
	}
}

// checkLeader is G1, at most one leader per term, and G4, a leader has every
// entry that was committed in an earlier term (§3.6.3).
func (n *rigNode) checkLeader() {
	r, c := n.rig, n.driver.core
	if other, ok := r.leaders[c.Term()]; ok {
		r.must(other == n.id, "G1: two leaders in term %d", c.Term())
		return
	}
	r.leaders[c.Term()] = n.id
	for i, e := range slices.Backward(r.committed) {
		if e.in < c.Term() && proto.Index(i)+1 >= c.Log().Compacted().Index {
			r.must(c.Log().Matches(proto.Index(i)+1, e.term), "G4: leader %s of term %d lacks entry %d@%d, committed in term %d\n%s", n.id,
				c.Term(), i+1, e.term, e.in, r)
			return
		}
	}
}

// checkLog is G2, log matching (§3.5): an index and a term determine the entry
// and the term before it, so by induction everything before it.
func (n *rigNode) checkLog() {
	r, log := n.rig, n.driver.core.Log()
	known := log.Compacted().Index
	if n.lastInspection != nil {
		known = max(known, min(n.lastInspection.log.Last(), log.Last()))
		for known > log.Compacted().Index {
			before, _ := n.lastInspection.log.Term(known)
			if log.Matches(known, before) {
				break
			}
			known--
		}
		if known == log.Last() {
			return
		}
	}
	before, _ := log.Term(known)
	for entry := range r.stored(n.id, known+1).All() {
		p := entryPosition{entry.Index, entry.Term}
		what := content{before, entry.Kind, string(entry.Data)}
		if seen, ok := r.entries[p]; ok {
			r.must(seen == what, "G2: %s has %v at %d@%d, where there was %v", n.id, what, p.index, p.term, seen)
		}
		r.entries[p] = what
		before = entry.Term
	}
}

// checkCommitted is G3: what is committed anywhere never changes.
func (n *rigNode) checkCommitted() {
	r, c := n.rig, n.driver.core
	from := max(1, c.Log().Compacted().Index)
	if n.lastInspection != nil {
		from = max(from, n.lastInspection.commitIndex+1)
	}
	for i := from; i <= c.Commit(); i++ {
		term, _ := c.Log().Term(i)
		if i > proto.Index(len(r.committed)) {
			r.committed = append(r.committed, commitment{term, c.Term()})
		}
		r.must(r.committed[i-1].term == term, "G3: %s commits entry %d of another term\n%s", n.id, i, r)
	}
	if c.Commit() > 0 {
		r.must(c.Log().Matches(c.Commit(), r.committed[c.Commit()-1].term), "G3: %s lost a committed entry", n.id)
	}
}

// checkApplied is G5: state machines are given the same commands in the same
// order, no entry twice and none left out.
func (n *rigNode) checkApplied() {
	r := n.rig
	for i, command := range n.machine.commands {
		if i == len(r.commands) {
			r.commands = append(r.commands, command)
		}
		if r.commands[i] != command {
			r.must(false, "G5: command %d of %s is %q, and was %q", i, n.id, command, r.commands[i])
		}
	}
}

// admitRequest is G8 for requests: nothing leaves that promises what the
// storage does not hold.
func (n *rigNode) admitRequest(request core.Request) {
	r := n.rig
	saved := loaded(n.storage)
	lead := func(term proto.Term) {
		r.must(term == saved.HardState.Term, "G8: %s leads a term that its disk does not know", n.id)
		r.must(n.id == saved.HardState.VotedFor, "G8: %s leads without its own vote on disk", n.id)
		n.used = max(n.used, term)
	}
	switch m := request.Message.(type) {
	case *proto.VoteRequest:
		if m.PreVote {
			return
		}
		lead(m.Term)
		log := raftlog.New(saved)
		r.must(log.Matches(m.LastLogIndex, m.LastLogTerm), "G8: candidate %s speaks of entry %d@%d, which its disk does not have", n.id,
			m.LastLogIndex, m.LastLogTerm)
	case *proto.Heartbeat:
		lead(m.Term)
	case *proto.TimeoutNow:
		lead(m.Term)
	case *proto.AppendEntries:
		lead(m.Term)
		n.checkEntries(m)
	case *proto.InstallSnapshot:
		lead(m.Term)
		n.checkSnapshot(m)
	}
}

// checkEntries requires that entries are the leader's, wherever they come from,
// and that the one before them is.
func (n *rigNode) checkEntries(m *proto.AppendEntries) {
	r, log := n.rig, n.driver.core.Log()
	invalid := proto.CheckRequest(m)
	r.must(invalid == nil, "%s sends invalid entries: %v", n.id, invalid)
	r.must(log.Matches(m.PrevLogIndex, m.PrevLogTerm), "L8: %s sends entries behind %d@%d, which is not in its log", n.id, m.PrevLogIndex,
		m.PrevLogTerm)
	before := m.PrevLogTerm
	for entry := range m.Entries.All() {
		r.must(log.Matches(entry.Index, entry.Term), "L8: %s sends entry %d@%d, which is not in its log", n.id, entry.Index, entry.Term)
		if seen, ok := r.entries[entryPosition{entry.Index, entry.Term}]; ok {
			what := content{before, entry.Kind, string(entry.Data)}
			r.must(seen == what, "G2: %s sends %v at %d@%d, where there was %v", n.id, what, entry.Index, entry.Term, seen)
		}
		before = entry.Term
	}
}

// checkAnswer is G8 for answers.
func (n *rigNode) checkAnswer(to proto.NodeID, response proto.PeerResponse) {
	r := n.rig
	saved := loaded(n.storage)
	var term proto.Term
	switch m := response.(type) {
	case *proto.VoteResponse:
		term = m.Term
		if m.VoteGranted && !m.PreVote {
			n.checkVote(to, m)
		}
	case *proto.HeartbeatResponse:
		term = m.Term
	case *proto.TimeoutNowResponse:
		term = m.Term
	case *proto.AppendResponse:
		term = m.Term
		if m.Success {
			log := raftlog.New(saved)
			have, _ := n.driver.core.Log().Term(m.Match)
			r.must(m.Match < log.Compacted().Index || log.Matches(m.Match, have),
				"G8: %s acknowledges entry %d@%d, which its disk does not have", n.id, m.Match, have)
		}
	case *proto.SnapshotResponse:
		term = m.Term
		log := raftlog.New(saved)
		have, _ := n.driver.core.Log().Term(m.Match)
		r.must(m.Match <= log.Compacted().Index || log.Matches(m.Match, have),
			"G8: %s acknowledges a snapshot up to entry %d@%d, which its disk does not have", n.id, m.Match, have)
	}
	r.must(term <= saved.HardState.Term, "G8: %s answers from a term that its disk does not know", n.id)
	n.used = max(n.used, term)
}

func (n *rigNode) checkVote(to proto.NodeID, m *proto.VoteResponse) {
	r := n.rig
	saved := loaded(n.storage).HardState
	r.must(m.Term == saved.Term, "G8: %s grants a vote in a term that its disk does not know", n.id)
	r.must(to == saved.VotedFor, "G8: %s grants a vote that its disk does not know", n.id)
	if r.votes[m.Term] == nil {
		r.votes[m.Term] = map[proto.NodeID]proto.NodeID{}
	}
	if other, ok := r.votes[m.Term][n.id]; ok {
		r.must(other == to, "G6: %s votes twice in term %d", n.id, m.Term)
	}
	r.votes[m.Term][n.id] = to
}

// requireHealthy requires that the cluster, left alone, ends with one leader,
// serves a fresh write, and has equal members (G10).
func (r *rig) requireHealthy() {
	r.t.Helper()
	serves := func(id proto.NodeID) bool {
		if id == "" {
			return false
		}
		o := r.propose(id, fmt.Sprintf("fresh at %v", r.now))[0]
		r.pass(heartbeatInterval)
		return o.ended && o.err == nil
	}
	r.passUntil(10*electionTimeout, "a leader serves", func() bool { return serves(r.leader()) })
	r.pass(2 * electionTimeout)
	r.requireEqual()
}

// requireEqual requires that all running members have the same log, all of it
// committed and applied.
func (r *rig) requireEqual() {
	r.t.Helper()
	leader := r.core(r.leader())
	require.False(r.t, leader.Configuration().IsJoint(), "a joint phase does not end\n%s", r)
	for _, id := range r.ids {
		if _, member := leader.Configuration().Member(id); !r.up(id) || !member {
			continue
		}
		c := r.core(id)
		require.Equal(r.t, leader.Log().Last(), c.Log().Last(), "last entry of %s\n%s", id, r)
		require.Equal(r.t, leader.Log().LastTerm(), c.Log().LastTerm(), "last term of %s", id)
		require.Equal(r.t, c.Log().Last(), c.Commit(), "commit index of %s\n%s", id, r)
		require.Equal(r.t, c.Commit(), r.nodes[id].driver.View().Applied, "applied index of %s", id)
		require.Equal(r.t, r.commands, r.nodes[id].machine.commands, "commands of %s", id)
	}
}

// checkConfigurations compares a node's configurations with its log (§4.1). Each is in force from its entry on,
// committed or not, and is dropped with that entry. Those before the last committed ones may be forgotten.
func (n *rigNode) checkConfigurations() {
	r, c := n.rig, n.driver.core
	if was := n.lastInspection; was != nil && was.reconfigured == c.Reconfigured() && was.log.Compacted() == c.Log().Compacted() &&
		c.Log().Matches(was.log.Last(), was.log.LastTerm()) {
		for entry := range r.stored(n.id, was.log.Last()+1).All() { // those before are as they were
			r.must(!proto.IsConfiguration(entry.Kind), "M3: %s does not know the configuration of entry %d", n.id, entry.Index)
		}
		if c.Commit() > was.commitIndex {
			r.noteConfigurations(c)
		}
		return
	}
	var want []proto.ConfigurationEntry
	for entry := range r.stored(n.id, c.Log().FirstKept()).All() {
		if proto.IsConfiguration(entry.Kind) {
			want = append(want, proto.ConfigurationEntry{Index: entry.Index, Data: entry.Data})
		}
	}
	have := configurationEntries(c)
	if len(have) > 0 { // those before are forgotten, if they are committed
		first := have[0].Index
		require.True(r.t, first <= c.Commit() || len(want) == 0 || first <= want[0].Index, "M3: the first configuration of %s", n.id)
		want = slices.DeleteFunc(want, func(e proto.ConfigurationEntry) bool { return e.Index < first })
		have = slices.DeleteFunc(have, func(e proto.ConfigurationEntry) bool { return e.Index <= c.Log().Compacted().Index })
	}
	require.True(r.t, slices.EqualFunc(want, have, func(a, b proto.ConfigurationEntry) bool {
		return a.Index == b.Index && string(a.Data) == string(b.Data)
	}),
		"M3: the configurations of %s are those of entries %v, and its log has %v\n%s", n.id, indexes(have), indexes(want), r)
	r.noteConfigurations(c)
}

// noteConfigurations notes those that a node knows to be committed.
func (r *rig) noteConfigurations(c *core.Core) {
	for _, entry := range configurationEntries(c) {
		if entry.Index <= c.Commit() {
			r.noteConfiguration(entry)
		}
	}
}

func indexes(entries []proto.ConfigurationEntry) []proto.Index {
	var list []proto.Index
	for _, entry := range entries {
		list = append(list, entry.Index)
	}
	return list
}

// noteConfiguration requires that all nodes know the same committed configurations.
func (r *rig) noteConfiguration(entry proto.ConfigurationEntry) {
	at := func(e proto.ConfigurationEntry, index proto.Index) int { return cmp.Compare(e.Index, index) }
	i, known := slices.BinarySearchFunc(r.configurations, entry.Index, at)
	if !known {
		r.configurations = slices.Insert(r.configurations, i, entry)
	}
	r.must(bytes.Equal(r.configurations[i].Data, entry.Data), "M3: the configuration of entry %d differs between nodes", entry.Index)
}

// configurationEntries returns the configurations that a core still knows.
func configurationEntries(c *core.Core) (entries []proto.ConfigurationEntry) {
	for one := range c.KnownConfigurations {
		if one.Index > 0 {
			entries = append(entries, proto.ConfigurationEntry{Index: one.Index, Data: one.Data})
		}
	}
	return entries
}

// earlier returns the configurations before the one in force.
func earlier(c *core.Core) []proto.Configuration {
	known := slices.Collect(c.KnownConfigurations)
	return known[:len(known)-1]
}
