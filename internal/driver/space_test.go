package driver

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver/space"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
)

const rigReserve = 4 << 10

// volumeWith returns the measurement of a volume of 1 MiB whose log has only its reserve allocated.
func volumeWith(free int64) proto.DiskSpace {
	return proto.DiskSpace{Free: free, Total: 1 << 20, Secured: rigReserve, Reserve: rigReserve, Segment: 16 << 10, Margin: 16 << 10}
}

// measure reports the free space to nodes. They hear nothing of their disks until the next call.
func (r *rig) measure(free int64, ids ...proto.NodeID) {
	for _, id := range ids {
		r.do(id, space.Measured(volumeWith(free)))
	}
}

func commandOf(index proto.Index, bytes int) proto.LogEntry {
	return proto.LogEntry{Term: 2, Index: index, Kind: proto.EntryCommand, Data: make([]byte, bytes)}
}

// The entries that the follower has from an earlier leader are not the committed ones.
//
// Scenario D10.
func TestFullFollowerCommitsNoEntryThatItCouldNotReplace(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", nodeState{log: "1 2 2"})
	r.measure(0, "b")
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1, Entries: r.tail("1 3 3", 2), LeaderCommit: 3})
	require.True(t, response.DiskFull)
	require.EqualValues(t, 1, response.Match)
	require.EqualValues(t, 1, r.core("b").Commit())
}

// Scenario D10.
func TestFullClusterElectsALeaderThatRefusesCommands(t *testing.T) {
	r := newCluster(t, "a b c")
	r.measure(0, r.ids...)
	r.elect("a")
	require.True(t, r.core("a").CommittedInTerm(), "its first entry uses the reserve")
	last := r.core("a").Log().Last()
	refused := r.propose("a", "x")[0]
	require.ErrorIs(t, refused.err, proto.ErrDiskFull)
	require.ErrorIs(t, refused.err, proto.ErrNotAccepted)
	require.Equal(t, last, r.core("a").Log().Last())
	require.Contains(t, r.reason("a"), "the disk is full")
}

func TestLeaderSpendsItsRoomBetweenMeasurements(t *testing.T) {
	r := newCluster(t, "a")
	r.elect("a")
	r.measure(78<<10, "a") // 30 KiB are not set aside
	accepted := 0
	for ; r.propose("a", strings.Repeat("x", 1000))[0].err == nil; accepted++ {
		require.Less(t, accepted, 100)
	}
	require.Equal(t, 9, accepted, "each byte counts three times")
	require.ErrorIs(t, r.propose("a", strings.Repeat("x", 1000))[0].err, proto.ErrDiskFull)
	require.NoError(t, r.propose("a", strings.Repeat("x", 50))[0].err)
}

func TestOnlyAFullMajorityRefusesCommands(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	for _, full := range []proto.NodeID{"b", "c", "d"} {
		o := r.propose("a", "x")[0]
		r.drain()
		require.True(t, o.ended && o.err == nil, "before %s is full: %v", full, o.err)
		r.measure(0, full)
		r.pass(2 * heartbeatInterval)
	}
	require.ErrorIs(t, r.propose("a", "y")[0].err, proto.ErrDiskFull)
	require.Contains(t, r.reason("a"), "no majority of the voters has disk space")
}

// leaderWithFullFollower returns a rig in which a leads and c has no room, and a count of the AppendEntries to c.
func leaderWithFullFollower(t *testing.T) (*rig, *int) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.measure(0, "c")
	sent := 0
	r.sent = func(p *packet) {
		if _, isAppend := p.request.(*proto.AppendEntries); isAppend && p.to == "c" {
			sent++
		}
	}
	return r, &sent
}

// If each attempt takes several messages, nothing else would pace the leader.
func TestRejectionOfLaterEntriesDoesNotEndThePauseForAFullFollower(t *testing.T) {
	r, sent := leaderWithFullFollower(t)
	r.propose("a", "x")
	r.propose("a", "y")
	r.drain()
	require.Equal(t, 2, *sent)
}

// Reads need a committed entry of the leader's term, and the others have no room for the entries before it.
func TestLeaderWhoseLogFitsNoMajorityStepsDown(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("a", nodeState{log: "1 2 2"})
	for _, id := range []proto.NodeID{"b", "c"} {
		r.startAt(id, nodeState{log: "1", term: 2})
		r.measure(0, id)
	}
	r.elect("a")
	r.passUntil(6*electionTimeout, "a leader that serves reads", func() bool { return r.leader() != "" && r.core(r.leader()).CommittedInTerm() })
	require.NotEqual(t, proto.NodeID("a"), r.leader())
}

func TestMeasurementFromBeforeASnapshotGrantsNoRoom(t *testing.T) {
	r := newCluster(t, "a")
	r.elect("a")
	r.measure(0, "a")
	r.do("a", space.Changed{})
	r.measure(512<<10, "a")
	require.Error(t, r.propose("a", "x")[0].err)
	r.measure(512<<10, "a")
	require.NoError(t, r.propose("a", "x")[0].err)
}

// A restore could replace the state meanwhile.
func TestBackupWaitsForNoMeasurement(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", nodeState{log: "1 1", term: 2, commit: 2})
	r.drain()
	r.measure(512<<10, "b")
	r.do("b", space.Changed{}, state.BackupRequested{})
	require.NotNil(t, r.node("b").task)
	require.NotNil(t, r.node("b").task.Capture)
}

// Each of the large commands would fit alone, and no report comes between them.
func TestLeaderAppendsNoMoreThanAMajorityHasStated(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.measure(78<<10, "b", "c")
	r.pass(2 * heartbeatInterval)
	large := strings.Repeat("x", 8<<10)
	first := r.propose("a", large)[0]
	r.drain()
	require.True(t, first.ended && first.err == nil, "%v", first.err)
	require.ErrorIs(t, r.propose("a", large)[0].err, proto.ErrDiskFull)
	small := r.propose("a", "x")[0]
	r.drain()
	require.True(t, small.ended && small.err == nil, "%v", small.err)
}

// A write that waited for space would keep the follower from voting.
func TestUnderAQuotaOnlyEntriesThatHaveWaitedCountOnFurtherFiles(t *testing.T) {
	r := newRig(t, "a b c")
	r.start("b")
	disk := volumeWith(512 << 10)
	disk.IsLimited, disk.Secured = true, rigReserve+4000
	offer := proto.AppendEntries{Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: proto.MakeEntries(commandOf(2, 3000), commandOf(3, 30_000))}
	for _, match := range []proto.Index{2, 3} {
		r.do("b", space.Measured(disk))
		require.Equal(t, match, r.askAppend("a", "b", offer).Match)
	}
}
