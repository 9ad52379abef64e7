package hosts_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// overPipes makes TCP transports whose connections are pipes, so that they work in a bubble.
func overPipes(network *testenv.PipeNetwork, more ...raft.TCPOption) func(raft.Config) raft.Transport {
	return func(c raft.Config) raft.Transport {
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := network.Dialer(c.Address)(ctx, address)
			if err != nil {
				return nil, errors.Join(err, syscall.ECONNREFUSED)
			}
			return conn, nil
		}
		options := append([]raft.TCPOption{raft.WithListener(network.Listen(c.Address)), raft.WithDialer(dial)}, more...)
		return raft.NewTCPTransport(nil, electionTimeout, options...)
	}
}

func TestGroupsShareConnectionsWithAndWithoutTLS(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"plain", "TLS"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var more []raft.TCPOption
				if name == "TLS" {
					more = append(more, raft.WithKey(make([]byte, 32)))
				}
				connect, transports := overPipes(testenv.NewPipeNetwork(), more...), map[raft.NodeID]*raft.TCPTransport{}
				f := newFleet(t, 3, options{connect: func(c raft.Config) raft.Transport {
					transports[c.ID] = connect(c).(*raft.TCPTransport)
					return transports[c.ID]
				}})
				f.start(abc...)
				f.found(testenv.Size(10, 100)) // 100 are more than a connection of a node serves at once
				time.Sleep(2 * electionTimeout)
				for _, id := range abc {
					s := transports[id].Stats()
					require.LessOrEqual(t, s.Dialed, uint64(4), "two for each peer")
					require.LessOrEqual(t, s.Connections, 8)
					require.Zero(t, s.Overloaded)
				}
			})
		})
	}
}

func TestStopHandsAllLeadershipOver(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(10)
		for _, group := range groups {
			f.makeLeader(group, "a")
		}
		began := time.Now()
		f.stop("a")
		for _, group := range groups {
			f.propose(group, "after")
		}
		require.Less(t, time.Since(began), heartbeat)
	})
}

// ownTransport is a user's transport, which has only the methods of the interface.
type ownTransport struct{ raft.Transport }

func TestHostRunsOnATransportWithoutStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 4, options{})
		f.options.connect = func(c raft.Config) raft.Transport { return ownTransport{f.network.Transport(c.ID)} }
		f.start(f.ids...)
		f.found(3)
		require.NoError(t, f.leading(2).AddVoter(f.context(), fixture.Member("d")))
		require.Equal(t, []string{"first"}, f.awaitEqual(2, f.ids...))
	})
}

// orderedTransport relies on the promise of BeginAppend, as one with a single ordered connection to each peer would.
type orderedTransport struct {
	raft.Transport
	raft.AppendStreamer
	handler *orderedHandler
}

func (o orderedTransport) Serve(local raft.Local, h raft.Handler) error {
	o.handler.Handler = h
	return o.Transport.Serve(local, o.handler)
}

type orderedHandler struct {
	raft.Handler
	begin sync.Mutex // held while a request is passed on

	mu              sync.Mutex
	begun, answered map[raft.NodeID]int
	misordered      int
}

func (h *orderedHandler) BeginAppend(request *raft.AppendEntries, respond func(*raft.AppendResponse, error)) {
	h.begin.Lock()
	defer h.begin.Unlock()
	h.mu.Lock()
	position := h.begun[request.From]
	h.begun[request.From]++
	h.mu.Unlock()
	h.Handler.BeginAppend(request, func(response *raft.AppendResponse, err error) {
		h.mu.Lock()
		if h.answered[request.From]++; h.answered[request.From] != position+1 {
			h.misordered++
		}
		h.mu.Unlock()
		respond(response, err)
	})
}

func TestAppendsOfOneSenderAreAnsweredInOrderAcrossGroups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, handlers := newFleet(t, 3, options{}), map[raft.NodeID]*orderedHandler{}
		f.options.connect = func(c raft.Config) raft.Transport {
			inner := f.network.Transport(c.ID)
			handlers[c.ID] = &orderedHandler{begun: map[raft.NodeID]int{}, answered: map[raft.NodeID]int{}}
			return orderedTransport{inner, inner.(raft.AppendStreamer), handlers[c.ID]}
		}
		f.start(abc...)
		groups := f.found(12)
		f.slowDisks(3 * time.Millisecond)
		require.NoError(t, f.node("c", 1).Stop(f.context())) // its refusals are ready at once
		var load sync.WaitGroup
		for _, group := range groups {
			load.Go(func() { f.write(group, 20, []byte(strings.Repeat("x", int(group)))) })
		}
		load.Wait()
		f.stop(abc...)
		for id, h := range handlers {
			assert.Zero(t, h.misordered, "at %s", id)
			assert.Equal(t, h.begun, h.answered)
		}
	})
}
