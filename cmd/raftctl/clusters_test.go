package main

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/raft/raft"
)

func TestClustersAreDistinguished(t *testing.T) {
	// old is a voter of version 0.2.0. Each letter is an id.
	old := func(id, leader raft.NodeID, term raft.Term, members string) raft.Status {
		s := raft.Status{ID: id, Leader: leader, Term: term}
		for _, m := range members {
			s.Members = append(s.Members, raft.Member{ID: raft.NodeID(m), Role: raft.Voter})
		}
		return s
	}
	learner := old("d", "a", 2, "da")
	learner.Members[0].Role = raft.Learner
	for name, c := range map[string]struct {
		a, b    raft.Status
		foreign bool
	}{
		"fingerprints":            {raft.Status{Fingerprint: "1"}, raft.Status{Fingerprint: "2"}, true},
		"foundings":               {raft.Status{Fingerprint: "1", Founding: "1"}, raft.Status{Fingerprint: "1", Founding: "2"}, true},
		"founding not known yet":  {raft.Status{Fingerprint: "1", Founding: "1"}, raft.Status{Fingerprint: "1"}, false},
		"two versions":            {raft.Status{Fingerprint: "1"}, raft.Status{}, false},
		"recovered":               {old("a", "", 1<<32, "a"), old("b", "", 2, "ab"), true},
		"two leaders of one term": {old("a", "a", 2, "ab"), old("b", "b", 2, "ab"), true},
		"unrelated leaders":       {old("a", "a", 2, "ab"), old("x", "x", 5, "xy"), true},
		"their followers":         {old("b", "a", 2, "ab"), old("y", "x", 5, "xy"), true},
		"deposed leader":          {old("a", "a", 2, "abc"), old("b", "b", 3, "abc"), false},
		"removed leader":          {old("a", "a", 2, "abc"), old("b", "b", 3, "bc"), false},
		"forgotten learner":       {learner, old("x", "x", 5, "xy"), false},
	} {
		a, b := node{status: c.a}, node{status: c.b}
		assert.Equal(t, c.foreign, a.isForeignTo(b), name)
		assert.Equal(t, c.foreign, b.isForeignTo(a), name)
	}
}

func TestTwoClustersAmongTheAddresses(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("a", false)
		s.start("b", false)
		s.run("members", exitUnhealthy, `(?s)b +b:1.*a +a:1.*2 different clusters, \[b\] \[a\]`)
		s.run("backup f", exitUnhealthy, "different clusters")
		s.run("remove a", exitUnhealthy, "nothing is done")
	})
}
