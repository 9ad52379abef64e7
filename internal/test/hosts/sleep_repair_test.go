package hosts_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// The groups before the damaged one need snapshots, so its sleeping leader calls long after the start of the host.
func TestDamagedReplicaAwaitsTheCallOfItsSleepingLeader(t *testing.T) {
	t.Parallel()
	testenv.FullOnly(t, "needs more groups than call a host at a time")
	o := options{configure: func(c *raft.HostConfig) { repairs(c); c.ScrubInterval, c.TrailingEntries = -1, 1 }}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		groups := f.foundIdle(manyGroups)
		f.propose(manyGroups, "the victim")
		f.propose(manyGroups, "later")
		f.sleepOn("a", groups)
		f.stop("c")
		f.flip("c", ".wal", "the victim")
		time.Sleep(convergeTime)
		for _, group := range groups[:manyGroups-1] {
			f.write(group, 3, []byte("missed"))
			_, err := f.node("a", group).TakeSnapshot(f.context())
			require.NoError(t, err)
		}
		f.awaitAsleep(groups, "a", "b")
		f.network.Intercept(func(_, _ raft.NodeID, message any) (v raft.Verdict) {
			if _, isChunk := message.(*raft.InstallSnapshot); isChunk {
				v.Delay = 4 * heartbeat
			}
			return v
		})
		began := time.Now()
		f.start("c")
		time.Sleep(24*electionTimeout - time.Since(began))
		f.network.Intercept(nil)
		require.NoError(t, f.node("c", manyGroups).Err())
		require.Zero(t, f.node("c", manyGroups).Status().Repairs, "its turn has not come")
		f.awaitRepair("c", manyGroups)
	})
}
