package fleet

import (
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// What the hosts of a cluster really have, whatever its planner says.

// sized returns the size of a test for the default run, or for the full one.
func sized[T any](small, full T) T {
	if os.Getenv("RAFT_TEST_FULL") == "1" {
		return full
	}
	return small
}

// byDefaultOnlyIf leaves the other cases of a test to the full run.
func byDefaultOnlyIf(t *testing.T, isChosen bool) {
	if !sized(isChosen, true) {
		t.Skip("set RAFT_TEST_FULL=1")
	}
}

func without(hosts []raft.NodeID, others ...raft.NodeID) []raft.NodeID {
	return slices.DeleteFunc(slices.Clone(hosts), func(id raft.NodeID) bool { return slices.Contains(others, id) })
}

func peersOf(hosts ...raft.NodeID) map[raft.NodeID]string {
	peers := map[raft.NodeID]string{}
	for _, id := range hosts {
		peers[id] = string(id)
	}
	return peers
}

// replicas returns those on the hosts that run, also of the catalog.
func (c *cluster) replicas() map[raft.GroupID]map[raft.NodeID]raft.GroupStatus {
	all := map[raft.GroupID]map[raft.NodeID]raft.GroupStatus{}
	for _, id := range c.running() {
		for _, g := range c.host(id).host.Overview(raft.ReadyOptions{}).Groups {
			if all[g.Group] == nil {
				all[g.Group] = map[raft.NodeID]raft.GroupStatus{}
			}
			all[g.Group][id] = g
		}
	}
	return all
}

// ledReplicas is replicas at a moment when no leader is handing over, as they do for balance.
func (c *cluster) ledReplicas() (all map[raft.GroupID]map[raft.NodeID]raft.GroupStatus) {
	c.t.Helper()
	c.eventually("each group has a leader", func() bool {
		all = c.replicas()
		for _, on := range all {
			if leaderOf(on).Leader == "" {
				return false
			}
		}
		return true
	})
	return all
}

// leaderOf returns the replica that leads in the latest term, or the zero value.
func leaderOf(replicas map[raft.NodeID]raft.GroupStatus) (leader raft.GroupStatus) {
	var latest raft.Term
	for _, g := range replicas {
		latest = max(latest, g.Term)
	}
	for id, g := range replicas {
		if g.Leader == id && g.Term == latest {
			leader = g
		}
	}
	return leader
}

// holders returns the hosts that run and have a replica, sorted, for each group but the catalog.
func (c *cluster) holders() map[raft.GroupID][]raft.NodeID {
	holders := map[raft.GroupID][]raft.NodeID{}
	for group, on := range c.replicas() {
		if group != catalogGroup {
			holders[group] = slices.Sorted(maps.Keys(on))
		}
	}
	return holders
}

// groupsOf returns those of a table, as a host knows them.
func (c *cluster) groupsOf(id raft.NodeID, table string) (groups []raft.GroupID) {
	state, _ := c.host(id).catalog.State()
	for _, shard := range state.Tables[table].Shards {
		groups = append(groups, shard.Group)
	}
	return groups
}

// requireTidy waits until the fleet has settled. Each shard must then have three voters, and no other replica may be left.
func (c *cluster) requireTidy(id raft.NodeID) {
	c.t.Helper()
	shards := 0
	for _, table := range c.settle(id).Tables {
		shards += table.Shards
	}
	c.eventually("the hosts have deleted what the catalog has", func() bool { return len(c.holders()) <= shards })
	status, replicas, holders := c.settle(id), c.ledReplicas(), c.holders()
	for _, table := range status.Tables {
		for _, group := range c.groupsOf(id, table.Name) {
			require.Len(c.t, holders[group], 3, "%+v", replicas[group])
			require.ElementsMatch(c.t, holders[group], leaderOf(replicas[group]).Voters, "%+v", replicas[group])
			require.Empty(c.t, leaderOf(replicas[group]).Learners)
			delete(holders, group)
		}
	}
	require.Empty(c.t, holders, "replicas of no shard")
	serving := slices.DeleteFunc(c.running(), func(id raft.NodeID) bool { return hostIn(status, id).State != "up" })
	leader, voters := leaderOf(replicas[catalogGroup]), 3
	if len(serving) >= 5 {
		voters = 5
	}
	require.ElementsMatch(c.t, serving, slices.Concat(leader.Voters, leader.Learners), "the members of the catalog")
	require.Len(c.t, leader.Voters, voters, "the voters of the catalog")
}

// configurations returns the index of the last change of members, for each group but the catalog.
func (c *cluster) configurations() map[raft.GroupID]raft.Index {
	indexes := map[raft.GroupID]raft.Index{}
	for _, id := range c.running() {
		for group, node := range c.host(id).host.Nodes() {
			if group != catalogGroup {
				indexes[group] = max(indexes[group], node.Status().ConfigurationIndex)
			}
		}
	}
	return indexes
}

func (c *cluster) node(id raft.NodeID, group raft.GroupID) *raft.Node {
	c.t.Helper()
	node, ok := c.host(id).host.Node(group)
	require.True(c.t, ok, "%s has no replica of group %d", id, group)
	return node
}

// eventually looks more often than await, and asks no planner.
func (c *cluster) eventually(what string, isSo func() bool) {
	c.t.Helper()
	for end := time.Now().Add(2 * time.Minute); !isSo(); time.Sleep(10 * time.Millisecond) {
		require.True(c.t, time.Now().Before(end), "still waiting until %s", what)
	}
}

// alsoConfigure adds to the settings of the hosts that start from now on.
func (c *cluster) alsoConfigure(change func(*Config)) {
	earlier := c.configure
	c.configure = func(config *Config) { earlier(config); change(config) }
}

// parallelBubble is inBubble for a test that runs beside others, and in which a host is dead after soon.
func parallelBubble(t *testing.T, first int, test func(t *testing.T, c *cluster)) {
	t.Parallel()
	inBubble(t, first, func(t *testing.T, c *cluster) {
		c.configure = func(config *Config) { config.DeadAfter = soon }
		test(t, c)
	})
}

const soon = 6 * time.Second
