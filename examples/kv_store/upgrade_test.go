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

var oldProgram = flag.String("old", "", "the kv_store of another release, which TestProcessesAreUpgradedUnderLoad upgrades; by default this one")

// longestPause is how long the clients wait for the next acknowledged write while a process is
// upgraded.
const longestPause = 2 * time.Second

// TestProcessesAreUpgradedUnderLoad upgrades a cluster from the old release, and takes one back
// to it that this release has founded.
func TestProcessesAreUpgradedUnderLoad(t *testing.T) {
	killsProcesses(t, "old")
	t.Parallel()
	changeProgram(t, *oldProgram, "")
	if *oldProgram != "" {
		changeProgram(t, "", *oldProgram)
	}
}

// changeProgram has the three processes of a cluster go to another program one by one, as
// UPGRADING.md says, while clients write and count. Half-way it goes back, and forth again. After
// each step the leader is killed, so that processes of both releases elect another. One member has
// lost its disk before, and was added again with another. At the end every write that was
// acknowledged is there, once and in its place, and every increment counts once.
func changeProgram(t *testing.T, from, to string) {
	began := time.Now()
	c := startPrograms(t, from, "-segment-bytes", "262144", "-snapshot-entries", "500")
	leader := func() (member, []member) { return (&testCluster{members: c.members}).leader(t) }
	last, others := leader()
	one, two := others[0], others[1]
	c.renew(t, one, last)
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
		c.comeBack(t, victim)
	}
	load.awaitWrites(t, c, 100, c.members...)
	load.end(t)
	sums.end(t)
	require.Less(t, longest, longestPause, "no write was acknowledged for so long")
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

// renew removes a member, and adds it again with an empty directory. It asks another one.
func (c *processes) renew(t *testing.T, m, leader member) {
	curl := client(t)
	require.Equal(t, 200, do(t, curl, leader.http, "DELETE", "/members/"+string(m.id), "").code)
	<-c.running[m.id].ended
	require.NoError(t, os.RemoveAll(c.dataOf(m)))
	c.launch(t, m, "-join")
	require.Equal(t, 200, do(t, curl, leader.http, "POST", "/members?"+m.query(), "").code)
}

// replaceProgram stops a process in good order, behind a new snapshot, and starts another program
// with its data.
func (c *processes) replaceProgram(t *testing.T, m member, program string) {
	require.Equal(t, 200, do(t, client(t), m.http, "POST", "/snapshot", "").code)
	require.NoError(t, c.running[m.id].interrupt())
	c.program[m.id] = program
	c.comeBack(t, m)
}

// comeBack starts a process again, and waits until it has what the others had.
func (c *processes) comeBack(t *testing.T, m member) {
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
