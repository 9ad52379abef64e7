package rafttest

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

func isolateLeader(t *testing.T, c *Cluster) {
	old := c.Leader()
	c.Cut(old, (old+1)%3)
	c.Cut((old+2)%3, old)
	require.NotEqual(t, old, c.Leader())
}

var often = WithConfig(func(_ int, c *raft.Config) { c.SnapshotEntries, c.TrailingEntries = 2, 1 })

func TestClusterSurvivesEveryFault(t *testing.T) {
	t.Parallel()
	for name, open := range testenv.Size(map[string]opener{"on file": rightMachines["on file"]}, rightMachines) {
		inVirtualTime(t, name, func(t *testing.T) {
			c := NewCluster(t, 3, open, often)
			for _, end := range []func(int){c.Wipe, c.Stop, c.Crash, c.Wipe, c.Wipe} {
				old := c.Leader()
				end(old)
				<-c.Node(old).Done()
				index := c.Propose([]byte("a1")).Index
				c.Restart(old)
				c.WaitEqual()
				require.GreaterOrEqual(t, c.Node(old).Status().AppliedIndex, index)
			}
			isolateLeader(t, c)
			c.Propose([]byte("b2"))
			require.Contains(t, reportOf(t, func(r testing.TB) { c.t = r; c.WaitEqual() }), "waited 1m0s")
			c.t = t
			c.Heal()
			c.WaitEqual()
			require.Greater(t, c.Node(0).Status().FirstIndex, raft.Index(1))
		})
	}
}

func TestClusterInRealTime(t *testing.T) {
	t.Parallel()
	quick := WithConfig(func(_ int, c *raft.Config) {
		c.HeartbeatInterval, c.ElectionTimeout = 40*time.Millisecond, 200*time.Millisecond
	})
	for name, option := range map[string]Option{"memory": nil, "sockets": WithSockets()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := NewCluster(t, 3, rightMachines["on file"], option, testenv.Size(quick, nil))
			isolateLeader(t, c)
			c.Heal()
			c.Crash(0)
			c.Restart(0)
			c.WaitEqual()
		})
	}
}

func TestOnlyStopKeepsWhatCloseWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		found := 0
		c := NewCluster(t, 3, opens(func(m *table) (raft.StateMachine, error) {
			defer func() { found = m.Count }()
			return onFile(m)
		}, ""))
		var counts []int
		for _, end := range []func(int){c.Stop, c.Crash, c.Stop, c.Wipe} {
			c.Propose([]byte("a1"))
			c.WaitEqual()
			end(0)
			c.Restart(0)
			counts = append(counts, found)
		}
		require.Equal(t, []int{1, 1, 3, 0}, counts)
	})
}

func TestClusterReportsWrongMachines(t *testing.T) {
	for want, open := range map[string]opener{"replies to": opens(plain, "chance"), "checksums at": opens(viewed, "forgets")} {
		inVirtualTime(t, want, func(t *testing.T) {
			require.Contains(t, reportOf(t, func(t testing.TB) {
				c := NewCluster(t, 3, open)
				c.Propose([]byte("a1"))
				c.WaitEqual()
				_, err := c.Node(0).TakeSnapshot(t.Context())
				require.NoError(t, err)
				c.Restart(0)
				c.WaitEqual()
			}), want)
		})
	}
}

// In virtual time every member has applied a command once all goroutines wait, however closely it follows another.
func TestMembersApplyBeforeTheClockAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, rightMachines["on file"])
		for _, pause := range []time.Duration{0, time.Millisecond, 0, 0} {
			time.Sleep(pause)
			c.Propose([]byte("a+"))
			synctest.Wait()
			last := c.Node(c.Leader()).Status().LastIndex
			for i := range 3 {
				require.Equal(t, last, c.Node(i).Status().AppliedIndex)
			}
		}
	})
}

func TestOnlyTryProposeReturnsARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, picky(io.EOF))
		result, err := c.TryPropose([]byte("nonsense"))
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, "what?", string(result.Response))
		_, err = c.TryPropose([]byte("a1"))
		require.NoError(t, err)
		require.Contains(t, reportOf(t, func(r testing.TB) { c.t = r; c.Propose([]byte("nonsense")) }), "EOF")
		require.Contains(t, reportOf(t, func(r testing.TB) { c.t = r; _, _ = c.TryPropose(make([]byte, 2<<20)) }), "member")
		c.t = t
	})
}
