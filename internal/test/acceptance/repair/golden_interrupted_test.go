package repair_test

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Version 0.2.0 has written these directories, and was killed while the disk of c was being replaced. Its
// configurations have no intents. c was a voter with the metadata "rack 7", and three commands are committed.

// startInterrupted starts a cluster from copies of such directories.
func startInterrupted(t *testing.T, name string, options fixture.Options) *fixture.Cluster {
	c := fixture.NewCluster(t, 3, options)
	c.Members["c"].Joins = name == "vacancy"
	for _, id := range c.IDs {
		require.NoError(t, os.CopyFS(c.Config(id).DataDir, os.DirFS("../testdata/golden/interrupted-0.2.0/"+name+"/"+string(id))))
		c.Start(id)
	}
	return c
}

// requireReturned requires that c has its old role and metadata, and counts towards the quorum.
func requireReturned(c *fixture.Cluster, commands ...string) {
	c.T.Helper()
	c.AwaitVoters("abc")
	require.Equal(c.T, raft.Member{ID: "c", Address: fixture.AddressOf("c"), Role: raft.Voter, Metadata: []byte("rack 7")}, c.Status("c").Members[2])
	c.Restart(c.IDs...)
	c.Kill("a")
	c.Propose(c.Leader(), "without a")
	c.AwaitApplied(append(commands, "without a")...)
}

// c has a ticket. The log still has its old disk, or has the new one as a learner.
func TestGoldenRepairGoesOn(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	for _, name := range []string{"ticket", "ticket-learner"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startInterrupted(t, name, fixture.Repairing(t))
				c.AwaitRepair([]string{"command 0", "command 1", "command 2"}, "c")
				requireReturned(c, "command 0", "command 1", "command 2", "afterwards")
			})
		})
	}
}

// EnsureMember has removed c, and has not added its new disk yet.
func TestGoldenReplacementGoesOn(t *testing.T) {
	t.Parallel()
	t.Run("by EnsureMember", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startInterrupted(t, "vacancy", fixture.Directories(t))
			require.NoError(t, c.Node("b").EnsureMember(t.Context(), raft.Member{ID: "c"}))
			requireReturned(c, "command 0", "command 1", "command 2")
		})
	})
	t.Run("by asking", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			options := fixture.Directories(t)
			options.Configure = fixture.WithSameConfig(3, fixture.AdmitMembers).Configure
			requireReturned(startInterrupted(t, "vacancy", options), "command 0", "command 1", "command 2")
		})
	})
}
