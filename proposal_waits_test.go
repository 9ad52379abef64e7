package raft

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A retried call whose leader is lost during the pause says at its deadline that there is no leader.
func TestRetriedCallEndsWithNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, followers := startReaders(t, func(*Config) {}).leader()
		_, err := followers[0].Execute(t.Context(), []byte("x"))
		require.NoError(t, err)
		require.NoError(t, followers[1].Stop(t.Context()))
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		_ = leader.Stop(ended) // without a handover
		<-leader.Done()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err = followers[0].Execute(ctx, []byte("y"))
		require.Empty(t, followers[0].Leader().Leader)
		require.ErrorIs(t, err, ErrNotAccepted)
		require.ErrorIs(t, err, ErrNotLeader)
	})
}

// ProposeAsync in a view, a job or a feed is not slowed down. The blocked callback only holds the backlog still.
func TestProposeAsyncIsNotSlowedInsideACall(t *testing.T) {
	for _, where := range []string{"view", "job", "feed"} {
		t.Run(where, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, _ := startReaders(t, func(c *Config) { c.MaxCommandBytes = 1024 }).leader()
				_, err := n.Propose(t.Context(), []byte("x"))
				require.NoError(t, err)
				large, release := make([]byte, 1025), make(chan struct{})
				defer close(release)
				for range 1<<14 + 3 {
					n.ProposeAsync(large, func(Result, error) { <-release })
				}
				took := time.Duration(-1)
				propose := func() {
					began := time.Now()
					for range 100 {
						n.ProposeAsync([]byte("x"), nil)
					}
					took = time.Since(began)
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				switch where {
				case "view":
					_ = n.View(ctx, ReadOptions{}, func(context.Context) error { propose(); return nil })
				case "job":
					_ = n.WhileLeading(ctx, func(context.Context) { propose(); cancel() })
				case "feed":
					for range n.Commands(ctx, 1) {
						propose()
						break
					}
				}
				require.Zero(t, took)
			})
		})
	}
}
