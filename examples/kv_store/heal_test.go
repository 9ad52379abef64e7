package main

import (
	"flag"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

var healing = flag.Duration("healing", 3*time.Second, "for how long TestProcessesHealUnderLoad takes data away")

// TestProcessesHealUnderLoad kills processes while clients write, and takes the data of some of them
// away. Each comes back as a full voter by itself, and nothing that was acknowledged is lost.
func TestProcessesHealUnderLoad(t *testing.T) {
	killsProcesses(t, "healing", "history")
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

// isReady asks a node as a readiness probe does.
func isReady(m member) bool {
	r, err := http.Get("http://" + m.http + "/raft/readyz")
	if err == nil {
		r.Body.Close()
	}
	return err == nil && r.StatusCode == http.StatusOK
}

// A fourth node needs nothing but one member, and may be started again without its data. It is at
// other ports then.
func TestFourthNodeJoins(t *testing.T) {
	killsProcesses(t)
	t.Parallel()
	c := startProcesses(t)
	data := filepath.Join(t.TempDir(), "d.raft")
	before := ""
	for range 2 {
		p := startProcess(t, "", "-id", "d", "-join", "a="+c.members[0].raft, "-data", data)
		web := ""
		c.await(t, "d to vote", func() bool {
			shown, err := members(c.members[1].http)
			for _, m := range shown.Members {
				if m.ID == "d" && m.Role == raft.Voter && m.HTTP != before {
					web = m.HTTP
				}
			}
			return err == nil && web != ""
		}, c.members...)
		await(t, "d to serve", func() bool { _, err := status(web); return err == nil })
		before = web
		p.command.Process.Kill()
		<-p.ended
		require.NoError(t, os.RemoveAll(data))
	}
}
