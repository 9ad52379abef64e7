package raft

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

func configurationWith(r Restore) Configuration {
	return Configuration{
		Index: 20, Members: []Member{{ID: "a", Address: "a:1", Role: Voter}}, Incoming: []NodeID{"a"},
		Origins: map[NodeID]Origin{"a": {Incarnation: 11}}, Intents: map[NodeID]Intent{}, Founding: 77, Restore: r,
	}
}

// A configuration without a restore has the bytes that earlier releases write.
func TestGoldenConfigurationsOfARestore(t *testing.T) {
	const before = "9197a161a3613a310100c400000b904d"
	to := EntryID{Index: 1<<20 + 19, Term: 1<<32 + 2}
	for golden, r := range map[string]Restore{
		"93" + before:                       {},
		"99" + before + "900000" + "0a0000": {From: 10},
		"99" + before + "900000" + "0ace00100013cf0000000100000002": {From: 10, To: to},
		"99" + before + "900000" + "00ce00100013cf0000000100000002": {To: to},
	} {
		want := configurationWith(r)
		want.Data = want.Encode()
		require.Equal(t, golden, hex.EncodeToString(want.Data))
		got, err := DecodeConfiguration(want.Index, want.Data)
		require.NoError(t, err)
		require.Equal(t, want, got)
		for n := range want.Data {
			_, err := DecodeConfiguration(want.Index, want.Data[:n])
			require.ErrorIs(t, err, ErrInvalidMessage, "cut at %d", n)
		}
	}
}

func TestFieldsBehindARestoreAreIgnored(t *testing.T) {
	data := append(configurationWith(Restore{From: 10}).Encode(), 0x2a)
	data[0]++
	got, err := DecodeConfiguration(20, data)
	require.NoError(t, err)
	require.Equal(t, Restore{From: 10}, got.Restore)
}

func TestRestoreOutOfOrderIsRefused(t *testing.T) {
	for name, r := range map[string]Restore{
		"it begins later":       {From: 21},
		"it ends here":          {From: 10, To: EntryID{Index: 20, Term: 1 << 32}},
		"it ends earlier":       {From: 10, To: EntryID{Index: 5, Term: 1 << 32}},
		"its term is too large": {From: 10, To: EntryID{Index: 21, Term: MaxTerm + 1}},
	} {
		_, err := DecodeConfiguration(20, configurationWith(r).Encode())
		require.ErrorIs(t, err, ErrInvalidMessage, name)
	}
}
