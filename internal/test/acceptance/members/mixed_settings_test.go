package members_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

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

func TestTuneTellsClosuresApart(t *testing.T) {
	t.Parallel()
	var admits []func(context.Context, raft.JoinRequest) error
	for _, verdict := range []error{nil, fixture.ErrHeld} {
		admits = append(admits, func(context.Context, raft.JoinRequest) error { return verdict })
	}
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{Configure: func(config *raft.Config) { config.Admit = admits[0] }})
		require.NoError(t, c.Node("a").Tune(func(config *raft.Config) { config.Admit = admits[0] }))
		require.ErrorIs(t, c.Node("a").Tune(func(config *raft.Config) { config.Admit = admits[1] }), raft.ErrConfig)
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

func TestBothEndsWarnOnceAboutTimeoutsThatDoNotFit(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.WarnLevel)
		c := fixture.NewCluster(t, 3, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			config.Logger = zap.New(core)
			if id == "c" {
				config.HeartbeatInterval, config.ElectionTimeout = 4*heartbeat, 4*electionTimeout
			}
		}})
		c.StartWith("a", "b")
		c.Start("c")
		time.Sleep(convergeTime)
		var pairs []string
		for _, line := range logs.FilterMessage("timeouts do not fit").All() {
			fields := line.ContextMap()
			require.Contains(t, fields["because"], "HeartbeatInterval is 400ms")
			pairs = append(pairs, fields["node"].(string)+fields["peer"].(string))
		}
		require.ElementsMatch(t, []string{"ac", "ca"}, pairs)
	})
}

func TestClusterStatusShowsEachApplicationVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) { config.ApplicationVersion = "of " + string(id) }})
		all := c.Node("a").ClusterStatus(t.Context())
		require.Len(t, all, 3)
		for _, m := range all {
			require.Equal(t, "of "+string(m.Member.ID), m.Status.ApplicationVersion)
		}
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
