package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSurvivorWithAnUncommittedRemovalIsTheOneToRecover(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		a, b, c := s.startThree()
		require.NoError(t, c.Stop(t.Context()))
		s.propose(a)
		require.NoError(t, b.Stop(t.Context()))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.Error(t, a.RemoveMember(ctx, "a"))
		require.NoError(t, a.Stop(t.Context()))
		s.run("inspect c a", 0, "raftctl recover a a")
		s.run("recover a a -yes", 0, "a is the only member")
	})
}

func TestLaterLogOfARemovedNodeIsReported(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		a, b, c := s.startThree()
		s.start("d", true)
		s.run("add d d:1", 0, "d is a member")
		require.NoError(t, c.Stop(t.Context()))
		s.run("remove b -force", 0, "b")
		<-b.Done()
		require.NoError(t, a.Stop(t.Context()))
		s.run("inspect b c", 0, "b has a later log than c")
	})
}
