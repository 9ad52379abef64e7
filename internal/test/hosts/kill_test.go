package hosts_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

var histories = flag.String("histories", "", "write what the clients of killed hosts saw of each group to this `directory`, for internal/test/lincheck")

// These are smaller under the race detector, where a run with 256 groups takes minutes.
var (
	killedGroups = map[bool]int{false: 256, true: 16}[testenv.Race]
	healedGroups = map[bool]int{false: 1000, true: 48}[testenv.Race]
)

const (
	busyGroups  = 8 // get half of the calls, so that these overlap
	killClients = 64
	killTimeout = 2 * time.Minute // for anything that must happen
)

// TestKilledHostsLoseNothing sends SIGKILL to one, two or all of three hosts while clients write and read, also
// during their start. The history of each group must be linearizable, and keep all that was acknowledged.
//
// The moments of the kills are random, and the verdict does not depend on them. The run consists of laps, in each
// of which every host must take snapshots and clean its log.
func TestKilledHostsLoseNothing(t *testing.T) {
	testenv.FullOnly(t, "kills real processes", process.DurationFlag)
	k := newKillRun(t, killedGroups)
	k.start(0, 1, 2)
	stopLoad := k.startLoad(func(int) (host, group int) {
		return rand.IntN(3), rand.IntN([]int{busyGroups, killedGroups}[rand.IntN(2)])
	})
	laps, before, lapBegan := 0, k.progress(), time.Now()
	process.Inflict(t, []process.Fault{
		{Name: "kill one", Weight: 3, Do: func() { k.crash(1) }},
		{Name: "kill two", Weight: 2, Do: func() { k.crash(2) }},
		{Name: "kill all", Weight: 1, Do: func() { k.crash(3) }},
	}, func() bool {
		if now := k.progress(); now.follows(before) {
			laps, before, lapBegan = laps+1, now, time.Now()
		}
		require.Less(t, time.Since(lapBegan), killTimeout, "a host takes no snapshots, or does not clean its log: %v", before)
		return laps == 0
	})
	stopLoad()
	k.kill(0, 1, 2)
	k.start(0, 1, 2)
	k.finish()
	t.Logf("%d laps of snapshots and cleaning: %+v", laps, k.progress())
}

// TestKilledFrozenAndWipedHostsHeal has most groups asleep, and clients that move on to others. Nothing helps the hosts
// after the founding. One is wiped as soon as all say that they are ready, so a wrong answer costs a group its majority.
func TestKilledFrozenAndWipedHostsHeal(t *testing.T) {
	testenv.FullOnly(t, "kills real processes", process.DurationFlag)
	k := newKillRun(t, healedGroups)
	k.start(0, 1, 2)
	k.awaitHealth()
	k.isUnaided = true
	began := time.Now()
	stopLoad := k.startLoad(func(client int) (host, group int) {
		first := busyGroups * int(time.Since(began)/(2*heartbeat))
		return client % 3, (first + rand.IntN(busyGroups)) % healedGroups // a frozen host holds up only its own clients
	})
	process.Inflict(t, []process.Fault{
		{Name: "restart", Weight: 1, Do: k.restart},
		{Name: "freeze", Weight: 1, Do: k.freeze},
		{Name: "wipe", Weight: 1, Do: k.wipe},
	}, func() bool { return false }) // the next fault may come before the hosts have healed
	stopLoad()
	k.awaitHealth()
	k.finish()
}

// killRun is three hosts in processes, and the histories of their groups.
type killRun struct {
	t         *testing.T
	dir       string
	peers     map[raft.NodeID]string
	processes [3]atomic.Pointer[hostProcess] // nil while the host is down
	traces    []string
	histories []*history // by group
	isUnaided bool       // see processSettings

	calls, writes, reads atomic.Int64
}

func newKillRun(t *testing.T, groups int) *killRun {
	k := &killRun{t: t, dir: t.TempDir(), peers: map[raft.NodeID]string{}}
	for _, id := range abc {
		k.peers[id] = process.Address(t)
	}
	for range groups {
		k.histories = append(k.histories, newHistory())
	}
	return k
}

func (k *killRun) dirOf(host int) string { return filepath.Join(k.dir, string(abc[host])) }

func (k *killRun) start(hosts ...int) {
	for _, host := range hosts {
		trace := filepath.Join(k.dir, fmt.Sprintf("%d-%s.trace", len(k.traces), abc[host]))
		k.traces = append(k.traces, trace)
		k.processes[host].Store(startProcess(k.t, processSettings{ID: abc[host], Peers: k.peers, Groups: len(k.histories), IsUnaided: k.isUnaided, Dir: k.dirOf(host), Trace: trace}))
	}
}

func (k *killRun) kill(hosts ...int) {
	var victims []*process.Process
	for _, host := range hosts {
		if p := k.processes[host].Swap(nil); p != nil {
			victims = append(victims, p.Process)
		}
	}
	process.Kill(victims...)
	for _, p := range victims {
		assert.Empty(k.t, p.Output())
	}
}

// crash kills a number of hosts under load, and starts them again.
func (k *killRun) crash(count int) {
	victims := rand.Perm(3)[:count]
	k.awaitWrites(300 + rand.IntN(1500))
	time.Sleep(rand.N(20 * time.Millisecond)) // so that the moment is unrelated to an acknowledgement
	k.kill(victims...)
	if count == 1 {
		k.awaitWrites(rand.IntN(1000)) // the victim falls behind
	}
	if rand.IntN(3) == 0 {
		k.start(victims...)
		time.Sleep(rand.N(500 * time.Millisecond))
		k.kill(victims...)
	}
	k.start(victims...)
}

func someHosts() []int { return rand.Perm(3)[:[]int{1, 1, 1, 1, 2, 3}[rand.IntN(6)]] }

// restart kills processes for up to four of their election timeouts. It awaits no writes meanwhile, because another may be empty.
func (k *killRun) restart() {
	victims := someHosts()
	k.awaitWrites(300 + rand.IntN(1500))
	k.kill(victims...)
	time.Sleep(rand.N(8 * electionTimeout))
	k.start(victims...)
}

// freeze stops processes for as long.
func (k *killRun) freeze() {
	k.awaitWrites(300 + rand.IntN(1500))
	for _, host := range someHosts() {
		p := k.processes[host].Load()
		p.Freeze()
		defer p.Thaw()
	}
	time.Sleep(rand.N(8 * electionTimeout))
}

// wipe kills hosts, and starts the first without its directory.
func (k *killRun) wipe() {
	victims := someHosts()
	k.await("is ready", func(h Health) bool { return h.Unready == "" })
	k.kill(victims...)
	require.NoError(k.t, os.RemoveAll(k.dirOf(victims[0])))
	k.start(victims...)
}

func (k *killRun) awaitWrites(more int) {
	want := k.writes.Load() + int64(more)
	for end := time.Now().Add(killTimeout); k.writes.Load() < want; time.Sleep(time.Millisecond) {
		require.False(k.t, k.t.Failed())
		require.True(k.t, time.Now().Before(end), "too few writes are acknowledged")
	}
}

func (k *killRun) awaitHealth() {
	k.await("is ready, votes in all groups, and sleeps", func(h Health) bool {
		return h.Unready == "" && h.Voting == healedGroups && h.Asleep == healedGroups
	})
}

func (k *killRun) await(what string, holds func(Health) bool) {
	end := time.Now().Add(killTimeout)
	for host := range abc {
		for h := k.health(host); !holds(h); h = k.health(host) {
			require.True(k.t, time.Now().Before(end), "timed out waiting until %s %s: %+v", abc[host], what, h)
			time.Sleep(2 * heartbeat)
		}
	}
}

func (k *killRun) health(host int) (h Health) {
	require.NoError(k.t, k.processes[host].Load().Call("Service.Health", 0, &h))
	return h
}

// startLoad starts the clients. Each makes one call at a time.
func (k *killRun) startLoad(choose func(client int) (host, group int)) (stop func()) {
	ctx, cancel := context.WithCancel(k.t.Context())
	var clients sync.WaitGroup
	for client := range killClients {
		clients.Go(func() {
			for ctx.Err() == nil {
				host, group := choose(client)
				k.call(client, host, group, rand.IntN(3) == 0)
				time.Sleep(rand.N(20 * time.Millisecond)) // this bounds the histories
			}
		})
	}
	stop = func() { cancel(); clients.Wait() }
	k.t.Cleanup(func() { k.kill(0, 1, 2); stop() })
	return stop
}

// call reads or writes a register, and reports whether that is done.
func (k *killRun) call(client, host, group int, isRead bool) bool {
	p := k.processes[host].Load()
	if p == nil {
		return false
	}
	id, key, done := k.calls.Add(1), rand.IntN(3), &k.writes
	request := Request{raft.GroupID(group), fmt.Sprintf("%d put k%d v%d", id, key, id)}
	if isRead {
		request.Command, done = fmt.Sprintf("%d get k%d", id, key), &k.reads
	}
	outcome := k.histories[group].record(client, host, request, func(reply *Reply) error { return p.Call("Service.Do", request, reply) })
	if outcome == sim.Done {
		done.Add(1)
	}
	return outcome == sim.Done
}

// useAllReplicas writes and reads at each replica. A lost command then shows, because another one takes its position.
func (k *killRun) useAllReplicas() {
	var clients sync.WaitGroup
	end := time.Now().Add(killTimeout)
	for group := range k.histories {
		clients.Go(func() {
			for step := 0; step < 2*len(abc) && !k.t.Failed(); {
				switch {
				case k.call(killClients+group, step/2, group, step%2 == 1):
					step++
				case time.Now().After(end):
					k.t.Errorf("group %d does not serve on host %s", group, abc[step/2])
				default:
					time.Sleep(heartbeat)
				}
			}
		})
	}
	clients.Wait()
}

// finish ends the processes, and checks the histories.
func (k *killRun) finish() {
	k.useAllReplicas()
	k.kill(0, 1, 2)
	k.t.Logf("%d writes and %d reads are done", k.writes.Load(), k.reads.Load())
	for group, h := range k.histories {
		if *histories != "" {
			require.NoError(k.t, os.MkdirAll(*histories, 0o755))
			file, err := os.Create(filepath.Join(*histories, fmt.Sprintf("group-%d.jsonl", group)))
			require.NoError(k.t, err)
			require.NoError(k.t, errors.Join(h.oracle().WriteHistory(file), file.Close()))
		}
	}
	for _, trace := range k.traces {
		if err := readTrace(trace, k.histories); !errors.Is(err, fs.ErrNotExist) { // a kill may come before the file
			require.NoError(k.t, err)
		}
	}
	for group, h := range k.histories {
		require.NoError(k.t, h.check(), "group %d", group)
	}
}

// diskProgress is how far the files of each host have come.
type diskProgress [3]struct {
	firstSegment uint64
	snapshots    uint64 // the sum of the indexes that the groups' newest snapshots cover
}

func (k *killRun) progress() (p diskProgress) {
	numbers := func(pattern string) (found []uint64) {
		names, err := filepath.Glob(pattern)
		require.NoError(k.t, err)
		found = make([]uint64, max(1, len(names)))
		for i, name := range names {
			_, err := fmt.Sscanf(filepath.Base(name), "%16x", &found[i])
			require.NoError(k.t, err)
		}
		return found
	}
	for host := range p {
		p[host].firstSegment = max(1, slices.Min(numbers(k.dirOf(host)+"/*.wal")))
		for group := range killedGroups {
			p[host].snapshots += slices.Max(numbers(fmt.Sprintf("%s/groups/%d.1/snapshots/*.snap", k.dirOf(host), group)))
		}
	}
	return p
}

// follows reports whether each host has removed a segment and taken a snapshot since.
func (p diskProgress) follows(before diskProgress) bool {
	for host := range p {
		if p[host].firstSegment <= before[host].firstSegment || p[host].snapshots <= before[host].snapshots {
			return false
		}
	}
	return true
}
