package driver

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// afterFailedSnapshot returns a rig whose node b has applied 20 entries, and has failed once to take a snapshot.
func afterFailedSnapshot(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.inFiles()
	r.startAt("b", nodeState{log: strings.TrimSpace(strings.Repeat("1 ", 20)), term: 2, commit: 20})
	r.drain()
	r.node("b").disk.Inject(vfs.Nth(vfs.OpCreate, 1, vfs.ErrIO))
	r.wantSnapshot("b", func(_ proto.Index, err error) { require.ErrorIs(t, err, vfs.ErrIO) })
	r.drain()
	return r
}

// measureShare reports to b that its part of a shared log is long.
func (r *rig) measureShare(isFull bool) {
	r.do("b", SpaceMeasured{Share: proto.LogShare{Step: 1 << 10, IsLong: true, IsFull: isFull, Compacted: r.core("b").Log().Compacted().Index}})
	r.drain()
}

func TestSnapshotThatSucceedsEndsThePauseAfterAFailedOne(t *testing.T) {
	r := afterFailedSnapshot(t)
	require.EqualValues(t, 20, r.takeSnapshot("b"))
	r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 20, PrevLogTerm: 1, Entries: proto.MakeEntries(commandOf(21, 10)), LeaderCommit: 21})
	r.drain()
	for i := 0; i < 8 && r.core("b").Snapshot().Index == 20; i++ { // it first drops its trailing entries
		r.measureShare(false)
	}
	require.EqualValues(t, 21, r.core("b").Snapshot().Index)
}

func TestReplicaThatRefusesCommandsTriesAgainSoonAfterAFailedSnapshot(t *testing.T) {
	r := afterFailedSnapshot(t)
	r.measureShare(true)
	require.Zero(t, r.core("b").Snapshot().Index, "it pauses")
	r.measureShare(false)
	r.pass(4 * r.core("b").ElectionTimeout())
	require.Zero(t, r.core("b").Snapshot().Index, "a log that is only long waits for the whole pause")
	r.measureShare(true)
	require.EqualValues(t, 20, r.core("b").Snapshot().Index)
}

// A durable state machine can start with files of snapshots that its log has left behind, so that the core has none.
func TestUnusedSnapshotFilesOnATightDiskBlockNoSnapshot(t *testing.T) {
	r := newRig(t, "a b c")
	r.inFiles()
	r.startAt("b", nodeState{log: strings.TrimSpace(strings.Repeat("1 ", 20)), term: 2, commit: 20})
	r.drain()
	r.do("b", SpaceMeasured{Total: 1 << 20, Free: 1 << 10, Reserve: 4 << 10, Newest: 100, Older: 100})
	r.drain()
	require.EqualValues(t, 20, r.takeSnapshot("b"))
}
