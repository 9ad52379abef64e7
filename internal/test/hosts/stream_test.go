package hosts_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
)

// Where the stream of a large state meets deletion, sleep and a small volume.

// streamRate lets the large state take eight seconds.
const streamRate = largePieces * fixture.PieceBytes / 8

// snapshotBytes returns the size of the files that a host keeps for its groups beside the log.
func (f *fleet) snapshotBytes(id raft.NodeID) (sum int) {
	for name, content := range f.machines[id].disk.Files() {
		if strings.Contains(name, "/groups/") {
			sum += len(content)
		}
	}
	return sum
}

// beginStream adds d to group 1 as a learner, and waits until a quarter of the state has arrived.
func (f *fleet) beginStream() {
	require.NoError(f.t, f.leading(1).AddLearner(f.context(), fixture.Member("d")))
	f.eventually("the stream is under way", func() bool { return f.snapshotBytes("d") > largePieces*fixture.PieceBytes/4 })
}

func TestDeletionEndsAStream(t *testing.T) {
	t.Parallel()
	for _, deleted := range []raft.NodeID{"a", "d"} {
		all, o := withLargeState(streamRate)
		inBubble(t, 4, o, func(t *testing.T, f *fleet) {
			f.foundLarge()
			f.beginStream()
			f.remove(deleted, 1)
			require.Zero(t, f.snapshotBytes(deleted))
			require.NoError(t, f.leading(1).RemoveMember(f.context(), deleted))
			f.eventually("the view is closed", func() bool { return all["a"].OpenViews.Load() == 0 })

			require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("d")))
			require.Equal(t, all["b"].Count(), all["d"].Count())
			require.EqualValues(t, 1, all["d"].Restores.Load())
		})
	}
}

func TestIdleGroupStreamsOnceAndSleepsAgain(t *testing.T) {
	t.Parallel()
	all, o := withLargeState(streamRate)
	inBubble(t, 4, o, func(t *testing.T, f *fleet) {
		f.foundLarge()
		f.sleepOn("a", []raft.GroupID{1})
		f.beginStream()
		f.eventually("d has the state", func() bool { return all["d"].Count() == all["a"].Count() })
		f.awaitAsleep([]raft.GroupID{1}, f.ids...)
		require.EqualValues(t, 1, all["a"].Views.Load())
		require.Zero(t, all["a"].OpenViews.Load())
		require.Less(t, f.snapshotBytes("d"), fixture.PieceBytes)
	})
}

func TestStreamThatDoesNotFitLeavesSpaceForSmallCommands(t *testing.T) {
	t.Parallel()
	const volume = largePieces * fixture.PieceBytes * 7 / 8
	for name, resize := range map[string]func(*vfs.Memory, int64){"volume": (*vfs.Memory).SetCapacity, "quota": (*vfs.Memory).SetQuota} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				all, o := withLargeState(streamRate)
				f := newFleet(t, 4, o)
				small := f.machines["d"].disk
				small.SetCapacity(1 << 30)
				resize(small, volume)
				f.start(f.ids...)
				f.foundLarge()
				f.create("d", 4, "d")
				f.leader(4)
				f.beginStream()
				writeUntil := func(what string, holds func() bool) {
					for end := time.Now().Add(3 * time.Minute); !holds(); time.Sleep(heartbeat) {
						require.True(t, time.Now().Before(end), "timed out waiting until %s", what)
						f.requirePromptCommit(4)
					}
				}
				writeUntil("a second stream has failed", func() bool { return all["a"].Views.Load() == 2 && all["a"].OpenViews.Load() == 0 })
				require.Zero(t, all["d"].Restores.Load())

				resize(small, 4*volume)
				writeUntil("d has the state", func() bool { return all["d"].Count() == all["a"].Count() })
			})
		})
	}
}
