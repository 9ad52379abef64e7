package raft_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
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
func startOpenCluster(t *testing.T, d *admitRecorder) *cluster {
	c := startCluster(t, 3, clusterOptions{
		ended: mayBeRemovedOrWiped,
		each: func(id raft.NodeID, config *raft.Config) {
			config.Admit = d.admit
			if config.Join {
				config.Peers = map[raft.NodeID]string{"b": addressOf("b"), "c": addressOf("c")}
				delete(config.Peers, id)
			}
		},
	})
	c.makeLeader("a")
	return c
}

// A node joins by itself, through members that do not lead.
func TestNodeJoinsByItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := new(admitRecorder)
		c := startOpenCluster(t, d)
		c.propose("a", "before")
		c.join("d")
		c.eventually(10*electionTimeout, "d to vote", func() bool { return voters(c.status("d")) == "abcd" })
		require.Equal(t, []string{"before"}, c.applied("d"))
		require.Equal(t, raft.JoinRequest{Member: raft.Member{ID: "d", Address: addressOf("d"), Role: raft.Voter}}, d.asked[0])
		idle(time.Minute)
		require.Len(t, d.requests(), 1, "it has stopped asking")
		c.stop("d")
		c.start("d")
		idle(time.Minute)
		require.Len(t, d.requests(), 1)
	})
}

// A node that asks to join becomes a voter, whatever role its request names.
func TestNodesThatAskBecomeVoters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOpenCluster(t, new(admitRecorder))
		role := func(r raft.MemberRole) []byte { return append([]byte(addressOf("d")), byte(r)) }
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if r, ok := message.(*raft.ForwardRequest); ok && r.Kind == raft.ForwardJoin {
				r.Payload = bytes.Replace(r.Payload, role(raft.Voter), role(raft.Learner), 1)
			}
			return raft.Verdict{}
		})
		c.join("d")
		c.eventually(10*electionTimeout, "d to vote", func() bool { return voters(c.status("d")) == "abcd" })
	})
}

// A member that comes back without its disk is a full voter again by itself.
func TestWipedMemberHeals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := new(admitRecorder)
		c := startOpenCluster(t, d)
		for _, id := range []raft.NodeID{"c", "a", "b", "c"} {
			c.propose(c.leaderOf(c.running()...), "before "+string(id))
			c.kill(id)
			c.members[id].disk, c.members[id].joins = newDisk(), true
			c.start(id)
			c.eventually(20*electionTimeout, string(id)+" to vote", func() bool { return voters(c.status(id)) == "abc" })
			require.True(t, d.last().NewDisk)
			require.Equal(t, id, d.last().Current.ID)
			c.eventually(convergeTime, "all to be equal", func() bool { return len(c.applied(id)) == len(c.applied(c.others(id)[0])) })
		}
	})
}

// A node does not join until Admit agrees.
func TestNodeIsNotAdmitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &admitRecorder{refuse: errors.New("not in the inventory")}
		c := startOpenCluster(t, d)
		c.join("d")
		idle(time.Minute)
		require.Equal(t, "abc", voters(c.status("a")))
		require.Greater(t, len(d.requests()), 10, "it goes on asking")
		require.Contains(t, c.status("d").Reason, "not in the inventory")
		d.mu.Lock()
		d.refuse = nil
		d.mu.Unlock()
		c.eventually(10*electionTimeout, "d to vote", func() bool { return voters(c.status("a")) == "abcd" })
	})
}

// A second process with the id of a healthy member does not replace it, by asking to join or through EnsureMember.
func TestImpostorReplacesNoMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMovingCluster(t)
		m.configure = func(c *raft.Config) { c.Admit = admitAll }
		nodes := []*raft.Node{m.start("a", foundingAddresses), m.start("b", foundingAddresses), m.start("c", foundingAddresses)}
		leader := awaitLeader(t, nodes...)
		time.Sleep(10 * time.Second)
		configured := leader.Status().ConfigurationIndex
		m.configure = func(c *raft.Config) {
			c.Storage, c.Join, c.Peers = newDisk(), true, map[raft.NodeID]string{"a": "a:1", "b": "b:1"}
		}
		impostor := m.start("c", map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:2"})
		idle(time.Minute)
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
			require.Equal(t, "abc", voters(n.Status()))
			require.GreaterOrEqual(t, n.Status().AppliedIndex, leader.Status().AppliedIndex)
		}
	})
}

func TestAdmitThatOutlastsTheCallAdmits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithSameConfig(t, 3, func(context.Context, raft.JoinRequest) error { time.Sleep(11 * electionTimeout); return nil })
		c.join("d")
		c.eventually(3*time.Minute, "d to vote", func() bool { return voters(c.status("a")) == "abcd" })
	})
}

// RemoveMember is acknowledged while a node that has joined by itself is still behind.
func TestRemovalOfAJoinerThatIsBehindHolds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := new(admitRecorder)
		c := startWithLog(t, d)
		c.network.Bandwidth("a", "d", 100_000)
		c.options.ended = func(t *testing.T, id raft.NodeID, err error) {
			require.Equal(t, id == "d", errors.Is(err, raft.ErrRemoved), err)
		}
		c.join("d")
		c.eventually(convergeTime, "d", func() bool { return strings.Contains(c.roles("a"), "d:learner") })
		time.Sleep(time.Second)
		require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), "d"))
		idle(2 * time.Minute)
		require.Equal(t, "a:voter b:voter c:voter ", c.roles("a"), "Admit was asked %d times", len(d.requests()))
	})
}

func admitAll(context.Context, raft.JoinRequest) error { return nil }

// admitMembers is an Admit that refuses non-members.
func admitMembers(_ context.Context, r raft.JoinRequest) error {
	if r.Current == nil {
		return errors.New("only members may return")
	}
	return nil
}
