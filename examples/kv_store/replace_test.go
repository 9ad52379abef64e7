package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

var replacements = flag.Int("replacements", 1, "how often TestProcessesAreReplacedUnderLoad replaces all processes")

// longestOutage is the time within which a client that retries must be served.
const longestOutage = time.Second

// TestProcessesAreReplacedUnderLoad replaces the three processes of a cluster one by one, in any order,
// while clients write through any of them. A client that retries must be served within a second. At the end
// every acknowledged write must be present, once and in order.
func TestProcessesAreReplacedUnderLoad(t *testing.T) {
	skipUnlessRequested(t, "replacements")
	t.Parallel()
	began := time.Now()
	c := startProcesses(t, "-segment-bytes", "262144", "-snapshot-entries", "50")
	awaitLeader(t, c.members) // the first election must not count as an outage
	load := startLoad(t, c.members)
	for round := range *replacements {
		rand.Shuffle(len(c.members), func(i, j int) { c.members[i], c.members[j] = c.members[j], c.members[i] })
		for i := range 3 {
			load.awaitWrites(t, c, 1+rand.IntN(100), c.members...)
			addresses := freeAddresses(t, 2)
			newcomer := member{raft.NodeID(fmt.Sprintf("r%dn%d", round, i)), addresses[0], addresses[1]}
			c.replace(t, newcomer)
			load.setTargets(c.members)
		}
	}
	load.awaitWrites(t, c, 100, c.members...)
	load.end(t)
	require.Less(t, load.outage(), longestOutage, "the longest outage of a client")
	c.awaitEqual(t)
	for _, m := range c.members {
		load.check(t, m.http)
	}
	for _, m := range c.members {
		require.NoError(t, c.running[m.id].interrupt())
	}
	t.Logf("%d processes replaced in %.1fs: %s; longest gap between two acknowledged writes %v, longest outage of a client %v",
		3**replacements, time.Since(began).Seconds(), load.summary(), load.longest.Round(time.Millisecond), load.outage().Round(time.Millisecond))
}

// replace starts the process of a new member, replaces the oldest member by it, and waits until the old
// process has exited.
func (c *processes) replace(t *testing.T, newcomer member) {
	old, others := c.members[0], c.members[1:]
	c.launch(t, newcomer, "-join")
	c.members = append(slices.Clone(others), newcomer)
	curl := client(t)
	c.await(t, fmt.Sprintf("%s to replace %s", newcomer.id, old.id), func() bool {
		at := others[rand.IntN(len(others))].http
		r, err := try(curl, at, "POST", "/members?"+newcomer.query()+"&replace="+string(old.id), "")
		if err == nil && r.code == http.StatusOK {
			return true
		}
		// The change may have happened despite the error.
		shown, err := members(at)
		return err == nil && !shown.Changing &&
			strings.Contains(shown.roles(), string(newcomer.id)+":voter") && !strings.Contains(shown.roles(), string(old.id)+":")
	}, c.members...)
	p := c.running[old.id]
	select {
	case <-p.ended:
	case <-time.After(waitTimeout):
		t.Fatalf("the process of %s still runs after its removal", old.id)
	}
	require.NoError(t, p.err)
	require.Contains(t, p.output.String(), "was removed from the cluster")
}
