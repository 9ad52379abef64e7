package calls_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Each stage takes a known time.
func TestMetricsTimeTheStages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		c := fixture.StartCluster(t, 3, fixture.Options{Machine: fixture.Recorders(func(string) error { time.Sleep(3 * ms); return nil })})
		c.MakeLeader("a")
		time.Sleep(convergeTime)
		c.Disk("a").Slow(2 * ms)
		for _, id := range c.Others("a") {
			c.Network.Delay("a", id, 10*ms, 10*ms)
		}
		c.ProposeMany("a", 0, 10)
		_, err := c.Node("a").ReadIndex(t.Context())
		require.NoError(t, err)
		m := c.Node("a").Metrics()
		for want, histograms := range map[time.Duration][]raft.Histogram{
			0: {m.StageQueue}, 20 * ms: {m.StageDisk, m.Sync}, 100 * ms: {m.StageNetwork},
			30 * ms: {m.StageApply, m.Apply}, 130 * ms: {m.Proposal}, 10 * ms: {m.Read},
		} {
			for _, h := range histograms {
				require.InDelta(t, want.Seconds(), h.Sum, 1e-9)
			}
		}
		require.Equal(t, []raft.Bucket{{UpperBound: 0.008192}, {UpperBound: 0.016384, Count: 10}}, m.Proposal.Buckets[9:11])
		require.Equal(t, []uint64{10, 10, 1, 1}, []uint64{m.Proposal.Count, m.ProposalsCommitted, m.ReadsLinearizable, m.ElectionsWon})
		require.EqualValues(t, c.Status("a").AppliedIndex, m.ApplyEntries.Sum)
		require.Greater(t, m.WrittenBytes, uint64(100))
		require.Greater(t, m.OldestEntryAge, convergeTime-time.Second)
		require.Zero(t, m.ProposalsPending)
	})
}

func TestMetricsCountFailures(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Directories(t)
		options.Configure = fixture.FrequentSnapshots
		c := fixture.StartFilled(t, 3, options)
		a := c.Node("a")
		before := a.Metrics()
		c.Network.Isolate("a")
		lost := c.ProposeLater(t.Context(), "a", "lost")
		synctest.Wait()
		require.Equal(t, 1, a.Metrics().ProposalsPending)
		fixture.RequireUnknown(t, c.AwaitOutcome(lost).Err)
		for _, command := range [][]byte{nil, make([]byte, 2<<20)} {
			_, err := a.Propose(t.Context(), command)
			fixture.RequireRefused(t, err)
		}
		leader := c.LeaderOf("b", "c")
		time.Sleep(convergeTime)
		c.ProposeMany(leader, 30, 60)
		c.Network.Heal()
		c.AwaitEqual()
		size := c.Status("a").SnapshotBytes
		c.Stop("a")

		m := a.Metrics()
		require.Equal(t, []uint64{30, 1, 1, 1}, []uint64{m.ProposalsCommitted, m.ProposalsUnknown, m.ProposalsNotLeader, m.ProposalsRefused})
		require.EqualValues(t, 30, m.Proposal.Count)
		require.Equal(t, before.LeaderChanges+1, m.LeaderChanges)
		require.Greater(t, m.Election.Sum-before.Election.Sum, convergeTime.Seconds())
		require.Positive(t, m.PeerErrors["b"])
		require.Equal(t, []uint64{1, 1, size, size},
			[]uint64{m.SnapshotWrite.Count, m.SnapshotRestore.Count, m.SnapshotBytesReceived, c.Node(leader).Metrics().SnapshotBytesSent})
		require.Equal(t, 1, m.Segments)
	})
}

func TestSlowReaderOfEventsLearnsHowManyItMissed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 2, fixture.Options{})
		c.MakeLeader("a")
		a := c.Node("a")
		ctx, cancel := context.WithCancel(t.Context())
		brief := a.Events(ctx)
		term := c.Status("a").Term
		c.MakeLeader("b")
		cancel()
		e, fields := <-brief, map[string]string{}
		if fixture.IsHosted() {
			fields["group"] = fmt.Sprint(fixture.TestedGroup)
		}
		require.Equal(t, raft.Event{Time: e.Time, Node: "a", Level: "info", Action: "hand over leadership", Because: "it is the chosen successor",
			Peer: "b", Term: term, Fields: fields}, e)
		for range brief { // until it is closed
		}

		slow := a.Events(t.Context())
		snapshots := testenv.Size[uint64](270, 600)
		for range snapshots {
			_, err := a.Read(t.Context(), raft.ReadOptions{Level: raft.ReadLocal, MinIndex: c.Propose("b", "").Index})
			require.NoError(t, err)
			_, err = a.TakeSnapshot(t.Context())
			require.NoError(t, err)
		}
		c.Stop("a")
		var got, missed uint64
		for e = range slow {
			got, missed = got+1, missed+e.Missed
		}
		require.Equal(t, "stopped", e.Action)
		require.Equal(t, []uint64{256, snapshots + 1 - 256}, []uint64{got, missed})
	})
}
