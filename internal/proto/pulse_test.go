package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPulsesAreReadWholeOrRefused(t *testing.T) {
	notices := []SleepNotice{{1, 2, 3, true, 4, 5, 1 << 63}, {Group: 7}}
	pulse, answer := Pulse{8, 9, "a:1", 10, notices, "name", []GroupID{0, 1 << 63}}, PulseAnswer{11, true, 12, true, notices, true, 13}
	var p Pulse
	var a PulseAnswer
	require.NoError(t, p.Unmarshal(pulse.Marshal()))
	require.NoError(t, a.Unmarshal(answer.Marshal()))
	require.Equal(t, pulse, p)
	require.Equal(t, answer, a)
	for n := range pulse.Marshal() {
		require.Error(t, new(Pulse).Unmarshal(pulse.Marshal()[:n]))
	}
	pulse.Groups = make([]GroupID, MaxListedGroups+1)
	require.ErrorContains(t, new(Pulse).Unmarshal(pulse.Marshal()), "too many groups")
	pulse.Notices = make([]SleepNotice, MaxNotices+1)
	require.ErrorContains(t, new(Pulse).Unmarshal(pulse.Marshal()), "too many notices")
}
