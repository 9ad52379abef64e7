package host

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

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
