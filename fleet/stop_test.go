package fleet

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// everyCall has one call of each method that takes a context and returns an error.
var everyCall = map[string]func(context.Context, *Fleet) error{
	"CreateTable": func(ctx context.Context, f *Fleet) error { return f.CreateTable(ctx, "new", 2) },
	"DropTable":   func(ctx context.Context, f *Fleet) error { return f.DropTable(ctx, "old") },
	"Retire":      func(ctx context.Context, f *Fleet) error { return f.Retire(ctx, "h3") },
	"Pause":       func(ctx context.Context, f *Fleet) error { return f.Pause(ctx, false) },
	"Execute": func(ctx context.Context, f *Fleet) error {
		_, err := f.Execute(ctx, add("k", 1))
		return err
	},
	"Query": func(ctx context.Context, f *Fleet) error {
		_, err := f.Query(ctx, add("k", 1), raft.ReadOptions{})
		return err
	},
	"QueryAll": func(ctx context.Context, f *Fleet) (err error) {
		for _, failure := range f.QueryAll(ctx, "t", []byte("k"), raft.ReadOptions{}) {
			err = failure
		}
		return err
	},
}

func TestCallsAfterStopAreNotAccepted(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		c.begin(1, 2)
		f := c.host("h1")
		c.stop("h1")
		<-f.Done()
		for name, call := range everyCall {
			err := call(t.Context(), f)
			require.ErrorIs(t, err, raft.ErrStopped, name)
			require.ErrorIs(t, err, raft.ErrNotAccepted, name)
		}
		require.False(t, f.Status(t.Context()).Settled)
		require.NoError(t, f.Stop(t.Context()))
	})
}

// The bubble also fails if a goroutine is left.
func TestStopEndsAllThatIsUnderWay(t *testing.T) {
	for at := time.Duration(0); at < time.Second; at += sized[time.Duration](500, 50) * time.Millisecond {
		t.Run(at.String(), func(t *testing.T) {
			parallelBubble(t, 3, func(t *testing.T, c *cluster) {
				c.alsoConfigure(func(config *Config) {
					config.Deliver = func(ctx context.Context, _ []Event) error { <-ctx.Done(); return ctx.Err() }
				})
				c.begin(4, 2)
				require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "old", 1))
				c.execute("h1", Request{Table: "old", Data: []byte("k 1")}) // its event holds up the drop
				c.network.Delay("", "", 10*time.Millisecond, 30*time.Millisecond)
				c.start("h5")
				var calls, stops sync.WaitGroup
				for name, call := range everyCall {
					f := c.host("h1")
					calls.Go(func() {
						if err := call(t.Context(), f); err != nil {
							assert.ErrorContains(t, err, "stopped", name)
							assert.NotEqual(t, errors.Is(err, raft.ErrNotAccepted), errors.Is(err, raft.ErrOutcomeUnknown), "%s: %v", name, err)
						}
					})
				}
				time.Sleep(at)
				began := time.Now()
				for _, id := range c.running() {
					stops.Go(func() { assert.NoError(t, c.end(id)) })
				}
				stops.Wait()
				calls.Wait()
				require.Less(t, time.Since(began), 5*time.Second)
			})
		})
	}
}

func TestStopOfAHostThatHasMetNoOther(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.start("h1")
		f, created := c.host("h1"), make(chan error)
		go func() { created <- f.CreateTable(t.Context(), "t", 1) }()
		time.Sleep(3 * time.Second)
		c.stop("h1")
		err := <-created
		require.ErrorIs(t, err, raft.ErrStopped)
		require.ErrorIs(t, err, raft.ErrNotAccepted)
	})
}
