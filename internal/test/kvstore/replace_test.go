package kvstore_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

var rollingMB = flag.Int("rolling.mb", 30, "how many megabytes the cluster of TestRollingReplacementTrustsReadyz holds")

// longestOutage is the time within which a client that retries must be served.
const longestOutage = time.Second

// TestProcessesAreReplacedUnderLoad replaces the three processes of a cluster one by one, in any order,
// while clients write through any of them. A client that retries must be served within a second.
func TestProcessesAreReplacedUnderLoad(t *testing.T) {
	testenv.FullOnly(t, "replaces real processes", process.DurationFlag)
	program := build(t)
	c := startCluster(t, program, busyFiles...)
	c.awaitHealth() // the first election must not count as an outage
	c.startLoad(loadOptions{})
	newcomers := 0
	replaceAll := func() {
		all := c.members
		for _, i := range rand.Perm(len(all)) {
			c.awaitWrites(1 + rand.IntN(100))
			newcomers++
			c.replace(all[i], newMember(t, raft.NodeID(fmt.Sprint("new", newcomers)), program))
		}
	}
	process.Inflict(t, []process.Fault{{Name: "replace all", Weight: 1, Do: replaceAll}}, func() bool {
		c.awaitWrites(100)
		return false
	})
	c.endLoads()
	c.stop()
	require.Less(t, c.load.outage(), longestOutage, "the longest outage of a client")
	t.Logf("longest pause of writes %v, longest outage of a client %v", c.load.longest.Round(time.Millisecond), c.load.outage().Round(time.Millisecond))
}

// replace starts the process of a new member, replaces an old member by it, and waits until the old process has exited.
func (c *cluster) replace(old, newcomer *member) {
	others := c.others(old)
	c.members = append(others, newcomer)
	c.launch(newcomer, "-join")
	old.ExpectEnd()
	c.await(fmt.Sprintf("%s to replace %s", newcomer.id, old.id), func() bool {
		at := anyOf(others)
		r, err := c.curl.send(at.http, "POST", newcomer.addPath()+"&replace="+string(old.id), "", nil)
		if err == nil && r.code == http.StatusOK {
			return true
		}
		voters := c.voters(at) // the change may have happened despite the error
		return voters[newcomer.id] != "" && len(voters) == len(c.members)
	})
	require.NoError(c.t, old.Wait())
	require.Contains(c.t, old.Output(), "was removed from the cluster")
	c.load.setTargets(c.members)
}

// Under load, each process is replaced by an empty one as soon as the previous one is ready.
func TestRollingReplacementTrustsReadyz(t *testing.T) {
	testenv.FullOnly(t, "wipes real processes", "rolling.mb", process.DurationFlag)
	t.Parallel()
	c := newCluster(t, build(t))
	c.flags = []string{joinFlag(c.members...)}
	c.start(c.members...)
	c.awaitHealth()
	keys := *rollingMB * 10
	value := func(key int) string { return strings.Repeat(fmt.Sprintf("%10d", key), 10_000) }
	for key := range keys {
		c.must(c.members[0], "PUT", fmt.Sprint("/kv/large", key), value(key))
	}

	c.startLoad(loadOptions{})
	wipeEach := func() {
		for _, m := range c.members {
			m.Stop()
			require.NotContains(t, m.Output(), "cannot elect a leader")
			c.wipe(m)
			c.launch(m)
			c.awaitFor(2*time.Minute, string(m.id)+" to get the state", func() bool { return c.isReady(m) })
		}
	}
	process.Inflict(t, []process.Fault{{Name: "wipe each", Weight: 1, Do: wipeEach}}, func() bool { return false })
	c.awaitWrites(100)
	t.Logf("longest pause of writes with %d MB: %v", *rollingMB, c.load.pause().Round(time.Millisecond))
	c.endLoads()
	for _, m := range c.members {
		for key := range keys {
			require.True(t, value(key) == c.must(m, "GET", fmt.Sprint("/kv/large", key), "").body, "key %d on %s", key, m.id)
		}
	}
}
