package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/wal"
)

func TestLabelsAreReadWholeOrRefused(t *testing.T) {
	plain := label{generation: 2, state: labelLive, peers: map[proto.NodeID]string{"a": "a:1"}}
	adopted, waiting, outdated, lacking, sparing := plain, plain, plain, plain, plain
	lacking.lacksState, sparing.discarded = true, proto.GivenUp{UpTo: 300, Line: 7}
	adopted.adoption, waiting.hasOldState, outdated.outdated = adoption{3, 5}, true, identity{7, [16]byte{9}}
	guarding := waiting
	guarding.guarded = 9
	for _, l := range []label{plain, adopted, waiting, guarding, outdated, lacking, sparing} {
		read, err := decodeLabel(l.encode())
		require.NoError(t, err)
		require.Equal(t, l, read)
		for n := range l.encode() {
			_, err := decodeLabel(l.encode()[:n])
			require.Error(t, err)
		}
	}
}

func TestOnlyTheTombstoneOfAnOperatorGivesAnyStateUp(t *testing.T) {
	for written, want := range map[string]proto.GivenUp{ // as version 0.4.0 writes them
		"\x95\x01\x02\xc3\xc2\x90": proto.AnyState,
		"\x95\x01\x02\xc3\xc3\x90": {UpTo: 1}, // after damage
	} {
		l, err := decodeLabel([]byte(written))
		require.NoError(t, err)
		require.Equal(t, want, l.successor().givenUp())
	}
}

// A leader's question opens the replica before a heartbeat shows that the leader counts on an earlier one.
func TestOnlyTheTombstoneOfAnOperatorKeepsTheNextReplicaFromHealing(t *testing.T) {
	h, _ := openIdle(t)
	heals := func(last label) bool {
		var s replica.Settings
		h.newTenant(2, last.successor(), byCall).Configure(&s)
		return s.Procedures.MayHaveLostDisk
	}
	live := label{generation: 1, state: labelLive, exists: true}
	require.True(t, heals(label{}))
	require.True(t, heals(live.afterDamage(wal.KeyRemains{}, 0)))
	require.False(t, heals(live.tombstone()))
}
