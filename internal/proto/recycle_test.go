package raft

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A recycled heartbeat shows nothing of the one before, and leaves that one's contacts alone.
func TestRecycledHeartbeatDecodesLikeANewOne(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var reused Heartbeat
	for range 500 {
		sent := fillRandomly(random, new(Heartbeat)).(*Heartbeat)
		sent.Contacts = nil
		for range random.IntN(4) {
			sent.Contacts = append(sent.Contacts, Contact{NodeID(rune('a' + random.IntN(2))), random.Uint64N(2)})
		}
		data, err := sent.AppendBinary(nil)
		require.NoError(t, err)
		var fresh Heartbeat
		require.NoError(t, fresh.UnmarshalBinary(data))

		earlier, asItWas := reused.Contacts, slices.Clone(reused.Contacts)
		Recycle(&reused)
		require.NoError(t, UnmarshalRecycledHeartbeat(&reused, data))
		require.Equal(t, fresh, reused)
		require.Equal(t, asItWas, earlier)
	}
}
