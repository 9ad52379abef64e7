package raft

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
)

// Requests by hand, and proposals.

// given is what becomes of a request.
type given struct {
	done     bool
	response peerResponse
	err      error
}

// ask delivers a request as one from another member, and returns the answer,
// which comes once the disk allows it.
func (r *rig) ask(from, to NodeID, request peerRequest) *given {
	r.fillHeader(from, to, request)
	a := new(given)
	n := r.nodes[to]
	n.advance([]driverEvent{arrived{request, func(response peerResponse, err error) {
		require.False(r.t, a.done, "a second answer")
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

func (r *rig) fillHeader(from, to NodeID, request peerRequest) {
	h := Header{Fingerprint: r.fingerprint, From: from, To: to}
	if n, ok := r.nodes[from]; ok {
		h.Incarnation = n.incarnation
	}
	given := headerOf(request)
	h.Disk, h.Founding = given.Disk, given.Founding
	switch m := request.(type) {
	case *VoteRequest:
		m.Header = h
	case *Heartbeat:
		m.Header, m.LeaderCommit = h, max(m.LeaderCommit, m.Commit, foundingIndex)
	case *AppendEntries:
		m.Header = h
	case *InstallSnapshot:
		m.Header = h
	case *TimeoutNow:
		m.Header = h
	case *ForwardRequest:
		m.Header = h
	}
}

func (r *rig) askVote(from, to NodeID, request VoteRequest) *VoteResponse {
	return answerOf[*VoteResponse](r, r.ask(from, to, &request))
}

func (r *rig) askHeartbeat(from, to NodeID, request Heartbeat) *HeartbeatResponse {
	return answerOf[*HeartbeatResponse](r, r.ask(from, to, &request))
}

func (r *rig) askAppend(from, to NodeID, request AppendEntries) *AppendResponse {
	return answerOf[*AppendResponse](r, r.ask(from, to, &request))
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
func (r *rig) acknowledge(leader, follower NodeID, match Index) {
	term := r.core(leader).currentTerm
	r.do(leader, appendAnswered(follower, term, &AppendResponse{Term: term, Success: true, Match: match, Incarnation: r.nodes[follower].incarnation}))
}

// reject answers a leader's AppendEntries for a puppet: entry prev is not in
// its log, which may agree up to an index.
func (r *rig) reject(leader, follower NodeID, prev, index Index, term Term) {
	current := r.core(leader).currentTerm
	r.do(leader, appendAnswered(follower, current, &AppendResponse{
		Term: current, PrevLogIndex: prev, ConflictIndex: index, ConflictTerm: term, Incarnation: r.nodes[follower].incarnation,
	}))
}

// outcome is what a proposer learns.
type outcome struct {
	ended  bool
	result Result
	err    error
}

// propose proposes commands at a node, in one batch.
func (r *rig) propose(id NodeID, commands ...string) []*outcome {
	b := new(commandBatch)
	var outcomes []*outcome
	for _, command := range commands {
		o := new(outcome)
		outcomes = append(outcomes, o)
		b.body = appendEntry(b.body, EntryCommand, []byte(command))
		b.proposals = append(b.proposals, proposal{end: len(b.body), caller: callback(func(result Result, err error) {
			require.False(r.t, o.ended, "a second outcome")
			*o = outcome{true, result, err}
			if r.ended != nil {
				r.ended(id, command, o)
			}
		})})
	}
	r.nodes[id].advance(nil, []*commandBatch{b})
	return outcomes
}

// Looking.

// terms returns the terms of a node's log, as startAt takes them.
func (r *rig) terms(id NodeID) string {
	log := &r.core(id).log
	var words []string
	for i := log.firstKept(); i <= log.last(); i++ {
		words = append(words, fmt.Sprint(log.terms.term(i)))
	}
	return strings.Join(words, " ")
}

// stored returns the entries of a node's log from one on, from memory and
// storage.
func (r *rig) stored(id NodeID, first Index) Entries {
	n, log := r.nodes[id], &r.core(id).log
	from := log.cachedFrom()
	if first >= from {
		return log.from(first, math.MaxInt)
	}
	entries, err := n.storage.Entries(first, from-1, math.MaxInt)
	require.NoError(r.t, err)
	return Entries{append(slices.Clip(entries.runs), log.runs...)}
}

func termsOf(entries Entries) string {
	var words []string
	for entry := range entries.All() {
		words = append(words, fmt.Sprint(entry.Term))
	}
	return strings.Join(words, " ")
}

// saved returns the terms of the log that a node's storage holds.
func (r *rig) saved(id NodeID) string { return termsOf(kept(r.nodes[id].storage)) }

func loaded(s Storage) StorageState {
	state, err := s.Load()
	if err != nil {
		panic(err)
	}
	return state
}

// kept returns all entries that a storage keeps.
func kept(s Storage) Entries {
	state := loaded(s)
	var all Entries
	for next := state.Compacted.Index + 1; next <= state.Last; next = lastIndex(all) + 1 {
		entries, err := s.Entries(next, state.Last, math.MaxInt)
		if err != nil {
			panic(err)
		}
		all.runs = append(all.runs, entries.runs...)
	}
	return all
}

func (r *rig) hardState(id NodeID) HardState { return loaded(r.nodes[id].storage).HardState }

func (r *rig) reason(id NodeID) string { return r.nodes[id].driver.status(r.now).Reason }

// told reports whether a node gave account of an action.
func (r *rig) told(id NodeID, action string) bool {
	return slices.ContainsFunc(r.nodes[id].notes, func(n note) bool { return n.action == action })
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

// The checks G1 to G8 of testdata/scenarios.md, made after each advance of a
// node, on that node: what the others did was checked when they did it.

// seen is what the last inspection of a node has found.
type seen struct {
	commitIndex  Index
	reconfigured uint64
	log          raftLog
}

func (n *rigNode) inspect() {
	r, c := n.rig, n.driver.core
	if c.role == Leader {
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

// must is for what is checked after each step: require takes its time also where all is
// well.
func (r *rig) must(ok bool, format string, args ...any) {
	if !ok {
		require.Failf(r.t, "what never happens has happened", format, args...)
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
		if e := r.committed[i]; e.in < c.currentTerm && Index(i)+1 >= c.log.compacted.Index {
			r.must(c.log.matches(Index(i)+1, e.term), "G4: leader %s of term %d lacks entry %d@%d, committed in term %d\n%s", n.id, c.currentTerm, i+1, e.term, e.in, r)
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
		if i > Index(len(r.committed)) {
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
func (n *rigNode) checkRequest(request request) {
	r := n.rig
	saved := loaded(n.storage)
	lead := func(term Term) {
		r.must(term == saved.HardState.Term, "G8: %s leads a term that its disk does not know", n.id)
		r.must(n.id == saved.HardState.VotedFor, "G8: %s leads without its own vote on disk", n.id)
		n.used = max(n.used, term)
	}
	switch m := request.message.(type) {
	case *VoteRequest:
		if m.PreVote {
			return
		}
		lead(m.Term)
		log := newLog(saved)
		r.must(log.matches(m.LastLogIndex, m.LastLogTerm), "G8: candidate %s speaks of entry %d@%d, which its disk does not have", n.id, m.LastLogIndex, m.LastLogTerm)
	case *Heartbeat:
		lead(m.Term)
	case *TimeoutNow:
		lead(m.Term)
	case *AppendEntries:
		lead(m.Term)
		n.checkEntries(m)
	case *InstallSnapshot:
		lead(m.Term)
		n.checkSnapshot(m)
	}
}

// checkEntries requires that entries are the leader's, wherever they come from,
// and that the one before them is.
func (n *rigNode) checkEntries(m *AppendEntries) {
	r, log := n.rig, &n.driver.core.log
	require.NoError(r.t, checkRequest(m))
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
func (n *rigNode) checkAnswer(to NodeID, response peerResponse) {
	r := n.rig
	saved := loaded(n.storage)
	var term Term
	switch m := response.(type) {
	case *VoteResponse:
		term = m.Term
		if m.VoteGranted && !m.PreVote {
			n.checkVote(to, m)
		}
	case *HeartbeatResponse:
		term = m.Term
	case *TimeoutNowResponse:
		term = m.Term
	case *AppendResponse:
		term = m.Term
		if m.Success {
			log := newLog(saved)
			have, _ := n.driver.core.log.term(m.Match)
			r.must(m.Match < log.compacted.Index || log.matches(m.Match, have), "G8: %s acknowledges entry %d@%d, which its disk does not have", n.id, m.Match, have)
		}
	case *SnapshotResponse:
		term = m.Term
		log := newLog(saved)
		have, _ := n.driver.core.log.term(m.Match)
		r.must(m.Match <= log.compacted.Index || log.matches(m.Match, have), "G8: %s acknowledges a snapshot up to entry %d@%d, which its disk does not have", n.id, m.Match, have)
	}
	r.must(term <= saved.HardState.Term, "G8: %s answers from a term that its disk does not know", n.id)
	n.used = max(n.used, term)
}

func (n *rigNode) checkVote(to NodeID, m *VoteResponse) {
	r := n.rig
	saved := loaded(n.storage).HardState
	r.must(m.Term == saved.Term, "G8: %s grants a vote in a term that its disk does not know", n.id)
	r.must(to == saved.VotedFor, "G8: %s grants a vote that its disk does not know", n.id)
	if r.votes[m.Term] == nil {
		r.votes[m.Term] = map[NodeID]NodeID{}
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
	serves := func(id NodeID) bool {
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
	require.False(r.t, leader.configuration.isJoint(), "a joint phase does not end\n%s", r)
	for _, id := range r.ids {
		if _, member := leader.configuration.member(id); !r.up(id) || !member {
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
func (d *driver) status(now time.Duration) Status { return d.statusWith(now, 0, nil) }
