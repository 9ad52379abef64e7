package driver

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// askAndDrain sends a request to a node, and runs everything that takes no time.
func (r *rig) askAndDrain(from, to proto.NodeID, request proto.PeerRequest) *pendingResponse {
	answer := r.ask(from, to, request)
	r.drain()
	return answer
}

// Requests that a test sends, proposals, and the checks of the rig.

// pendingResponse is the response to a request, once it has arrived.
type pendingResponse struct {
	done     bool
	response proto.PeerResponse
	err      error
}

// ask delivers a request as one from another member, and returns the answer,
// which comes once the disk allows it.
func (r *rig) ask(from, to proto.NodeID, request proto.PeerRequest) *pendingResponse {
	r.fillHeader(from, to, request)
	a := new(pendingResponse)
	n := r.nodes[to]
	n.advance([]core.Event{&core.RequestReceived{Request: request, Respond: func(response proto.PeerResponse, err error) {
		r.must(!a.done, "a second answer")
		if err == nil {
			n.checkAnswer(from, response)
		}
		*a = pendingResponse{true, response, err}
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
		m.Header, m.LeaderCommit = h, max(m.LeaderCommit, m.Commit, core.BootstrapIndex)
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

func answerOf[R any](r *rig, a *pendingResponse) R {
	require.True(r.t, a.done, "no answer")
	require.NoError(r.t, a.err)
	response, ok := a.response.(R)
	require.True(r.t, ok, "answer is a %T", a.response)
	return response
}

// acknowledge answers a leader's AppendEntries for a stub: its log matches up
// to an index.
func (r *rig) acknowledge(leader, follower proto.NodeID, match proto.Index) {
	term := r.core(leader).Term()
	r.do(leader, appendAnswered(follower, term,
		&proto.AppendResponse{Term: term, Success: true, Match: match, Incarnation: r.nodes[follower].incarnation}))
}

// reject answers a leader's AppendEntries for a stub: entry prev is not in
// its log, which may agree up to an index.
func (r *rig) reject(leader, follower proto.NodeID, prev, index proto.Index, term proto.Term) {
	current := r.core(leader).Term()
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
	log := r.core(id).Log()
	var words []string
	for i := log.FirstKept(); i <= log.Last(); i++ {
		words = append(words, fmt.Sprint(log.Terms().Term(i)))
	}
	return strings.Join(words, " ")
}

// stored returns the entries of a node's log from one on, from memory and
// storage.
func (r *rig) stored(id proto.NodeID, first proto.Index) proto.Entries {
	n, log := r.nodes[id], r.core(id).Log()
	from := log.CachedFrom()
	if first >= from {
		return log.From(first, math.MaxInt)
	}
	entries, err := n.storage.Entries(first, from-1, math.MaxInt)
	require.NoError(r.t, err)
	return proto.EntriesOfRuns(append(slices.Clip(proto.RunsOf(entries)), proto.RunsOf(log.Cached())...))
}

func termsOf(entries proto.Entries) string {
	var words []string
	for entry := range entries.All() {
		words = append(words, fmt.Sprint(entry.Term))
	}
	return strings.Join(words, " ")
}

// saved returns the terms of the log that a node's storage holds.
func (r *rig) saved(id proto.NodeID) string { return termsOf(storedEntries(r.nodes[id].storage)) }

func loaded(s store.Storage) proto.StorageState {
	state, err := s.Load()
	if err != nil {
		panic(err)
	}
	return state
}

// storedEntries returns all entries that a storage keeps.
func storedEntries(s store.Storage) proto.Entries {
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

// timesLogged returns how often a node has logged an action.
func (r *rig) timesLogged(id proto.NodeID, action string) (count int) {
	for _, line := range r.node(id).logLines {
		count += int(proto.BoolToUint(line.Action == action))
	}
	return count
}

func (r *rig) logged(id proto.NodeID, action string) bool { return r.timesLogged(id, action) > 0 }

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
			id, c.Role(), c.Term(), c.Leader(), c.Log().Last(), c.Log().LastTerm(), c.Log().Durable(), c.Commit(), len(c.Peers()), r.reason(id))
	}
	return b.String()
}

// status returns the status of the node.
func (d *Driver) status(now time.Duration) proto.Status { return d.Status(now, 0, nil) }
