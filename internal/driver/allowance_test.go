package driver

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// It skips its checks between two heartbeats, and calls about members may send those before they are due.
func TestLeaderOnABusyHostStepsDownWithoutAMajority(t *testing.T) {
	for _, sendsEarly := range []bool{false, true} {
		r, d := writingLeader(t)
		d.Allow(Allowance{IsBusy: true})
		s := d.core.Settings()
		for end := r.now + s.ElectionTimeout + s.HeartbeatInterval; r.now <= end && d.core.Role() == proto.Leader; r.now += s.HeartbeatInterval / 10 {
			if sendsEarly {
				d.core.Step(r.now, core.HeartbeatsRequested{})
			}
			d.Advance(r.now, nil, nil)
		}
		require.Equal(t, proto.Follower, d.core.Role())
	}
}

func TestLeaderOnABusyHostCachesOnlyWhatAFollowerLacks(t *testing.T) {
	r := busyCluster(t)
	d := r.node("a").driver
	d.settings.LogCacheBytes = 1 << 30
	d.Allow(Allowance{IsBusy: true, CacheBytes: 1 << 30, MayKeepNeedless: true})
	requireKept := func(why string) {
		for range 4 {
			r.propose("a", strings.Repeat("x", needlessBytes/2))
			r.drain()
		}
		require.Equal(t, d.core.Log().Last(), d.applied)
		require.Greater(t, d.core.Log().CachedBytes(), 2*needlessBytes, why)
	}
	requireKept("the host keeps little")

	d.Allow(Allowance{IsBusy: true, CacheBytes: 1 << 30})
	r.hold("a", "c")
	requireKept("c lacks them")
	r.release("a", "c")
	r.drain()
	require.LessOrEqual(t, d.core.Log().CachedBytes(), needlessBytes)
}

// logAllowance leaves some bytes between the logs of a host and their ceiling.
func logAllowance(left int64) Allowance {
	return Allowance{CacheBytes: 1 << 20, LogBytes: 1<<20 - left, LogCeiling: 1 << 20}
}

func TestLeaderStopsAtTheCeilingOfItsHostsLogs(t *testing.T) {
	r := newCluster(t, "a")
	r.elect("a")
	r.measure(512<<10, "a")
	r.propose("a", "something to compact")
	r.drain()
	d, before := r.node("a").driver, r.core("a").Log().Last()
	d.Allow(logAllowance(3500))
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

// It would otherwise wait for ever, or take a whole backlog.
func TestFollowerWithNothingToCompactPassesTheCeilingByOneCommittedEntry(t *testing.T) {
	r := newRig(t, "a b c")
	r.start("b")
	r.node("b").driver.settings.TrailingEntries = 0
	r.takeSnapshot("b")
	r.drain()
	r.measure(512<<10, "b")
	r.node("b").driver.Allow(logAllowance(0))
	entries := proto.MakeEntries(commandOf(2, 3000), commandOf(3, 3000), commandOf(4, 3000))
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entries, LeaderCommit: 4})
	require.True(t, response.Success && response.DiskFull)
	require.EqualValues(t, 2, response.Match)
}

func TestReplicasLookForRoomLessOftenTheMoreLackIt(t *testing.T) {
	for lacking, interval := range map[int]time.Duration{1: heartbeatInterval / 4, 8: heartbeatInterval / 4, 32: heartbeatInterval, 10000: electionTimeout / 2} {
		r := newRig(t, "a b c")
		r.start("b")
		d := r.node("b").driver
		d.Allow(Allowance{CacheBytes: 1 << 20, Lacking: lacking})
		require.False(t, d.Demand(r.now).LacksSpace)
		r.measure(0, "b", "b") // the first has the next one begin
		require.True(t, d.Demand(r.now).LacksSpace)
		require.Equal(t, r.now+interval, d.space.Deadline(d.shortage.unsaved != nil), "%d lack room", lacking)
	}
}

func TestOneOfManyFullLeadersHandsOverOnlyToLastingRoom(t *testing.T) {
	for name, c := range map[string]struct {
		lacking int
		wasFull []proto.NodeID
		lacked  int64
		stays   bool
	}{
		"few lack room":         {fewLacking, []proto.NodeID{"c"}, 0, false},
		"only its host is full": {fewLacking + 1, nil, 0, false},
		"a follower was full":   {fewLacking + 1, []proto.NodeID{"c"}, 0, true},
		"no snapshot fits":      {fewLacking + 1, []proto.NodeID{"c"}, 1 << 10, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newCluster(t, "a b c")
			r.elect("a")
			r.measure(0, c.wasFull...)
			r.pass(2 * heartbeatInterval)
			r.measure(512<<10, "c", "c") // the first may not show its snapshot
			require.False(t, r.driver("c").space.IsFull())
			r.node("a").driver.Allow(Allowance{CacheBytes: 1 << 20, Lacking: c.lacking})
			r.driver("a").space.SnapshotEnded(c.lacked)
			r.measure(0, "a")
			r.pass((shortageTimeouts - 1) * electionTimeout)
			require.Equal(t, c.stays, r.core("a").Role() == proto.Leader)
			r.pass(2 * electionTimeout)
			require.Equal(t, proto.Follower, r.core("a").Role())
		})
	}
}

func TestBusyLeaderOmitsOnlyTheHeartbeatsOfFollowersThatAcknowledge(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.driver("a").Allow(busyAllowance)
	r.pass(heartbeatInterval)
	r.stall("c")
	beats := map[proto.NodeID]int{}
	r.sent = func(p *packet) {
		if _, isBeat := p.request.(*proto.Heartbeat); isBeat && p.answer == nil {
			beats[p.to]++
		}
	}
	for range 40 {
		r.propose("a", "x")
		r.pass(heartbeatInterval / 2)
	}
	require.InDelta(t, 10, beats["b"], 1)
	require.InDelta(t, 20, beats["c"], 1)
}

func TestNodeCachesItsLastBatchesAndWhatAFollowerLacks(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	const batchBytes = needlessBytes / 8
	requireCached := func(id proto.NodeID, batches int) {
		require.InDelta(t, batches, r.core(id).Log().CachedBytes()/batchBytes, 2, id)
	}
	for _, id := range r.ids {
		r.driver(id).settings.LogCacheBytes = 1 << 30
	}
	write := func() {
		for range needlessBatches + 8 {
			r.propose("a", strings.Repeat("x", batchBytes))
			r.drain()
		}
	}
	write()
	requireCached("a", needlessBatches)
	requireCached("b", needlessBatches)
	r.hold("a", "c")
	write()
	requireCached("a", needlessBatches+8)
}
