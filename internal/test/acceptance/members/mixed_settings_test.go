package members_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func TestTuneChangesWhenSnapshotsAreTaken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 1, fixture.Options{})
		node := c.Node("a")
		require.NoError(t, node.Tune(func(config *raft.Config) {
			require.Equal(t, 100_000, config.SnapshotEntries)
			config.SnapshotEntries, config.TrailingEntries = 10, 3
		}))
		c.Eventually(convergeTime, "a snapshot", func() bool { return c.Status("a").SnapshotIndex > 0 })
		s := c.Status("a")
		require.Equal(t, s.SnapshotIndex-2, s.FirstIndex)

		require.NoError(t, node.Tune(func(config *raft.Config) { *config = c.Config("a") }), "the Config that NewNode got")
		c.ProposeMany("a", 30, 100)
		require.Equal(t, s.SnapshotIndex, c.Status("a").SnapshotIndex)
		c.Stop("a")
		require.ErrorIs(t, node.Tune(func(*raft.Config) {}), raft.ErrStopped)
	})
}

func TestTuneRefusesOtherChangesWhole(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 1, fixture.Options{})
		for field, change := range map[string]func(*raft.Config){
			"ElectionTimeout": func(config *raft.Config) { config.ElectionTimeout *= 2 },
			"Peers":           func(config *raft.Config) { config.Peers["x"] = "y" },
			"Admit":           func(config *raft.Config) { config.Admit = func(context.Context, raft.JoinRequest) error { return nil } },
			"Storage":         func(config *raft.Config) { config.Storage = fixture.NewDisk() },
			"Logger":          func(config *raft.Config) { config.Logger = zap.NewNop() },
			"ApplyErrors":     func(config *raft.Config) { config.ApplyErrors = []error{fixture.ErrHeld} },
			"SnapshotRate":    func(config *raft.Config) { config.SnapshotRate = -1 },
		} {
			err := c.Node("a").Tune(func(config *raft.Config) { config.SnapshotEntries = 1; change(config) })
			require.ErrorIs(t, err, raft.ErrConfig)
			require.ErrorContains(t, err, ": "+field)
		}
		require.ErrorIs(t, c.Node("a").Tune(nil), raft.ErrConfig)
		c.ProposeMany("a", 30, 5)
		require.Zero(t, c.Status("a").SnapshotIndex)
		require.NoError(t, c.Node("a").Tune(func(config *raft.Config) { require.Len(t, config.Peers, 1) }))
	})
}

func TestLeaderContactStandsStillOnceTheLeaderIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.Options{})
		c.Start("c")
		time.Sleep(electionTimeout)
		require.Zero(t, c.Status("c").LeaderContact)
		c.Start("a", "b")
		c.MakeLeader("a")
		time.Sleep(convergeTime)
		for _, id := range c.IDs {
			require.WithinDuration(t, time.Now(), c.Status(id).LeaderContact, heartbeat)
		}
		c.Network.Isolate("c")
		cut := time.Now()
		time.Sleep(convergeTime)
		require.WithinRange(t, c.Status("c").LeaderContact, cut.Add(-heartbeat), cut)

		c.Network.Isolate("a")
		cut = time.Now()
		time.Sleep(convergeTime)
		require.NotEqual(t, raft.Leader, c.Status("a").Role)
		require.WithinRange(t, c.Status("a").LeaderContact, cut.Add(-heartbeat), cut)
	})
}
