package replica

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

var ignoreOutcome = Callback(func(proto.Result, error) {})

// A small command counts against the queue's bound with its overhead, not only with its bytes.
func TestQueueCountsWhatACommandCosts(t *testing.T) {
	const bound = 1 << 20
	q := newInbox(bound, 1<<16, new(manualEnv))
	n := 0
	for n < bound && q.Enqueue(proto.EntryCommand, nil, ignoreOutcome) == nil {
		n++
	}
	require.LessOrEqual(t, n, bound/driver.ProposalBytes)
	require.Greater(t, n, bound/driver.ProposalBytes*9/10)
}

// A large command gets a separate batch, in order. It does not affect the capacity of later batches of small
// commands.
func TestLargeCommandsGetSeparateBatches(t *testing.T) {
	q := newInbox(64<<20, 256<<10, new(manualEnv))
	sizes := []int{1, LargeCommand, 2, 3, LargeCommand + 1, LargeCommand + 2, 4}
	for _, size := range sizes {
		require.NoError(t, q.Enqueue(proto.EntryCommand, make([]byte, size), ignoreOutcome))
	}
	require.True(t, q.scheduler.(*manualEnv).woken.Load())
	var taken []int
	for _, b := range q.dequeue(reusable{}, 1<<30, true).batches {
		require.Equal(t, len(b.Body) > LargeCommand, b.large)
		require.True(t, !b.large || len(b.Proposals) == 1)
		require.LessOrEqual(t, cap(b.Body), len(b.Body)+slack)
		for rest := b.Body; len(rest) > 0; {
			var data []byte
			_, data, rest = wire.ReadEntry(rest)
			taken = append(taken, len(data))
		}
	}
	require.Equal(t, sizes, taken)
	require.Zero(t, q.pending)

	require.NoError(t, q.Enqueue(proto.EntryCommand, nil, ignoreOutcome))
	require.Less(t, cap(q.batches[0].Body), 256)
}

// Between large commands, small ones still get a batch sized by earlier small ones. If the two alternate, the
// small ones allocate little more than they count.
func TestSmallCommandsBesideLargeOnes(t *testing.T) {
	q := newInbox(64<<20, 256<<10, new(manualEnv))
	enqueue := func(size int) {
		require.NoError(t, q.Enqueue(proto.EntryCommand, make([]byte, size), ignoreOutcome))
	}
	for range 2 {
		for range 256 {
			enqueue(128)
		}
		q.dequeue(reusable{}, 1<<30, true)
	}
	enqueue(LargeCommand)
	q.dequeue(reusable{}, 1<<30, true)
	for range 256 {
		enqueue(128)
	}
	require.Len(t, q.dequeue(reusable{}, 1<<30, true).batches, 1, "the large command does not affect their batch")

	for range 100 {
		enqueue(LargeCommand)
		enqueue(16)
	}
	allocated := 0
	for _, b := range q.batches {
		allocated += cap(b.Body) + cap(b.Proposals)*int(unsafe.Sizeof(driver.Proposal{}))
	}
	require.Less(t, allocated, q.pending*11/10)
}

// The queue keeps no reference to dequeued batches.
func TestQueueFreesDequeuedBatches(t *testing.T) {
	q := newInbox(64<<20, 256<<10, new(manualEnv))
	for range 3 {
		require.NoError(t, q.Enqueue(proto.EntryCommand, make([]byte, LargeCommand), ignoreOutcome))
	}
	taken := weak.Make(q.dequeue(reusable{}, 1, true).batches[0])
	require.Len(t, q.batches, 2)
	require.Zero(t, testing.AllocsPerRun(10, func() { q.dequeue(reusable{}, 0, true) }), "nothing was dequeued")
	runtime.GC()
	require.Nil(t, taken.Value())
	runtime.KeepAlive(q)
}

// A large command is encoded after its room is reserved, and before it is queued. Its caller may cancel after
// that, and the queue may be closed before.
func TestLargeCommandIsCancelledOrRefused(t *testing.T) {
	q := newInbox(64<<20, 256<<10, new(manualEnv))
	w := q.NewWaiter()
	require.NoError(t, q.Enqueue(proto.EntryCommand, make([]byte, LargeCommand), w))
	require.True(t, q.cancel(w))
	require.Zero(t, q.pending, "its room is free at once")
	for _, b := range q.dequeue(reusable{}, 1<<30, true).batches {
		require.Empty(t, b.Proposals)
		require.Empty(t, b.Body)
	}

	require.NoError(t, q.reserveCapacity(ProposalSize(LargeCommand)))
	require.Empty(t, q.close(proto.ErrStopped).batches)
	require.Equal(t, proto.ErrStopped, q.EnqueueReserved(proto.EntryCommand, make([]byte, LargeCommand), w))
	require.Empty(t, q.batches)
}

// Many callers may cancel at the same moment. Each cancellation takes about constant time.
func TestManyWaitsForRoomAreCancelledAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newInbox(1000, 1000, new(manualEnv))
		require.NoError(t, q.Enqueue(proto.EntryCommand, make([]byte, 900), ignoreOutcome))
		callers := testenv.Size(2000, 20_000)
		ctx, cancel := context.WithCancel(t.Context())
		left := make(chan error, callers)
		for range callers {
			go func() {
				left <- q.EnqueueWait(ctx, proto.EntryCommand, make([]byte, 900), ignoreOutcome)
			}()
		}
		synctest.Wait()
		require.Len(t, q.waiting, callers)
		cancel()
		synctest.Wait()
		require.Len(t, left, callers)
		for range callers {
			require.ErrorIs(t, <-left, proto.ErrNotAccepted)
		}
		require.Empty(t, q.waiting)
		require.Zero(t, q.cancelledWaits)
		require.Equal(t, ProposalSize(900), q.pending)

		// A later caller gets the room once there is some.
		last := make(chan error, 1)
		go func() {
			last <- q.EnqueueWait(t.Context(), proto.EntryCommand, make([]byte, 900), ignoreOutcome)
		}()
		time.Sleep(time.Second)
		require.Empty(t, last)
		require.Len(t, q.dequeue(reusable{}, 1<<30, true).batches, 1)
		synctest.Wait()
		require.NoError(t, <-last)
	})
}

// Callers get room in the order of their arrival. If one cancels, later callers that need less proceed.
func TestRoomIsGrantedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newInbox(1000, 1000, new(manualEnv))
		enqueue := func(ctx context.Context, size int) chan error {
			ended := make(chan error, 1)
			go func() {
				ended <- q.EnqueueWait(ctx, proto.EntryCommand, make([]byte, size), ignoreOutcome)
			}()
			synctest.Wait()
			return ended
		}
		require.NoError(t, <-enqueue(t.Context(), 400))
		ctx, leave := context.WithCancel(t.Context())
		first := enqueue(ctx, 800)
		second := enqueue(t.Context(), 100)
		require.Empty(t, second, "there is room, but an earlier caller waits")
		require.ErrorIs(t, q.Enqueue(proto.EntryCommand, make([]byte, 100), ignoreOutcome), proto.ErrOverloaded)
		leave()
		require.ErrorIs(t, <-first, proto.ErrNotAccepted)
		synctest.Wait()
		require.Len(t, second, 1)
		require.NoError(t, <-second)
		require.Equal(t, ProposalSize(400)+ProposalSize(100), q.pending)
	})
}

// The room of a cancelled command is freed when its batch is dequeued.
func TestCancelledCommandsFreeTheirRoom(t *testing.T) {
	q := newInbox(1<<20, 1<<20, new(manualEnv))
	q.lastBytes = 1000 // one batch has room for all
	w := q.NewWaiter()
	for range 5 {
		require.NoError(t, q.Enqueue(proto.EntryCommand, make([]byte, 100), w))
	}
	require.Len(t, q.batches, 1)
	require.True(t, q.cancel(w))
	require.Positive(t, q.batches[0].cancelled, "too little is cancelled to compact the batch at once")
	q.dequeue(reusable{}, 1<<30, true)
	require.Zero(t, q.pending)
}

// A2: room that is granted to a caller at the moment when it cancels is not lost.
//
// Scenario A2.
func TestRoomOfACancelledCallerIsFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newInbox(1000, 1000, new(manualEnv))
		q.pending = 1000
		ctx, cancel := context.WithCancel(t.Context())
		left := make(chan error, 1)
		go func() {
			left <- q.EnqueueWait(ctx, proto.EntryCommand, make([]byte, 100), ignoreOutcome)
		}()
		synctest.Wait()
		q.mu.Lock()
		cancel() // the room is granted before the caller can end its wait
		q.pending = 0
		q.grantCapacity()
		require.Equal(t, ProposalSize(100), q.pending)
		q.mu.Unlock()
		synctest.Wait()
		require.ErrorIs(t, <-left, proto.ErrNotAccepted)
		require.Zero(t, q.pending)
	})
}

// A2: closing the queue ends the waits for room.
//
// Scenario A2.
func TestWaitForRoomEndsWithTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newInbox(1000, 1000, new(manualEnv))
		require.NoError(t, q.Enqueue(proto.EntryCommand, make([]byte, 900), ignoreOutcome))
		ended := make(chan error, 3)
		for range cap(ended) {
			go func() {
				ended <- q.EnqueueWait(t.Context(), proto.EntryCommand, make([]byte, 900), ignoreOutcome)
			}()
		}
		synctest.Wait()
		require.Empty(t, ended)
		require.Len(t, q.close(proto.ErrStopped).batches, 1)
		synctest.Wait()
		require.Len(t, ended, cap(ended))
		for range cap(ended) {
			require.ErrorIs(t, <-ended, proto.ErrStopped)
		}
	})
}

func newInbox(maxPendingBytes, maxBatchBytes int, s scheduler) *Inbox {
	q := new(Inbox)
	q.init(maxPendingBytes, maxBatchBytes, s)
	return q
}
