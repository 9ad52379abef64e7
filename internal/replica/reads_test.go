package replica

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/reading"
	proto "github.com/raft/raft/internal/proto"
)

// Reads gather while the loop wants no more, except those that need no peer. A cancelled read leaves nothing in
// the queue.
//
// Scenario R3.
func TestReadsGatherBeforeTheLoop(t *testing.T) {
	q := newInbox(1<<20, 1000, new(manualEnv))
	read := func(o proto.ReadOptions) *reading.Wait {
		w := &reading.Wait{Options: o}
		require.NoError(t, q.enqueueRead(w))
		return w
	}
	first := read(proto.ReadOptions{})
	in := q.dequeue(reusable{}, 0, false)
	require.Empty(t, in.events)
	require.True(t, in.hasReads)
	local, stale := read(proto.ReadOptions{Level: proto.ReadLocal}), read(proto.ReadOptions{MaxStaleness: 1})
	second := read(proto.ReadOptions{Level: proto.ReadConfirmed})
	require.True(t, q.cancelRead(first))
	in = q.dequeue(reusable{}, 0, false)
	require.Equal(t, []core.Event{local, stale}, in.events)
	require.False(t, q.cancelRead(local), "the loop has it")
	in = q.dequeue(reusable{}, 0, true)
	require.Equal(t, []core.Event{second}, in.events)
	require.False(t, in.hasReads)

	var all []*reading.Wait
	for range reading.MaxReads {
		all = append(all, read(proto.ReadOptions{}))
	}
	require.ErrorIs(t, q.enqueueRead(new(reading.Wait)), proto.ErrOverloaded)
	for _, w := range all {
		require.True(t, q.cancelRead(w))
	}
	require.Empty(t, q.reads)
	left := read(proto.ReadOptions{})
	stopped := q.close(proto.ErrStopped)
	require.Equal(t, []core.Event{left}, stopped.events)
	require.ErrorIs(t, q.enqueueRead(new(reading.Wait)), proto.ErrStopped)
}

// Readers of one level form a group, which is one read for the loop. They can skip watching their ctx only if the
// loop will notify them when the read is slow.
//
// Scenario R3.
func TestReadersOfAGroup(t *testing.T) {
	q := newInbox(1<<20, 1000, new(manualEnv))
	join := func(level proto.ReadLevel, wantNotice bool) *ReadGroup {
		g, willNotify, err := q.JoinRead(level)
		require.NoError(t, err)
		require.Equal(t, wantNotice, willNotify)
		return g
	}
	first := join(proto.ReadLinearizable, false) // the loop has not dequeued reads yet
	require.Same(t, first, join(proto.ReadLinearizable, false))
	confirmed := join(proto.ReadConfirmed, false)
	require.NotSame(t, first, confirmed)
	require.True(t, q.cancelGroupRead(first))
	require.True(t, q.cancelGroupRead(confirmed))
	in := q.dequeue(reusable{}, 0, true)
	require.Equal(t, []core.Event{&first.Wait}, in.events, "the other group has no readers left")
	require.Equal(t, 0, first.Others)
	require.Equal(t, proto.ReadLinearizable, first.Options.Level)

	second := join(proto.ReadLinearizable, true)
	require.NotSame(t, first, second)
	for range 2 {
		require.Same(t, second, join(proto.ReadLinearizable, true))
	}
	require.False(t, q.cancelGroupRead(first), "the loop has it")
	q.notifyReaders()
	<-second.Woken
	require.NotNil(t, second.Ended)
	require.Same(t, second, join(proto.ReadLinearizable, false))
	require.False(t, join(proto.ReadConfirmed, false) == confirmed)
	in = q.dequeue(reusable{}, 0, true)
	require.Len(t, in.events, 2)
	require.Equal(t, 3, second.Others)
	second.Notify() // once more
	second.Done(7, proto.ErrStopped)
	<-second.Ended
	require.Equal(t, proto.Index(7), second.Index)
	require.Equal(t, proto.ErrStopped, second.Err)

	third := join(proto.ReadLinearizable, true)
	third.Done(9, nil)
	<-third.Woken
	require.Nil(t, third.Ended, "the read ended before it was slow")
	require.Equal(t, proto.Index(9), third.Index)

	for range reading.MaxReads - 1 {
		join(proto.ReadLinearizable, true)
	}
	_, _, err := q.JoinRead(proto.ReadLinearizable)
	require.ErrorIs(t, err, proto.ErrOverloaded)
	require.True(t, q.cancelGroupRead(third))
	join(proto.ReadLinearizable, true)
	require.Len(t, q.close(proto.ErrStopped).events, 1)
	_, _, err = q.JoinRead(proto.ReadLinearizable)
	require.ErrorIs(t, err, proto.ErrStopped)
}
