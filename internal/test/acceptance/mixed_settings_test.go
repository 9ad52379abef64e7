package raft_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
)

func TestTuneChangesWhenSnapshotsAreTaken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 1, clusterOptions{})
		node := c.node("a")
		require.NoError(t, node.Tune(func(config *raft.Config) {
			require.Equal(t, 100_000, config.SnapshotEntries)
			config.SnapshotEntries, config.TrailingEntries = 10, 3
		}))
		c.eventually(convergeTime, "a snapshot", func() bool { return c.status("a").SnapshotIndex > 0 })
		s := c.status("a")
		require.Equal(t, s.SnapshotIndex-2, s.FirstIndex)

		require.NoError(t, node.Tune(func(config *raft.Config) { *config = c.config("a") }), "the Config that NewNode got")
		c.proposeMany("a", 30, 100)
		require.Equal(t, s.SnapshotIndex, c.status("a").SnapshotIndex)
		c.stop("a")
		require.ErrorIs(t, node.Tune(func(*raft.Config) {}), raft.ErrStopped)
	})
}

func TestTuneTellsClosuresApart(t *testing.T) {
	t.Parallel()
	var admits []func(context.Context, raft.JoinRequest) error
	for _, verdict := range []error{nil, errHeld} {
		admits = append(admits, func(context.Context, raft.JoinRequest) error { return verdict })
	}
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{configure: func(config *raft.Config) { config.Admit = admits[0] }})
		require.NoError(t, c.node("a").Tune(func(config *raft.Config) { config.Admit = admits[0] }))
		require.ErrorIs(t, c.node("a").Tune(func(config *raft.Config) { config.Admit = admits[1] }), raft.ErrConfig)
	})
}

func TestTuneRefusesOtherChangesWhole(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 1, clusterOptions{})
		for field, change := range map[string]func(*raft.Config){
			"ElectionTimeout": func(config *raft.Config) { config.ElectionTimeout *= 2 },
			"Peers":           func(config *raft.Config) { config.Peers["x"] = "y" },
			"Admit":           func(config *raft.Config) { config.Admit = func(context.Context, raft.JoinRequest) error { return nil } },
			"Storage":         func(config *raft.Config) { config.Storage = newDisk() },
			"Logger":          func(config *raft.Config) { config.Logger = zap.NewNop() },
			"ApplyErrors":     func(config *raft.Config) { config.ApplyErrors = []error{errHeld} },
			"SnapshotRate":    func(config *raft.Config) { config.SnapshotRate = -1 },
		} {
			err := c.node("a").Tune(func(config *raft.Config) { config.SnapshotEntries = 1; change(config) })
			require.ErrorIs(t, err, raft.ErrConfig)
			require.ErrorContains(t, err, ": "+field)
		}
		require.ErrorIs(t, c.node("a").Tune(nil), raft.ErrConfig)
		c.proposeMany("a", 30, 5)
		require.Zero(t, c.status("a").SnapshotIndex)
		require.NoError(t, c.node("a").Tune(func(config *raft.Config) { require.Len(t, config.Peers, 1) }))
	})
}

func TestBothEndsWarnOnceAboutTimeoutsThatDoNotFit(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.WarnLevel)
		c := newCluster(t, 3, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			if config.Logger = zap.New(core); id == "c" {
				config.HeartbeatInterval, config.ElectionTimeout = 4*heartbeat, 4*electionTimeout
			}
		}})
		c.startWith("a", "b")
		c.start("c")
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
		c := startCluster(t, 3, clusterOptions{each: func(id raft.NodeID, config *raft.Config) { config.ApplicationVersion = "of " + string(id) }})
		all := c.node("a").ClusterStatus(t.Context())
		require.Len(t, all, 3)
		for _, m := range all {
			require.Equal(t, "of "+string(m.Member.ID), m.Status.ApplicationVersion)
		}
	})
}

func TestLeaderContactStandsStillOnceTheLeaderIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, clusterOptions{})
		c.start("c")
		time.Sleep(electionTimeout)
		require.Zero(t, c.status("c").LeaderContact)
		c.start("a", "b")
		c.makeLeader("a")
		time.Sleep(convergeTime)
		for _, id := range c.ids {
			require.WithinDuration(t, time.Now(), c.status(id).LeaderContact, heartbeat)
		}
		c.network.Isolate("c")
		cut := time.Now()
		time.Sleep(convergeTime)
		require.WithinRange(t, c.status("c").LeaderContact, cut.Add(-heartbeat), cut)

		c.network.Isolate("a")
		cut = time.Now()
		time.Sleep(convergeTime)
		require.NotEqual(t, raft.Leader, c.status("a").Role)
		require.WithinRange(t, c.status("a").LeaderContact, cut.Add(-heartbeat), cut)
	})
}
