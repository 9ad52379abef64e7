package snapshots_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

const secret = "the-secret-value"

// The secret is in the state of an older snapshot, in files that are reused, and in one run with entries that stay.
func TestDeletedSecretLeavesTheDataDirectory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Directories(t)
		options.Machine = func(raft.NodeID) raft.StateMachine { return &table{rows: map[string]string{}} }
		options.Configure = func(config *raft.Config) { config.TrailingEntries = 2 }
		c := fixture.StartCluster(t, 3, options)
		c.MakeLeader("a")
		holders := func(id raft.NodeID) (names []string) {
			for name, content := range fixture.ReadFiles(t, c.Config(id).DataDir) {
				if strings.Contains(content, secret) {
					names = append(names, name)
				}
			}
			return names
		}
		for range 40 {
			c.Propose("a", "key="+strings.Repeat(secret, 400))
		}
		c.AwaitStored()
		c.TakeSnapshot("b")

		var proposals sync.WaitGroup
		for _, command := range []string{"other=1", "key=" + secret, "key", "other=2", "other=3"} {
			proposals.Add(1)
			c.Node("a").ProposeAsync([]byte(command), func(_ raft.Result, err error) {
				assert.NoError(t, err)
				proposals.Done()
			})
		}
		proposals.Wait()
		c.Eventually(convergeTime, "all commands applied", func() bool {
			last := c.Status("a").LastIndex
			return c.Status("b").AppliedIndex == last && c.Status("c").AppliedIndex == last
		})
		for _, id := range c.Running() {
			require.NotEmpty(t, holders(id))
			c.TakeSnapshot(id)
			require.Empty(t, holders(id))
		}
		c.Restart(c.Running()...)
		c.Propose(c.Leader(), "other=4")
	})
}

func TestSnapshotThatExistsErasesWhatIsNoLongerTrailing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, fixture.Options{})
		for _, command := range []string{"key=" + secret, "key", "other=1"} {
			c.Propose("a", command)
		}
		c.TakeSnapshot("a")
		require.Contains(t, fmt.Sprintf("%s", c.volumes["a"].Files()), secret)
		require.NoError(t, c.Node("a").Tune(func(config *raft.Config) { config.TrailingEntries = 1 }))
		c.TakeSnapshot("a")
		require.NotContains(t, fmt.Sprintf("%s", c.volumes["a"].Files()), secret)
	})
}

func TestErasureOnAFullDiskSaysSo(t *testing.T) {
	fixture.PlainOnly(t, "a host erases in place")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, fixture.Options{Configure: func(config *raft.Config) { config.TrailingEntries = 1 }})
		for _, command := range []string{"key=" + secret, "key", "other=1"} {
			c.Propose("a", command)
		}
		volume := c.volumes["a"]
		used, _ := volume.Used()
		volume.SetQuota(used + 4<<10) // the snapshot fits
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.ErrorContains(t, err, "has its snapshot")

		volume.SetQuota(0)
		c.TakeSnapshot("a")
		require.NotContains(t, fmt.Sprintf("%s", volume.Files()), secret)
	})
}
