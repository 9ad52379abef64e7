package hosts_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// rehearsal gives hosts a and b their own name and addresses. Host c stands for the original cluster, whose
// addresses are in their logs.
func rehearsal() options {
	staging := map[raft.NodeID]string{"a": "staging a", "b": "staging b"}
	return options{connect: overPipes(testenv.NewPipeNetwork()), configure: func(c *raft.HostConfig) {
		if c.ID != "c" {
			c.Cluster, c.Address, c.Peers = "staging", staging[c.ID], staging
		}
	}}
}

func TestAdoptedCopiesLeaveTheOriginalAlone(t *testing.T) {
	t.Parallel()
	for _, group := range []raft.GroupID{0, 7} {
		t.Run(fmt.Sprint("group ", group), func(t *testing.T) {
			inTempSite(t, rehearsal(), func(t *testing.T, s *site) {
				want := s.runPlain(abc...)
				for _, id := range abc {
					require.NoError(t, s.adopt(id, group))
				}
				s.start(abc...)
				s.propose(group, "rehearsed")
				time.Sleep(10 * electionTimeout) // on the bubble's clock; the leader of the copies keeps calling c
				require.Equal(t, append(want, "rehearsed"), s.awaitEqual(group, "a", "b"))
				require.NotContains(t, s.recorder("c", group).Seen(), "rehearsed")
				require.Equal(t, s.plain["c"].Status().Term, s.node("c", group).Status().Term)
			})
		})
	}
}

// Version 0.1.0 records no name, so only the Peers of the hosts show that these are copies.
func TestAdoptedCopiesOfTheFirstReleaseAreDetected(t *testing.T) {
	t.Parallel()
	inTempSite(t, rehearsal(), func(t *testing.T, s *site) {
		for _, id := range abc {
			require.NoError(t, os.CopyFS(s.nodeDir(id), os.DirFS("../acceptance/testdata/golden/clusters-0.1.0/founded/"+string(id))))
			require.NoError(t, s.adopt(id, 0))
		}
		s.start(abc...)
		s.propose(0, "rehearsed")
		require.Equal(t, []string{"in a session", "in none", "rehearsed"}, s.awaitEqual(0, "a", "b"))
		require.NotEqual(t, s.node("c", 0).Status().Fingerprint, s.node("a", 0).Status().Fingerprint)
	})
}
