package kvstore_test

import (
	"cmp"
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

var oldProgram = flag.String("old", "", "the kv_store of another release, for the tests of upgrades; by default this one")

// longestPause is how long the clients wait for the next acknowledged write while a process is upgraded.
const longestPause = 2 * time.Second

// TestProcessesAreUpgradedUnderLoad upgrades a cluster from the old release. It also downgrades a cluster
// that this release has founded.
func TestProcessesAreUpgradedUnderLoad(t *testing.T) {
	testenv.FullOnly(t, "kills real processes", "old")
	program := build(t)
	changeProgram(t, cmp.Or(*oldProgram, program), program)
	if *oldProgram != "" {
		changeProgram(t, program, *oldProgram)
	}
}

// changeProgram switches the three processes of a cluster to another program one by one, as UPGRADING.md
// describes, while clients write and count. Halfway it rolls back, and then forward again. After each step
// it kills the leader, so that both releases take part in elections. One member has lost its disk and was
// added again beforehand.
func changeProgram(t *testing.T, from, to string) {
	c := startCluster(t, from, "-segment-bytes", "262144", "-snapshot-entries", "500")
	last, others := c.awaitLeader()
	one, two := others[0], others[1]
	one.ExpectEnd()
	c.must(last, "DELETE", "/members/"+string(one.id), "")
	require.NoError(t, one.Wait())
	c.wipe(one)
	c.launch(one, "-join")
	c.must(last, "POST", one.addPath(), "")

	c.startLoad(loadOptions{})
	c.startCounting(c.members)
	restart := func(m *member) {
		c.start(m)
		c.awaitCatchUp()
		if m.command[0] != *oldProgram {
			c.await(string(m.id)+" to be ready, whichever release leads", func() bool { return c.isReady(m) })
		}
	}
	longest := time.Duration(0)
	for _, step := range []struct {
		*member
		program string
	}{
		{one, to}, {two, to}, {two, from}, {one, from}, {one, to}, {two, to}, {last, to},
	} {
		c.awaitWrites(100)
		c.load.pause()
		c.must(step.member, "POST", "/snapshot", "")
		step.Stop()
		step.command[0] = step.program
		restart(step.member)
		c.awaitWrites(100)
		longest = max(longest, c.load.pause())

		victim, _ := c.awaitLeader()
		kill(victim)
		restart(victim)
	}
	c.awaitWrites(100)
	c.endLoads()
	c.stop()
	require.Less(t, longest, longestPause, "the longest pause between acknowledged writes")
	t.Logf("longest pause of writes %v", longest.Round(time.Millisecond))
}
