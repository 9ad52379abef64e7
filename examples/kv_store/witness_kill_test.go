//go:build unix

package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

var witnessKills = flag.Duration("witness-kills", 0, "how long TestTwoAndAWitnessLoseNothing kills and wipes; it has each fault at least once")

// TestTwoAndAWitnessLoseNothing kills and wipes two data members and a witness, while clients write in sessions and a
// consumer follows the feed. Several processes may be down, but only one has lost its data at a time. No acknowledged
// write may be lost, and the consumer must get each command once, and end with the state of the members.
func TestTwoAndAWitnessLoseNothing(t *testing.T) {
	skipUnlessRequested(t, "witness-kills")
	t.Parallel()
	began := time.Now()
	r := startWitnessRun(t)
	faults := []func(*testing.T){r.killAny, r.killAll, r.fillWitness, r.makeWitnessLead, r.outrunWitness, r.outrunConsumer, r.holdLog}
	for round := 0; round < len(faults) || time.Since(began) < *witnessKills; round++ {
		i := round
		if round >= len(faults) {
			i = max(0, rand.IntN(len(faults)+2)-2) // killAny has the most cases
		}
		faults[i](t)
		r.awaitHealth(t)
	}
	r.check(t)
	repeated := r.counter.again.Load()
	for _, c := range r.load.clients {
		repeated += int64(c.repeated)
	}
	t.Logf("%d processes killed and %d wiped in %.1fs: %s; %d requests sent again", r.kills, r.wipes, time.Since(began).Seconds(), r.load.summary(), repeated)
	t.Logf("the witness was full %d times, led %d times, got %d stubs, and was seen to compact %d times; data members got %d snapshots",
		r.fills, r.logged("become leader", r.witness), r.logged("install snapshot", r.witness), r.compactions, r.logged("install snapshot", r.data...))
	t.Logf("the consumer got %d commands, went on with the other member %d times, and took %d backups",
		r.consumer.commands.Load(), r.consumer.switches.Load(), r.consumer.backups.Load())
}

// witnessRun is a cluster under load. Each of its faults begins with all members voting, and fails the test unless
// the case that it is named after happens.
type witnessRun struct {
	*processes
	data     []member
	witness  member
	load     *load
	counter  *counterLoad
	consumer *consumer

	ended                            map[raft.NodeID][]*process
	kills, wipes, fills, compactions int
}

func startWitnessRun(t *testing.T) *witnessRun {
	c := newProcesses(t, "", feedFlag, "-segment-bytes", "65536", "-snapshot-entries", "50")
	r := &witnessRun{processes: c, data: c.members[:2], witness: c.members[2], ended: map[raft.NodeID][]*process{}}
	var join []string
	for _, m := range c.members {
		join = append(join, string(m.id)+"="+m.raft)
	}
	c.more, c.own[r.witness.id] = append(c.more, "-join", strings.Join(join, ",")), []string{"-witness"}
	c.start(t, c.members...)
	r.load = startLoadWith(t, c.members, loadOptions{pace: 20 * time.Millisecond, inSessions: true})
	r.counter, r.consumer = startCounting(t, r.data), startConsumer(t, r.data)
	r.awaitHealth(t)
	return r
}

// until is await for the processes that should run. It also ends the test once a client has found a violation.
func (r *witnessRun) until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	running := slices.DeleteFunc(slices.Clone(r.members), func(m member) bool { return slices.Contains(r.ended[m.id], r.running[m.id]) })
	isOver := false
	defer func() {
		for _, m := range running {
			if !isOver {
				s, _ := try(client(t), m.http, "GET", "/status", "")
				t.Logf("at %s the status of %s is %s", time.Now().Format(time.TimeOnly), m.id, strings.Join(strings.Fields(s.body), " "))
			}
		}
	}()
	r.await(t, what, func() bool {
		r.counter.checkClients(t)
		if len(r.load.failed) > 0 {
			r.load.end(t)
		}
		require.False(t, t.Failed())
		return ok()
	}, running...)
	isOver = true
}

// statusOf returns the zero value if the process does not answer.
func statusOf(m member) nodeStatus {
	s, _ := status(m.http)
	return s
}

// awaitHealth waits until the cluster can spare a machine again, and the witness forgets what both data members have.
func (r *witnessRun) awaitHealth(t *testing.T) {
	t.Helper()
	r.until(t, "all members to vote", func() bool {
		return !slices.ContainsFunc(r.members, func(m member) bool {
			known, err := members(m.http)
			return err != nil || known.Changing || known.roles() != "a:voter b:voter c:voter" || !isReady(m)
		})
	})
	stubs, first := r.logged("install snapshot", r.witness), statusOf(r.witness).First
	r.until(t, "the witness to shorten its log", func() bool { return statusOf(r.witness).First > first })
	if r.logged("install snapshot", r.witness) == stubs {
		r.compactions++
	}
	for _, m := range r.data {
		require.NotContains(t, statusOf(m).Causes, raft.CauseStatesDiffer)
	}
}

// roles returns the data members.
func (r *witnessRun) roles(t *testing.T) (leader, follower member) {
	t.Helper()
	r.until(t, "a data member to lead", func() bool {
		i := slices.IndexFunc(r.data, leads)
		leader, follower = r.data[max(0, i)], r.data[1-max(0, i)]
		return i >= 0
	})
	return leader, follower
}

func leads(m member) bool { return statusOf(m).Role == raft.Leader.String() }

// crash kills after a random delay, so that the moment is unrelated to an acknowledgement.
func (r *witnessRun) crash(t *testing.T, victims ...member) {
	t.Helper()
	time.Sleep(rand.N(20 * time.Millisecond))
	r.until(t, "the processes to run", func() bool { return true })
	r.kill(victims...)
	for _, m := range victims {
		r.ended[m.id] = append(r.ended[m.id], r.running[m.id])
		r.kills++
	}
}

// revive starts a killed process, half of the times without its data. Some are killed again while they start or rejoin.
func (r *witnessRun) revive(t *testing.T, m member) {
	t.Helper()
	if rand.IntN(2) == 0 || r.wipes == 0 {
		require.NoError(t, os.RemoveAll(r.dataOf(m)))
		r.wipes++
	}
	if rand.IntN(3) == 0 {
		r.launch(t, m)
		time.Sleep(rand.N(200 * time.Millisecond))
		r.crash(t, m)
	}
	r.start(t, m)
}

// logged counts the log lines with an action, in all processes that some members have had.
func (r *witnessRun) logged(action string, of ...member) (lines int) {
	for _, m := range of {
		all := r.ended[m.id]
		if !slices.Contains(all, r.running[m.id]) {
			all = append(slices.Clone(all), r.running[m.id])
		}
		for _, p := range all {
			lines += strings.Count(p.output.String(), action)
		}
	}
	return lines
}

func (r *witnessRun) killAny(t *testing.T) {
	victim := r.members[rand.IntN(len(r.members))]
	r.crash(t, victim)
	time.Sleep(rand.N(600 * time.Millisecond)) // sometimes long enough for an election
	r.revive(t, victim)
}

// killAll brings the processes back in any order. The last may have lost its data.
func (r *witnessRun) killAll(t *testing.T) {
	r.crash(t, r.members...)
	order := rand.Perm(len(r.members))
	r.start(t, r.members[order[0]], r.members[order[1]])
	r.revive(t, r.members[order[2]])
}

// fillWitness keeps a data member down until commands are refused. Reads must go on, also if another process restarts then.
func (r *witnessRun) fillWitness(t *testing.T) {
	i := rand.IntN(len(r.data))
	victim, survivor := r.data[i], r.data[1-i]
	r.crash(t, victim)
	r.until(t, "the witness to be full", func() bool {
		s := statusOf(survivor)
		return slices.Contains(s.Causes, raft.CauseDiskFull) && slices.Contains(s.Causes, raft.CauseOneCopy)
	})
	r.fills++
	if rand.IntN(2) == 0 {
		other := []member{survivor, r.witness}[rand.IntN(2)]
		r.crash(t, other)
		r.start(t, other)
	}
	require.Equal(t, 200, do(t, client(t), survivor.http, "GET", "/kv/counter", "").code)
	r.revive(t, victim)
}

// makeWitnessLead leaves the newest entries to the witness alone, which must hand them over.
func (r *witnessRun) makeWitnessLead(t *testing.T) {
	for led := r.logged("become leader", r.witness); ; r.awaitHealth(t) {
		leader, follower := r.roles(t)
		r.crash(t, follower)
		last := statusOf(leader).Last
		r.until(t, "an entry that the follower lacks", func() bool { return statusOf(r.witness).Applied > last || !leads(leader) })
		isAhead := statusOf(r.witness).Applied > last
		r.crash(t, leader)
		r.start(t, follower)
		r.until(t, "the follower to lead", func() bool { return leads(follower) })
		r.revive(t, leader)
		if isAhead { // otherwise an election has come between
			require.Greater(t, r.logged("become leader", r.witness), led, "the witness has not led")
			return
		}
	}
}

// compactPast makes members take snapshots until their logs have dropped an index.
func (r *witnessRun) compactPast(t *testing.T, index raft.Index, members ...member) {
	t.Helper()
	curl := client(t)
	for _, m := range members {
		r.until(t, fmt.Sprintf("%s to drop entry %d", m.id, index), func() bool {
			_, _ = try(curl, m.http, "POST", "/snapshot", "") // the status shows what it has done
			return statusOf(m).First > index
		})
	}
}

// outrunWitness keeps the witness down until only a stub can catch it up.
func (r *witnessRun) outrunWitness(t *testing.T) {
	r.crash(t, r.witness)
	stubs := r.logged("install snapshot", r.witness)
	r.compactPast(t, max(statusOf(r.data[0]).Last, statusOf(r.data[1]).Last)+1, r.data...)
	r.revive(t, r.witness)
	r.until(t, "a stub", func() bool { return r.logged("install snapshot", r.witness) > stubs })
}

// outrunConsumer lets both members drop entries that the consumer needs.
func (r *witnessRun) outrunConsumer(t *testing.T) {
	r.consumer.halt()
	backups := r.consumer.backups.Load()
	for _, m := range r.data {
		require.True(t, r.consumer.retain(m, 0))
	}
	r.compactPast(t, r.consumer.position(), r.data...)
	r.consumer.resume()
	r.until(t, "the consumer to take a backup", func() bool { return r.consumer.backups.Load() > backups })
}

// holdLog halts the consumer during snapshots and kills. The retained entries must outlast both, and it must go on
// with the other member when it loses one.
func (r *witnessRun) holdLog(t *testing.T) {
	c := r.consumer
	r.until(t, "both members to retain the log", func() bool {
		c.halt()
		if c.retain(r.data[0], c.position()) && c.retain(r.data[1], c.position()) {
			return true
		}
		c.resume()
		time.Sleep(retainInterval)
		return false
	})
	backups, switches, curl := c.backups.Load(), c.switches.Load(), client(t)
	for _, m := range r.data {
		r.until(t, "a snapshot of what the consumer lacks", func() bool {
			_, _ = try(curl, m.http, "POST", "/snapshot", "") // the status shows what it has done
			return statusOf(m).Snapshot > c.position()+50
		})
	}
	r.crash(t, r.data...)
	r.start(t, r.data...)
	r.awaitHealth(t)
	source := r.data[slices.IndexFunc(r.data, func(m member) bool { return m.id == c.last || c.last == "" })]
	wasFed := c.last != ""
	r.crash(t, source)
	c.resume()
	goal := c.position() + 50
	r.until(t, "the consumer to catch up", func() bool { return c.position() > goal })
	require.Equal(t, backups, c.backups.Load(), "the consumer has needed a backup")
	require.True(t, !wasFed || c.switches.Load() > switches, "the consumer has not gone on with the other member")
	r.start(t, source)
}

// check ends the load, and compares the clients, the members and the consumer.
func (r *witnessRun) check(t *testing.T) {
	r.load.end(t)
	r.counter.end(t)
	r.load.writeHistory(t)
	counted, curl := r.counter.check(t), client(t)
	last := do(t, curl, r.data[0].http, "POST", "/kv/last?add=1", "") // no earlier command can be applied after it
	index, err := indexOf(last)
	require.NoError(t, err)
	for _, m := range r.data {
		r.load.check(t, m.http)
		require.Equal(t, strconv.Itoa(counted), do(t, curl, m.http, "GET", "/kv/counter", "").body)
	}
	r.until(t, "the consumer to get the last command", func() bool { return r.consumer.position() > index })
	r.consumer.halt()
	r.consumer.checkState(t)
	require.NoError(t, r.consumer.checkWrites(r.load))
	for _, m := range r.members {
		require.NoError(t, r.running[m.id].interrupt())
	}
}
