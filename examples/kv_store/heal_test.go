package main

import (
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

var healing = flag.Duration("healing", 3*time.Second, "for how long TestProcessesHealUnderLoad takes data away")

// TestProcessesHealUnderLoad kills processes while clients write, and deletes the data of some. Each must
// return as a voter automatically, and no acknowledged write may be lost.
func TestProcessesHealUnderLoad(t *testing.T) {
	skipUnlessRequested(t, "healing", "history")
	t.Parallel()
	c := startProcesses(t, "-segment-bytes", "262144", "-snapshot-entries", "50")
	load := startLoad(t, c.members)
	wiped := 0
	for began := time.Now(); time.Since(began) < *healing || wiped < 2; {
		load.awaitWrites(t, c, 1+rand.IntN(100), c.members...)
		i := rand.IntN(len(c.members))
		victim, others := c.members[i], slices.Delete(slices.Clone(c.members), i, i+1)
		c.kill(victim)
		if rand.IntN(3) > 0 {
			wiped++
			require.NoError(t, os.RemoveAll(c.dataOf(victim)))
		}
		c.launch(t, victim, "-join", string(others[0].id)+"="+others[0].raft+","+string(others[1].id)+"="+others[1].raft)
		behind, err := status(others[0].http)
		require.NoError(t, err)
		c.await(t, "node "+string(victim.id)+" to vote again", func() bool {
			s, err := status(victim.http)
			return err == nil && s.Applied >= behind.Applied && isReady(victim)
		}, c.members...)
	}
	load.awaitWrites(t, c, 100, c.members...)
	load.end(t)
	load.writeHistory(t)
	c.awaitEqual(t)
	for _, m := range c.members {
		load.check(t, m.http)
	}
	for _, m := range c.members {
		require.NoError(t, c.running[m.id].interrupt())
	}
	t.Logf("%d of the processes killed had lost their data: %s", wiped, load.summary())
}

// A fourth node needs only the address of one member. It can restart without its data, and then has other ports.
func TestFourthNodeJoins(t *testing.T) {
	skipUnlessRequested(t)
	t.Parallel()
	c := startProcesses(t)
	data := filepath.Join(t.TempDir(), "d.raft")
	before := ""
	for range 2 {
		p := startProcess(t, "", "-id", "d", "-join", "a="+c.members[0].raft, "-data", data)
		address := ""
		c.await(t, "d to vote", func() bool {
			shown, err := members(c.members[1].http)
			for _, m := range shown.Members {
				if m.ID == "d" && m.Role == raft.Voter && m.HTTP != before {
					address = m.HTTP
				}
			}
			return err == nil && address != ""
		}, c.members...)
		await(t, "d to serve", func() bool { _, err := status(address); return err == nil })
		before = address
		p.command.Process.Kill()
		<-p.ended
		require.NoError(t, os.RemoveAll(data))
	}
}
