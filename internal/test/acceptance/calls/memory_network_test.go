package calls_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// MemoryNetwork and the calls over it. memory_stream_test.go has the streams.

// memoryHandler answers every request, and remembers the order they came in.
type memoryHandler struct {
	mu   sync.Mutex
	seen []any

	fail     error                                           // what every call returns, if set
	wait     func(ctx context.Context, request any)          // what every call does first, if set
	onAppend func(respond func(*raft.AppendResponse, error)) // what BeginAppend does instead of answering, if set
}

func (h *memoryHandler) requests() []any {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.seen)
}

// terms returns the terms of the AppendEntries that arrived: the tests number them so.
func (h *memoryHandler) terms() []raft.Term {
	var terms []raft.Term
	for _, request := range h.requests() {
		if appendEntries, ok := request.(*raft.AppendEntries); ok {
			terms = append(terms, appendEntries.Term)
		}
	}
	return terms
}

func memoryServe[Response any](ctx context.Context, h *memoryHandler, request any, response *Response) (*Response, error) {
	h.mu.Lock()
	h.seen = append(h.seen, request)
	h.mu.Unlock()
	if h.wait != nil {
		h.wait(ctx, request)
	}
	if h.fail != nil {
		return nil, h.fail
	}
	return response, nil
}

func (h *memoryHandler) HandleVote(ctx context.Context, request *raft.VoteRequest) (*raft.VoteResponse, error) {
	return memoryServe(ctx, h, request, &raft.VoteResponse{Term: request.Term})
}

func (h *memoryHandler) HandleHeartbeat(ctx context.Context, request *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	return memoryServe(ctx, h, request, &raft.HeartbeatResponse{Term: request.Term})
}

func (h *memoryHandler) HandleAppend(ctx context.Context, request *raft.AppendEntries) (*raft.AppendResponse, error) {
	return memoryServe(ctx, h, request, &raft.AppendResponse{Term: request.Term})
}

func (h *memoryHandler) HandleSnapshot(ctx context.Context, request *raft.InstallSnapshot) (*raft.SnapshotResponse, error) {
	return memoryServe(ctx, h, request, &raft.SnapshotResponse{Term: request.Term})
}

func (h *memoryHandler) HandleTimeoutNow(ctx context.Context, request *raft.TimeoutNow) (*raft.TimeoutNowResponse, error) {
	return memoryServe(ctx, h, request, &raft.TimeoutNowResponse{Term: request.Term})
}

func (h *memoryHandler) HandleForward(ctx context.Context, request *raft.ForwardRequest) (*raft.ForwardResponse, error) {
	return memoryServe(ctx, h, request, &raft.ForwardResponse{Payload: request.Payload})
}

func (h *memoryHandler) BeginAppend(request *raft.AppendEntries, respond func(*raft.AppendResponse, error)) {
	response, err := memoryServe(context.Background(), h, request, &raft.AppendResponse{Term: request.Term})
	if h.onAppend != nil {
		h.onAppend(respond)
		return
	}
	respond(response, err)
}

// memoryRig is a network with serving nodes.
type memoryRig struct {
	*raft.MemoryNetwork
	t          *testing.T
	transports map[raft.NodeID]raft.Transport
	handlers   map[raft.NodeID]*memoryHandler
}

// memoryBubble runs f in a bubble with a rig of these nodes, and closes it
// after. That the bubble ends proves that no goroutine is left.
func memoryBubble(t *testing.T, f func(t *testing.T, rig *memoryRig), ids ...raft.NodeID) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		rig := &memoryRig{raft.NewMemoryNetwork(), t, map[raft.NodeID]raft.Transport{}, map[raft.NodeID]*memoryHandler{}}
		for _, id := range ids {
			rig.start(id)
		}
		f(t, rig)
		for _, transport := range rig.transports {
			require.NoError(t, transport.Close())
		}
	})
}

func (rig *memoryRig) start(id raft.NodeID) {
	rig.transports[id], rig.handlers[id] = rig.Transport(id), &memoryHandler{}
	require.NoError(rig.t, rig.transports[id].Serve(raft.Local{ID: id}, rig.handlers[id]))
}

// heartbeat makes a call that waits for a second at most.
func (rig *memoryRig) heartbeat(from, to raft.NodeID, term raft.Term) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	response, err := rig.transports[from].CallHeartbeat(ctx, to, &raft.Heartbeat{Term: term})
	if err == nil {
		assert.Equal(rig.t, term, response.Term)
	}
	return err
}

// goHeartbeat makes a call in the background.
func (rig *memoryRig) goHeartbeat(from, to raft.NodeID, term raft.Term) <-chan error {
	result := make(chan error, 1)
	go func() { result <- rig.heartbeat(from, to, term) }()
	synctest.Wait()
	return result
}

// memoryStreamLog records the callbacks of a stream.
type memoryStreamLog struct {
	raft.AppendStream
	mu    sync.Mutex
	terms []raft.Term
	cause error
}

func (rig *memoryRig) stream(from, to raft.NodeID) *memoryStreamLog {
	log := &memoryStreamLog{}
	log.AppendStream = rig.transports[from].(raft.AppendStreamer).OpenAppendStream(to,
		func(response *raft.AppendResponse) {
			log.mu.Lock()
			defer log.mu.Unlock()
			log.terms = append(log.terms, response.Term)
		},
		func(err error) {
			log.mu.Lock()
			defer log.mu.Unlock()
			log.cause = err
		})
	return log
}

// answered waits until nothing moves any more, and returns the terms of the
// responses so far.
func (log *memoryStreamLog) answered() []raft.Term {
	synctest.Wait()
	log.mu.Lock()
	defer log.mu.Unlock()
	return slices.Clone(log.terms)
}

// broken returns the cause that onClosed was called with.
func (log *memoryStreamLog) broken() error {
	synctest.Wait()
	log.mu.Lock()
	defer log.mu.Unlock()
	return log.cause
}

func (log *memoryStreamLog) sendTerms(t *testing.T, first, last raft.Term) {
	for term := first; term <= last; term++ {
		require.True(t, log.Send(&raft.AppendEntries{Term: term}))
	}
}

func memoryTerms(first, last raft.Term) []raft.Term {
	var terms []raft.Term
	for term := first; term <= last; term++ {
		terms = append(terms, term)
	}
	return terms
}

// memoryCalls makes each kind of call.
var memoryCalls = map[string]func(ctx context.Context, t raft.Transport, peer raft.NodeID) (any, error){
	"vote": func(ctx context.Context, t raft.Transport, peer raft.NodeID) (any, error) {
		return t.CallVote(ctx, peer, &raft.VoteRequest{Term: 7})
	},
	"heartbeat": func(ctx context.Context, t raft.Transport, peer raft.NodeID) (any, error) {
		return t.CallHeartbeat(ctx, peer, &raft.Heartbeat{Term: 7})
	},
	"append": func(ctx context.Context, t raft.Transport, peer raft.NodeID) (any, error) {
		return t.CallAppend(ctx, peer, &raft.AppendEntries{Term: 7})
	},
	"snapshot": func(ctx context.Context, t raft.Transport, peer raft.NodeID) (any, error) {
		return t.CallSnapshot(ctx, peer, &raft.InstallSnapshot{Term: 7})
	},
	"timeout now": func(ctx context.Context, t raft.Transport, peer raft.NodeID) (any, error) {
		return t.CallTimeoutNow(ctx, peer, &raft.TimeoutNow{Term: 7})
	},
	"forward": func(ctx context.Context, t raft.Transport, peer raft.NodeID) (any, error) {
		return t.CallForward(ctx, peer, &raft.ForwardRequest{Payload: []byte("seven")})
	},
}

func TestMemoryServe(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		require.ErrorContains(t, rig.transports["a"].Serve(raft.Local{ID: "a"}, &memoryHandler{}), "already")
		other := rig.Transport("a")
		require.ErrorContains(t, other.Serve(raft.Local{ID: "b"}, &memoryHandler{}), "asked to serve b")
		require.NoError(t, other.Close())
		require.ErrorContains(t, other.Serve(raft.Local{ID: "a"}, &memoryHandler{}), "closed")
		rig.transports["a"].UpdatePeers(nil) // a MemoryNetwork needs no addresses
		require.NoError(t, rig.heartbeat("a", "b", 1))
		require.NoError(t, rig.heartbeat("a", "a", 1))
	}, "a", "b")
}

func TestMemoryNewestTransportServes(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		stream := rig.stream("a", "b")
		oldTransport, oldHandler := rig.transports["b"], rig.handlers["b"]
		rig.start("b")
		require.Error(t, stream.broken(), "a stream does not outlive the transport that it was connected to")
		require.NoError(t, rig.heartbeat("a", "b", 1))
		require.NoError(t, oldTransport.Close())
		require.NoError(t, rig.heartbeat("a", "b", 2), "closing the old one does not take the new one away")
		require.Empty(t, oldHandler.requests())
		require.Len(t, rig.handlers["b"].requests(), 2)
	}, "a", "b")
}

func TestMemoryRandomChoicesComeFromSeed(t *testing.T) {
	lost := func(seeds ...uint64) string {
		var text string
		memoryBubble(t, func(t *testing.T, rig *memoryRig) {
			require.NoError(t, rig.heartbeat("a", "b", 1)) // so that the link is there before its seed
			for _, seed := range seeds {
				rig.Seed(seed)
			}
			rig.Drop("", "", 0.3)
			for range 40 {
				text += fmt.Sprint(rig.heartbeat("a", "b", 1) == nil, " ")
			}
		}, "a", "b")
		return text
	}
	require.Equal(t, lost(), lost())
	require.Equal(t, lost(7), lost(7))
	require.NotEqual(t, lost(7), lost(8))
	require.Contains(t, lost(7), "true")
	require.Contains(t, lost(7), "false")
}

func TestMemoryCallOverCutToDeadNodeWaits(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		// With the return path cut, the caller does not learn that the node is gone.
		rig.Cut("gone", "a")
		require.ErrorIs(t, rig.heartbeat("a", "gone", 1), context.DeadlineExceeded)
		rig.Mend("gone", "a")
		require.ErrorIs(t, rig.heartbeat("a", "gone", 1), raft.ErrUnreachable)
	}, "a")
}

func TestMemoryPartition(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		connected := func() string {
			var text string
			for _, way := range []string{"ab", "ba", "ac", "bc", "cd", "ad", "aa"} {
				if rig.heartbeat(raft.NodeID(way[:1]), raft.NodeID(way[1:]), 1) == nil {
					text += way + " "
				}
			}
			return text
		}
		rig.Partition([]raft.NodeID{"a", "b"}, []raft.NodeID{"c", "d"})
		require.Equal(t, "ab ba cd aa ", connected())
		rig.Partition([]raft.NodeID{"a", "b"})
		require.Equal(t, "ab ba cd aa ", connected(), "the others stay together")
		rig.Partition([]raft.NodeID{"a", "b"}, []raft.NodeID{"b", "c", "d"})
		require.Equal(t, "ab ba bc cd aa ", connected(), "b is a bridge")
		rig.Isolate("a")
		require.Equal(t, "bc cd aa ", connected())
		rig.Isolate("a", "c")
		require.Equal(t, "aa ", connected())
		rig.Partition()
		require.Equal(t, "ab ba ac bc cd ad aa ", connected())
		rig.Isolate("a")
		rig.Cut("b", "c")
		rig.Drop("c", "d", 1)
		rig.Heal()
		require.Equal(t, "ab ba ac bc cd ad aa ", connected())
	}, "a", "b", "c", "d")
}

func TestMemoryHoldAndRelease(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Hold("a", "b")
		one, two := rig.goHeartbeat("a", "b", 1), rig.goHeartbeat("a", "b", 2)
		require.NoError(t, rig.heartbeat("a", "c", 9))
		require.Empty(t, rig.handlers["b"].requests())
		require.Equal(t, []any{&raft.Heartbeat{Term: 1}, &raft.Heartbeat{Term: 2}}, rig.Held("a", "b"))
		require.Len(t, rig.Held("", ""), 2)
		require.Empty(t, rig.Held("b", ""))

		// The response is held separately.
		rig.Hold("b", "a")
		require.True(t, rig.DeliverNext("a", "b"))
		synctest.Wait()
		require.Equal(t, []any{&raft.Heartbeat{Term: 1}}, rig.handlers["b"].requests())
		require.Equal(t, []any{&raft.HeartbeatResponse{Term: 1}}, rig.Held("b", "a"))
		require.Empty(t, one)
		require.True(t, rig.DeliverNext("b", ""))
		require.NoError(t, <-one)

		require.True(t, rig.DropNext("a", "b"))
		require.False(t, rig.DropNext("a", "b"))
		require.False(t, rig.DeliverNext("a", "b"))
		require.ErrorIs(t, <-two, context.DeadlineExceeded)

		three, four := rig.goHeartbeat("a", "b", 3), rig.goHeartbeat("a", "b", 4)
		rig.Release("a", "b")
		synctest.Wait()
		require.Len(t, rig.handlers["b"].requests(), 3)
		rig.Heal()
		require.NoError(t, <-three)
		require.NoError(t, <-four)
		require.NoError(t, rig.heartbeat("a", "b", 5))
		require.Empty(t, rig.Held("", ""))
	}, "a", "b", "c")
}

// A request that was handed over must not be reported as unreachable because
// its copy came to a node that is gone, nor the other way round.
func TestMemoryDuplicateAcrossRestart(t *testing.T) {
	memoryBubble(t, func(t *testing.T, rig *memoryRig) {
		rig.Duplicate("a", "b", 1)
		rig.Hold("a", "b")
		require.NoError(t, rig.transports["b"].Close())
		result := rig.goHeartbeat("a", "b", 1)
		require.True(t, rig.DeliverNext("a", "b"))
		require.ErrorIs(t, <-result, raft.ErrUnreachable)
		rig.start("b")
		require.True(t, rig.DeliverNext("a", "b"))
		synctest.Wait()
		require.Empty(t, rig.handlers["b"].requests())

		rig.handlers["b"].wait = func(ctx context.Context, _ any) { <-ctx.Done() }
		result = rig.goHeartbeat("a", "b", 2)
		require.True(t, rig.DeliverNext("a", "b"))
		synctest.Wait()
		rig.Cut("b", "a") // so that the caller does not notice
		require.NoError(t, rig.transports["b"].Close())
		rig.Mend("b", "a")
		require.Empty(t, result)
		require.True(t, rig.DeliverNext("a", "b"))
		err := <-result
		require.Error(t, err)
		require.NotErrorIs(t, err, raft.ErrUnreachable)
	}, "a", "b")
}

func TestMemoryInvalidFaultsPanic(t *testing.T) {
	network := raft.NewMemoryNetwork()
	require.Panics(t, func() { network.Drop("a", "b", 1.5) })
	require.Panics(t, func() { network.Duplicate("a", "b", math.NaN()) })
	require.Panics(t, func() { network.Delay("a", "b", 2, 1) })
	require.Panics(t, func() { network.Delay("a", "b", -1, 1) })
	require.Panics(t, func() { network.Bandwidth("a", "b", -1) })
}
