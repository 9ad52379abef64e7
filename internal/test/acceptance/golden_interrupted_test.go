package raft_test

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Version 0.2.0 has written these directories, and was killed while the disk of c was being replaced. Its
// configurations have no intents. c was a voter with the metadata "rack 7", and three commands are committed.

// startInterrupted starts a cluster from copies of such directories.
func startInterrupted(t *testing.T, name string, options clusterOptions) *cluster {
	c := newCluster(t, 3, options)
	c.members["c"].joins = name == "vacancy"
	for _, id := range c.ids {
		require.NoError(t, os.CopyFS(c.config(id).DataDir, os.DirFS("testdata/golden/interrupted-0.2.0/"+name+"/"+string(id))))
		c.start(id)
	}
	return c
}

// requireReturned requires that c has its old role and metadata, and counts towards the quorum.
func (c *cluster) requireReturned(commands ...string) {
	c.t.Helper()
	c.awaitVoters("abc")
	require.Equal(c.t, raft.Member{ID: "c", Address: addressOf("c"), Role: raft.Voter, Metadata: []byte("rack 7")}, c.status("c").Members[2])
	c.restart(c.ids...)
	c.kill("a")
	c.propose(c.leader(), "without a")
	c.awaitApplied(append(commands, "without a")...)
}

// c has a ticket. The log still has its old disk, or has the new one as a learner.
func TestGoldenRepairGoesOn(t *testing.T) {
	plainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	for _, name := range []string{"ticket", "ticket-learner"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startInterrupted(t, name, repairing(t))
				c.awaitRepair([]string{"command 0", "command 1", "command 2"}, "c")
				c.requireReturned("command 0", "command 1", "command 2", "afterwards")
			})
		})
	}
}

// EnsureMember has removed c, and has not added its new disk yet.
func TestGoldenReplacementGoesOn(t *testing.T) {
	t.Parallel()
	t.Run("by EnsureMember", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startInterrupted(t, "vacancy", directories(t))
			require.NoError(t, c.node("b").EnsureMember(t.Context(), raft.Member{ID: "c"}))
			c.requireReturned("command 0", "command 1", "command 2")
		})
	})
	t.Run("by asking", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			options := directories(t)
			options.configure = withSameConfig(3, admitMembers).configure
			startInterrupted(t, "vacancy", options).requireReturned("command 0", "command 1", "command 2")
		})
	})
}
