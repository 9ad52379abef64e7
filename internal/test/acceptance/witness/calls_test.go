package witness_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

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
