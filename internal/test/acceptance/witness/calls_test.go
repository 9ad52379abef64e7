package witness_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func TestWitnessIsAReadyVoterThatEveryMemberReports(t *testing.T) {
	inCluster(t, 2, fixture.Options{}, func(t *testing.T, c *cluster) {
		c.write("a", 64)
		c.AwaitReady("w")
		settle()
		for _, id := range c.IDs {
			s := c.Status(id)
			require.Equal(t, []raft.Member{
				{ID: "a", Address: fixture.AddressOf("a"), Role: raft.Voter},
				{ID: "b", Address: fixture.AddressOf("b"), Role: raft.Voter},
				{ID: "w", Address: fixture.AddressOf("w"), Role: raft.Voter, Witness: true},
			}, s.Members)
			require.Empty(t, s.Causes)
			require.Equal(t, id == "w", s.WitnessBytes > 0)
		}
		require.InDelta(t, 64<<10, c.Status("w").WitnessBytes, 2<<10)
	})
}

func TestCallsThatNeedAStateFailOnAWitness(t *testing.T) {
	inCluster(t, 2, configured(fixture.ForwardingAll), func(t *testing.T, c *cluster) {
		ctx, w := fixture.TimeoutContext(t), c.Node("w")
		errorOf := func(_ raft.Index, err error) error { return err }
		_, session := w.OpenSession(ctx)
		errs := map[string]error{
			"Execute":      fixture.Execute(ctx, w),
			"Propose":      fixture.Propose(ctx, w),
			"ProposeAsync": fixture.ProposeAsync(ctx, w),
			"OpenSession":  session,
			"ReadIndex":    errorOf(w.ReadIndex(ctx)),
			"local read":   errorOf(w.Read(ctx, raft.ReadOptions{Level: raft.ReadLocal})),
			"retried read": errorOf(w.Read(ctx, raft.ReadOptions{Retry: true})),
			"Backup":       errorOf(w.Backup(ctx, io.Discard)),
			"RetainLog":    w.RetainLog(ctx, 1),
		}
		for _, err := range w.Commands(ctx, 1) {
			errs["Commands"] = err
		}
		for _, id := range c.IDs {
			errs["transfer on "+string(id)] = c.Node(id).TransferLeadership(ctx, "w")
		}
		require.Len(t, errs, 13)
		for name, err := range errs {
			require.ErrorIs(t, err, raft.ErrWitness, name)
			require.ErrorIs(t, err, raft.ErrNotAccepted, name)
		}
		require.NoError(t, ctx.Err())
		require.Equal(t, raft.NodeID("a"), c.Leader())
	})
}

func TestWitnessConfirmsReadsAndKeepsLeases(t *testing.T) {
	inCluster(t, 2, configured(func(c *raft.Config) { c.LeaseReads = true }), func(t *testing.T, c *cluster) {
		c.Kill("b")
		settle()
		_, err := c.Node("a").Read(fixture.TimeoutContext(t), raft.ReadOptions{Level: raft.ReadConfirmed})
		require.NoError(t, err)
		_, err = c.Node("a").ReadIndex(fixture.TimeoutContext(t)) // after a sleep, the first round may end one from before it
		require.NoError(t, err)
		c.Network.Isolate("a")
		_, err = c.Node("a").ReadIndex(fixture.TimeoutContext(t))
		require.NoError(t, err, "the lease rests on the witness")
	})
}

func TestConfigOfAWitnessIsChecked(t *testing.T) {
	t.Parallel()
	witness := raft.Config{ID: "w", Address: "w", Witness: true, Join: true, Storage: raft.NewMemoryStorage()}
	withoutJoin, alone, negative := witness, witness, witness
	withoutJoin.Join, withoutJoin.Peers = false, map[raft.NodeID]string{"w": "w", "a": "a"}
	alone.Peers, negative.WitnessBytes = map[raft.NodeID]string{"w": "w"}, -1
	for text, config := range map[string]raft.Config{"Join is not": withoutJoin, "no other node": alone, "WitnessBytes is -1": negative} {
		_, err := raft.NewNode(config, nil, raft.NewMemoryNetwork().Transport("w"))
		require.ErrorIs(t, err, raft.ErrConfig)
		require.ErrorContains(t, err, text)
	}
	_, err := raft.NewNode(witness, fixture.NewRecorder(), raft.NewMemoryNetwork().Transport("w"))
	require.ErrorIs(t, err, raft.ErrConfig)
	require.ErrorContains(t, err, "want nil as the state machine")
}

// Scenario X2.
func TestStorageKeepsItsKind(t *testing.T) {
	var isSwapped bool
	options := fixture.Directories(t)
	place := options.Each
	options.Each = func(id raft.NodeID, config *raft.Config) {
		if place(id, config); isSwapped {
			config.Witness, config.Join = !config.Witness, true
		}
	}
	inCluster(t, 2, options, func(t *testing.T, c *cluster) {
		c.write("a", 64)
		c.Kill("b", "w")
		isSwapped = true
		for id, text := range map[raft.NodeID]string{"w": "its storage is that of a witness", "b": "its storage is that of a data member"} {
			_, err := c.FailStart(id)
			require.ErrorIs(t, err, raft.ErrConfig)
			require.ErrorContains(t, err, text)
		}
		isSwapped = false
		c.Start("b", "w")
		c.write(c.Leader(), 64)
		c.requireWritten("a", "b")
	})
}

func TestRestoreNeedsTheWitnessRemoved(t *testing.T) {
	inCluster(t, 2, fixture.Options{Ended: fixture.MayBeRemoved}, func(t *testing.T, c *cluster) {
		var backup bytes.Buffer
		ctx := fixture.TimeoutContext(t)
		c.write("a", 64)
		_, err := c.Node("a").Backup(ctx, &backup)
		require.NoError(t, err)
		c.Propose("a", "undone")
		for _, id := range []raft.NodeID{"a", "w"} {
			_, err = c.Node(id).Restore(ctx, bytes.NewReader(backup.Bytes()))
			require.ErrorIs(t, err, raft.ErrUnsupported)
			require.ErrorIs(t, err, raft.ErrNotAccepted)
		}

		require.NoError(t, c.Node("a").RemoveMember(ctx, "w"))
		c.AwaitEnd("w")
		_, err = c.Node("a").Restore(ctx, &backup)
		require.NoError(t, err)
		c.Wipe("w")
		require.NoError(t, c.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member("w")))
		c.Kill("a")
		c.write(c.Leader(), 64)
		c.requireWritten("b")
	})
}

func TestWitnessAbstainsFromComparisons(t *testing.T) {
	options := fixture.Options{Machine: fixture.NewSumming, Configure: fixture.Comparing}
	inCluster(t, 2, options, func(t *testing.T, c *cluster) {
		c.Propose("a", "x")
		time.Sleep(fixture.CompareEvery + 2*heartbeat)
		found := c.Status("a").Comparison
		require.Equal(t, []raft.NodeID{"a", "b"}, found.Compared)
		require.False(t, found.Split)

		_, err := c.Members["b"].Machine.Apply([]byte(fixture.Flaw))
		require.NoError(t, err)
		c.Propose("a", "y") // a group that sleeps compares nothing
		c.Eventually(3*fixture.CompareEvery, "a split", func() bool { return c.Status("a").Comparison.Split && c.Status("b").Comparison.Split })
		require.Empty(t, c.Status("a").Comparison.Differing)
		require.Empty(t, c.Status("b").Comparison.Differing)
		require.Nil(t, c.Status("w").Comparison)
	})
}

func TestOneCopyShowsWhileADataMemberIsSilentOrHasNoVote(t *testing.T) {
	inCluster(t, 2, fixture.Options{}, func(t *testing.T, c *cluster) {
		c.Wake("a")
		stopped := time.Now()
		c.Kill("b")
		time.Sleep(time.Minute)
		require.True(t, c.has("a", raft.CauseOneCopy))
		require.WithinDuration(t, stopped, c.Status("a").OneCopySince, 2*electionTimeout)
		require.NoError(t, c.Status("a").Readiness(raft.ReadyOptions{}).Err())

		require.NoError(t, c.setRole("a", "b", raft.Learner))
		c.Start("b")
		settle()
		require.WithinDuration(t, stopped, c.Status("a").OneCopySince, 2*electionTimeout)
		for _, id := range c.IDs {
			require.True(t, c.has(id, raft.CauseOneCopy), id)
		}

		require.NoError(t, c.setRole("a", "b", raft.Voter))
		c.Kill("w")
		settle()
		require.False(t, c.has("a", raft.CauseOneCopy) || c.has("b", raft.CauseOneCopy))
		require.Zero(t, c.Status("a").OneCopySince)
	})
}
