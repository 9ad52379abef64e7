package raft

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

// The bytes of a configuration are on the disks of users, and version 0.2.0 reads them too.
//
// Scenario V1.
func TestGoldenConfigurations(t *testing.T) {
	plain := Configuration{
		Members: []Member{
			{ID: "a", Address: "a:1", Role: Voter},
			{ID: "b", Address: "b:1", Role: Learner, Priority: 2, Metadata: []byte("rack")},
			{ID: "c", Address: "c:1", Role: Learner},
		},
		Origins:   map[NodeID]Origin{"a": {Incarnation: 11}, "b": {Added: 5, Incarnation: 13}, "c": {Added: 6, Incarnation: AwaitedIncarnation}},
		Incoming:  []NodeID{"a"},
		Founding:  77,
		Vacancies: []Member{{ID: "d", Address: "d:1", Role: Voter}},
		Intents:   map[NodeID]Intent{},
	}
	withIntents := plain
	withIntents.LastRemoval, withIntents.Intents = 7, map[NodeID]Intent{
		"b": {Role: Voter, Stage: StageMayRepair, Generation: 8},
		"c": {Role: Voter, Fallback: FallbackStay, Generation: 10},
		"d": {Generation: 9, Incarnation: 15, Added: 4},
	}
	for golden, want := range map[string]Configuration{
		// Version 0.2.0 writes these bytes.
		"949397a161a3613a310100c400000b97a162a3623a310202c4047261636b050d97a163a3633a310200c40006cffffffffffffffffa904d9193a164a3643a3101": plain,
		// Version 0.2.0 reads these as the configuration above.
		"959397a161a3613a310100c400000b98a162a3623a310202c4047261636b050d9601010008000098a163a3633a310200c40006cffffffffffffffffa960100010a0000904d9198a164a3643a310100c400000096000000090f0407": withIntents,
	} {
		require.Equal(t, golden, hex.EncodeToString(want.Encode()))
		want.Data = want.Encode()
		got, err := DecodeConfiguration(0, want.Data)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}
