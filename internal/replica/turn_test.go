package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

// No leader can reach a node while it reads its storage, so that time does not count towards an election. The time
// in which it refuses votes also begins afterwards.
func TestWaitsBeginWhenTheReplicaServes(t *testing.T) {
	r, e := startManualReplica(t)
	e.clock = time.Hour
	r.Serve()
	require.True(t, e.woken.Load())
	require.GreaterOrEqual(t, mustTurn(t, r), time.Hour+r.settings.Core.ElectionTimeout)
	require.Empty(t, e.sent)
	for _, want := range []proto.VoteRefusal{proto.RefusalRestarted, proto.RefusalNone} {
		var got proto.VoteRefusal
		question := &proto.VoteRequest{Header: heartbeatOf(r).Header, Term: 2, LastLogIndex: 1, LastLogTerm: 1, PreVote: true}
		r.Receive(question, func(response proto.PeerResponse, _ error) { got = response.(*proto.VoteResponse).Refusal })
		mustTurn(t, r)
		if e.saving != nil {
			r.Saved(nil)
			mustTurn(t, r)
		}
		require.Equal(t, want, got)
		e.clock += 3 * r.settings.Core.HeartbeatInterval
	}
}

// A turn that comes long after its alarm means that the process was paused, so heartbeats may be unread.
func TestLateTurnStartsNoElection(t *testing.T) {
	for late, campaigns := range map[time.Duration]bool{0: true, time.Second: false} {
		r, e := newManualReplica(t)
		e.clock = mustTurn(t, r) + late
		mustTurn(t, r)
		require.Equal(t, campaigns, slices.Contains(e.actions, "ask for pre-votes"), late)
		require.Equal(t, !campaigns, slices.Contains(e.actions, "wait for a leader again"), late)
	}
}

// Once a command is answered, the status shows it as applied. That holds before the applier's event reaches the
// loop, and in the last status of a stopped node.
func TestStatusIsNotOlderThanAnAnswer(t *testing.T) {
	r, _ := newManualReplica(t)
	var applied []proto.Index
	readStatus := driver.Proposal{Caller: Callback(func(proto.Result, error) { applied = append(applied, r.Status(0).AppliedIndex) })}
	run := driver.WaitingRun{First: 1, Term: 1, Proposals: []driver.Proposal{readStatus, readStatus}}
	commands := proto.MakeEntries(proto.LogEntry{Term: 1, Index: 1, Kind: proto.EntryCommand}, proto.LogEntry{Term: 1, Index: 2, Kind: proto.EntryCommand})
	task := &driver.ApplyTask{First: 1, Last: 2, Entries: commands, Waiting: []driver.WaitingRun{run}}
	r.applier.accept(task)
	require.NoError(t, r.applier.run(task))
	require.Equal(t, []proto.Index{1, 2}, applied, "the status is not ahead of the state machine either")
	r.Stop(nil)
	require.Equal(t, proto.Index(2), r.LastStatus().AppliedIndex)
}
