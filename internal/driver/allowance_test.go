package driver

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/reading"
	"github.com/raft/raft/internal/driver/space"
	proto "github.com/raft/raft/internal/proto"
)

// logAllowance leaves some bytes between the logs of a host and their ceiling.
func logAllowance(left int64) part.Allowance {
	return part.Allowance{CacheBytes: 1 << 20, Grant: part.Grant{Ceiling: 1 << 20, Bytes: left, Step: 1 << 20}}
}

// reachLevel gives the log of a node a level on its host, and has it measure a volume.
func (r *rig) reachLevel(id proto.NodeID, level part.Level, disk proto.DiskSpace) {
	a := r.driver(id).turn.Allowance
	a.CacheBytes, a.MayWrite, a.Grant = 1<<30, true, part.Grant{Ceiling: 1 << 20, Bytes: 1 << 20, Step: 1 << 10, Level: level}
	r.driver(id).Allow(a)
	r.do(id, space.Measured(disk))
}

func TestLeaderStopsAtTheCeilingOfItsHostsLogs(t *testing.T) {
	r := newCluster(t, "a")
	r.elect("a")
	r.measure(512<<10, "a")
	r.propose("a", "something to compact")
	r.drain()
	d, before := r.node("a").driver, r.core("a").Log().Last()
	d.Allow(logAllowance(4000))
	for range 5 {
		r.propose("a", strings.Repeat("x", 1000))
	}
	require.Equal(t, before+3, d.core.Log().Last())

	d.Allow(logAllowance(64 << 10))
	r.pass(heartbeatInterval)
	o := r.propose("a", strings.Repeat("x", 1000))[0]
	r.drain()
	require.True(t, o.ended && o.err == nil, "after another group has compacted: %v", o.err)
}

func TestFollowerCountsEachRunOfAMessageAgainstTheCeiling(t *testing.T) {
	r := newRig(t, "a b c")
	r.start("b")
	r.measure(512<<10, "b")
	r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: proto.MakeEntries(commandOf(2, 1)), LeaderCommit: 2})
	r.drain()
	r.node("b").driver.Allow(logAllowance(1500))
	var runs []proto.EntryRun
	for index := proto.Index(3); index < 13; index++ {
		runs = append(runs, proto.RunsOf(proto.MakeEntries(commandOf(index, 1)))...)
	}
	r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 2, Entries: proto.EntriesOfRuns(runs[:3]), LeaderCommit: 2})
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 5, PrevLogTerm: 2, Entries: proto.EntriesOfRuns(runs[3:]), LeaderCommit: 2})
	require.True(t, response.Success && response.DiskFull)
	require.EqualValues(t, 2+1500/256, response.Match)
}

// It would otherwise wait for ever, or take a whole backlog.
func TestFollowerWithNothingToCompactPassesTheCeilingByOneCommittedEntry(t *testing.T) {
	r := newRig(t, "a b c")
	r.trailingEntries = 0
	r.start("b")
	r.takeSnapshot("b")
	r.drain()
	r.measure(512<<10, "b")
	r.node("b").driver.Allow(logAllowance(0))
	entries := proto.MakeEntries(commandOf(2, 3000), commandOf(3, 3000), commandOf(4, 3000))
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entries, LeaderCommit: 4})
	require.True(t, response.Success && response.DiskFull)
	require.EqualValues(t, 2, response.Match)
}

// The compaction has ended, and no measurement has shown that yet.
func TestFollowerThatHasExceededItsShareNamesLogBytes(t *testing.T) {
	r := newRig(t, "a b c")
	r.trailingEntries = 0
	r.startAt("b", nodeState{log: "1 1", term: 2, commit: 2})
	r.drain()
	r.reachLevel("b", part.LogOverdrawn, volumeWith(512<<10))
	r.takeSnapshot("b")
	r.drain()
	require.EqualValues(t, 2, r.core("b").Log().Compacted().Index)
	r.driver("b").Allow(logAllowance(1 << 20))
	require.Contains(t, r.reason("b"), "LogBytes")
}

// Thousands may be in line, and their timers alone would keep the host from its elections.
func TestReplicaInLineForAnElectionHasATimerOnlyForCallers(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.crash("a")
	r.crash("c")
	d := r.driver("b")
	d.Allow(part.Allowance{LacksElectionSlot: true})
	r.pass(3 * electionTimeout)
	require.True(t, d.Demand(r.now).Elects)
	require.Equal(t, core.Never, d.Deadline())

	r.do("b", &reading.Wait{Options: proto.ReadOptions{Level: proto.ReadLocal, MinIndex: 100}, Done: func(proto.Index, error) {}})
	r.pass(heartbeatInterval)
	require.LessOrEqual(t, d.Deadline(), r.now+2*electionTimeout)
}

func TestFormerLeaderInLineStillEndsTheWaitForItsHandover(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.crash("b")
	r.crash("c")
	d := r.driver("a")
	d.Allow(part.Allowance{LacksElectionSlot: true})
	r.pass(electionTimeout * 3 / 4)
	hasEnded := false
	r.do("a", leading.TransferRequested{To: "b", Done: func(proto.Index, error) { hasEnded = true }})
	for end := r.now + 5*electionTimeout; !hasEnded; r.do("a") {
		r.now = max(r.now+1, d.Deadline())
		require.Less(t, r.now, end)
	}
}
