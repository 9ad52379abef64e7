//go:build unix

package main

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func skipWithoutOldProgram(t *testing.T) {
	t.Helper()
	if *oldProgram == "" {
		t.Skip("needs -old, with a release that knows neither witnesses nor RetainLog")
	}
}

// newWitness returns a fourth node, which does not run yet.
func (c *processes) newWitness(t *testing.T) member {
	addresses := freeAddresses(t, 2)
	w := member{"w", addresses[0], addresses[1]}
	c.own[w.id] = []string{"-join", "-witness"}
	return w
}

// lead makes a member the leader.
func (c *processes) lead(t *testing.T, m member) {
	t.Helper()
	c.await(t, "node "+string(m.id)+" to lead", func() bool {
		leader, _ := awaitLeader(t, c.members)
		if leader != m {
			do(t, client(t), leader.http, "POST", "/transfer?to="+string(m.id), "")
		}
		return leader == m
	}, c.members...)
}

// filesIn returns the contents of all files below a directory.
func filesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	require.NoError(t, filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(name)
		files[name] = fmt.Sprintf("%d bytes with checksum %x", len(data), checksum(data))
		return err
	}))
	return files
}

// requireOldRefuses starts the old release on the directory of a stopped witness, which it would take for that of a data member.
func (c *processes) requireOldRefuses(t *testing.T, w member, when string, flags ...string) {
	t.Helper()
	before := filesIn(t, c.dataOf(w))
	p := startProcess(t, *oldProgram, append(flags, "-id", string(w.id), "-raft", w.raft, "-http", w.http, "-peers", c.peers, "-data", c.dataOf(w), "-join")...)
	select {
	case <-p.ended:
	case <-time.After(waitTimeout):
		t.Fatalf("the old release runs on the directory of a witness %s", when)
	}
	require.Equal(t, 1, p.command.ProcessState.ExitCode(), when)
	_, reason, namesDir := strings.Cut(p.output.String(), "kv_store: node w, data in "+c.dataOf(w))
	require.True(t, namesDir, when)
	require.Equal(t, before, filesIn(t, c.dataOf(w)), when)
	t.Logf("the old release refuses a witness %s%s", when, strings.TrimSpace(reason))
}

// A witness is added only once no member runs the old release.
func TestOldReleaseKeepsAWitnessOut(t *testing.T) {
	skipWithoutOldProgram(t)
	t.Parallel()
	c, curl := startPrograms(t, *oldProgram), client(t)
	awaitLeader(t, c.members)
	updated, old := c.members[0], c.members[2]
	c.replaceProgram(t, c.members[0], "")
	c.replaceProgram(t, c.members[1], "")
	w := c.newWitness(t)
	c.start(t, w)
	for _, test := range []struct {
		leader member
		want   string
	}{
		{updated, "member c has not said that it understands witnesses"},
		{old, "w is a witness, which the release of c does not know"},
	} {
		c.lead(t, test.leader)
		for _, role := range []string{"voter", "learner"} {
			r := do(t, curl, test.leader.http, "POST", "/members?"+w.query()+"&role="+role, "")
			t.Logf("as a %s, while %s leads: %d %s", role, test.leader.id, r.code, strings.TrimSpace(r.body))
			if r.code == 200 && test.leader == old && role == "learner" { // version 0.1.0 lists a learner without asking it
				c.await(t, "the leader to say why the witness does not follow", func() bool {
					return strings.Contains(do(t, curl, old.http, "GET", "/status", "").body, test.want)
				}, old, w)
				require.Equal(t, 200, do(t, curl, old.http, "DELETE", "/members/w", "").code)
			} else {
				require.NotEqual(t, 200, r.code)
				require.Contains(t, r.body, test.want)
			}
			require.Zero(t, statusOf(w).Term, "the witness has followed a leader")
			known, err := members(test.leader.http)
			require.NoError(t, err)
			require.Equal(t, "a:voter b:voter c:voter", known.roles())
		}
		require.Equal(t, 200, do(t, curl, test.leader.http, "PUT", "/kv/k", "v").code)
	}
	c.replaceProgram(t, old, "")
	require.Equal(t, 200, do(t, curl, updated.http, "POST", "/members?"+w.query(), "").code)
}

// A witness that asks by itself must not get in as a data member, because an old leader skips what it does not know.
func TestOldLeaderAdmitsNoWitness(t *testing.T) {
	skipWithoutOldProgram(t)
	t.Parallel()
	c := startPrograms(t, *oldProgram)
	leader, _ := awaitLeader(t, c.members)
	w := c.newWitness(t)
	c.own[w.id] = []string{"-witness", "-join", string(leader.id) + "=" + leader.raft}
	c.start(t, w)
	c.await(t, "the witness to be refused", func() bool { return slices.Contains(statusOf(w).Causes, raft.CauseNotAdmitted) }, w, leader)
	t.Log(statusOf(w).Reason)
	known, err := members(leader.http)
	require.NoError(t, err)
	require.Equal(t, "a:voter b:voter c:voter", known.roles())
}

// The old release refuses the directory of a witness at each stage. The data members can go back to it once the witness
// is removed, and their logs begin after that.
func TestOldReleaseRunsAgainAfterAWitness(t *testing.T) {
	skipWithoutOldProgram(t)
	t.Parallel()
	c, curl := startProcesses(t, "-snapshot-entries", "50"), client(t)
	first, third, w := c.members[0], c.members[2], c.newWitness(t)
	checkWitness := func(when string) {
		t.Helper()
		require.NoError(t, c.running[w.id].interrupt())
		c.requireOldRefuses(t, w, when)
		c.start(t, w)
	}
	c.start(t, w)
	c.await(t, "the witness to wait", func() bool { return slices.Contains(statusOf(w).Causes, raft.CauseNotMember) }, w)
	checkWitness("that waits to be added")

	c.lead(t, first)
	require.Equal(t, 200, do(t, curl, first.http, "POST", "/members?"+w.query(), "").code)
	require.Equal(t, 200, do(t, curl, first.http, "DELETE", "/members/c", "").code)
	c.members = c.members[:2]
	load := startLoad(t, c.members)
	load.awaitWrites(t, c, 100, c.members...)
	checkWitness("that votes")

	require.Equal(t, 200, do(t, curl, first.http, "DELETE", "/members/w", "").code)
	removal := max(statusOf(c.members[0]).Applied, statusOf(c.members[1]).Applied)
	require.NoError(t, c.running[w.id].interrupt())
	c.requireOldRefuses(t, w, "that was removed")

	for _, m := range c.members {
		c.await(t, "node "+string(m.id)+" to compact past the removal", func() bool { return statusOf(m).First > removal }, c.members...)
	}
	for _, m := range c.members {
		c.replaceProgram(t, m, *oldProgram)
		load.awaitWrites(t, c, 100, c.members...)
	}
	load.end(t)

	// A new member of the old release would stop at an entry that names the witness.
	c.program[third.id] = *oldProgram
	<-c.running[third.id].ended
	require.NoError(t, os.RemoveAll(c.dataOf(third)))
	c.launch(t, third, "-join")
	r := do(t, curl, first.http, "POST", "/members?"+third.query(), "")
	require.Equal(t, 200, r.code, r.body)
	c.members = append(c.members, third)
	for _, m := range c.members {
		c.lead(t, m)
		load.check(t, m.http)
	}
}

// The old release takes the directory of a witness for damaged. If a leader agreed to a repair, the witness would lose its vote.
func TestOldReleaseGetsNoRepairForAWitness(t *testing.T) {
	skipWithoutOldProgram(t)
	t.Parallel()
	c := startProcesses(t, "-repair")
	leader, _ := awaitLeader(t, c.members)
	w := c.newWitness(t)
	c.start(t, w)
	require.Equal(t, 200, do(t, client(t), leader.http, "POST", "/members?"+w.query(), "").code)
	require.NoError(t, c.running[w.id].interrupt())
	var repair []string
	if usage, _ := exec.Command(*oldProgram, "-h").CombinedOutput(); bytes.Contains(usage, []byte("-repair")) {
		repair = []string{"-repair"}
	}
	c.requireOldRefuses(t, w, "although it may repair", repair...)
	known, err := members(leader.http)
	require.NoError(t, err)
	require.Equal(t, "a:voter b:voter c:voter w:voter", known.roles())
}

// The old release skips the record of RetainLog, which also lists the repeated commands of sessions.
func TestOldReleaseOpensARetainedLog(t *testing.T) {
	skipWithoutOldProgram(t)
	t.Parallel()
	c := newProcesses(t, "", "-snapshot-entries", "50")
	for _, m := range c.members {
		c.own[m.id] = []string{feedFlag}
	}
	c.start(t, c.members...)
	awaitLeader(t, c.members)
	for _, m := range c.members {
		require.Equal(t, 200, do(t, client(t), m.http, "POST", "/retain?from=1", "").code)
	}
	load := startLoadWith(t, c.members, loadOptions{inSessions: true})
	load.awaitWrites(t, c, 300, c.members...)
	clear(c.own)
	for _, program := range []string{*oldProgram, ""} {
		for _, m := range c.members {
			if s := statusOf(m); program != "" {
				require.Equal(t, [2]raft.Index{1, 1}, [2]raft.Index{s.Retained, s.First}, "what %s retains, and its first entry", m.id)
			}
			c.replaceProgram(t, m, program)
			load.awaitWrites(t, c, 100, c.members...)
		}
	}
	load.end(t)
	for _, m := range c.members {
		load.check(t, m.http)
	}
}
