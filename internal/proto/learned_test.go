package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNoteAskerKeepsTheLatestSixteenClusters(t *testing.T) {
	var l Learned
	remembered := func() (clusters []byte) {
		var loaded Learned
		require.NoError(t, loaded.Unmarshal(l.Marshal()))
		for i := byte(1); i <= 20; i++ {
			if !loaded.WasAskedByOthersOnly([16]byte{i}) {
				clusters = append(clusters, i)
			}
		}
		return clusters
	}
	for i := byte(1); i <= 16; i++ {
		l.NoteAsker([16]byte{i})
	}
	all := []byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}
	require.Equal(t, all, remembered())

	l.NoteAsker([16]byte{16})
	l.NoteAsker([16]byte{1})
	require.Equal(t, all, remembered(), "a cluster that asks again displaces no other")

	l.NoteAsker([16]byte{17})
	require.Equal(t, []byte{1, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17}, remembered(), "the least recent one is dropped")
}
