package replica

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// busyFollower is the follower a on a busy host. A test plays its leader.
type busyFollower struct {
	*loneCaller
	last      proto.EntryID
	answers   []proto.Index // what each has acknowledged; 0 for a refusal
	meanwhile func()        // runs while the next answer is on its way out
}

// newBusyFollower returns a follower that is writing entry 3.
func newBusyFollower(t *testing.T) *busyFollower {
	r, e := newManualReplica(t)
	b := NewBudgets(1<<20, 1<<20)
	b.IsBusy.Store(true)
	b.LogBytes = 1 << 20
	r.share, r.Inbox.received.Pool = newShare(b, b.Account(1), e.Wake), &b.Received
	f := &busyFollower{loneCaller: &loneCaller{Replica: r, t: t, env: e}, last: proto.EntryID{Index: 1, Term: 1}}
	f.receive("x")
	for e.saving != nil || e.task != nil {
		f.after(f.finishAll)
	}
	f.answers = nil
	f.receive("y")
	require.Empty(t, f.answers)
	return f
}

// receive passes it a message with commands.
func (f *busyFollower) receive(commands ...string) {
	m := &proto.AppendEntries{Header: heartbeatOf(f.Replica).Header, Term: 2, PrevLogIndex: f.last.Index, PrevLogTerm: f.last.Term, LeaderCommit: 1}
	var entries []proto.LogEntry
	for _, command := range commands {
		f.last = proto.EntryID{Index: f.last.Index + 1, Term: m.Term}
		entries = append(entries, proto.LogEntry{Index: f.last.Index, Term: m.Term, Kind: proto.EntryCommand, Data: []byte(command)})
	}
	m.Entries = proto.MakeEntries(entries...)
	f.after(func() { f.Receive(m, f.respond) })
}

func (f *busyFollower) respond(response proto.PeerResponse, err error) {
	if do := f.meanwhile; do != nil {
		f.meanwhile = nil
		do()
	}
	var match proto.Index
	if err == nil {
		match = response.(*proto.AppendResponse).Match
	}
	f.answers = append(f.answers, match)
}

func TestFailedWriteSendsNoOfferedAck(t *testing.T) {
	for _, err := range []error{errors.New("broken"), new(store.UnsavedError)} {
		f := newBusyFollower(t)
		f.Saved(err)
		require.Empty(t, f.answers)
	}
}

func TestNoAckOvertakesAnOfferedOne(t *testing.T) {
	f := newBusyFollower(t)
	f.meanwhile = func() {
		f.receive()
		require.Empty(t, f.answers)
	}
	f.after(f.save)
	require.Equal(t, []proto.Index{3, 3}, f.answers)
}

func TestLaterTermWithdrawsAnOfferedAck(t *testing.T) {
	f := newBusyFollower(t)
	beat := heartbeatOf(f.Replica)
	beat.Term++
	f.after(func() { f.Receive(beat, ignoreAnswer) })
	f.after(f.save)
	f.after(f.save)
	require.Equal(t, []proto.Index{0}, f.answers)
}

func TestFollowerThatStopsAnswersOnce(t *testing.T) {
	f := newBusyFollower(t)
	f.save()
	f.Stop(nil)
	require.Equal(t, []proto.Index{3}, f.answers)

	f = newBusyFollower(t)
	f.Stop(nil)
	f.save()
	require.Equal(t, []proto.Index{0}, f.answers)
}
