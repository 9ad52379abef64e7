package hosts_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// The ID of a session is an index, so those of different groups are equal.
func TestSessionsOfSeveralGroupsOutlastCrashesOverTLS(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, options{
			configure: func(c *raft.HostConfig) { c.ForwardProposals = true },
			connect:   overPipes(testenv.NewPipeNetwork(), raft.WithTLS(testenv.TLSConfig(t))),
		})
		f.start(abc...)
		places := map[raft.GroupID]raft.SessionPlace{}
		for _, group := range f.found(4) {
			session, err := f.node("a", group).OpenSession(f.context())
			require.NoError(t, err)
			places[group] = raft.SessionPlace{Session: session.ID(), Sequence: 1, FirstAwaited: 1}
		}
		for _, id := range abc {
			for group, place := range places {
				command := fmt.Sprint("once in ", group)
				_, err := f.node(id, group).ProposeInSession(f.context(), place, []byte(command))
				require.NoError(t, err)
				require.Equal(t, []string{"first", command}, f.awaitEqual(group, abc...))
			}
			_, err := f.leading(1).TakeSnapshot(f.context())
			require.NoError(t, err)
			f.crash(abc...)
			f.start(abc...)
		}
	})
}

func TestOnlyGroupsWithLeasesReadWhileTheirHostIsCutOff(t *testing.T) {
	t.Parallel()
	o := options{open: func(_ raft.NodeID, group raft.GroupID, c *raft.Config, r *recorder) (raft.StateMachine, error) {
		c.LeaseReads = group%2 == 0
		return r, nil
	}}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		groups := f.found(6)
		for _, group := range groups {
			f.makeLeader(group, "a")
		}
		time.Sleep(2 * electionTimeout)
		reads := func(group raft.GroupID) bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			_, err := f.node("a", group).ReadIndex(ctx)
			return err == nil
		}
		for _, group := range groups {
			require.True(t, reads(group)) // a sleeper has no lease
		}
		f.network.Isolate("a")
		for _, group := range groups {
			require.Equal(t, group%2 == 0, reads(group), "group %d", group)
		}
		f.eventually("all groups have another leader", func() bool {
			replaced := 0
			for _, group := range groups {
				if leader := f.leaderNow(group); leader != "" && leader != "a" {
					require.False(t, reads(group), "group %d", group)
					replaced++
				}
			}
			return replaced == len(groups)
		})
	})
}

func TestReplicaIsNotDeletedUnderAView(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(2)
		n, deleted := f.node("c", 1), make(chan error, 1)
		err := n.View(f.context(), raft.ReadOptions{Retry: true}, func(ctx context.Context) error {
			require.ErrorContains(t, n.Stop(ctx), "still stopping")
			go func() { deleted <- f.host("c").Delete(f.context(), 1) }()
			_, err := f.node("c", 2).Execute(f.context(), []byte("in another group"))
			require.NoError(t, err)
			time.Sleep(electionTimeout)
			require.Empty(t, deleted)
			return nil
		})
		require.ErrorIs(t, err, raft.ErrStopped)
		require.NoError(t, <-deleted)
	})
}
