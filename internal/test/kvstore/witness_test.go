package kvstore_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

// TestTwoAndAWitnessLoseNothing kills and wipes two data members and a witness, while clients write in sessions and a
// consumer follows the feed. Several processes may be down, but only one has lost its data at a time. No acknowledged
// write may be lost, and the consumer must get each command once, and end with the state of the members.
func TestTwoAndAWitnessLoseNothing(t *testing.T) {
	testenv.FullOnly(t, "kills real processes", process.DurationFlag)
	t.Parallel()
	r := startWitnessRun(t)
	process.Inflict(t, []process.Fault{
		{Name: "kill any", Weight: 3, Do: r.killAny},
		{Name: "kill all", Weight: 1, Do: r.killAll},
		{Name: "fill the witness", Weight: 1, Do: r.fillWitness},
		{Name: "make the witness lead", Weight: 1, Do: r.makeWitnessLead},
		{Name: "outrun the witness", Weight: 1, Do: r.outrunWitness},
		{Name: "outrun the consumer", Weight: 1, Do: r.outrunConsumer},
		{Name: "hold the log", Weight: 1, Do: r.holdLog},
	}, func() bool {
		r.settle()
		return false
	})
	r.endLoads()

	last, err := r.must(r.data[0], "POST", "/kv/last?add=1", "").index() // no earlier command can be applied after it
	require.NoError(t, err)
	r.await("the consumer to get the last command", func() bool { return r.consumer.position() > last })
	r.awaitCatchUp()
	r.consumer.halt()
	r.consumer.checkState()
	require.NoError(t, r.consumer.checkWrites(r.load))
	r.stop()
	t.Logf("%d wipes; the witness led %d times, and got %d stubs; the consumer went on with the other member %d times, and took %d backups",
		r.wipes, r.witness.logged(becomeLeader), r.witness.logged(installSnapshot), r.consumer.switches.Load(), r.consumer.backups.Load())
}

// witnessRun is a cluster under load. Each of its faults fails the test unless the case that it is named after happens.
type witnessRun struct {
	*cluster
	data     []*member
	witness  *member
	consumer *consumer
}

func startWitnessRun(t *testing.T) *witnessRun {
	feed, err := os.ReadFile("testdata/feed_test.go")
	require.NoError(t, err)
	c := newCluster(t, build(t, process.Overlay(t, example+"/with_feed.go", string(feed))))
	r := &witnessRun{cluster: c, data: c.members[:2], witness: c.members[2]}
	c.flags = []string{"-segment-bytes", "65536", "-snapshot-entries", "50", joinFlag(c.members...)}
	r.witness.flags, r.witness.isWitness = []string{"-witness"}, true
	c.start(c.members...)
	c.startLoad(loadOptions{pace: 20 * time.Millisecond, inSessions: true})
	c.startCounting(r.data)
	r.consumer = startConsumer(t, r.data)
	r.settle()
	return r
}

// settle waits until the cluster can spare a machine again, and the witness forgets what both data members have.
func (r *witnessRun) settle() {
	r.t.Helper()
	r.awaitHealth()
	first := r.status(r.witness).First
	r.await("the witness to shorten its log", func() bool { return r.status(r.witness).First > first })
}

// These are actions of log lines.
const becomeLeader, installSnapshot = "become leader", "install snapshot"

// logged counts the log lines with an action, in all processes that a member has had. A line
// is written some time after its event, and a kill loses those that are still queued.
func (m *member) logged(action string) int {
	lines := strings.Count(m.Output(), action)
	for _, p := range m.earlier {
		lines += strings.Count(p.Output(), action)
	}
	return lines
}

// fillWitness keeps a data member down until commands are refused. Reads must go on, also if another process restarts then.
func (r *witnessRun) fillWitness() {
	i := rand.IntN(len(r.data))
	victim, survivor := r.data[i], r.data[1-i]
	crash(victim)
	r.await("the witness to be full", func() bool {
		causes := r.status(survivor).Causes
		return slices.Contains(causes, raft.CauseDiskFull) && slices.Contains(causes, raft.CauseOneCopy)
	})
	if rand.IntN(2) == 0 {
		other := anyOf(r.others(victim))
		crash(other)
		r.start(other)
	}
	r.must(survivor, "GET", counterKey, "")
	r.revive(victim)
}

// makeWitnessLead leaves the newest entries to the witness alone, which must hand them over.
func (r *witnessRun) makeWitnessLead() {
	for ; ; r.settle() {
		var leader, follower *member
		var before status
		r.await("a data member to lead", func() bool {
			i := rand.IntN(len(r.data))
			leader, follower = r.data[i], r.data[1-i]
			before = r.status(leader)
			return before.leads()
		})
		led := r.witness.logged(becomeLeader)
		crash(follower)

		// The leader's log bounds the follower's only if the follower has not led meanwhile. It would have needed a vote
		// in a later term, and the term of a process shows its votes.
		last, isAhead := r.status(leader).Last, false
		r.await("an entry that the follower lacks", func() bool {
			l, w := r.status(leader), r.status(r.witness)
			isSameTerm := l.leads() && l.Term == before.Term && w.Term <= before.Term
			isAhead = isSameTerm && w.Applied > last
			return isAhead || !isSameTerm
		})
		crash(leader)
		r.start(follower)
		r.await("the follower to lead", func() bool { return r.status(follower).leads() })
		r.revive(leader)
		if isAhead {
			r.await("the witness to have led", func() bool { return r.witness.logged(becomeLeader) > led })
			return
		}
	}
}

// snapshotUntil makes both data members take snapshots until ok.
func (r *witnessRun) snapshotUntil(what string, ok func(status) bool) {
	r.t.Helper()
	r.awaitEach(what, r.data, func(m *member) bool {
		_, _ = r.curl.send(m.http, "POST", "/snapshot", "", nil) // the status shows what it has done
		return ok(r.status(m))
	})
}

func (r *witnessRun) compactPast(index raft.Index) {
	r.t.Helper()
	r.snapshotUntil(fmt.Sprint("to drop entry ", index), func(s status) bool { return s.First > index })
}

// outrunWitness keeps the witness down until only a stub can catch it up.
func (r *witnessRun) outrunWitness() {
	crash(r.witness)
	stubs, missed := r.witness.logged(installSnapshot), max(r.status(r.data[0]).Last, r.status(r.data[1]).Last)+1
	r.compactPast(missed)
	mayLackTheLine := r.revive(r.witness)
	r.await("a stub", func() bool {
		return r.status(r.witness).First > missed && (mayLackTheLine || r.witness.logged(installSnapshot) > stubs)
	})
}

// outrunConsumer lets both members drop entries that the consumer needs.
func (r *witnessRun) outrunConsumer() {
	c := r.consumer
	c.halt()
	backups := c.backups.Load()
	for _, m := range r.data {
		require.True(r.t, c.retain(m, 0))
	}
	r.compactPast(c.position())
	c.resume()
	r.await("the consumer to take a backup", func() bool { return c.backups.Load() > backups })
}

// holdLog halts the consumer during snapshots and kills. The retained entries must outlast both, and it must go on
// with the other member when it loses one.
func (r *witnessRun) holdLog() {
	c := r.consumer
	r.await("both members to retain the log", func() bool {
		c.halt()
		// A member that lags may get a snapshot instead of the entries, which ends its retention.
		if !slices.ContainsFunc(r.data, func(m *member) bool { return !c.retain(m, c.position()) || r.status(m).Applied+1 < c.position() }) {
			return true
		}
		c.resume()
		time.Sleep(retainInterval)
		return false
	})
	backups, switches, goal := c.backups.Load(), c.switches.Load(), c.position()+50
	r.snapshotUntil("to take a snapshot of what the consumer lacks", func(s status) bool { return s.Snapshot > goal })
	crash(r.data...)
	r.start(r.data...)
	r.settle()
	source, wasFed := r.data[0], c.source != nil
	if wasFed {
		source = c.source
	}
	crash(source)
	c.resume()
	r.await("the consumer to catch up", func() bool { return c.position() > goal })
	require.Equal(r.t, backups, c.backups.Load(), "the consumer has needed a backup")
	require.True(r.t, !wasFed || c.switches.Load() > switches, "the consumer has not gone on with the other member")
	r.start(source)
}
