package core

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Requests that a test sends, proposals, and the checks of the rig.

// given is the response to a request, once it has arrived.
type given struct {
	done     bool
	response proto.PeerResponse
	err      error
}

// ask delivers a request as one from another member, and returns the answer,
// which comes once the disk allows it.
func (r *rig) ask(from, to proto.NodeID, request proto.PeerRequest) *given {
	r.fillHeader(from, to, request)
	a := new(given)
	n := r.nodes[to]
	n.advance([]Event{RequestReceived{request, func(response proto.PeerResponse, err error) {
		r.must(!a.done, "a second answer")
		if err == nil {
			n.checkAnswer(from, response)
		}
		*a = given{true, response, err}
	}}}, nil)
	if !n.stalled {
		r.finishWrite(to)
	}
	return a
}

func (r *rig) fillHeader(from, to proto.NodeID, request proto.PeerRequest) {
	h := proto.Header{Fingerprint: r.fingerprint, From: from, To: to}
	if n, ok := r.nodes[from]; ok {
		h.Incarnation = n.incarnation
	}
	given := proto.HeaderOf(request)
	h.Disk, h.Founding = given.Disk, given.Founding
	switch m := request.(type) {
	case *proto.VoteRequest:
		m.Header = h
	case *proto.Heartbeat:
		m.Header, m.LeaderCommit = h, max(m.LeaderCommit, m.Commit, FoundingIndex)
	case *proto.AppendEntries:
		m.Header = h
	case *proto.InstallSnapshot:
		m.Header = h
	case *proto.TimeoutNow:
		m.Header = h
	case *proto.ForwardRequest:
		m.Header = h
	}
}

func (r *rig) askVote(from, to proto.NodeID, request proto.VoteRequest) *proto.VoteResponse {
	return answerOf[*proto.VoteResponse](r, r.ask(from, to, &request))
}

func (r *rig) askHeartbeat(from, to proto.NodeID, request proto.Heartbeat) *proto.HeartbeatResponse {
	return answerOf[*proto.HeartbeatResponse](r, r.ask(from, to, &request))
}

func (r *rig) askAppend(from, to proto.NodeID, request proto.AppendEntries) *proto.AppendResponse {
	return answerOf[*proto.AppendResponse](r, r.ask(from, to, &request))
}

func answerOf[R any](r *rig, a *given) R {
	require.True(r.t, a.done, "no answer")
	require.NoError(r.t, a.err)
	response, ok := a.response.(R)
	require.True(r.t, ok, "answer is a %T", a.response)
	return response
}

// acknowledge answers a leader's AppendEntries for a puppet: its log matches up
// to an index.
func (r *rig) acknowledge(leader, follower proto.NodeID, match proto.Index) {
	term := r.core(leader).currentTerm
	r.do(leader, appendAnswered(follower, term, &proto.AppendResponse{Term: term, Success: true, Match: match, Incarnation: r.nodes[follower].incarnation}))
}

// reject answers a leader's AppendEntries for a puppet: entry prev is not in
// its log, which may agree up to an index.
func (r *rig) reject(leader, follower proto.NodeID, prev, index proto.Index, term proto.Term) {
	current := r.core(leader).currentTerm
	r.do(leader, appendAnswered(follower, current, &proto.AppendResponse{
		Term: current, PrevLogIndex: prev, ConflictIndex: index, ConflictTerm: term, Incarnation: r.nodes[follower].incarnation,
	}))
}

// outcome is what a proposer learns.
type outcome struct {
	ended  bool
	result proto.Result
	err    error
}

// propose proposes commands at a node, in one batch.
func (r *rig) propose(id proto.NodeID, commands ...string) []*outcome {
	b := new(CommandBatch)
	var outcomes []*outcome
	for _, command := range commands {
		o := new(outcome)
		outcomes = append(outcomes, o)
		b.Body = proto.AppendEntry(b.Body, proto.EntryCommand, []byte(command))
		b.Proposals = append(b.Proposals, Proposal{End: len(b.Body), Caller: callerFunc(func(result proto.Result, err error) {
			require.False(r.t, o.ended, "a second outcome")
			*o = outcome{true, result, err}
			if r.ended != nil {
				r.ended(id, command, o)
			}
		})})
	}
	r.nodes[id].advance(nil, []*CommandBatch{b})
	return outcomes
}

// Inspection.

// terms returns the terms of a node's log, as startAt takes them.
func (r *rig) terms(id proto.NodeID) string {
	log := &r.core(id).log
	var words []string
	for i := log.firstKept(); i <= log.last(); i++ {
		words = append(words, fmt.Sprint(log.terms.Term(i)))
	}
	return strings.Join(words, " ")
}

// stored returns the entries of a node's log from one on, from memory and
// storage.
func (r *rig) stored(id proto.NodeID, first proto.Index) proto.Entries {
	n, log := r.nodes[id], &r.core(id).log
	from := log.cachedFrom()
	if first >= from {
		return log.from(first, math.MaxInt)
	}
	entries, err := n.storage.Entries(first, from-1, math.MaxInt)
	require.NoError(r.t, err)
	return proto.EntriesOfRuns(append(slices.Clip(proto.RunsOf(entries)), log.runs...))
}

func termsOf(entries proto.Entries) string {
	var words []string
	for entry := range entries.All() {
		words = append(words, fmt.Sprint(entry.Term))
	}
	return strings.Join(words, " ")
}

// saved returns the terms of the log that a node's storage holds.
func (r *rig) saved(id proto.NodeID) string { return termsOf(kept(r.nodes[id].storage)) }

func loaded(s store.Storage) proto.StorageState {
	state, err := s.Load()
	if err != nil {
		panic(err)
	}
	return state
}

// kept returns all entries that a storage keeps.
func kept(s store.Storage) proto.Entries {
	state := loaded(s)
	var all proto.Entries
	for next := state.Compacted.Index + 1; next <= state.Last; next = proto.LastIndex(all) + 1 {
		entries, err := s.Entries(next, state.Last, math.MaxInt)
		if err != nil {
			panic(err)
		}
		all = proto.EntriesOfRuns(append(proto.RunsOf(all), proto.RunsOf(entries)...))
	}
	return all
}

func (r *rig) hardState(id proto.NodeID) proto.HardState {
	return loaded(r.nodes[id].storage).HardState
}

func (r *rig) reason(id proto.NodeID) string { return r.nodes[id].driver.status(r.now).Reason }

// logged reports whether a node has logged an action.
func (r *rig) told(id proto.NodeID, action string) bool {
	return slices.ContainsFunc(r.nodes[id].notes, func(n LogLine) bool { return n.Action == action })
}

func (r *rig) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "at %v:", r.now)
	for _, id := range r.ids {
		if !r.up(id) {
			fmt.Fprintf(&b, "\n  %s: down (%v)", id, r.nodes[id].failure)
			continue
		}
		c := r.core(id)
		fmt.Fprintf(&b, "\n  %s: %s in term %d of %q, log up to %d@%d, durable %d, commit %d, %d peers: %s",
			id, c.role, c.currentTerm, c.leader, c.log.last(), c.log.lastTerm(), c.log.durable, c.commitIndex, len(c.peers), r.reason(id))
	}
	return b.String()
}

// The checks G1 to G8 of internal/test/scenarios.md. They run on a node after each of its steps, because the other
// nodes were checked after their own.

// seen is what the last inspection of a node has found.
type seen struct {
	commitIndex  proto.Index
	reconfigured uint64
	log          raftLog
}

func (n *rigNode) inspect() {
	r, c := n.rig, n.driver.core
	if c.role == proto.Leader {
		n.checkLeader()
	}
	n.checkLog()
	n.checkCommitted()
	n.checkConfigurations()
	if n.was != nil {
		r.must(c.commitIndex >= n.was.commitIndex, "G6: commit index of %s", n.id)
	}
	n.was = &seen{c.commitIndex, c.reconfigured, c.log.clone()}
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
	if other, ok := r.leaders[c.currentTerm]; ok {
		r.must(other == n.id, "G1: two leaders in term %d", c.currentTerm)
		return
	}
	r.leaders[c.currentTerm] = n.id
	for i := len(r.committed) - 1; i >= 0; i-- {
		if e := r.committed[i]; e.in < c.currentTerm && proto.Index(i)+1 >= c.log.compacted.Index {
			r.must(c.log.matches(proto.Index(i)+1, e.term), "G4: leader %s of term %d lacks entry %d@%d, committed in term %d\n%s", n.id, c.currentTerm, i+1, e.term, e.in, r)
			return
		}
	}
}

// checkLog is G2, log matching (§3.5): an index and a term determine the entry
// and the term before it, so by induction everything before it.
func (n *rigNode) checkLog() {
	r, log := n.rig, &n.driver.core.log
	known := log.compacted.Index
	if n.was != nil {
		known = max(known, min(n.was.log.last(), log.last()))
		for known > log.compacted.Index {
			before, _ := n.was.log.term(known)
			if log.matches(known, before) {
				break
			}
			known--
		}
		if known == log.last() {
			return
		}
	}
	before, _ := log.term(known)
	for entry := range r.stored(n.id, known+1).All() {
		p := place{entry.Index, entry.Term}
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
	from := max(1, c.log.compacted.Index)
	if n.was != nil {
		from = max(from, n.was.commitIndex+1)
	}
	for i := from; i <= c.commitIndex; i++ {
		term, _ := c.log.term(i)
		if i > proto.Index(len(r.committed)) {
			r.committed = append(r.committed, commitment{term, c.currentTerm})
		}
		r.must(r.committed[i-1].term == term, "G3: %s commits entry %d of another term\n%s", n.id, i, r)
	}
	if c.commitIndex > 0 {
		r.must(c.log.matches(c.commitIndex, r.committed[c.commitIndex-1].term), "G3: %s lost a committed entry", n.id)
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

// checkRequest is G8 for requests: nothing leaves that promises what the
// storage does not hold.
func (n *rigNode) checkRequest(request Request) {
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
		log := newLog(saved)
		r.must(log.matches(m.LastLogIndex, m.LastLogTerm), "G8: candidate %s speaks of entry %d@%d, which its disk does not have", n.id, m.LastLogIndex, m.LastLogTerm)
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
	r, log := n.rig, &n.driver.core.log
	invalid := proto.CheckRequest(m)
	r.must(invalid == nil, "%s sends invalid entries: %v", n.id, invalid)
	r.must(log.matches(m.PrevLogIndex, m.PrevLogTerm), "L8: %s sends entries behind %d@%d, which is not in its log", n.id, m.PrevLogIndex, m.PrevLogTerm)
	before := m.PrevLogTerm
	for entry := range m.Entries.All() {
		r.must(log.matches(entry.Index, entry.Term), "L8: %s sends entry %d@%d, which is not in its log", n.id, entry.Index, entry.Term)
		if seen, ok := r.entries[place{entry.Index, entry.Term}]; ok {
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
			log := newLog(saved)
			have, _ := n.driver.core.log.term(m.Match)
			r.must(m.Match < log.compacted.Index || log.matches(m.Match, have), "G8: %s acknowledges entry %d@%d, which its disk does not have", n.id, m.Match, have)
		}
	case *proto.SnapshotResponse:
		term = m.Term
		log := newLog(saved)
		have, _ := n.driver.core.log.term(m.Match)
		r.must(m.Match <= log.compacted.Index || log.matches(m.Match, have), "G8: %s acknowledges a snapshot up to entry %d@%d, which its disk does not have", n.id, m.Match, have)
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
		r.pass(beat)
		return o.ended && o.err == nil
	}
	r.passUntil(10*wait, "a leader serves", func() bool { return serves(r.leader()) })
	r.pass(2 * wait)
	r.requireEqual()
}

// requireEqual requires that all running members have the same log, all of it
// committed and applied.
func (r *rig) requireEqual() {
	r.t.Helper()
	leader := r.core(r.leader())
	require.False(r.t, leader.configuration.IsJoint(), "a joint phase does not end\n%s", r)
	for _, id := range r.ids {
		if _, member := leader.configuration.Member(id); !r.up(id) || !member {
			continue
		}
		c := r.core(id)
		require.Equal(r.t, leader.log.last(), c.log.last(), "last entry of %s\n%s", id, r)
		require.Equal(r.t, leader.log.lastTerm(), c.log.lastTerm(), "last term of %s", id)
		require.Equal(r.t, c.log.last(), c.commitIndex, "commit index of %s\n%s", id, r)
		require.Equal(r.t, c.commitIndex, r.nodes[id].driver.applied, "applied index of %s", id)
		require.Equal(r.t, r.commands, r.nodes[id].machine.commands, "commands of %s", id)
	}
}

// status returns the status of the node.
func (d *Driver) status(now time.Duration) proto.Status { return d.Status(now, 0, nil) }
