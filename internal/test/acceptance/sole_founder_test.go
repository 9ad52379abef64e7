package raft_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// The only node in Peers returns empty, and leads alone before the others are up. After a new name its Config
// leads to another fingerprint than that of its cluster.
func TestSoleFounderThatReturnsEmptyIsStopped(t *testing.T) {
	t.Parallel()
	for name, v := range sample(map[string]struct {
		founder        func(*raft.Config)
		renamed, again string // the name of the cluster, and that of the empty node
		addsLearner    bool
		want           error
	}{
		"it has recorded its priority": {func(config *raft.Config) { config.Priority = 1 }, "first", "first", false, raft.ErrOtherDisk},
		"it awaits a learner":          {func(*raft.Config) {}, "first", "first", true, raft.ErrOtherDisk},
		"a new name":                   {func(*raft.Config) {}, "second", "second", false, raft.ErrOtherDisk},
		"a new name, with Join":        {func(config *raft.Config) { config.Join = true }, "second", "second", false, raft.ErrOtherDisk},
		"another cluster":              {func(*raft.Config) {}, "second", "third", false, nil},
	}, "a new name") {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				s := newSite(t, testenv.NewPipeNetwork(), "production", "first")
				s.configure = func(config *raft.Config) {
					if config.Peers, config.Join = nil, config.ID != "a"; !config.Join {
						config.Peers = map[raft.NodeID]string{"a": s.address("a")}
						v.founder(config)
					}
				}
				s.start(siteIDs...)
				time.Sleep(convergeTime)
				for _, id := range siteIDs[1:] {
					require.NoError(t, s.node("a").AddVoter(timeoutContext(t), raft.Member{ID: id, Address: s.address(id)}))
				}
				s.name = v.renamed
				s.rollingRestart()
				s.stop("b", "c", "a")

				s.name = v.again
				require.NoError(t, os.RemoveAll(s.dirs["a"]))
				s.start("a")
				time.Sleep(convergeTime)
				if leader := awaitLeader(t, s.node("a")); v.addsLearner {
					require.NoError(t, leader.AddLearner(timeoutContext(t), raft.Member{ID: "b", Address: s.address("b")}))
				}
				s.name = v.renamed
				s.start("b", "c")
				time.Sleep(2 * convergeTime)
				require.ErrorIs(t, s.node("a").Err(), v.want)
			})
		})
	}
}
