package raft

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

func twoAndAWitness() Configuration {
	return Configuration{
		Members: []Member{
			{ID: "a", Address: "a:1", Role: Voter}, {ID: "b", Address: "b:1", Role: Voter}, {ID: "w", Address: "w:1", Role: Voter, Witness: true},
		},
		Origins:  map[NodeID]Origin{"a": {Incarnation: 11}, "b": {Incarnation: 12}, "w": {Added: 5, Incarnation: 13}},
		Incoming: []NodeID{"a", "b", "w"},
		Intents:  map[NodeID]Intent{},
	}
}

// These bytes are on the disks of users.
//
// Scenario V1.
func TestGoldenBytesOfAWitness(t *testing.T) {
	c := twoAndAWitness()
	c.Data = c.Encode()
	require.Equal(t, "919397a161a3613a310100c400000b97a162a3623a310100c400000c97a177a3773a310400c400050d", hex.EncodeToString(c.Data))
	require.Equal(t, EntryKind(9), c.Kind())
	decoded, err := DecodeConfiguration(0, c.Data)
	require.NoError(t, err)
	require.Equal(t, c, decoded)

	learned := Learned{IsWitness: true}
	state := HardState{ID: "w", Term: 3, Incarnation: 13, Learned: learned.Marshal()}
	data, err := AppendHardState(&state, nil)
	require.NoError(t, err)
	require.Equal(t, "c39ea17703a00dc410000000000000000000000000000000009000c40090c2c200c2c438c3dc00129090a0a0a0a0c41000000000000000000000000000000000000000a0c2000000c41000000000000000000000000000000000c2c2", hex.EncodeToString(data))
	var loaded HardState
	require.NoError(t, UnmarshalHardState(&loaded, data))
	require.True(t, IsOfWitness(&loaded))

	require.Equal(t, AppendEntry(nil, EntryNoop, []byte("floor 41")), FloorMark(41))
}

// Scenario V1.
func TestGoldenBytesOfARetention(t *testing.T) {
	want := Learned{Retention: Retention{From: 7, Lost: 2, KnownUpTo: 30, Repeats: []byte{9, 1}}}
	require.Equal(t, "dc001f9090a0a0a0a0c41000000000000000000000000000000000000000a0c2000000c41000000000000000000000000000000000c2c2c400c41000000000000000000000000000000000c40000c2a000a0a007021ec4020901", hex.EncodeToString(want.Marshal()))
	var got Learned
	require.NoError(t, got.Unmarshal(want.Marshal()))
	require.Equal(t, want.Retention, got.Retention)
}

func TestOnlyAMarkCarriesAFloor(t *testing.T) {
	floorIn := func(kind EntryKind, data string) Index {
		return FloorIn(LogEntry{Index: 10, Kind: kind, Data: []byte(data)})
	}
	require.Equal(t, Index(9), floorIn(EntryNoop, "floor 9"))
	require.Zero(t, floorIn(EntryCommand, "floor 9"), "a user has proposed that")
	for _, data := range []string{"", "floor ", "floor x", "floor -1", "floor 10", "floor 99999999999999999999"} {
		require.Zero(t, floorIn(EntryNoop, data), data)
	}
}

func TestStubsAreChecked(t *testing.T) {
	configuration := ConfigurationEntry{Index: 5, Data: twoAndAWitness().Encode()}
	stub := EncodeStub(configuration)
	got, err := DecodeStub(&InstallSnapshot{LastIndex: 20, LastTerm: 3, Data: stub})
	require.NoError(t, err)
	require.Equal(t, EntryID{Index: 20, Term: 3}, got.EntryID)
	require.Equal(t, configuration, got.Configuration)

	for why, r := range map[string]InstallSnapshot{
		"a state":                 {LastIndex: 20, Data: []byte("raft.snp")},
		"a later chunk":           {LastIndex: 20, Offset: 1, Data: stub},
		"a later configuration":   {LastIndex: 4, Data: stub},
		"no configuration":        {LastIndex: 20, Data: EncodeStub(ConfigurationEntry{})},
		"a damaged configuration": {LastIndex: 20, Data: EncodeStub(ConfigurationEntry{Index: 5, Data: []byte{1}})},
	} {
		_, err := DecodeStub(&r)
		require.Error(t, err, why)
	}
	for n := range len(stub) {
		_, err := DecodeStub(&InstallSnapshot{LastIndex: 20, Data: stub[:n]})
		require.Error(t, err, "the first %d bytes", n)
	}
}
