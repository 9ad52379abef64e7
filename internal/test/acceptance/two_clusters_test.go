package raft_test

import (
	"bytes"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

func TestPeersOfAnotherClusterAreNoticed(t *testing.T) {
	plainOnly(t, "a replica that starts with its host has no Peers, among which it could find another cluster")
	t.Parallel()
	for _, others := range firstOf(1, []map[raft.NodeID][]raft.NodeID{
		{"a": {"b", "c"}, "b": {"a"}, "c": {"a"}},
		{"a": {"b", "c"}, "b": {"a", "c"}, "c": {"a", "b"}},
	}) {
		synctest.Test(t, func(t *testing.T) {
			sink, lines := observer.New(zap.WarnLevel)
			options := directories(t)
			options.configure = func(config *raft.Config) { config.Logger = zap.New(sink) }
			c := startFilled(t, 3, options)
			require.NotEmpty(t, c.status("a").Founding)
			require.Equal(t, c.status("a").Fingerprint, c.status("b").Fingerprint)
			var backup bytes.Buffer
			_, err := c.node("a").Backup(t.Context(), &backup)
			require.NoError(t, err)
			for _, id := range c.ids {
				if dir := c.config(id).DataDir; len(others[id]) == 2 {
					c.stop(id)
					require.NoError(t, os.RemoveAll(dir))
					require.NoError(t, raft.RestoreBackup(bytes.NewReader(backup.Bytes()), dir, newMember(id)))
					c.start(id)
				}
			}
			idle(4 * convergeTime)
			require.NotEqual(t, c.status("a").Fingerprint, c.status("b").Fingerprint)
			for id, want := range others {
				require.Equal(t, want, c.status(id).OtherCluster, id)
				require.Contains(t, c.status(id).Causes, raft.CauseOtherCluster)
				require.Equal(t, 1, lines.FilterMessage("found another cluster").FilterField(zap.String("node", string(id))).Len())
			}

			c.stop("b", "c")
			require.NoError(t, os.RemoveAll(c.config("c").DataDir))
			c.members["c"].joins = true
			c.start("c")
			time.Sleep(2 * convergeTime)
			require.Empty(t, c.status("a").Causes, "one is stopped, and one is empty")
		})
	}
}

func TestOtherClusterIsNoticedUnderAnyLeader(t *testing.T) {
	t.Parallel()
	for name, transport := range sample(map[string]func(raft.Transport) raft.Transport{
		"without Peers": nil, "of an earlier release": asEarlierRelease,
	}, "without Peers") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options := directories(t)
				options.transport = transport
				c := startFilled(t, 3, options)
				c.join("d")
				require.NoError(t, c.node("a").AddVoter(t.Context(), newMember("d")))
				c.makeLeader("d")
				c.stop("a")
				_, err := raft.RecoverCluster(c.offlineDir("a"), newMember("a"))
				require.NoError(t, err)
				c.start("a")
				idle(4 * convergeTime)
				require.True(t, c.isLeader("d"))
				for _, id := range c.others("a") {
					require.Equal(t, []raft.NodeID{"a"}, c.status(id).OtherCluster, id)
				}
			})
		})
	}
}

func TestHealthyClusterAsksNothingAboutOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, clusterOptions{})
		c.delayAll(10 * time.Millisecond)
		asked := c.countForwarded(raft.ForwardStatus)
		c.startWith(c.ids...)
		for i := range testenv.Size(60, 200) { // some surveys fall into an election
			c.makeLeader(c.ids[i%3])
		}
		require.Zero(t, asked.Load())
	})
}

func TestRemovedFounderCausesNoWarnings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWired(t, 3, clusterOptions{})
		leader := c.leaderExcept("")
		c.kill(c.lastCandidate(leader))
		require.NoError(t, c.node(leader).RemoveMember(t.Context(), c.lastCandidate(leader)))
		time.Sleep(2 * convergeTime)
		c.logs.TakeAll()
		idle(2 * time.Minute) // the others keep asking whether it is of another cluster
		require.Empty(t, c.logs.FilterLevelExact(zap.WarnLevel).All())
	})
}
