package main

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/raft/raft"
)

func TestClustersAreDistinguished(t *testing.T) {
	for name, c := range map[string]struct {
		a, b    raft.Status
		foreign bool
	}{
		"fingerprints":           {raft.Status{Fingerprint: "1"}, raft.Status{Fingerprint: "2"}, true},
		"foundings":              {raft.Status{Fingerprint: "1", Founding: "1"}, raft.Status{Fingerprint: "1", Founding: "2"}, true},
		"founding not known yet": {raft.Status{Fingerprint: "1", Founding: "1"}, raft.Status{Fingerprint: "1"}, false},
		"no cluster yet":         {raft.Status{Fingerprint: "1"}, raft.Status{}, false},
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
