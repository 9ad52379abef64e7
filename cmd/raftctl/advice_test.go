package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAdviceForTwoClustersOfOneGroupSparesTheOthers(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.startHosts()
		s.startHosts()
		output := s.run("members -group 1", exitUnhealthy, "different clusters.*only this group's replica, with Host.Delete")
		require.NotContains(t, output, "director")
	})
}
