package kvstore_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

// TestKilledProcessesLoseNothing kills, freezes and wipes processes, also during their start, while clients write, count and read.
// Each must return as a voter automatically. Afterwards each majority must have every acknowledged write, once and in order.
func TestKilledProcessesLoseNothing(t *testing.T) {
	testenv.FullOnly(t, "kills real processes", process.DurationFlag)
	program := build(t)
	for name, leases := range map[string]bool{"plain": false, "leases": true} { // a lease delays the election after a kill
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, program, append([]string{fmt.Sprint("-lease-reads=", leases)}, busyFiles...)...)
			c.startLoad(loadOptions{})
			c.startCounting(c.members)
			c.awaitHealth()
			process.Inflict(t, []process.Fault{
				{Name: "kill any", Weight: 4, Do: c.killAny},
				{Name: "kill all", Weight: 3, Do: c.killAll},
				{Name: "kill the leader", Weight: 2, Do: c.killLeader},
				{Name: "kill a follower", Weight: 1, Do: c.killFollower},
				{Name: "freeze the leader", Weight: 2, Do: c.freezeLeader},
				{Name: "freeze the leader and kill another", Weight: 1, Do: c.freezeLeaderAndKillAnother},
				{Name: "rejoin", Weight: 1, Do: c.rejoin},
			}, func() bool {
				c.awaitHealth()
				c.awaitWrites(1 + rand.IntN(200))
				c.awaitIncrements()
				return false
			})
			c.awaitEach("to compact its log", c.members, func(m *member) bool {
				s := c.status(m)
				return s.Snapshot > 0 && s.First > 1
			})
			c.endLoads()

			kill(c.members...)
			for _, absent := range c.members {
				majority := c.others(absent)
				c.start(majority...)
				c.check(anyOf(majority))
				kill(majority...)
			}
			c.start(c.members...)
			c.awaitHealth()
			c.check(anyOf(c.members))
			c.stop()
		})
	}
}

// TestThreeProcesses kills the leader and starts it again, as a user with three
// terminals may. Then it stops all three and restarts them with their data.
func TestThreeProcesses(t *testing.T) {
	testenv.FullOnly(t, "kills real processes")
	const (
		failoverLimit = 3 * time.Second
		requestLimit  = 5 * time.Second
		processLimit  = 15 * time.Second // to start, catch up or stop
	)
	c := newCluster(t, build(t))
	within := func(limit time.Duration, what string, step func()) {
		t.Helper()
		began := time.Now()
		step()
		require.Less(t, time.Since(began), limit, what)
	}
	expect := func(key, value string, members ...*member) {
		t.Helper()
		for _, m := range members {
			within(requestLimit, "a read", func() { require.Equal(t, value, c.must(m, "GET", "/kv/"+key, "").body, m.id) })
		}
	}
	startAll := func(key, value string) {
		t.Helper()
		within(processLimit, "the first write", func() {
			c.start(c.members...)
			c.must(c.members[0], "PUT", "/kv/"+key, value)
		})
		expect(key, value, c.members...)
	}
	stopAll := func() {
		t.Helper()
		for _, m := range c.members {
			within(processLimit, "a stop", m.Stop)
			require.Contains(t, m.Output(), "the same command resumes from there")
		}
	}
	startAll("k", "before")

	leader, followers := c.awaitLeader()
	kill(leader)
	quick := newClient(t, time.Second, "")
	within(failoverLimit, "the failover", func() {
		c.await("a write after the leader was killed", func() bool {
			r, err := quick.send(followers[0].http, "PUT", "/kv/k", "after", nil)
			return err == nil && r.code == http.StatusOK
		})
	})
	expect("k", "after", followers...)
	within(requestLimit, "a snapshot", func() { c.must(followers[0], "POST", "/snapshot", "") })

	within(processLimit, "catching up", func() {
		c.start(leader)
		c.awaitCatchUp()
	})
	expect("k", "after", leader)

	stopAll()
	startAll("other", "restarted")
	expect("k", "after", c.members...)
	stopAll()
}

// A fourth node needs only the address of one member. It can restart without its data, and then has other ports.
func TestFourthNodeJoins(t *testing.T) {
	testenv.FullOnly(t, "kills real processes")
	t.Parallel()
	program := build(t)
	c, addresses := startCluster(t, program), []string{""}
	for range 2 {
		p := process.Start(t, exec.Command(program, "-id", "d", joinFlag(c.members[0]), "-data", t.TempDir()))
		var d member
		c.await("d to vote and to answer", func() bool {
			d.http = c.voters(c.members[1])["d"]
			return !slices.Contains(addresses, d.http) && c.status(&d).Role != ""
		})
		addresses = append(addresses, d.http)
		process.Kill(p)
	}
}
