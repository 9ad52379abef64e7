package members_test

import (
	"context"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// All members have the same Config, and none of them is marked as the founder.

// A membership change cannot help, because it needs a leader. The status reason names Peers, and following it
// works.
func TestFounderAmongWaitingNodesSaysWhatToDo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, keepingFounderPeers(3))
		c.Members["b"].Joins, c.Members["c"].Joins = true, true
		c.Start(c.IDs...)
		fixture.Idle(time.Minute)
		require.Empty(t, c.Status("a").Leader)
		require.Contains(t, c.Status("a").Reason, "Peers")
		c.Members["b"].Joins, c.Members["c"].Joins = false, false
		c.Restart("b", "c")
		c.Propose(c.Leader(), "x")
		c.AwaitApplied("x")
	})
}

// startWithSameConfig starts a cluster of a, b and c, of which the first n are in the Peers of all. a leads.
func startWithSameConfig(t *testing.T, n int, admit func(context.Context, raft.JoinRequest) error) *fixture.Cluster {
	c := fixture.NewCluster(t, n, fixture.WithSameConfig(n, admit))
	c.Start(c.IDs...)
	for _, id := range []raft.NodeID{"a", "b", "c"}[n:] {
		c.Join(id)
	}
	c.AwaitVoters("abc")
	c.MakeLeader("a")
	time.Sleep(5 * time.Second)
	return c
}

// The only node in Peers returns empty, and leads alone before the others are up. After a new name its Config
// leads to another fingerprint than that of its cluster.
func TestSoleFounderThatReturnsEmptyIsStopped(t *testing.T) {
	t.Parallel()
	for name, v := range map[string]struct {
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
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, testenv.NewPipeNetwork(), "production", "first")
				s.configure = func(config *raft.Config) {
					if config.Peers, config.Join = nil, config.ID != "a"; !config.Join {
						config.Peers = map[raft.NodeID]string{"a": s.address("a")}
						v.founder(config)
					}
				}
				s.Start(siteIDs...)
				time.Sleep(convergeTime)
				for _, id := range siteIDs[1:] {
					require.NoError(t, s.Node("a").AddVoter(fixture.TimeoutContext(t), raft.Member{ID: id, Address: s.address(id)}))
				}
				s.name = v.renamed
				s.rollingRestart()
				s.Stop("b", "c", "a")

				s.name = v.again
				require.NoError(t, os.RemoveAll(s.dirs["a"]))
				s.Start("a")
				time.Sleep(convergeTime)
				if leader := fixture.AwaitLeader(t, s.Node("a")); v.addsLearner {
					require.NoError(t, leader.AddLearner(fixture.TimeoutContext(t), raft.Member{ID: "b", Address: s.address("b")}))
				}
				s.name = v.renamed
				s.Start("b", "c")
				time.Sleep(2 * convergeTime)
				require.ErrorIs(t, s.Node("a").Err(), v.want)
			})
		})
	}
}

// The metadata and priority in each founder's Config reach all members.
func TestFoundersHaveMetadata(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			config.Metadata = []byte("rack of " + id)
			if id == "b" {
				config.Priority = 1
			}
		}})
		c.Eventually(time.Minute, "the metadata of all", func() bool {
			return !slices.ContainsFunc(c.Status("c").Members, func(m raft.Member) bool { return string(m.Metadata) != "rack of "+string(m.ID) })
		})
		c.Eventually(time.Minute, "b to be preferred", func() bool { return c.IsLeader("b") })
		index := c.Status("b").ConfigurationIndex
		c.Stop("a")
		c.Start("a")
		fixture.Idle(time.Minute)
		require.Equal(t, index, c.Status("b").ConfigurationIndex, "nothing is recorded again")
	})
}
