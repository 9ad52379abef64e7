package procedure

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A cluster is founded once there was a moment at which no founder knew one.
func TestFoundersMustAnswerTwice(t *testing.T) {
	peers := map[proto.NodeID]string{"a": "1", "b": "2", "c": "3"}
	own := core.Bootstrap("a", "", 0, peers, 0).HardState.Fingerprint
	for script, agree := range map[string]bool{
		"b1 c1":                false, // b may have voted since
		"b1 c1 b1":             false,
		"b1 c1 b1 c1":          true,
		"b1 c1 b2 c1":          false, // b has lost a disk that may have voted
		"b1 c1 b2 c1 b2":       true,
		"b1 c1 b- c1 b1":       false, // b did not answer, or knows a cluster
		"b1 c1 b- c1 b1 c1 b1": true,
	} {
		f := newInitialMembers(&Settings{Self: proto.Member{ID: "a"}, Peers: peers})
		for word := range strings.FieldsSeq(script) {
			response := proto.JoinResponse{}
			if word[1] != '-' {
				response = proto.JoinResponse{Fingerprint: own, Incarnation: uint64(word[1])}
			}
			require.NoError(t, f.record(proto.Contact{ID: "a", Incarnation: 9}, proto.NodeID(word[:1]), proto.DecodeJoinResponse(response.Marshal())))
		}
		require.Equal(t, agree, f.agree(), script)
	}
}
