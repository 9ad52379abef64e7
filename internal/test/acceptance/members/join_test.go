package members_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Nodes that ask to join.

// admitRecorder is an Admit that records its requests.
type admitRecorder struct {
	mu     sync.Mutex
	asked  []raft.JoinRequest
	refuse error
}

func (d *admitRecorder) admit(_ context.Context, request raft.JoinRequest) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.asked = append(d.asked, request)
	return d.refuse
}

// requests returns a copy of the requests so far.
func (d *admitRecorder) requests() []raft.JoinRequest {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.asked)
}

func (d *admitRecorder) last() raft.JoinRequest {
	all := d.requests()
	return all[len(all)-1]
}

// startOpenCluster starts three members that admit the nodes that d accepts.
func startOpenCluster(t *testing.T, d *admitRecorder) *fixture.Cluster {
	c := fixture.StartCluster(t, 3, fixture.Options{
		Ended: fixture.MayBeRemovedOrWiped,
		Each: func(id raft.NodeID, config *raft.Config) {
			config.Admit = d.admit
			if config.Join {
				config.Peers = map[raft.NodeID]string{"b": fixture.AddressOf("b"), "c": fixture.AddressOf("c")}
				delete(config.Peers, id)
			}
		},
	})
	c.MakeLeader("a")
	return c
}

// A member that comes back without its disk is a full voter again by itself.
func TestWipedMemberHeals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := new(admitRecorder)
		c := startOpenCluster(t, d)
		for _, id := range []raft.NodeID{"c", "a", "b", "c"} {
			c.Propose(c.LeaderOf(c.Running()...), "before "+string(id))
			c.Kill(id)
			c.Members[id].Disk, c.Members[id].Joins = fixture.NewDisk(), true
			c.Start(id)
			c.Eventually(20*electionTimeout, string(id)+" to vote", func() bool { return fixture.Voters(c.Status(id)) == "abc" })
			require.True(t, d.last().NewDisk)
			require.Equal(t, id, d.last().Current.ID)
			c.Eventually(convergeTime, "all to be equal", func() bool { return len(c.Applied(id)) == len(c.Applied(c.Others(id)[0])) })
		}
	})
}

// A node does not join until Admit agrees.
func TestNodeIsNotAdmitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &admitRecorder{refuse: errors.New("not in the inventory")}
		c := startOpenCluster(t, d)
		c.Join("d")
		fixture.Idle(time.Minute)
		require.Equal(t, "abc", fixture.Voters(c.Status("a")))
		require.Greater(t, len(d.requests()), 10, "it goes on asking")
		require.Contains(t, c.Status("d").Reason, "not in the inventory")
		d.mu.Lock()
		d.refuse = nil
		d.mu.Unlock()
		c.Eventually(10*electionTimeout, "d to vote", func() bool { return fixture.Voters(c.Status("a")) == "abcd" })
	})
}

// A second process with the id of a healthy member does not replace it, by asking to join or through EnsureMember.
func TestImpostorReplacesNoMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		m.Configure = func(c *raft.Config) { c.Admit = fixture.AdmitAll }
		nodes := []*raft.Node{m.Start("a", fixture.FoundingAddresses), m.Start("b", fixture.FoundingAddresses), m.Start("c", fixture.FoundingAddresses)}
		leader := fixture.AwaitLeader(t, nodes...)
		time.Sleep(10 * time.Second)
		configured := leader.Status().ConfigurationIndex
		m.Configure = func(c *raft.Config) {
			c.Storage, c.Join, c.Peers = fixture.NewDisk(), true, map[raft.NodeID]string{"a": "a:1", "b": "b:1"}
		}
		impostor := m.Start("c", map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:2"})
		fixture.Idle(time.Minute)
		require.Empty(t, impostor.Status().Members)
		require.Equal(t, configured, leader.Status().ConfigurationIndex, "its address does not get into the log either")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := leader.EnsureMember(ctx, raft.Member{ID: "c", Address: "c:2"})
		if leader != nodes[2] {
			require.Error(t, err)
		}
		_, err = leader.Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		for _, n := range nodes {
			require.NoError(t, n.Err())
			require.Equal(t, "abc", fixture.Voters(n.Status()))
			require.GreaterOrEqual(t, n.Status().AppliedIndex, leader.Status().AppliedIndex)
		}
	})
}
