package hosts_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// serveCalls gives the hosts a and b a Serve that does what its request says. c has none, and d has another cluster name.
func serveCalls(c *raft.HostConfig) {
	c.Peers, c.MemoryBytes = peers("a", "b", "c", "d"), 1<<20
	c.Serve = func(ctx context.Context, from raft.NodeID, request []byte) ([]byte, error) {
		switch request[0] {
		case 'w':
			<-ctx.Done()
			time.Sleep(time.Millisecond) // so the caller gives up first
			return nil, nil
		case 'e':
			return nil, fmt.Errorf("refused: %w", raft.ErrNotAccepted)
		case 'p':
			panic("bug")
		case 'h':
			return make([]byte, 34<<20), nil
		default:
			return fmt.Appendf(nil, "%s to %s: %s", from, c.ID, request), nil
		}
	}
	if c.ID == "c" {
		c.Serve = nil
	} else if c.ID == "d" {
		c.Cluster = "other"
	}
}

func TestHostCallsAnother(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"memory", "TCP"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := options{configure: serveCalls}
				if name == "TCP" {
					o.connect = overPipes(testenv.NewPipeNetwork())
				}
				f := newFleet(t, 4, o)
				f.start("a", "b", "c", "d")
				synctest.Wait()
				call := func(to raft.NodeID, request string) error {
					_, err := f.host("a").Call(t.Context(), to, []byte(request))
					return err
				}
				for _, to := range []raft.NodeID{"a", "b"} {
					response, err := f.host("a").Call(t.Context(), to, []byte("x"))
					require.NoError(t, err)
					require.Equal(t, "a to "+string(to)+": x", string(response))
				}

				for request, text := range map[string]string{"error": "refused", "panic": "bug", "huge": "want at most"} {
					err := call("b", request)
					require.ErrorContains(t, err, text)
					require.ErrorAs(t, err, new(*raft.RemoteError))
					require.False(t, errors.Is(err, raft.ErrNotAccepted) || errors.Is(err, raft.ErrOutcomeUnknown), "Serve has run: %v", err)
				}
				for to, cause := range map[raft.NodeID]error{"c": raft.ErrUnsupported, "d": raft.ErrWrongCluster, "nobody": raft.ErrUnreachable} {
					require.ErrorIs(t, call(to, "x"), cause)
					require.ErrorIs(t, call(to, "x"), raft.ErrNotAccepted)
				}
				require.ErrorIs(t, call("b", string(make([]byte, 34<<20))), raft.ErrTooLarge)

				waited, large := make(chan error), "w"+string(make([]byte, 200<<10))
				go func() { waited <- call("b", large) }()
				time.Sleep(electionTimeout)
				require.ErrorIs(t, call("b", large), raft.ErrOverloaded, "two exceed a quarter of MemoryBytes")
				require.NoError(t, call("b", "x"))
				require.ErrorIs(t, <-waited, raft.ErrOutcomeUnknown, "a call without a deadline ends too")
				time.Sleep(electionTimeout)
				require.NoError(t, call("b", "x"+large), "Serve has ended with its caller")

				go func() { waited <- call("b", "w") }()
				time.Sleep(electionTimeout)
				began := time.Now()
				f.stop("b")
				require.Less(t, time.Since(began), electionTimeout, "a stop ends the context of Serve")
				require.NotErrorIs(t, <-waited, raft.ErrNotAccepted)
			})
		})
	}
}
