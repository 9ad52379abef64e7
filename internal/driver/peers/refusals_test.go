package peers

import (
	"fmt"
	"testing"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/stretchr/testify/require"
)

// Nodes of other clusters call a node that waits to be added. What it records about them is bounded.
func TestWaitingNodeBoundsItsRecordOfCallers(t *testing.T) {
	c, err := core.New(core.Settings{ID: "a", Begins: proto.ByWaiting, ElectionTimeout: 1}, proto.StorageState{}, 0, 0)
	require.NoError(t, err)
	turn := &part.Turn{State: &c.State}
	p := New(turn, Settings{})
	for i := range 10 * maxStrangers {
		p.Reject(turn, proto.NodeID(fmt.Sprint("stranger-", i)), proto.ErrWrongCluster)
	}
	require.Len(t, turn.Notes.LogLines, 10*maxStrangers)
	require.Len(t, p.refusals.reasons, 1)
	require.LessOrEqual(t, len(p.refusals.loggedAt), maxStrangers)
}
