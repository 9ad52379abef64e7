package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

var (
	rollingMB     = flag.Int("rolling.mb", 30, "how many megabytes the cluster of TestRollingReplacementTrustsReadyz holds")
	rollingRounds = flag.Int("rolling.rounds", 1, "how often that test replaces each process")
)

// Under load, each process is replaced by an empty one as soon as the previous one is ready.
func TestRollingReplacementTrustsReadyz(t *testing.T) {
	skipUnlessRequested(t, "rolling.mb", "rolling.rounds")
	t.Parallel()
	c := &processes{peers: freePeers(t), dir: t.TempDir(), running: map[raft.NodeID]*process{}}
	var err error
	c.members, err = parsePeers(c.peers)
	require.NoError(t, err)
	var all []string
	for _, m := range c.members {
		all = append(all, string(m.id)+"="+m.raft)
	}
	c.more = []string{"-join", strings.Join(all, ",")}
	c.start(t, c.members...)
	for _, m := range c.members {
		c.awaitReady(t, m)
	}
	curl, keys := client(t), *rollingMB*10
	value := func(key int) string { return strings.Repeat(fmt.Sprintf("%10d", key), 10_000) }
	for key := range keys {
		require.Equal(t, 200, do(t, curl, c.members[0].http, "PUT", fmt.Sprint("/kv/large", key), value(key)).code)
	}

	load, began := startLoad(t, c.members), time.Now()
	for range *rollingRounds {
		for _, m := range c.members {
			require.NoError(t, c.running[m.id].interrupt())
			require.NotContains(t, c.running[m.id].output.String(), "cannot elect a leader")
			require.NoError(t, os.RemoveAll(c.dataOf(m)))
			c.launch(t, m)
			c.awaitReady(t, m)
		}
	}
	load.awaitWrites(t, c, 100, c.members...)
	took, pause := time.Since(began), load.pause()
	load.end(t)
	for _, m := range c.members {
		load.check(t, m.http)
		for key := range keys {
			require.True(t, value(key) == do(t, curl, m.http, "GET", fmt.Sprint("/kv/large", key), "").body, "key %d on %s", key, m.id)
		}
	}
	t.Logf("%d replacements with %d MB in %.0fs: %s; longest pause of writes %v",
		len(c.members)**rollingRounds, *rollingMB, took.Seconds(), load.summary(), pause.Round(time.Millisecond))
}

// awaitReady probes a process often, and for long enough to transfer a large state.
func (c *processes) awaitReady(t *testing.T, m member) {
	t.Helper()
	require.Eventually(t, func() bool { return isReady(m) }, 2*time.Minute, 5*time.Millisecond, "node %s is not ready", m.id)
}
