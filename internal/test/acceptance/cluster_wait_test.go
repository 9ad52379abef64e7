package raft_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Helpers that wait for a cluster to reach a state, or to stay in it.

// eventually polls until holds returns true.
func (c *cluster) eventually(within time.Duration, what string, holds func() bool) {
	c.t.Helper()
	for end := time.Now().Add(within); ; time.Sleep(testenv.PollInterval) {
		if holds() {
			return
		}
		if !time.Now().Before(end) {
			for _, id := range c.running() {
				c.t.Logf("%+v", c.status(id))
			}
			require.FailNow(c.t, what+": timed out", "within %v", within)
		}
	}
}

// awaitEnd waits for a node that is to stop by itself.
func (c *cluster) awaitEnd(id raft.NodeID) {
	c.t.Helper()
	select {
	case <-c.node(id).Done():
	case <-time.After(10 * electionTimeout):
		require.FailNow(c.t, "the node has not stopped", "%s", id)
	}
}

// leader waits until one of the running nodes leads, all of them follow it,
// and it has applied its whole log.
func (c *cluster) leader() raft.NodeID {
	c.t.Helper()
	return c.leaderOf(c.running()...)
}

// leaderOf is leader for some of the nodes.
func (c *cluster) leaderOf(ids ...raft.NodeID) raft.NodeID {
	c.t.Helper()
	var leader raft.NodeID
	c.eventually(convergeTime, fmt.Sprintf("a leader of %v", ids), func() bool {
		leader = c.status(ids[0]).Leader
		if !slices.Contains(ids, leader) {
			return false
		}
		s := c.status(leader)
		if s.Role != raft.Leader || s.AppliedIndex < s.LastIndex {
			return false
		}
		for _, id := range ids {
			if peer := c.status(id); peer.Leader != leader || peer.Term != s.Term {
				return false
			}
		}
		return true
	})
	return leader
}

// anyLeader waits until a running node leads and has committed its log. Other nodes need not follow it.
func (c *cluster) anyLeader() (leader raft.NodeID) {
	c.t.Helper()
	c.eventually(time.Minute, "a leader", func() bool {
		return slices.ContainsFunc(c.running(), func(id raft.NodeID) bool {
			s := c.status(id)
			leader = id
			return s.Role == raft.Leader && s.CommitIndex == s.LastIndex
		})
	})
	return leader
}

// awaitApplied waits until the recorders of all running nodes have seen these
// commands, in this order and nothing else.
func (c *cluster) awaitApplied(commands ...string) {
	c.t.Helper()
	c.eventually(convergeTime, fmt.Sprintf("%d commands applied everywhere", len(commands)), func() bool {
		for _, id := range c.running() {
			if !slices.Equal(c.applied(id), commands) {
				return false
			}
		}
		return true
	})
}

// awaitEqual waits until all running recorders have seen the same, and returns it.
func (c *cluster) awaitEqual() []string {
	c.t.Helper()
	leader := c.leader()
	c.eventually(convergeTime, "the same commands applied everywhere", func() bool {
		for _, id := range c.running() {
			if !slices.Equal(c.applied(id), c.applied(leader)) {
				return false
			}
		}
		return true
	})
	return c.applied(leader)
}

// awaitStored waits until each running node has on its own disk what the leader has committed. A node may apply an
// entry before that, because a majority of others has it.
func (c *cluster) awaitStored() {
	c.t.Helper()
	committed := c.status(c.leader()).CommitIndex
	c.eventually(convergeTime, "the committed entries on every disk", func() bool {
		return !slices.ContainsFunc(c.running(), func(id raft.NodeID) bool { return c.status(id).DurableIndex < committed })
	})
}

// awaitOutcome waits for an outcome, in virtual time.
func (c *cluster) awaitOutcome(ended <-chan outcome) outcome {
	c.t.Helper()
	select {
	case o := <-ended:
		return o
	case <-time.After(convergeTime):
		require.FailNow(c.t, "no outcome")
		panic("unreachable")
	}
}

// awaitVoters waits until all running nodes list exactly these voters, and need no majority of earlier ones.
func (c *cluster) awaitVoters(all string) {
	c.t.Helper()
	c.eventually(10*time.Minute, "all members to vote", func() bool {
		for _, id := range c.running() {
			if s := c.status(id); voters(s) != all || s.Joint {
				return false
			}
		}
		return true
	})
}

// awaitRoles waits until a leader has committed these members.
func (c *cluster) awaitRoles(roles string) {
	c.t.Helper()
	c.eventually(time.Minute, roles, func() bool {
		leader := c.anyLeader()
		synctest.Wait() // it may append a change in this very instant
		s := c.status(leader)
		return s.CommitIndex == s.LastIndex && strings.TrimSpace(c.roles(leader)) == roles
	})
}

// requireStableRoles requires that the leader has these members, also after every timeout of an intent.
func (c *cluster) requireStableRoles(roles string) {
	c.t.Helper()
	for range testenv.Size(11, 30) {
		require.Equal(c.t, roles, strings.TrimSpace(c.roles(c.anyLeader())))
		time.Sleep(time.Second)
	}
}

// requireStableLeader requires that a node leads in one term for a time, and that commands
// succeed meanwhile.
func (c *cluster) requireStableLeader(leader raft.NodeID, period time.Duration, how string) {
	c.t.Helper()
	term := c.status(leader).Term
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(electionTimeout / 2) {
		c.propose(leader, fmt.Sprintf("%s %v", how, time.Until(end)))
		require.Equal(c.t, term, c.status(leader).Term, how)
		require.True(c.t, c.isLeader(leader), how)
	}
}

// receive returns a value that must arrive without virtual time passing.
func receive[T any](t *testing.T, from <-chan T, what string) T {
	t.Helper()
	synctest.Wait()
	select {
	case value := <-from:
		return value
	default:
		require.FailNow(t, what+" has not arrived")
		panic("unreachable")
	}
}

// timeoutContext returns a context that ends after convergeTime.
func timeoutContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), convergeTime)
	t.Cleanup(cancel)
	return ctx
}
