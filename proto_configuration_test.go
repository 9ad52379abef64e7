package raft

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

// The bytes of a configuration are on the disks of users, and version 0.2.0 reads them too.
func TestV1GoldenConfigurations(t *testing.T) {
	plain := configuration{
		members: []Member{
			{ID: "a", Address: "a:1", Role: Voter},
			{ID: "b", Address: "b:1", Role: Learner, Priority: 2, Metadata: []byte("rack")},
			{ID: "c", Address: "c:1", Role: Learner},
		},
		origins:   map[NodeID]origin{"a": {disk: 11}, "b": {added: 5, disk: 13}, "c": {added: 6, disk: awaitedDisk}},
		incoming:  []NodeID{"a"},
		founding:  77,
		vacancies: []Member{{ID: "d", Address: "d:1", Role: Voter}},
		intents:   map[NodeID]intent{},
	}
	meant := plain
	meant.lastRemoval, meant.intents = 7, map[NodeID]intent{
		"b": {role: Voter, stage: stageExcused, generation: 8},
		"c": {role: Voter, fallback: fallbackStay, generation: 10},
		"d": {generation: 9, disk: 15, added: 4},
	}
	for golden, want := range map[string]configuration{
		// Version 0.2.0 writes these bytes.
		"949397a161a3613a310100c400000b97a162a3623a310202c4047261636b050d97a163a3633a310200c40006cffffffffffffffffa904d9193a164a3643a3101": plain,
		// Version 0.2.0 reads these as the configuration above.
		"959397a161a3613a310100c400000b98a162a3623a310202c4047261636b050d9601010008000098a163a3633a310200c40006cffffffffffffffffa960100010a0000904d9198a164a3643a310100c400000096000000090f0407": meant,
	} {
		require.Equal(t, golden, hex.EncodeToString(want.encode()))
		want.data = want.encode()
		got, err := decodeConfiguration(0, want.data)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}
