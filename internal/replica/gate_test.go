package replica

import (
	"context"
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

func newGate() *Gate {
	g := new(Gate)
	g.left.L = &g.mu
	return g
}

func readNothing(context.Context) error { return nil }

// A reader passes only if no part of such a call lies between its epoch and its end.
func TestEachCallThatReplacesTheStateClosesTheGate(t *testing.T) {
	for name, replace := range map[string]func(MachineFuncs){
		"Restore":      func(m MachineFuncs) { _ = m.Restore(context.Background(), nil, 0) },
		"AppliedIndex": func(m MachineFuncs) { _, _ = m.AppliedIndex() },
		"discard":      func(m MachineFuncs) { _, _ = m.discard() },
	} {
		synctest.Test(t, func(t *testing.T) {
			g, steps := newGate(), make(chan string)
			step := func() { steps <- "replaced" }
			m := MachineFuncs{
				Restore:      func(context.Context, io.Reader, int64) error { step(); return nil },
				AppliedIndex: func() (proto.Index, error) { step(); return 0, nil },
				discard:      func() (MachineFuncs, error) { step(); return MachineFuncs{}, nil },
			}.behind(g)
			passes := func(since uint64) bool {
				isDone, err := g.Pass(t.Context(), since, readNothing)
				require.NoError(t, err)
				return isDone
			}
			before, _ := g.Epoch()
			_, err := g.Pass(t.Context(), before, func(ctx context.Context) error {
				go replace(m)
				synctest.Wait()
				require.ErrorIs(t, context.Cause(ctx), errReplacing, name)
				select {
				case <-steps:
					t.Error(name, "has not waited for the reader")
				default:
				}
				return nil
			})
			require.ErrorIs(t, err, errReplacing)
			synctest.Wait()
			during, isClosed := g.Epoch()
			require.True(t, isClosed)
			require.False(t, passes(during))
			<-steps
			synctest.Wait()
			after, _ := g.Epoch()
			require.Equal(t, []bool{false, false, true}, []bool{passes(before), passes(during), passes(after)})
		})
	}
}

func BenchmarkGate(b *testing.B) {
	g := newGate()
	b.ReportAllocs()
	for b.Loop() {
		since, _ := g.Epoch()
		_, _ = g.Pass(b.Context(), since, readNothing)
	}
}
