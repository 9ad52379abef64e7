//go:build unix

package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

var killFor = flag.Duration("kill-for", 3*time.Second, "how long TestKillsDuringMovesLoseNothing kills hosts, at least")

const (
	killGroups  = 3 // numbered from 1
	killClients = 6

	// However short or slow a run is, it goes on until it has had this much.
	minKills, minSnapshotMoves, minAdditions = 4, 3, 50

	clientTimeout = 2 * time.Second
	retryPause    = 10 * time.Millisecond
)

// killRun has four hosts. Each group has replicas on three of them, and keeps moving one to the fourth.
type killRun struct {
	t       *testing.T
	hosts   []*process
	history *history

	// spare is the index of the host that lacks a group. It belongs to the group's mover while that runs.
	spare [killGroups + 1]int

	kills                           int
	moves, snapshotMoves, additions atomic.Int64
}

func TestKillsDuringMovesLoseNothing(t *testing.T) {
	t.Parallel()
	r := &killRun{t: t, history: newHistory()}
	for _, id := range []raft.NodeID{"host1", "host2", "host3", "host4"} {
		r.hosts = append(r.hosts, startProcess(t, id))
	}
	r.createGroups()
	r.killUnderLoad()
	if t.Failed() {
		return
	}
	t.Logf("%d kills during %d moves, at least %d of them with a snapshot", r.kills, r.moves.Load(), r.snapshotMoves.Load())
	r.readAllCounters()
	r.history.check(t)
	r.compareChecksums()
	r.checkPlacement()
}

func (r *killRun) replicas(group raft.GroupID) []*process {
	return slices.Delete(slices.Clone(r.hosts), r.spare[group], r.spare[group]+1)
}

// retry repeats an attempt until it succeeds. It fails the test and reports false if that takes too long.
func (r *killRun) retry(what string, attempt func() error) bool {
	for deadline := time.Now().Add(waitLimit); !r.t.Failed(); time.Sleep(retryPause) {
		if err := attempt(); err == nil {
			return true
		} else if time.Now().After(deadline) {
			r.t.Errorf("cannot %s: %v", what, err)
		}
	}
	return false
}

// mustCall is for the times without kills.
func (r *killRun) mustCall(p *process, method string, request Request) Reply {
	request.Timeout = waitLimit
	reply, err := p.call(method, request)
	require.NoError(r.t, err, "%s on %s, group %d", method, p.ID, request.Group)
	require.False(r.t, reply.NotAccepted)
	return reply
}

// createGroups gives each group a state of several batches, so that a kill can leave a partial one.
func (r *killRun) createGroups() {
	for group := raft.GroupID(1); group <= killGroups; group++ {
		r.spare[group] = int(group)
		peers := map[raft.NodeID]string{}
		for _, p := range r.replicas(group) {
			peers[p.ID] = p.Address
		}
		for _, p := range r.replicas(group) {
			r.mustCall(p, "Create", Request{Group: group, Peers: peers})
		}
	}
	for group := raft.GroupID(1); group <= killGroups; group++ {
		for _, c := range largeState(3) {
			r.mustCall(r.hosts[0], "Write", Request{Group: group, Op: c.op, Key: c.key, Value: c.value})
		}
	}
}

// killUnderLoad returns with all hosts running, and all moves finished.
func (r *killRun) killUnderLoad() {
	ctx, cancel := context.WithCancel(r.t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	for range killClients {
		workers.Go(func() {
			for ctx.Err() == nil {
				r.callOnce()
				time.Sleep(rand.N(retryPause)) // leaves processor time to the moves
			}
		})
	}
	for group := raft.GroupID(1); group <= killGroups; group++ {
		workers.Go(func() {
			for ctx.Err() == nil && r.moveOnce(group) {
			}
		})
	}
	for end := time.Now().Add(*killFor); !r.t.Failed() && (time.Now().Before(end) || !r.hasHadEnough()); {
		require.Less(r.t, time.Since(end), 3*waitLimit, "too few additions, or too few moves with a snapshot")
		time.Sleep(rand.N(time.Second))
		r.killSome()
	}
}

func (r *killRun) hasHadEnough() bool {
	return r.kills >= minKills && r.snapshotMoves.Load() >= minSnapshotMoves && r.additions.Load() >= minAdditions
}

// killSome kills and restarts one host, and sometimes up to all of them.
func (r *killRun) killSome() {
	victims := rand.Perm(len(r.hosts))
	if rand.IntN(5) == 0 {
		victims = victims[:1+rand.IntN(len(victims))]
	} else {
		victims = victims[:1]
	}
	for _, i := range victims {
		r.inspect(r.hosts[i])
	}
	for _, i := range victims {
		r.hosts[i].kill()
		r.kills++
	}
	time.Sleep(rand.N(300 * time.Millisecond))
	for _, i := range victims {
		r.hosts[i].start()
	}
}

func (r *killRun) inspect(p *process) Reply {
	reply := r.mustCall(p, "Inspect", Request{})
	require.Empty(r.t, reply.Faults, p.ID)
	return reply
}

// callOnce asks any host, also one that is down, or whose replica is new or removed.
func (r *killRun) callOnce() {
	p, c := r.hosts[rand.IntN(len(r.hosts))], r.history.counterOf(raft.GroupID(1+rand.IntN(killGroups)))
	request, called := Request{Timeout: rand.N(clientTimeout), Group: c.group, Key: []byte(c.key)}, r.history.now()
	if rand.IntN(2) == 0 {
		if reply, err := p.call("Get", request); err == nil {
			r.history.record(c, called, 0, reply.Value)
		}
		return
	}
	amount := 1 + rand.Int64N(1<<40)
	request.Op, request.Value = opAdd, fmt.Append(nil, amount)
	switch reply, err := p.call("Write", request); {
	case err == errDown || err == nil && reply.NotAccepted:
	case err != nil:
		r.history.recordUnknown(c, called, amount)
	default:
		r.history.record(c, called, amount, reply.Value)
		r.additions.Add(1)
	}
}

func (r *killRun) moveOnce(group raft.GroupID) bool {
	replicas, to := r.replicas(group), r.hosts[r.spare[group]]
	rand.Shuffle(len(replicas), func(i, j int) { replicas[i], replicas[j] = replicas[j], replicas[i] })
	from, staying := replicas[0], replicas[1:]
	request := Request{Timeout: waitLimit / 6, Group: group, From: from.ID, To: to.Member}
	isMoved := r.retry(fmt.Sprintf("move group %d from %s to %s", group, from.ID, to.ID), func() error {
		_, err := staying[rand.IntN(len(staying))].call("Move", request)
		return err
	}) && r.retry(fmt.Sprintf("delete group %d on %s", group, from.ID), func() error {
		_, err := from.call("Delete", request)
		return err
	})
	if !isMoved {
		return false
	}
	r.spare[group] = slices.Index(r.hosts, from)
	r.moves.Add(1)
	if reply, err := to.call("Inspect", Request{}); err == nil && reply.Restored[group] {
		r.snapshotMoves.Add(1)
	}
	return true
}

// readAllCounters shows whether the moves have kept what was written long ago.
func (r *killRun) readAllCounters() {
	for _, c := range r.history.counters {
		for _, p := range r.replicas(c.group) {
			called := r.history.now()
			r.history.record(c, called, 0, r.mustCall(p, "Get", Request{Group: c.group, Key: []byte(c.key)}).Value)
		}
	}
}

func (r *killRun) compareChecksums() {
	for group := raft.GroupID(1); group <= killGroups; group++ {
		var replies []Reply
		require.True(r.t, r.retry("find all replicas at one index", func() error {
			replies = nil
			for _, p := range r.replicas(group) {
				replies = append(replies, r.mustCall(p, "Checksums", Request{Group: group}))
			}
			if slices.ContainsFunc(replies, func(reply Reply) bool { return reply.Applied != replies[0].Applied }) {
				return fmt.Errorf("group %d has %+v", group, replies)
			}
			return nil
		}))
		for i, p := range r.replicas(group) {
			assert.Equal(r.t, replies[0].Kept, replies[i].Kept, "the checksum of group %d on %s", group, p.ID)
			assert.Equal(r.t, replies[i].Kept, replies[i].Recomputed, "the keys of group %d on %s", group, p.ID)
		}
	}
}

// checkPlacement checks that no host has keys of a group that has moved away.
func (r *killRun) checkPlacement() {
	for i, p := range r.hosts {
		reply := r.inspect(p)
		for group := raft.GroupID(1); group <= killGroups; group++ {
			assert.Equal(r.t, r.spare[group] != i, reply.Stored[group], "whether %s has keys of group %d", p.ID, group)
		}
	}
}
