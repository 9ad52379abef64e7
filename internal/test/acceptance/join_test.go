package raft_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Nodes that ask to be taken in.

// doorman is an Admit that remembers who has asked.
type doorman struct {
	mu     sync.Mutex
	asked  []raft.JoinRequest
	refuse error
}

func (d *doorman) admit(_ context.Context, request raft.JoinRequest) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.asked = append(d.asked, request)
	return d.refuse
}

// requests returns who has asked, which members go on recording.
func (d *doorman) requests() []raft.JoinRequest {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.asked)
}

func (d *doorman) last() raft.JoinRequest {
	all := d.requests()
	return all[len(all)-1]
}

// startOpenCluster starts three members that take in who asks, if the doorman agrees.
func startOpenCluster(t *testing.T, d *doorman) *cluster {
	c := startCluster(t, 3, clusterOptions{
		ended: mayLoseDisks,
		each: func(id raft.NodeID, config *raft.Config) {
			config.Admit = d.admit
			if config.Join {
				config.Peers = map[raft.NodeID]string{"b": addressOf("b"), "c": addressOf("c")}
				delete(config.Peers, id)
			}
		},
	})
	c.lead("a")
	return c
}

// A node joins by itself, through members that do not lead.
func TestNodeJoinsByItself(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		d := new(doorman)
		c := startOpenCluster(t, d)
		c.propose("a", "before")
		c.join("d")
		c.eventually(10*electionTimeout, "d to vote", func() bool { return voters(c.status("d")) == "abcd" })
		require.Equal(t, []string{"before"}, c.applied("d"))
		require.Equal(t, raft.JoinRequest{Member: raft.Member{ID: "d", Address: addressOf("d"), Role: raft.Voter}}, d.asked[0])
		idle(time.Minute)
		require.Len(t, d.requests(), 1, "it is content")
		c.stop("d")
		c.start("d")
		idle(time.Minute)
		require.Len(t, d.requests(), 1)
	})
}

// Whoever asks becomes a voter, whatever role the request names.
func TestNodesThatAskBecomeVoters(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startOpenCluster(t, new(doorman))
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
	bubble(t, func(t *testing.T) {
		d := new(doorman)
		c := startOpenCluster(t, d)
		for _, id := range []raft.NodeID{"c", "a", "b", "c"} {
			c.propose(c.leaderOf(c.running()...), "before "+string(id))
			c.kill(id)
			c.members[id].disk, c.members[id].joins = newDisk(), true
			c.start(id)
			c.eventually(20*electionTimeout, string(id)+" to vote", func() bool { return voters(c.status(id)) == "abc" })
			require.True(t, d.last().NewDisk)
			require.Equal(t, id, d.last().Current.ID)
			c.eventually(soon, "all to be equal", func() bool { return len(c.applied(id)) == len(c.applied(c.others(id)[0])) })
		}
	})
}

// Nobody is taken in against the will of the application, or without it.
func TestNodeIsNotAdmitted(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		d := &doorman{refuse: errors.New("not in the inventory")}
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

// A second process under the id of a member that works replaces nobody, whoever asks for it.
func TestImpostorReplacesNobody(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		m := newMovingCluster(t)
		m.configure = func(c *raft.Config) { c.Admit = anybody }
		nodes := []*raft.Node{m.start("a", homes), m.start("b", homes), m.start("c", homes)}
		leader := awaitLeader(t, nodes...)
		time.Sleep(10 * time.Second)
		configured := leader.Status().ConfigurationIndex
		m.configure = func(c *raft.Config) {
			c.Storage, c.Join, c.Peers = raft.NewMemoryStorage(), true, map[raft.NodeID]string{"a": "a:1", "b": "b:1"}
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

// Each founder has metadata and a priority of its own, which all members know soon.
func TestFoundersHaveMetadata(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			config.Metadata = []byte("rack of " + id)
			if id == "b" {
				config.Priority = 1
			}
		}})
		c.eventually(time.Minute, "the metadata of all", func() bool {
			return !slices.ContainsFunc(c.status("c").Members, func(m raft.Member) bool { return string(m.Metadata) != "rack of "+string(m.ID) })
		})
		c.eventually(time.Minute, "b to be preferred", func() bool { return c.isLeader("b") })
		index := c.status("b").ConfigurationIndex
		c.stop("a")
		c.start("a")
		idle(time.Minute)
		require.Equal(t, index, c.status("b").ConfigurationIndex, "nothing is recorded again")
	})
}
