package main

import (
	"flag"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var rounds = flag.Int("rounds", 1, "how often TestKilledProcessesLoseNothing kills")

// TestKilledProcessesLoseNothing sends SIGKILL to one or all processes while clients write, also during
// their start, and restarts them with their data. Afterwards each majority must have every acknowledged
// write, once and in order.
//
// The moments of the kills are random, and the verdict does not depend on them. Segments are small and
// snapshots frequent, so that the files change often.
func TestKilledProcessesLoseNothing(t *testing.T) {
	skipUnlessRequested(t, "rounds")
	t.Parallel()
	began := time.Now()
	c := startProcesses(t, "-segment-bytes", "262144", "-snapshot-entries", "50")
	load := startLoad(t, c.members)
	kills := 0
	kill := func(within time.Duration, victims ...member) {
		<-time.After(rand.N(within)) // so that the moment is unrelated to an acknowledgement
		c.kill(victims...)
		kills += len(victims)
	}
	for range *rounds {
		load.awaitWrites(t, c, 1+rand.IntN(200), c.members...)
		if rand.IntN(3) == 0 {
			kill(20*time.Millisecond, c.members...)
			c.start(t, c.members...)
			continue
		}
		shuffled := slices.Clone(c.members)
		rand.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		victim, others := shuffled[0], shuffled[1:]
		kill(20*time.Millisecond, victim)
		load.awaitWrites(t, c, 1+rand.IntN(50), others...)
		if rand.IntN(3) == 0 {
			c.launch(t, victim)
			kill(100*time.Millisecond, victim) // while it starts
		}
		behind, err := status(others[0].http)
		require.NoError(t, err)
		c.start(t, victim)
		c.await(t, "node "+string(victim.id)+" to catch up", func() bool {
			s, err := status(victim.http)
			return err == nil && s.Applied >= behind.Applied
		}, c.members...)
	}
	load.awaitWrites(t, c, 100, c.members...)
	c.await(t, "snapshots", func() bool {
		return !slices.ContainsFunc(c.members, func(m member) bool {
			s, err := status(m.http)
			return err != nil || s.Snapshot == 0 || s.First == 1
		})
	}, c.members...)
	load.end(t)

	c.kill(c.members...)
	for i := range c.members { // each majority
		pair := []member{c.members[i], c.members[(i+1)%len(c.members)]}
		c.start(t, pair...)
		load.check(t, pair[0].http)
		c.kill(pair...)
	}
	c.start(t, c.members...)
	load.check(t, c.members[0].http)
	c.awaitEqual(t)
	for _, m := range c.members {
		require.NoError(t, c.running[m.id].interrupt())
	}
	t.Logf("%d rounds, %d processes killed, in %.1fs: %s", *rounds, kills, time.Since(began).Seconds(), load.summary())
}

// TestThreeProcesses kills the leader and starts it again, as a user with three
// terminals may. Then it stops all three and restarts them with their data.
func TestThreeProcesses(t *testing.T) {
	skipUnlessRequested(t)
	t.Parallel()
	const (
		failoverLimit = 3 * time.Second
		requestLimit  = 5 * time.Second
		processLimit  = 15 * time.Second // to start, catch up or stop
	)
	var c *processes
	curl := client(t)
	within := func(limit time.Duration, what string, step func()) {
		t.Helper()
		began := time.Now()
		step()
		require.Less(t, time.Since(began), limit, what)
	}
	put := func(m member, key, value string) {
		t.Helper()
		require.Equal(t, 200, do(t, curl, m.http, "PUT", "/kv/"+key, value).code)
	}
	expect := func(key, value string, members ...member) {
		t.Helper()
		for _, m := range members {
			within(requestLimit, "a read", func() {
				require.Equal(t, value, do(t, curl, m.http, "GET", "/kv/"+key, "").body, "node %s", m.id)
			})
		}
	}
	stopAll := func() {
		t.Helper()
		for _, m := range c.members {
			within(processLimit, "a stop", func() { require.NoError(t, c.running[m.id].interrupt()) })
			require.Contains(t, c.running[m.id].output.String(), "the same command resumes from there")
		}
	}

	within(processLimit, "the first write", func() {
		c = startProcesses(t)
		put(c.members[0], "k", "before")
	})
	expect("k", "before", c.members[1:]...)

	leader, followers := awaitLeader(t, c.members)
	c.kill(leader)
	quick := client(t, func(c *http.Client) { c.Timeout = time.Second })
	within(failoverLimit, "the failover", func() {
		await(t, "a write after the leader was killed", func() bool {
			// Until they know the new leader, the others redirect to the dead one.
			r, err := try(quick, followers[0].http, "PUT", "/kv/k", "after")
			return err == nil && r.code == 200
		})
	})
	expect("k", "after", followers...)
	within(requestLimit, "a snapshot", func() {
		require.Equal(t, 200, do(t, curl, followers[0].http, "POST", "/snapshot", "").code)
	})

	within(processLimit, "catching up", func() {
		c.start(t, leader)
		c.awaitEqual(t)
	})
	expect("k", "after", leader)

	stopAll()
	within(processLimit, "the first write after the restart", func() {
		c.start(t, c.members...)
		put(c.members[1], "other", "restarted")
	})
	expect("k", "after", c.members...)
	expect("other", "restarted", c.members...)
	stopAll()
}
