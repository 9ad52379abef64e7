//go:build unix

package main

import (
	"flag"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var oldProgram = flag.String("old", "", "the kv_store of another release, for the tests of upgrades; by default this one")

// longestPause is how long the clients wait for the next acknowledged write while a process is
// upgraded.
const longestPause = 2 * time.Second

// TestProcessesAreUpgradedUnderLoad upgrades a cluster from the old release. It also downgrades a cluster
// that this release has founded.
func TestProcessesAreUpgradedUnderLoad(t *testing.T) {
	skipUnlessRequested(t, "old")
	t.Parallel()
	changeProgram(t, *oldProgram, "")
	if *oldProgram != "" {
		changeProgram(t, "", *oldProgram)
	}
}

// changeProgram switches the three processes of a cluster to another program one by one, as UPGRADING.md
// describes, while clients write and count. Halfway it rolls back, and then forward again. After each step
// it kills the leader, so that both releases take part in elections. One member has lost its disk and was
// added again beforehand. At the end every acknowledged write must be present, once and in order, and every
// increment must count once.
func changeProgram(t *testing.T, from, to string) {
	began := time.Now()
	c := startPrograms(t, from, "-segment-bytes", "262144", "-snapshot-entries", "500")
	leader := func() (member, []member) { return awaitLeader(t, c.members) }
	last, others := leader()
	one, two := others[0], others[1]
	c.wipeAndReadd(t, one, last)
	load, sums := startLoad(t, c.members), startCounting(t, c.members)
	longest := time.Duration(0)
	for _, step := range []struct {
		member  member
		program string
	}{
		{one, to}, {two, to}, {two, from}, {one, from}, {one, to}, {two, to}, {last, to},
	} {
		load.awaitWrites(t, c, 100, c.members...)
		load.pause()
		c.replaceProgram(t, step.member, step.program)
		load.awaitWrites(t, c, 100, c.members...)
		longest = max(longest, load.pause())

		victim, _ := leader()
		c.kill(victim)
		c.restart(t, victim)
	}
	load.awaitWrites(t, c, 100, c.members...)
	load.end(t)
	sums.end(t)
	require.Less(t, longest, longestPause, "the longest pause between acknowledged writes")
	counted := sums.check(t)
	c.awaitEqual(t)
	for _, m := range c.members {
		load.check(t, m.http)
		require.Equal(t, strconv.Itoa(counted), do(t, client(t), m.http, "GET", "/kv/counter", "").body)
	}
	for _, m := range c.members {
		require.NoError(t, c.running[m.id].interrupt())
	}
	t.Logf("upgraded in %.1fs: %s; %d increments, each counted once; longest pause of writes %v",
		time.Since(began).Seconds(), load.summary(), counted, longest.Round(time.Millisecond))
}

// wipeAndReadd removes a member through the leader, and adds it again with an empty directory.
func (c *processes) wipeAndReadd(t *testing.T, m, leader member) {
	curl := client(t)
	require.Equal(t, 200, do(t, curl, leader.http, "DELETE", "/members/"+string(m.id), "").code)
	<-c.running[m.id].ended
	require.NoError(t, os.RemoveAll(c.dataOf(m)))
	c.launch(t, m, "-join")
	require.Equal(t, 200, do(t, curl, leader.http, "POST", "/members?"+m.query(), "").code)
}

// replaceProgram takes a snapshot, stops a process gracefully, and starts another program with its data.
func (c *processes) replaceProgram(t *testing.T, m member, program string) {
	require.Equal(t, 200, do(t, client(t), m.http, "POST", "/snapshot", "").code)
	require.NoError(t, c.running[m.id].interrupt())
	c.program[m.id] = program
	c.restart(t, m)
}

// restart starts a process again, and waits until it has caught up.
func (c *processes) restart(t *testing.T, m member) {
	var behind nodeStatus
	for _, other := range c.members {
		if s, err := status(other.http); err == nil && s.Applied > behind.Applied {
			behind = s
		}
	}
	c.start(t, m)
	c.await(t, "node "+string(m.id)+" to catch up", func() bool {
		s, err := status(m.http)
		return err == nil && s.Leader != "" && s.Applied >= behind.Applied && (c.program[m.id] != "" || isReady(m)) // whichever release leads
	}, c.members...)
}
