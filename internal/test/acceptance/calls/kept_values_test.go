package calls_test

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// valueMaker gives each command a new value, and knows which of them are still in memory.
type valueMaker struct {
	fixture.Counter
	mu   sync.Mutex
	made []weak.Pointer[[64]byte]
}

func (m *valueMaker) ApplyBatch(_ []raft.Command, results []raft.ApplyResult) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range results {
		value := new([64]byte)
		m.made, results[i].Value = append(m.made, weak.Make(value)), value
	}
}

func (m *valueMaker) kept() (n int) {
	runtime.GC()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.made {
		if p.Value() != nil {
			n++
		}
	}
	return n
}

func TestWaitingCallKeepsNoValuesOfOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.ForwardingAll, Machine: func(raft.NodeID) raft.StateMachine { return new(valueMaker) }})
		c.MakeLeader("a")
		waiting, other := c.Session("b"), c.Session("a")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isCall := fixture.ForwardedCallIn(message)
			return raft.Verdict{Drop: isCall}
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go waiting.Propose(ctx, []byte("increment"))
		c.ProposeLater(ctx, "b", "own")
		c.Node("b").ProposeAsync([]byte("own too"), nil)
		time.Sleep(heartbeat)
		for range 10 {
			c.Propose("a", "increment")
			for _, command := range []string{"increment", "own"} {
				_, err := other.Propose(t.Context(), []byte(command))
				require.NoError(t, err)
			}
		}
		time.Sleep(2 * heartbeat)
		require.Zero(t, c.Members["b"].Machine.(*valueMaker).kept())
	})
}
