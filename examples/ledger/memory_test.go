package main

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet"
)

// list is a Query that returns the balances of a shard.
func list(r fleet.Reader, _ []byte) (balances []byte, _ error) {
	for _, balance := range r.Scan(nil, nil) {
		balances = fmt.Appendf(balances, "%s ", balance)
	}
	return balances, nil
}

func TestLedgerServesWithoutOneHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, network, hosts := t.Context(), raft.NewMemoryNetwork(), map[raft.NodeID]*fleet.Fleet{}
		peers := map[raft.NodeID]string{"a": "a", "b": "b", "c": "c"}
		for id, address := range peers {
			f, err := fleet.Start(ctx, fleet.Config{
				Host:  raft.Config{ID: id, Address: address, Peers: peers, Cluster: "test", DataDir: t.TempDir()},
				Apply: apply, Query: list, Deliver: func(context.Context, []fleet.Event) error { return nil },
			}, network.Transport(id))
			require.NoError(t, err)
			defer f.Stop(ctx)
			hosts[id] = f
		}
		require.NoError(t, hosts["a"].CreateTable(ctx, "accounts", 4))
		network.Isolate("c")
		_, err := hosts["a"].Execute(ctx, fleet.Request{Table: "accounts", Key: []byte("alice"), Data: []byte(`"alice" 70`)})
		require.NoError(t, err)
		var all []byte
		for balances, err := range hosts["b"].QueryAll(ctx, "accounts", nil, raft.ReadOptions{}) {
			require.NoError(t, err)
			all = append(all, balances...)
		}
		require.Equal(t, "70 ", string(all))
	})
}
