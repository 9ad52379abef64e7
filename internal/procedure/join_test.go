package procedure

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// Each silent node costs ten election timeouts. The initial members still get their turns, because that leader may be gone too.
func TestWipedNodeAsksALeaderThatHasCalledAfterEachSilence(t *testing.T) {
	settings := &Settings{Self: proto.Member{ID: "b"}, Begins: proto.ByAsking, ElectionTimeout: time.Second}
	join := newJoinCluster(settings)
	join.initialMembers.others = []proto.NodeID{"a", "c", "d"}
	var asked []proto.NodeID
	for len(asked) < 5 {
		m := &StepContext{Settings: settings, Result: ActionResult{Err: context.DeadlineExceeded}}
		m.NewLeader = "e"
		if call, isCall := join.Step(m).(AskPeer); isCall {
			asked = append(asked, call.Request.To)
		}
	}
	require.Equal(t, []proto.NodeID{"a", "e", "c", "e", "d"}, asked)
}
