package host

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// pulseFromB passes a pulse of b to host a, and returns the answer.
func pulseFromB(t *testing.T, h *Host, p proto.Pulse) (answer proto.PulseAnswer) {
	t.Helper()
	response, err := h.answerPulse(&proto.ForwardRequest{From: "b", To: "a", Kind: proto.ForwardPulse, Payload: p.Marshal()})
	require.NoError(t, err)
	require.NoError(t, answer.Unmarshal(response.(*proto.ForwardResponse).Payload))
	return answer
}

func TestHostTriesTheAddressInAPulseUnlessItIsOfACopy(t *testing.T) {
	for cluster, want := range map[string]string{"": "new", "copy": "old"} {
		h, tenant, env := openWithOldAddress(t)
		tenant.UpdatePeers(map[proto.NodeID]string{"b": "old"})
		pulseFromB(t, h, proto.Pulse{Address: "new", Cluster: cluster})
		require.Equal(t, "old", env.peers["b"], "no call has failed there")
		for range 2 {
			h.NoteResult("b", 0, errors.New("no answer"))
			env.now += time.Second
		}
		require.Equal(t, want, env.peers["b"], "cluster %q", cluster)
	}
}

func TestHostKeepsOneSuggestedAddressForEachKnownPeer(t *testing.T) {
	h, tenant, _ := openWithOldAddress(t)
	tenant.UpdatePeers(map[proto.NodeID]string{"b": "old"})
	h.suggestAddress("b", "first")
	h.suggestAddress("b", "second")
	h.suggestAddress("stranger", "third")
	require.Equal(t, []string{"old", "second"}, h.book.peers["b"].candidates)
	tenant.UpdatePeers(nil)
	require.Empty(t, h.book.peers)
	require.Zero(t, h.book.contested.Load())
}

func TestEpochIsAlignedAndStaysMonotonic(t *testing.T) {
	const period = 300 * time.Millisecond
	now := time.Now()
	epoch := Epoch(now, 100*time.Millisecond, time.Second)
	require.True(t, epoch.Equal(now.Truncate(period)))
	require.Contains(t, epoch.String(), " m=", "leases must not follow the wall clock")
}
