package hosts_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestCallOfAHostOutlastsTheJobThatItEnds(t *testing.T) {
	t.Parallel()
	for _, call := range []func(context.Context, *raft.Host) error{
		func(ctx context.Context, h *raft.Host) error { return h.Drain(ctx, true) },
		func(ctx context.Context, h *raft.Host) error { return h.Stop(ctx) },
	} {
		inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
			node, host, ended := f.makeLeader(f.found(1)[0], "a"), f.host("a"), make(chan error, 1)
			go node.WhileLeading(t.Context(), func(ctx context.Context) { ended <- call(ctx, host) })
			require.NoError(t, <-ended)
			require.False(t, node.Leader().IsSelf)
		})
	}
}
