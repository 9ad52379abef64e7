package members_test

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
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func TestPeersOfAnotherClusterAreNoticed(t *testing.T) {
	fixture.PlainOnly(t, "a replica that starts with its host has no Peers, among which it could find another cluster")
	t.Parallel()
	for _, others := range []map[raft.NodeID][]raft.NodeID{
		{"a": {"b", "c"}, "b": {"a"}, "c": {"a"}},
		{"a": {"b", "c"}, "b": {"a", "c"}, "c": {"a", "b"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			sink, lines := observer.New(zap.WarnLevel)
			options := fixture.Directories(t)
			options.Configure = func(config *raft.Config) { config.Logger = zap.New(sink) }
			c := fixture.StartFilled(t, 3, options)
			require.NotEmpty(t, c.Status("a").Founding)
			require.Equal(t, c.Status("a").Fingerprint, c.Status("b").Fingerprint)
			var backup bytes.Buffer
			_, err := c.Node("a").Backup(t.Context(), &backup)
			require.NoError(t, err)
			for _, id := range c.IDs {
				if dir := c.Config(id).DataDir; len(others[id]) == 2 {
					c.Stop(id)
					require.NoError(t, os.RemoveAll(dir))
					require.NoError(t, raft.RestoreBackup(bytes.NewReader(backup.Bytes()), dir, fixture.Member(id)))
					c.Start(id)
				}
			}
			fixture.Idle(4 * convergeTime)
			require.NotEqual(t, c.Status("a").Fingerprint, c.Status("b").Fingerprint)
			for id, want := range others {
				require.Equal(t, want, c.Status(id).OtherCluster, id)
				require.Contains(t, c.Status(id).Causes, raft.CauseOtherCluster)
				require.Equal(t, 1, lines.FilterMessage("found another cluster").FilterField(zap.String("node", string(id))).Len())
			}

			c.Stop("b", "c")
			require.NoError(t, os.RemoveAll(c.Config("c").DataDir))
			c.Members["c"].Joins = true
			c.Start("c")
			time.Sleep(2 * convergeTime)
			require.Empty(t, c.Status("a").Causes, "one is stopped, and one is empty")
		})
	}
}

func TestHealthyClusterAsksNothingAboutOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.Options{})
		c.DelayAll(10 * time.Millisecond)
		asked := c.CountForwarded(raft.ForwardStatus)
		c.StartWith(c.IDs...)
		for i := range testenv.Size(60, 200) { // some surveys fall into an election
			c.MakeLeader(c.IDs[i%3])
		}
		require.Zero(t, asked.Load())
	})
}
