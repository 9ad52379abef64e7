package hosts_test

import (
	"cmp"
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

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/test/testenv"
)

var (
	killing   = flag.Duration("killing", 0, "how long TestKilledHostsLoseNothing kills; 15s in the full run")
	histories = flag.String("histories", "", "write what its clients saw of each group to this `directory`, for internal/test/lincheck")
)

// killedGroups is smaller under the race detector, where a run with 256 takes minutes.
var killedGroups = map[bool]int{false: 256, true: 16}[testenv.Race]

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
	testenv.FullOnly(t, "kills real processes", "killing")
	k := newKillRun(t, killedGroups)
	k.start(0, 1, 2)
	stopLoad := k.startLoad(func(int) (host, group int) {
		return rand.IntN(3), rand.IntN([]int{busyGroups, killedGroups}[rand.IntN(2)])
	})
	laps, rounds := 0, map[int]int{} // by the number of victims
	before, lapBegan := k.progress(), time.Now()
	for end := time.Now().Add(cmp.Or(*killing, 15*time.Second)); time.Now().Before(end) || laps == 0 || len(rounds) < 3; {
		victims := 1 + len(rounds)
		if victims > 3 {
			victims = []int{1, 1, 1, 2, 2, 3}[rand.IntN(6)]
		}
		k.round(rand.Perm(3)[:victims])
		rounds[victims]++
		if now := k.progress(); now.follows(before) {
			laps, before, lapBegan = laps+1, now, time.Now()
		}
		require.Less(t, time.Since(lapBegan), killTimeout, "a host takes no snapshots, or does not clean its log: %v", before)
	}
	stopLoad()

	k.kill(0, 1, 2)
	k.start(0, 1, 2)
	k.useAllReplicas()
	k.kill(0, 1, 2)
	k.check()
	t.Logf("%d, %d and %d kills of one, two and three hosts; %d laps of snapshots and cleaning: %+v; %d writes and %d reads are done",
		rounds[1], rounds[2], rounds[3], laps, k.progress(), k.writes.Load(), k.reads.Load())
}

// killRun is three hosts in processes, and the histories of their groups.
type killRun struct {
	t         *testing.T
	dir       string
	peers     map[raft.NodeID]string
	processes [3]atomic.Pointer[process] // nil while the host is down
	traces    []string
	histories []*history // by group
	isUnaided bool       // see processSettings

	calls, writes, reads atomic.Int64
}

func newKillRun(t *testing.T, groups int) *killRun {
	k := &killRun{t: t, dir: t.TempDir(), peers: testenv.FreeAddresses(t, abc...)}
	for range groups {
		k.histories = append(k.histories, newHistory())
	}
	t.Cleanup(func() { k.kill(0, 1, 2) })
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
	var victims []*process
	for _, host := range hosts {
		if p := k.processes[host].Swap(nil); p != nil {
			victims = append(victims, p)
		}
	}
	kill(victims...)
}

// round kills hosts under load, and starts them again.
func (k *killRun) round(victims []int) {
	k.awaitWrites(300 + rand.IntN(1500))
	<-time.After(rand.N(20 * time.Millisecond)) // so that the moment is unrelated to an acknowledgement
	k.kill(victims...)
	if len(victims) == 1 {
		k.awaitWrites(rand.IntN(1000)) // the victim falls behind
	}
	if rand.IntN(3) == 0 {
		k.start(victims...)
		<-time.After(rand.N(500 * time.Millisecond))
		k.kill(victims...)
	}
	k.start(victims...)
}

func (k *killRun) awaitWrites(more int) {
	want := k.writes.Load() + int64(more)
	for end := time.Now().Add(killTimeout); k.writes.Load() < want; time.Sleep(time.Millisecond) {
		require.False(k.t, k.t.Failed())
		require.True(k.t, time.Now().Before(end), "too few writes are acknowledged")
	}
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

// check checks the histories, once all processes have ended.
func (k *killRun) check() {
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
