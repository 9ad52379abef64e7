package raft

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var goldenHardState = HardState{
	ID: "a", Term: 300, VotedFor: "b-1", Incarnation: math.MaxUint64, Fingerprint: [16]byte{1, 15: 16},
	Contacts:       []Contact{{"b-1", 7}, {"c", 1 << 40}},
	Configurations: []ConfigurationEntry{{Index: 1, Data: []byte{0x91, 0x90}}},
}

// The bytes of a hard state are on users' disks, so every later version must read them.
func TestHardStateGolden(t *testing.T) {
	got, err := AppendHardState(&goldenHardState, nil)
	require.NoError(t, err)
	const golden = "98a161cd012ca3622d31cfffffffffffffffffc410010000000000000000000000000000109292a3622d310792a163cf0000010000000000" + "01c4029190"
	require.Equal(t, golden, fmt.Sprintf("%x", got))
	var h HardState
	require.NoError(t, UnmarshalHardState(&h, got))
	require.Equal(t, goldenHardState, h)

	before := goldenHardState
	before.Configurations = append([]ConfigurationEntry{{Index: 1, Data: []byte{0x90}}}, ConfigurationEntry{Index: 7, Data: []byte{0x91, 0x90}})
	got, err = AppendHardState(&before, nil)
	require.NoError(t, err)
	require.Equal(t, strings.Replace(strings.Replace(golden, "98", "99", 1), "01c4029190", "07c402919091"+"9201c40190", 1), fmt.Sprintf("%x", got))
	require.NoError(t, UnmarshalHardState(&h, got))
	require.Equal(t, before, h)

	for _, set := range []func(){
		func() { before.Joined = true }, func() { before.Removed = true }, func() { before.VotedDisk = 1 << 63 },
		func() { before.Learned = Learned{KnownMembers: []Contact{{"b", 7}}}.Marshal() },
	} {
		set()
		got, err = AppendHardState(&before, nil)
		require.NoError(t, err)
		require.NoError(t, UnmarshalHardState(&h, got))
		require.Equal(t, before, h)
	}

	recovered := before
	recovered.Term = TermsPerHistory
	plain, err := AppendHardState(&recovered, nil)
	require.NoError(t, err)
	require.NoError(t, UnmarshalHardState(&h, append([]byte{0xc0}, plain...)), "as version 0.4.0 writes it")
	require.Equal(t, recovered, h)

	got[0]++ // a later version has one more field
	require.NoError(t, UnmarshalHardState(&h, append(got, 0x07)))
	require.Equal(t, before, h)
}

func FuzzHardState(f *testing.F) {
	b, _ := AppendHardState(&goldenHardState, nil)
	f.Add(b)
	f.Add([]byte{0x90})
	f.Fuzz(func(t *testing.T, data []byte) {
		var h, again HardState
		if UnmarshalHardState(&h, data) != nil {
			return
		}
		b, err := AppendHardState(&h, nil)
		require.NoError(t, err)
		require.NoError(t, UnmarshalHardState(&again, b))
		require.Equal(t, h, again)
	})
}
