package addresses

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// Its log may name none of the present members.
func TestNodeThatMayAskToJoinKnowsItsPeers(t *testing.T) {
	logged := []proto.Configuration{{Index: 5, Members: []proto.Member{{ID: "a", Address: "logged"}}}}
	for mayAsk, want := range map[bool]map[proto.NodeID]string{false: {"a": "logged"}, true: {"a": "logged", "e": "configured"}} {
		a := New(map[proto.NodeID]string{"e": "configured"}, false)
		got := map[proto.NodeID]string{}
		for id, c := range a.Update(View{Configurations: logged, MayAskToJoin: mayAsk}) {
			got[id] = c.First
		}
		require.Equal(t, want, got)
	}
}

func TestStrangersThatClaimToLeadAreForgotten(t *testing.T) {
	a := New(nil, false)
	for _, stranger := range []proto.NodeID{"x", "y", "z"} {
		for _, id := range []proto.NodeID{stranger, "last"} {
			a.RecordNewLeader(id, "address")
			a.RecordStated(id, "address")
		}
		a.Update(View{Configurations: []proto.Configuration{{}}})
	}
	require.Equal(t, map[proto.NodeID]string{"last": "address"}, a.stated)
}
