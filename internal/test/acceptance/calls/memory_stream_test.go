package calls_test

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Append streams over the network in memory, and the end of its transports.

// memoryEntries returns one entry of size zeros, which must be 64 KiB or more. The zeros are never written, so
// even a huge entry is cheap.
func memoryEntries(size int) raft.Entries {
	header := []byte{0x93, 1, 1, 0x91, 0x92, byte(raft.EntryCommand), 0xc6}
	header = binary.BigEndian.AppendUint32(header, uint32(size))
	raw := make([]byte, len(header)+size)
	copy(raw, header)
	entries, err := raft.ParseEntries(1, raw)
	if err != nil {
		panic(err)
	}
	return entries
}

func TestMemoryDropLeavesGapInStream(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		stream := rig.stream("a", "b")
		stream.sendTerms(t, 1, 2)
		rig.Drop("a", "b", 1)
		stream.sendTerms(t, 3, 4)
		rig.Drop("a", "b", 0)
		stream.sendTerms(t, 5, 5)
		require.Equal(t, []raft.Term{1, 2, 5}, stream.answered())
		rig.Drop("b", "a", 1)
		stream.sendTerms(t, 6, 6)
		synctest.Wait()
		rig.Drop("b", "a", 0)
		stream.sendTerms(t, 7, 7)
		require.Equal(t, []raft.Term{1, 2, 5, 7}, stream.answered())
		require.Equal(t, []raft.Term{1, 2, 5, 6, 7}, rig.handlers["b"].terms())
		require.NoError(t, stream.broken())
	}, "a", "b")
}

func TestMemoryCutBreaksStream(t *testing.T) {
	for _, cut := range [][2]raft.NodeID{{"a", "b"}, {"b", "a"}} {
		memoryBubble(t, func(t *testing.T, rig *memoryRig) {
			stream := rig.stream("a", "b")
			stream.sendTerms(t, 1, 1)
			require.Equal(t, []raft.Term{1}, stream.answered())
			rig.Cut(cut[0], cut[1])
			require.NoError(t, stream.broken(), "an idle stream does not notice")
			stream.sendTerms(t, 2, 2)
			require.ErrorContains(t, stream.broken(), "cut")
			require.NotErrorIs(t, stream.broken(), raft.ErrUnreachable)
			require.False(t, stream.Send(&raft.AppendEntries{Term: 3}))

			again := rig.stream("a", "b")
			require.NoError(t, again.broken())
			again.sendTerms(t, 4, 4)
			require.Error(t, again.broken())

			rig.Heal()
			again = rig.stream("a", "b")
			again.sendTerms(t, 5, 6)
			require.Equal(t, []raft.Term{5, 6}, again.answered())
		}, "a", "b")
	}
}

func TestMemoryStreamOpenedOverCutConnectsLater(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Isolate("a")
		there, gone := rig.stream("a", "b"), rig.stream("a", "gone")
		require.NoError(t, gone.broken())
		rig.Heal()
		there.sendTerms(t, 1, 1)
		gone.sendTerms(t, 1, 1)
		require.Equal(t, []raft.Term{1}, there.answered())
		require.ErrorIs(t, gone.broken(), raft.ErrUnreachable)
	}, "a", "b")
}

// A connection is replaced while the old one still has requests under way (N10).
func TestMemoryOldStreamArrivesLate(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		old := rig.stream("a", "b")
		rig.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			request, ok := message.(*raft.AppendEntries)
			return raft.Verdict{Hold: ok && request.Term <= 3}
		})
		old.sendTerms(t, 1, 3)
		old.Close()
		renewed := rig.stream("a", "b")
		renewed.sendTerms(t, 4, 5)
		require.Equal(t, []raft.Term{4, 5}, renewed.answered())
		rig.Release("a", "b")
		require.Equal(t, []raft.Term{4, 5}, renewed.answered())
		require.Equal(t, []raft.Term{4, 5, 1, 2, 3}, rig.handlers["b"].terms())
		require.Empty(t, old.answered(), "nothing is called after Close")
		require.NoError(t, old.broken())
	}, "a", "b")
}

func TestMemoryDelayReordersCallsAndNotStreams(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Delay("", "", time.Millisecond, 100*time.Millisecond)
		stream := rig.stream("a", "b")
		var calls []<-chan error
		for term := raft.Term(1); term <= 50; term++ {
			stream.sendTerms(t, term, term)
			calls = append(calls, rig.goHeartbeat("a", "b", term))
		}
		for _, result := range calls {
			require.NoError(t, <-result)
		}
		time.Sleep(time.Second)
		require.Equal(t, memoryTerms(1, 50), rig.handlers["b"].terms())
		require.Equal(t, memoryTerms(1, 50), stream.answered())
		var heartbeats []raft.Term
		for _, request := range rig.handlers["b"].requests() {
			if heartbeat, ok := request.(*raft.Heartbeat); ok {
				heartbeats = append(heartbeats, heartbeat.Term)
			}
		}
		require.Len(t, heartbeats, 50)
		require.False(t, slices.IsSorted(heartbeats))
	}, "a", "b")
}

// Heartbeats and votes never wait behind bulk (N1).
func TestMemoryControlOvertakesBulk(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		const second = 1 << 20
		rig.Bandwidth("a", "b", second)
		stream := rig.stream("a", "b")
		start := time.Now()
		for range 8 {
			require.True(t, stream.Send(&raft.AppendEntries{Term: 1, Entries: memoryEntries(second)}))
		}
		snapshot := make(chan time.Duration, 1)
		go func() {
			_, err := rig.transports["a"].CallSnapshot(context.Background(), "b", &raft.InstallSnapshot{Data: make([]byte, 2*second)})
			assert.NoError(t, err)
			snapshot <- time.Since(start)
		}()
		for time.Since(start) < 7500*time.Millisecond {
			sent := time.Now()
			require.NoError(t, rig.heartbeat("a", "b", 1))
			require.NoError(t, rig.heartbeat("b", "a", 1))
			require.Zero(t, time.Since(sent))
			time.Sleep(50 * time.Millisecond)
		}
		require.Len(t, stream.answered(), 7)
		require.InDelta(t, 10, (<-snapshot).Seconds(), 0.01)
		require.Len(t, stream.answered(), 8)
	}, "a", "b")
}

func TestMemoryBandwidthChangesForBacklog(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Bandwidth("", "", 1000)
		stream := rig.stream("a", "b")
		for range 3 {
			require.True(t, stream.Send(&raft.AppendEntries{Entries: memoryEntries(1 << 20)}))
		}
		time.Sleep(time.Minute)
		rig.Bandwidth("a", "b", 1<<20)
		time.Sleep(950 * time.Millisecond)
		require.Len(t, stream.answered(), 1, "what had been transmitted counts")
		rig.Heal()
		require.Len(t, stream.answered(), 3)
	}, "a", "b")
}

func TestMemoryBulkOfEndedSendersLeavesPipe(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Bandwidth("a", "b", 1<<20)
		stream := rig.stream("a", "b")
		for range 8 {
			require.True(t, stream.Send(&raft.AppendEntries{Term: 1, Entries: memoryEntries(1 << 20)}))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := rig.transports["a"].CallSnapshot(ctx, "b", &raft.InstallSnapshot{Data: make([]byte, 64<<20)})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		stream.Close()

		start := time.Now()
		_, err = rig.transports["a"].CallAppend(t.Context(), "b", &raft.AppendEntries{Term: 2, Entries: memoryEntries(1 << 20)})
		require.NoError(t, err)
		require.InDelta(t, 1, time.Since(start).Seconds(), 0.01)
		require.Equal(t, []raft.Term{2}, rig.handlers["b"].terms())
	}, "a", "b")
}

func TestMemoryInterceptStream(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			switch m := message.(type) {
			case *raft.AppendEntries:
				return raft.Verdict{Drop: m.Term == 2, Hold: m.Term == 4, Duplicate: m.Term == 3}
			case *raft.AppendResponse:
				return raft.Verdict{Drop: m.Term == 5}
			}
			return raft.Verdict{}
		})
		stream := rig.stream("a", "b")
		stream.sendTerms(t, 1, 6)
		require.Equal(t, []raft.Term{1, 3}, stream.answered(), "the stream waits for the one that is held")
		rig.Release("a", "b")
		require.Equal(t, []raft.Term{1, 3, 4, 6}, stream.answered())
		require.Equal(t, []raft.Term{1, 3, 3, 4, 5, 6}, rig.handlers["b"].terms())

		stream.sendTerms(t, 4, 6)
		rig.DropNext("a", "b")
		require.Equal(t, []raft.Term{1, 3, 4, 6, 6}, stream.answered(), "nor for one that is lost after all")
	}, "a", "b")
}

func TestMemoryStreamWaitsForUnansweredResponse(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		var responds []func(*raft.AppendResponse, error)
		rig.handlers["b"].onAppend = func(respond func(*raft.AppendResponse, error)) {
			responds = append(responds, respond)
		}
		stream := rig.stream("a", "b")
		stream.sendTerms(t, 1, 3)
		require.Empty(t, stream.answered())
		responds[0](&raft.AppendResponse{Term: 1}, nil)
		responds[0](&raft.AppendResponse{Term: 1}, nil) // a mistake, without consequence
		responds[1](&raft.AppendResponse{Term: 2}, nil)
		responds[2](nil, raft.ErrWrongCluster)
		require.Equal(t, []raft.Term{1, 2}, stream.answered())
		require.ErrorIs(t, stream.broken(), raft.ErrWrongCluster)
		require.False(t, stream.Send(&raft.AppendEntries{}))
		stream.Close()
	}, "a", "b")
}

func TestMemoryStreamToUnknownNode(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		stream := rig.stream("a", "nobody")
		require.ErrorIs(t, stream.broken(), raft.ErrUnreachable)
		require.ErrorContains(t, stream.broken(), "nobody")
		require.False(t, stream.Send(&raft.AppendEntries{}))
	}, "a")
}

func TestMemoryStreamIsBounded(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Hold("a", "b")
		stream := rig.stream("a", "b")
		huge := &raft.AppendEntries{Entries: memoryEntries(48 << 20)}
		large := &raft.AppendEntries{Entries: memoryEntries(8 << 20)}
		require.True(t, stream.Send(huge), "one always fits")
		require.False(t, stream.Send(&raft.AppendEntries{}))
		rig.Release("a", "b")
		require.Len(t, stream.answered(), 1)
		rig.Hold("a", "b")
		taken := 0
		for stream.Send(large) {
			taken++
		}
		require.Equal(t, 3, taken, "four of them and their headers are over 32 MiB")
		require.True(t, rig.DropNext("a", "b"))
		require.True(t, stream.Send(large), "what was lost makes room")
		rig.Heal()
		require.Len(t, stream.answered(), 4)

		seen := 0
		rig.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if _, ok := message.(*raft.AppendEntries); ok {
				seen++
			}
			return raft.Verdict{Hold: true}
		})
		require.True(t, stream.Send(huge))
		require.False(t, stream.Send(huge))
		require.Equal(t, 1, seen, "the hook sees what is sent, not what is refused")
	}, "a", "b")
}

func TestMemoryStreamCloseFromCallbacks(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		var stream raft.AppendStream
		var calls atomic.Int32
		streamer := rig.transports["a"].(raft.AppendStreamer)
		unexpected := func(err error) { calls.Add(100) }
		rig.Hold("a", "b")
		stream = streamer.OpenAppendStream("b", func(*raft.AppendResponse) { calls.Add(1); stream.Close(); stream.Close() }, unexpected)
		for range 3 {
			require.True(t, stream.Send(&raft.AppendEntries{}))
		}
		rig.Release("a", "b")
		synctest.Wait()
		require.EqualValues(t, 1, calls.Load())

		opened := make(chan struct{})
		stream = streamer.OpenAppendStream("nobody", nil, func(error) { <-opened; calls.Add(1); stream.Close() })
		close(opened)
		synctest.Wait()
		require.EqualValues(t, 2, calls.Load())

		// Two callbacks that close each other's streams do not wait for each other.
		var streams [2]raft.AppendStream
		var both sync.WaitGroup
		both.Add(2)
		for i := range streams {
			streams[i] = streamer.OpenAppendStream("b", func(*raft.AppendResponse) {
				calls.Add(1)
				both.Done()
				both.Wait()
				streams[1-i].Close()
			}, unexpected)
		}
		require.True(t, streams[0].Send(&raft.AppendEntries{}))
		require.True(t, streams[1].Send(&raft.AppendEntries{}))
		synctest.Wait()
		require.EqualValues(t, 4, calls.Load())
	}, "a", "b")
}

func TestMemoryStreamCloseStartsNoFurtherCallback(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		var calls atomic.Int32
		stream := rig.transports["a"].(raft.AppendStreamer).OpenAppendStream("b", func(*raft.AppendResponse) {
			calls.Add(1)
			time.Sleep(time.Second)
		}, func(error) { t.Error("closed") })
		require.True(t, stream.Send(&raft.AppendEntries{}))
		require.True(t, stream.Send(&raft.AppendEntries{}))
		synctest.Wait()
		stream.Close() // does not wait for the call that is under way
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, calls.Load())
	}, "a", "b")
}

// This test runs in real time, because it is about races.
func TestMemoryNothingIsCalledAfterClose(t *testing.T) {
	network := raft.NewMemoryNetwork()
	sender := network.Transport("a")
	defer sender.Close()
	for round := range testenv.Size(20, 60) {
		receiver, handler := network.Transport("b"), &memoryHandler{}
		var receiverClosed, streamClosed atomic.Bool
		handler.wait = func(context.Context, any) {
			if receiverClosed.Load() {
				t.Error("the handler was called after Close")
			}
		}
		require.NoError(t, receiver.Serve(raft.Local{ID: "b"}, handler))
		var late atomic.Int32
		called := func() {
			if streamClosed.Load() && late.Add(1) > 1 { // one may have been under way
				t.Error("a callback was called after Close")
			}
		}
		stream := sender.(raft.AppendStreamer).OpenAppendStream("b", func(*raft.AppendResponse) { called() }, func(error) { called() })
		var senders sync.WaitGroup
		senders.Go(func() {
			for sent := 0; sent < 500 && stream.Send(&raft.AppendEntries{}); sent++ {
			}
		})
		senders.Go(func() {
			for {
				if _, err := sender.CallHeartbeat(context.Background(), "b", &raft.Heartbeat{}); err != nil {
					return
				}
			}
		})
		time.Sleep(time.Duration(round) * 5 * time.Microsecond)
		if round%2 == 0 {
			stream.Close()
			streamClosed.Store(true)
		}
		require.NoError(t, receiver.Close())
		receiverClosed.Store(true)
		senders.Wait()
	}
}

func TestMemoryCloseOfPeer(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		var ended atomic.Bool
		rig.handlers["b"].wait = func(ctx context.Context, _ any) {
			<-ctx.Done()
			time.Sleep(time.Second)
			ended.Store(true)
		}
		handed := rig.goHeartbeat("a", "b", 1)
		stream := rig.stream("a", "b")
		start := time.Now()
		require.NoError(t, rig.transports["b"].Close())
		require.True(t, ended.Load(), "Close waits for the handler")
		require.Equal(t, time.Second, time.Since(start))

		err := <-handed
		require.ErrorContains(t, err, "closed the connection")
		require.NotErrorIs(t, err, raft.ErrUnreachable)
		require.ErrorContains(t, stream.broken(), "closed the connection")
		require.False(t, stream.Send(&raft.AppendEntries{}))
		require.ErrorIs(t, rig.heartbeat("a", "b", 2), raft.ErrUnreachable)
		require.NoError(t, rig.transports["b"].Close(), "again")

		rig.start("b")
		require.NoError(t, rig.heartbeat("a", "b", 3))
	}, "a", "b")
}

func TestMemoryCloseOfPeerBehindCut(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.handlers["b"].wait = func(ctx context.Context, _ any) { <-ctx.Done() }
		handed := rig.goHeartbeat("a", "b", 1)
		stream := rig.stream("a", "b")
		rig.Isolate("b")
		require.NoError(t, rig.transports["b"].Close())
		require.ErrorIs(t, <-handed, context.DeadlineExceeded)
		require.NoError(t, stream.broken(), "the cut hides the close")
		rig.Heal()
		rig.start("b")
		stream.sendTerms(t, 1, 1)
		require.ErrorContains(t, stream.broken(), "closed the connection")
		require.Empty(t, rig.handlers["b"].requests(), "a stream belongs to the run of the node that it was opened to")
	}, "a", "b")
}

func TestMemoryCloseOfSender(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Hold("a", "b")
		held := rig.goHeartbeat("a", "b", 1)
		stream := rig.stream("a", "b")
		stream.sendTerms(t, 1, 2)
		require.NoError(t, rig.transports["a"].Close())
		err := <-held
		require.ErrorContains(t, err, "closed")
		require.NotErrorIs(t, err, raft.ErrUnreachable, "it may still arrive")
		require.ErrorContains(t, stream.broken(), "closed")

		for name, call := range memoryCalls {
			_, err := call(t.Context(), rig.transports["a"], "b")
			require.ErrorIs(t, err, raft.ErrUnreachable, name)
		}
		late := rig.stream("a", "b")
		require.False(t, late.Send(&raft.AppendEntries{}))
		require.NoError(t, late.broken())
		late.Close()

		rig.Release("a", "b")
		synctest.Wait()
		require.Len(t, rig.handlers["b"].requests(), 3, "what was under way arrives late")
		require.Empty(t, stream.answered())
	}, "a", "b")
}

func TestMemoryCloseWithMessagesUnderWay(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Delay("", "", time.Second, time.Minute)
		rig.Bandwidth("", "", 10)
		stream := rig.stream("a", "b")
		stream.sendTerms(t, 1, 9)
		rig.goHeartbeat("a", "b", 1)
		time.Sleep(500 * time.Millisecond)
	}, "a", "b") // the bubble ends although timers are pending
}

func BenchmarkMemoryStream(b *testing.B) {
	network := raft.NewMemoryNetwork()
	sender, receiver := network.Transport("a"), network.Transport("b")
	defer sender.Close()
	defer receiver.Close()
	require.NoError(b, receiver.Serve(raft.Local{ID: "b"}, memoryBenchHandler{}))
	window := make(chan struct{}, 64)
	stream := sender.(raft.AppendStreamer).OpenAppendStream("b", func(*raft.AppendResponse) { <-window }, func(error) {})
	b.ReportAllocs()
	for b.Loop() {
		window <- struct{}{}
		if !stream.Send(memoryBenchRequest) {
			b.Fatal("full")
		}
	}
}
