package raft

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/invariants"
	"github.com/raft/raft/internal/snapshot"
	"github.com/raft/raft/internal/testenv"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wire"
)

// newStoppedLoop returns the loop of a node of its own that does not turn, so
// that a test decides what falls into one step.
func newStoppedLoop(t testing.TB) *loop {
	config := NewConfig("a", "address", map[NodeID]string{"a": "address"})
	config.Storage = NewMemoryStorage()
	network := NewMemoryNetwork()
	n, err := NewNode(config, noMachine{}, network.Transport("a"))
	require.NoError(t, err)
	d, err := n.start(t.Context())
	require.NoError(t, err)
	return newLoop(n, d, time.Now())
}

var ignoreOutcome = callback(func(Result, error) {})

type noMachine struct{}

func (noMachine) Apply([]byte) ([]byte, error) { return nil, nil }
func (noMachine) Snapshot() ([]byte, error)    { return nil, nil }
func (noMachine) Restore([]byte) error         { return nil }

// A node may fail in the very step that commits an entry: whoever waits for the
// entry is told, though nobody applies it.
func TestStepThatFailsEndsTheWaitsForWhatItCommitted(t *testing.T) {
	l := newStoppedLoop(t)
	cause := errors.New("the disk is gone")
	var outcomes []error
	run := waitingRun{first: 7, term: 1, proposals: []proposal{{caller: callback(func(_ Result, err error) { outcomes = append(outcomes, err) })}}}
	err := l.carryOut(work{errands: errands{failure: cause}, apply: &applyTask{waiting: []waitingRun{run}}})
	require.Equal(t, cause, err)
	l.shutDown(err)
	l.node.callbacks.close()
	require.Len(t, outcomes, 1)
	var unknown *OutcomeUnknownError
	require.ErrorAs(t, outcomes[0], &unknown)
	require.Equal(t, Index(7), unknown.Index)
	require.ErrorIs(t, outcomes[0], cause)
}

// Whoever asked for the status just before the end gets the last one.
func TestStatusAskedForAtTheEndIsAnswered(t *testing.T) {
	l := newStoppedLoop(t)
	answer := make(chan Status, 1)
	require.True(t, l.node.inbox.ask(answer))
	l.shutDown(nil)
	require.Len(t, answer, 1)
	require.Contains(t, (<-answer).Reason, "stopped")
	require.False(t, l.node.inbox.ask(answer))
}

// A callback may ask for the status, in the step in which the node fails too.
func TestStatusInACallbackOfAFailingStepIsAnswered(t *testing.T) {
	l := newStoppedLoop(t)
	l.node.serving = true
	var status Status
	run := waitingRun{proposals: []proposal{{caller: callback(func(Result, error) { status = l.node.Status() })}}}
	err := l.carryOut(work{errands: errands{failure: errors.New("the disk is gone")}, failed: []failedRun{{run, ErrNotLeader}}})
	l.shutDown(err)
	l.node.callbacks.close()
	require.Contains(t, status.Reason, "the disk is gone")
}

// Who has the answer to a command finds it applied in the status, even before the loop has
// heard of it from the applier, and in the last status of a node that stops.
func TestStatusIsNotOlderThanAnAnswer(t *testing.T) {
	l := newStoppedLoop(t)
	var applied []Index
	look := proposal{caller: callback(func(Result, error) { applied = append(applied, l.status(0).AppliedIndex) })}
	run := waitingRun{first: 1, term: 1, proposals: []proposal{look, look}}
	commands := MakeEntries(LogEntry{Term: 1, Index: 1, Kind: EntryCommand}, LogEntry{Term: 1, Index: 2, Kind: EntryCommand})
	task := &applyTask{first: 1, last: 2, entries: commands, waiting: []waitingRun{run}}
	l.applier.accept(task)
	require.NoError(t, l.applier.run(task))
	require.Equal(t, []Index{1, 2}, applied, "nor newer than what is applied")
	l.shutDown(nil)
	require.Equal(t, Index(2), l.node.Status().AppliedIndex)
}

// Answers to a sender's AppendEntries keep their order to the end: what waits
// for the disk came before what is still in the inbox.
func TestAppendsAreAnsweredInOrderAtTheEnd(t *testing.T) {
	l := newStoppedLoop(t)
	var answered []int
	respond := func(i int) responder {
		return func(any, error) { answered = append(answered, i) }
	}
	l.driver.appendReplies = []reply{{respond: respond(1)}}
	require.True(t, l.node.inbox.post(arrived{&AppendEntries{}, respond(2)}))
	l.shutDown(nil)
	require.Equal(t, []int{1, 2}, answered)
}

// nothingTransport breaks the contract: it returns neither responses nor errors.
type nothingTransport struct{ Transport }

func (nothingTransport) CallVote(context.Context, NodeID, *VoteRequest) (*VoteResponse, error) {
	return nil, nil
}
func (nothingTransport) CallHeartbeat(context.Context, NodeID, *Heartbeat) (*HeartbeatResponse, error) {
	return nil, nil
}
func (nothingTransport) CallAppend(context.Context, NodeID, *AppendEntries) (*AppendResponse, error) {
	return nil, nil
}

func TestTransportThatReturnsNothingIsAnError(t *testing.T) {
	l := newStoppedLoop(t)
	l.node.transport = nothingTransport{l.node.transport}
	s := l.sender("b")
	s.ask(request{message: &VoteRequest{}})
	s.heartbeat(&Heartbeat{})
	s.append(&AppendEntries{}, time.Second)
	var lost, unanswered int
	require.Eventually(t, func() bool {
		for _, event := range l.node.inbox.dequeue(nil, 0, true).events {
			switch e := event.(type) {
			case answered:
				require.ErrorIs(t, e.err, errNoResponse)
				unanswered++
			case appendLost:
				require.ErrorIs(t, e.err, errNoResponse)
				lost++
			}
		}
		return lost == 1 && unanswered == 2
	}, 5*time.Second, time.Millisecond)
	l.shutDown(nil)
}

// slowTransport has calls that end with their ctx, and says when.
type slowTransport struct {
	Transport
	ended chan *AppendEntries
}

func (s slowTransport) CallAppend(ctx context.Context, _ NodeID, m *AppendEntries) (*AppendResponse, error) {
	<-ctx.Done()
	defer func() { s.ended <- m }()
	return nil, ctx.Err()
}

// The end of a call that was given up must not disturb the one in its place.
func TestGivenUpCallIsNotHeardOfAgain(t *testing.T) {
	l := newStoppedLoop(t)
	transport := slowTransport{l.node.transport, make(chan *AppendEntries, 2)}
	l.node.transport = transport
	s := l.sender("b")
	first, second := &AppendEntries{Term: 1}, &AppendEntries{Term: 2}
	s.append(first, time.Hour)
	s.append(second, time.Hour)
	require.Same(t, first, <-transport.ended)
	s.reset()
	require.Same(t, second, <-transport.ended)
	l.group.Wait()
	require.Empty(t, l.node.inbox.dequeue(nil, 0, true).events)
	l.shutDown(nil)
}

// slowToClose is a disk on which closing a file waits for a lock, as it may where the space of a
// large one is freed.
type slowToClose struct {
	vfs.FS
	closing chan struct{}
	freeing sync.Mutex
}

type fileSlowToClose struct {
	vfs.File
	disk *slowToClose
}

func (d *slowToClose) Open(name string) (vfs.File, error) {
	file, err := d.FS.Open(name)
	return fileSlowToClose{file, d}, err
}

func (f fileSlowToClose) Close() error {
	f.disk.closing <- struct{}{}
	f.disk.freeing.Lock()
	defer f.disk.freeing.Unlock()
	return f.File.Close()
}

// The loop closes no snapshot that was being sent, whatever ends that, nor does it wait for those
// who do.
func TestLoopDoesNotWaitUntilSnapshotsAreClosed(t *testing.T) {
	l := newStoppedLoop(t)
	store := l.node.storage.Snapshots()
	id := EntryID{1, 1}
	require.NoError(t, store.write(t.Context(), snapshotJob{SnapshotMetadata{EntryID: id}, stateView("state"), nil, false}).err)
	disk := &slowToClose{FS: store.fs, closing: make(chan struct{}, 1)}
	store.fs = disk
	require.NoError(t, store.open(l.fingerprint))
	<-disk.closing
	send := func(peer NodeID) *snapshot.Raw {
		raw, err := store.files.Raw(id.file())
		require.NoError(t, err)
		store.keep(peer, raw, true)
		return raw
	}

	disk.freeing.Lock() // a loop that waits for it never comes to the end of this test
	send("a")
	l.published = Leadership{IsSelf: true}
	l.publish()
	<-disk.closing
	send("b")
	require.NoError(t, l.carryOut(work{errands: errands{closes: []NodeID{"b"}}}))
	<-disk.closing
	raw := send("c")
	l.group.Go(func() { store.keep("d", raw, false) })
	<-disk.closing
	require.Same(t, raw, store.detach("c"))
	disk.freeing.Unlock()
	l.shutDown(nil)
}

// Small commands fill the queue by what they cost, not by their own bytes.
func TestQueueCountsWhatACommandCosts(t *testing.T) {
	const bound = 1 << 20
	q := newInbox(bound, 1<<16)
	n := 0
	for n < bound && q.enqueue(EntryCommand, nil, ignoreOutcome) == nil {
		n++
	}
	require.LessOrEqual(t, n, bound/proposalBytes)
	require.Greater(t, n, bound/proposalBytes*9/10)
}

// A batch of large commands is full when no other one fits: what it has allocated is not more.
func TestBatchesOfLargeCommandsAreFull(t *testing.T) {
	const size = 64 << 10
	q := newInbox(64<<20, 256<<10) // a batch has room for three, with what each has around it
	for range 40 {
		require.NoError(t, q.enqueue(EntryCommand, make([]byte, size), ignoreOutcome))
	}
	batches := q.dequeue(nil, 1<<30, true).batches
	for _, b := range batches[2 : len(batches)-1] { // the first ones are smaller, and the last has what is left
		require.GreaterOrEqual(t, len(b.body), 3*size)
		require.Less(t, cap(b.body), len(b.body)+size/2)
	}
}

// A large command has a batch of its own, in its turn, and has no say in how much room the
// small ones after it get.
func TestLargeCommandsHaveBatchesOfTheirOwn(t *testing.T) {
	q := newInbox(64<<20, 256<<10)
	sizes := []int{1, largeCommand, 2, 3, largeCommand + 1, largeCommand + 2, 4}
	for _, size := range sizes {
		require.NoError(t, q.enqueue(EntryCommand, make([]byte, size), ignoreOutcome))
	}
	require.Len(t, q.wake, 1)
	var taken []int
	for _, b := range q.dequeue(nil, 1<<30, true).batches {
		require.Equal(t, len(b.body) > largeCommand, b.large)
		require.True(t, !b.large || len(b.proposals) == 1)
		require.LessOrEqual(t, cap(b.body), len(b.body)+slack)
		for rest := b.body; len(rest) > 0; {
			var data []byte
			_, data, rest = wire.ReadEntry(rest)
			taken = append(taken, len(data))
		}
	}
	require.Equal(t, sizes, taken)
	require.Zero(t, q.pending)

	require.NoError(t, q.enqueue(EntryCommand, nil, ignoreOutcome))
	require.Less(t, cap(q.batches[0].body), 256)
}

// Small commands beside large ones have the room that such many have needed before, and take no
// more memory than they count where each waits behind another large one.
func TestSmallCommandsBesideLargeOnes(t *testing.T) {
	q := newInbox(64<<20, 256<<10)
	enqueue := func(size int) {
		require.NoError(t, q.enqueue(EntryCommand, make([]byte, size), ignoreOutcome))
	}
	for range 2 {
		for range 256 {
			enqueue(128)
		}
		q.dequeue(nil, 1<<30, true)
	}
	enqueue(largeCommand)
	q.dequeue(nil, 1<<30, true)
	for range 256 {
		enqueue(128)
	}
	require.Len(t, q.dequeue(nil, 1<<30, true).batches, 1, "the large one has said nothing about them")

	for range 100 {
		enqueue(largeCommand)
		enqueue(16)
	}
	allocated := 0
	for _, b := range q.batches {
		allocated += cap(b.body) + cap(b.proposals)*int(unsafe.Sizeof(proposal{}))
	}
	require.Less(t, allocated, q.pending*11/10)
}

// What was taken is not kept by the queue of what is left.
func TestQueueForgetsWhatWasTaken(t *testing.T) {
	q := newInbox(64<<20, 256<<10)
	for range 3 {
		require.NoError(t, q.enqueue(EntryCommand, make([]byte, largeCommand), ignoreOutcome))
	}
	taken := weak.Make(q.dequeue(nil, 1, true).batches[0])
	require.Len(t, q.batches, 2)
	require.Zero(t, testing.AllocsPerRun(10, func() { q.dequeue(nil, 0, true) }), "nothing was taken")
	runtime.GC()
	require.Nil(t, taken.Value())
	runtime.KeepAlive(q)
}

// A large command is encoded between getting room and taking its place: its caller may
// leave after that, and the queue may be closed before.
func TestLargeCommandThatIsNotTaken(t *testing.T) {
	q := newInbox(64<<20, 256<<10)
	w := newWaiter().(*waiter)
	require.NoError(t, q.enqueue(EntryCommand, make([]byte, largeCommand), w))
	require.True(t, q.cancel(w))
	require.Zero(t, q.pending, "its room is free at once")
	for _, b := range q.dequeue(nil, 1<<30, true).batches {
		require.Empty(t, b.proposals)
		require.Empty(t, b.body)
	}

	require.NoError(t, q.reserveRoom(proposalSize(largeCommand)))
	require.Empty(t, q.close(ErrStopped).batches)
	require.Equal(t, ErrStopped, q.enqueueReserved(EntryCommand, make([]byte, largeCommand), w))
	require.Empty(t, q.batches)
}

// The loop takes about as much as there is room for, and is told of the rest.
func TestQueueIsTakenAsFarAsThereIsRoom(t *testing.T) {
	q := newInbox(1<<20, 1000)
	for range 50 {
		require.NoError(t, q.enqueue(EntryCommand, make([]byte, 400), ignoreOutcome))
	}
	pending := q.pending
	require.Empty(t, q.dequeue(nil, 0, true).batches)
	first := q.dequeue(nil, 1500, true)
	require.True(t, first.more)
	size, last := 0, first.batches[len(first.batches)-1].size()
	for _, b := range first.batches {
		size += b.size()
		require.LessOrEqual(t, len(b.body), 1000)
	}
	require.GreaterOrEqual(t, size, 1500)
	require.Less(t, size-last, 1500)
	require.Equal(t, pending-size, q.pending)
	rest := q.dequeue(nil, 1<<30, true)
	require.False(t, rest.more)
	require.Zero(t, q.pending)
}

// Many callers that leave at the same moment hold nobody up: each costs about as
// much as the one before.
func TestManyCallersLeaveAFullQueueAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newInbox(1000, 1000)
		require.NoError(t, q.enqueue(EntryCommand, make([]byte, 900), ignoreOutcome))
		const callers = 20_000
		ctx, cancel := context.WithCancel(t.Context())
		left := make(chan error, callers)
		for range callers {
			go func() {
				left <- q.enqueueWait(ctx, EntryCommand, make([]byte, 900), ignoreOutcome)
			}()
		}
		synctest.Wait()
		require.Len(t, q.waiting, callers)
		cancel()
		synctest.Wait()
		require.Len(t, left, callers)
		for range callers {
			require.ErrorIs(t, <-left, ErrNotAccepted)
		}
		require.Empty(t, q.waiting)
		require.Zero(t, q.cancelledWaits)
		require.Equal(t, proposalSize(900), q.pending)

		// Who comes after them gets the room, once there is some.
		last := make(chan error, 1)
		go func() {
			last <- q.enqueueWait(t.Context(), EntryCommand, make([]byte, 900), ignoreOutcome)
		}()
		time.Sleep(time.Second)
		require.Empty(t, last)
		require.Len(t, q.dequeue(nil, 1<<30, true).batches, 1)
		synctest.Wait()
		require.NoError(t, <-last)
	})
}

// Callers that leave while others stay are passed over.
func TestCallersBehindOneThatLeftGetTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newInbox(1000, 1000)
		require.NoError(t, q.enqueue(EntryCommand, make([]byte, 900), ignoreOutcome))
		served := make(chan int, 5)
		var leave []context.CancelFunc
		for i := range 5 {
			ctx, cancel := context.WithCancel(t.Context())
			leave = append(leave, cancel)
			go func() {
				if q.enqueueWait(ctx, EntryCommand, make([]byte, 900), ignoreOutcome) == nil {
					served <- i
				}
			}()
			synctest.Wait()
		}
		leave[0]()
		leave[2]()
		synctest.Wait()
		for _, want := range []int{1, 3, 4} {
			q.dequeue(nil, 1<<30, true)
			synctest.Wait()
			require.Equal(t, want, <-served)
		}
		for _, cancel := range leave {
			cancel()
		}
	})
}

// Room goes to those who wait for it in turn: nobody who comes later overtakes them, and who
// leaves lets those behind go on who need less.
func TestRoomGoesInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newInbox(1000, 1000)
		enqueue := func(ctx context.Context, size int) chan error {
			ended := make(chan error, 1)
			go func() {
				ended <- q.enqueueWait(ctx, EntryCommand, make([]byte, size), ignoreOutcome)
			}()
			synctest.Wait()
			return ended
		}
		require.NoError(t, <-enqueue(t.Context(), 400))
		ctx, leave := context.WithCancel(t.Context())
		first := enqueue(ctx, 800)
		second := enqueue(t.Context(), 100)
		require.Empty(t, second, "there is room, but somebody waits before it")
		require.ErrorIs(t, q.enqueue(EntryCommand, make([]byte, 100), ignoreOutcome), ErrOverloaded)
		leave()
		require.ErrorIs(t, <-first, ErrNotAccepted)
		synctest.Wait()
		require.Len(t, second, 1)
		require.NoError(t, <-second)
		require.Equal(t, proposalSize(400)+proposalSize(100), q.pending)
	})
}

// The room of a command whose caller has left is free again when the batch is taken that holds
// it still.
func TestWithdrawnCommandsGiveBackTheirRoom(t *testing.T) {
	q := newInbox(1<<20, 1<<20)
	q.lastBytes = 1000 // one batch has room for all
	w := newWaiter().(*waiter)
	for range 5 {
		require.NoError(t, q.enqueue(EntryCommand, make([]byte, 100), w))
	}
	require.Len(t, q.batches, 1)
	require.True(t, q.cancel(w))
	require.Positive(t, q.batches[0].cancelled, "it is too little to be taken out at once")
	q.dequeue(nil, 1<<30, true)
	require.Zero(t, q.pending)
}

// A2: room that is granted to a caller who leaves at that moment is not lost.
func TestA2RoomOfACallerWhoLeavesIsFreeAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newInbox(1000, 1000)
		q.pending = 1000
		ctx, cancel := context.WithCancel(t.Context())
		left := make(chan error, 1)
		go func() {
			left <- q.enqueueWait(ctx, EntryCommand, make([]byte, 100), ignoreOutcome)
		}()
		synctest.Wait()
		q.mu.Lock()
		cancel() // the caller leaves, and has not said so yet when the queue is taken
		q.pending = 0
		q.grantRoom()
		require.Equal(t, proposalSize(100), q.pending)
		q.mu.Unlock()
		synctest.Wait()
		require.ErrorIs(t, <-left, ErrNotAccepted)
		require.Zero(t, q.pending)
	})
}

// A2: who waits for room is told when the queue is closed.
func TestA2WaitForRoomEndsWithTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newInbox(1000, 1000)
		require.NoError(t, q.enqueue(EntryCommand, make([]byte, 900), ignoreOutcome))
		ended := make(chan error, 3)
		for range cap(ended) {
			go func() {
				ended <- q.enqueueWait(t.Context(), EntryCommand, make([]byte, 900), ignoreOutcome)
			}()
		}
		synctest.Wait()
		require.Empty(t, ended)
		require.Len(t, q.close(ErrStopped).batches, 1)
		synctest.Wait()
		require.Len(t, ended, cap(ended))
		for range cap(ended) {
			require.ErrorIs(t, <-ended, ErrStopped)
		}
	})
}

// Reads gather as long as the loop has no use for more, but for those that need nobody
// else. Whoever leaves meanwhile leaves nothing behind.
func TestR3ReadsGatherBeforeTheLoop(t *testing.T) {
	q := newInbox(1<<20, 1000)
	read := func(o ReadOptions) *readWait {
		w := &readWait{options: o}
		require.NoError(t, q.enqueueRead(w))
		return w
	}
	first := read(ReadOptions{})
	in := q.dequeue(nil, 0, false)
	require.Empty(t, in.events)
	require.True(t, in.reading)
	local, stale, second := read(ReadOptions{Level: ReadLocal}), read(ReadOptions{MaxStaleness: 1}), read(ReadOptions{Level: ReadConfirmed})
	require.True(t, q.cancelRead(first))
	in = q.dequeue(nil, 0, false)
	require.Equal(t, []any{local, stale}, in.events)
	require.False(t, q.cancelRead(local), "the loop has it")
	in = q.dequeue(nil, 0, true)
	require.Equal(t, []any{second}, in.events)
	require.False(t, in.reading)

	var all []*readWait
	for range maxReads {
		all = append(all, read(ReadOptions{}))
	}
	require.ErrorIs(t, q.enqueueRead(new(readWait)), ErrOverloaded)
	for _, w := range all {
		require.True(t, q.cancelRead(w))
	}
	require.Empty(t, q.reads)
	left := read(ReadOptions{})
	stopped := q.close(ErrStopped)
	require.Equal(t, []any{left}, stopped.events)
	require.ErrorIs(t, q.enqueueRead(new(readWait)), ErrStopped)
}

// Readers who want the same are one read for the loop, which stands for all of them. They
// need not look at their ctx only where the loop will tell them that it takes a while.
func TestR3ReadersOfAGroup(t *testing.T) {
	q := newInbox(1<<20, 1000)
	join := func(level ReadLevel, patient bool) *readGroup {
		g, soon, err := q.joinRead(level)
		require.NoError(t, err)
		require.Equal(t, patient, soon)
		return g
	}
	first := join(ReadLinearizable, false) // the loop has not said anything yet
	require.Same(t, first, join(ReadLinearizable, false))
	confirmed := join(ReadConfirmed, false)
	require.NotSame(t, first, confirmed)
	require.True(t, q.cancelGroupRead(first))
	require.True(t, q.cancelGroupRead(confirmed))
	in := q.dequeue(nil, 0, true)
	require.Equal(t, []any{&first.readWait}, in.events, "nobody waits for the other")
	require.Equal(t, 0, first.others)
	require.Equal(t, ReadLinearizable, first.options.Level)

	second := join(ReadLinearizable, true)
	require.NotSame(t, first, second)
	for range 2 {
		require.Same(t, second, join(ReadLinearizable, true))
	}
	require.False(t, q.cancelGroupRead(first), "the loop has it")
	q.notifyReaders()
	<-second.woken
	require.NotNil(t, second.ended)
	require.Same(t, second, join(ReadLinearizable, false))
	require.False(t, join(ReadConfirmed, false) == confirmed)
	in = q.dequeue(nil, 0, true)
	require.Len(t, in.events, 2)
	require.Equal(t, 3, second.others)
	second.notify() // once more
	second.done(7, ErrStopped)
	<-second.ended
	require.Equal(t, Index(7), second.index)
	require.Equal(t, ErrStopped, second.err)

	third := join(ReadLinearizable, true)
	third.done(9, nil)
	<-third.woken
	require.Nil(t, third.ended, "they have ended, and were not told before")
	require.Equal(t, Index(9), third.index)

	for range maxReads - 1 {
		join(ReadLinearizable, true)
	}
	_, _, err := q.joinRead(ReadLinearizable)
	require.ErrorIs(t, err, ErrOverloaded)
	require.True(t, q.cancelGroupRead(third))
	join(ReadLinearizable, true)
	require.Len(t, q.close(ErrStopped).events, 1)
	_, _, err = q.joinRead(ReadLinearizable)
	require.ErrorIs(t, err, ErrStopped)
}

// Whoever is slowed down goes on when callbacks have caught up, or after a while.
func TestSlowedDownUntilCallbacksHaveCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(callbacks)
		for _, took := range []time.Duration{3 * time.Millisecond, 10 * time.Millisecond} {
			c.pending.Store(maxCalls + 1)
			began := time.Now()
			caughtUp := time.AfterFunc(3*time.Millisecond, c.begun)
			if took > 3*time.Millisecond {
				caughtUp.Stop()
			}
			c.slowDown()
			require.Equal(t, took, time.Since(began))
		}
		c.begun()
		began := time.Now()
		c.slowDown()
		require.Zero(t, time.Since(began), "they have caught up meanwhile")
	})
}

// Every driver of every test checks its invariants after every step.
func TestMain(m *testing.M) {
	invariants.Checked = true
	testenv.Begin()
	os.Exit(m.Run())
}

// meteredBatch returns a function that does all that metrics cost a leader for one batch of commands:
// the time of its arrival, and the turns in which it is appended, written, committed and applied.
func meteredBatch(t testing.TB, commands int) func() {
	l := newStoppedLoop(t)
	d, b := l.driver, &batch{commandBatch: commandBatch{proposals: make([]proposal, commands)}}
	task := &applyTask{first: 1, last: Index(commands), waiting: []waitingRun{{proposals: b.proposals}}}
	proposing, answer := dequeued{batches: []*batch{b}}, dequeued{events: []any{answered{}}}
	saving, applying, nothing := work{save: new(SaveBatch)}, work{apply: task}, work{}
	return func() {
		b.arrived = time.Since(l.node.inbox.made)
		b.first.Store(uint64(d.applied) + 1)
		l.observe(1, &proposing, &saving)
		d.core.log.durable = d.applied + Index(commands)
		l.observe(2, &answer, &nothing)
		d.core.commitIndex = d.core.log.durable
		l.observe(3, &answer, &applying)
		d.applied = d.core.commitIndex
		l.observe(4, &answer, &nothing)
	}
}

func TestMetricsAllocateNothing(t *testing.T) {
	require.Zero(t, testing.AllocsPerRun(1000, meteredBatch(t, 16)))
}

func BenchmarkMetrics(b *testing.B) {
	for _, commands := range []int{1, 16, 256} {
		b.Run(fmt.Sprint("batch of ", commands), func(b *testing.B) {
			for meter := meteredBatch(b, commands); b.Loop(); {
				meter()
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*commands), "ns/command")
		})
	}
}
