package witness_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Scenario X3.
func TestNothingButTheFloorCompactsAWitness(t *testing.T) {
	inCluster(t, 2, configured(fixture.FrequentSnapshots), func(t *testing.T, c *cluster) {
		c.write("a", 2<<10)
		c.Kill("b")
		settle()
		floor := c.Status("w").SnapshotIndex
		c.write("a", 3<<10)
		c.TakeSnapshot("a")
		compacted, err := c.Node("w").TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Equal(t, floor, compacted)
		kept := c.Status("w").WitnessBytes
		require.Greater(t, kept, uint64(3<<20))

		c.Kill("a")
		c.Restart("w")
		settle()
		require.Equal(t, floor, c.Status("w").SnapshotIndex)
		require.InEpsilon(t, kept, c.Status("w").WitnessBytes, 0.01)
		c.Start("b")
		c.requireWritten("b")
		require.Greater(t, c.Status("w").WitnessBytes, uint64(3<<20), "a may lack what b has got since")
	})
}

// With two copies, the loss of two of five machines could take both.
//
// Scenario X3.
func TestFloorOfFiveVotersNeedsThreeCopies(t *testing.T) {
	inCluster(t, 4, fixture.Options{}, func(t *testing.T, c *cluster) {
		c.Kill("c", "d")
		c.write("a", 3<<10)
		c.Kill("a", "b")
		c.Start("c", "d")
		c.requireWritten("c", "d")
	})
}

// After the change a and b are a data quorum. But the change may be lost, and the five present voters need three copies.
//
// Scenario X3.
func TestFloorStandsStillAmidAChange(t *testing.T) {
	inCluster(t, 4, fixture.Options{Ended: fixture.MayBeRemoved}, func(t *testing.T, c *cluster) {
		c.write("a", 64)
		settle()
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isEntries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: isEntries && (to == "c" || to == "d")}
		})
		c.write("a", 2<<10)
		floor := c.Status("w").SnapshotIndex
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isEntries := message.(*raft.AppendEntries)
			_, isAck := message.(*raft.AppendResponse)
			return raft.Verdict{Drop: isEntries && (to == "c" || to == "d") || isAck}
		})
		remove := func(id raft.NodeID) raft.MemberChange {
			return raft.MemberChange{Kind: raft.ChangeRemove, Member: fixture.Member(id)}
		}
		go c.change("a", remove("c"), remove("d"))
		c.Eventually(convergeTime, "the joint phase on the witness", func() bool { return c.Status("w").Joint })
		time.Sleep(3 * electionTimeout)
		require.Equal(t, floor, c.Status("w").SnapshotIndex)
	})
}

// The witness gets entries and their mark in one write, and crashes before the write that compacts.
//
// Scenario X3.
func TestRestartFindsTheFloorInTheLog(t *testing.T) {
	fixture.PlainOnly(t, "the writes of a host do not go through the storage that this test fails")
	inCluster(t, 2, fixture.Options{Ended: fixture.AnyExit}, func(t *testing.T, c *cluster) {
		settle()
		c.Network.Hold("a", "w")
		c.write("a", 1100)
		c.Disk("w").Stall()
		c.Network.Release("a", "w")
		time.Sleep(heartbeat)
		state, err := c.Disk("w").Load()
		require.NoError(t, err)
		entries, err := c.Disk("a").Entries(state.Last+1, c.Status("a").LastIndex, 8<<20)
		require.NoError(t, err)
		c.Kill("a", "b")
		c.Disk("w").Lose()
		c.Kill("w")
		require.NoError(t, c.Disk("w").Save(raft.SaveBatch{Entries: entries}))

		c.Start("w")
		c.awaitKept(200)
	})
}

func (c *cluster) countStubs() *atomic.Int64 {
	var stubs atomic.Int64
	c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
		if chunk, ok := message.(*raft.InstallSnapshot); ok && to[0] == 'w' {
			stubs.Add(1)
			if len(chunk.Data) > 1<<10 {
				c.T.Errorf("a stub has %d bytes", len(chunk.Data))
			}
		}
		return raft.Verdict{}
	})
	return &stubs
}

// Scenario X4.
func TestStubCatchesUpAWitnessWhileADataMemberIsDown(t *testing.T) {
	inCluster(t, 2, configured(fixture.FrequentSnapshots), func(t *testing.T, c *cluster) {
		c.Kill("w")
		settle()
		c.write("a", 2<<10)
		c.Kill("b")
		c.Restart("a") // so that it knows no floor
		stubs := c.countStubs()
		c.Start("w")
		c.write(c.Leader(), 64)
		require.EqualValues(t, 1, stubs.Load())
		require.Less(t, c.Status("w").WitnessBytes, uint64(200<<10))

		c.Kill("a")
		c.Restart("w")
		c.Start("b")
		c.requireWritten("b")
	})
}

// A stub comes late. The witness has its entry, and may not know that this is committed.
//
// Scenario X4.
func TestStubLeavesALogThatHasItsEntry(t *testing.T) {
	inCluster(t, 2, configured(fixture.FrequentSnapshots), func(t *testing.T, c *cluster) {
		var stub atomic.Pointer[raft.InstallSnapshot]
		c.Kill("w")
		settle()
		c.write("a", 2<<10)
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if chunk, ok := message.(*raft.InstallSnapshot); ok {
				stub.Store(chunk)
			}
			return raft.Verdict{}
		})
		c.Start("w")
		settle()
		c.Kill("b")
		c.write("a", 512)
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			m, ok := message.(*raft.AppendEntries)
			_, isHeartbeat := message.(*raft.Heartbeat)
			return raft.Verdict{Drop: isHeartbeat || ok && m.Entries.Len() == 0}
		})
		c.write("a", 1)
		c.Network.Intercept(nil)
		before := c.Status("w")
		require.Less(t, before.CommitIndex, before.LastIndex)

		late := *stub.Load()
		for _, late.LastIndex = range []raft.Index{late.LastIndex, before.LastIndex} {
			response, err := c.Node("w").HandleSnapshot(t.Context(), &late)
			require.NoError(t, err)
			require.Equal(t, late.LastIndex, response.Match)
		}
		require.Equal(t, before.SnapshotIndex, c.Status("w").SnapshotIndex)
		c.Kill("a")
		c.Start("b")
		c.requireWritten("b")
	})
}

// Scenario X2.
func TestDataMemberRefusesAStubAndWitnessAState(t *testing.T) {
	inCluster(t, 4, configured(fixture.FrequentSnapshots), func(t *testing.T, c *cluster) {
		var toData, toWitness atomic.Pointer[raft.InstallSnapshot]
		c.Kill("d", "w")
		settle()
		c.write("a", 2<<10)
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			chunk, ok := message.(*raft.InstallSnapshot)
			if ok && chunk.Offset == 0 {
				map[raft.NodeID]*atomic.Pointer[raft.InstallSnapshot]{"d": &toData, "w": &toWitness}[to].Store(chunk)
			}
			return raft.Verdict{Drop: ok}
		})
		c.Start("d", "w")
		c.Eventually(convergeTime, "both kinds of snapshots", func() bool { return toData.Load() != nil && toWitness.Load() != nil })
		stub, state, damaged := *toWitness.Load(), *toData.Load(), *toWitness.Load()
		stub.Header, state.Header = state.Header, stub.Header
		damaged.Data = slices.Clone(damaged.Data[:len(damaged.Data)-3])
		for _, r := range []*raft.InstallSnapshot{&stub, &state, &damaged} {
			_, err := c.Node(r.To).HandleSnapshot(fixture.TimeoutContext(t), r)
			require.ErrorIs(t, err, raft.ErrInvalidMessage)
			require.Less(t, c.Status(r.To).LastIndex, r.LastIndex)
		}
		c.Network.Intercept(nil)
		c.requireWritten("d")
	})
}

func small(c *raft.Config) { c.WitnessBytes, c.MaxUnappliedBytes = 512<<10, 128<<10 }

// Scenario X5.
func TestFullWitnessStopsOnlyCommands(t *testing.T) {
	inCluster(t, 2, configured(small), func(t *testing.T, c *cluster) {
		c.Kill("b")
		require.InDelta(t, 512, c.fill("a"), 40)
		require.LessOrEqual(t, c.Status("w").WitnessBytes, uint64(512<<10))

		c.Restart("a", "w")
		require.Equal(t, raft.NodeID("a"), c.Leader())
		require.Zero(t, c.fill("a"))
		_, err := c.Node("a").ReadIndex(fixture.TimeoutContext(t))
		require.NoError(t, err)

		require.NoError(t, c.setRole("a", "b", raft.Learner))
		c.write("a", 2<<10)
		require.True(t, c.has("a", raft.CauseOneCopy))
		c.Start("b")
		require.NoError(t, c.setRole("a", "b", raft.Voter))
		c.Kill("a")
		c.write(c.Leader(), 64)
		c.requireWritten("b")
	})
}
