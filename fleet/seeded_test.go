package fleet

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of TestSeededRuns")
	seedCount = flag.Uint64("seeds", 0, "how many seeds TestSeededRuns takes; 0 means a few, or more with RAFT_TEST_FULL=1")
)

// A seed chooses the faults and the requests. The order of goroutines is not its to choose, so a failure may need -count.
func TestSeededRuns(t *testing.T) {
	t.Parallel()
	count := *seedCount
	if count == 0 {
		count = sized[uint64](2, 24)
	}
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inBubble(t, 3, func(t *testing.T, c *cluster) { runSeed(t, c, seed) })
		})
	}
}

func runSeed(t *testing.T, c *cluster, seed uint64) {
	w := &weather{cluster: c, random: rand.New(rand.NewPCG(seed, 0)), retirements: map[raft.NodeID]chan struct{}{}}
	w.last = 3 + w.random.IntN(3)
	w.living = ids(1, w.last)
	j, zones, snapshotEvery := newJournal(c), w.random.IntN(2)*3, w.random.IntN(2)*16
	c.network.Seed(seed)
	c.configure = func(config *Config) {
		j.configure(config)
		config.DeadAfter, config.Host.SnapshotEntries, config.Host.TrailingEntries = 8*time.Second, snapshotEvery, snapshotEvery
		if zones > 0 {
			config.Zone = fmt.Sprint("zone", int(config.Host.ID[len(config.Host.ID)-1])%zones)
		}
		if _, isFirst := c.peers[config.Host.ID]; !isFirst {
			config.Host.Peers = peersOf(without(w.living, config.Host.ID)...)
		}
	}
	c.begin(w.last, 4)

	ctx, cancel := context.WithCancel(t.Context())
	defer w.calls.Wait()
	defer cancel()
	stopClients := j.startClients(ctx, seed, 3)
	stopTenant := repeatUntilStopped(ctx, func(round int) { j.useTable(ctx, rand.New(rand.NewPCG(seed, uint64(100+round)))) })
	defer func() { cancel(); stopClients(); stopTenant() }()
	for range 20 {
		time.Sleep(time.Duration(w.random.ExpFloat64() * float64(1500*time.Millisecond)))
		w.strike(ctx)
	}
	w.calm()
	stopClients()
	stopTenant()
	w.awaitRepair()
	j.check()
}

// weather makes the faults of a seeded run.
type weather struct {
	*cluster
	random *rand.Rand

	last         int           // the number of the newest host
	living, dead []raft.NodeID // the living ones run, or will run again
	retirements  map[raft.NodeID]chan struct{}
	calls        sync.WaitGroup
}

func (w *weather) note(fault string, hosts ...raft.NodeID) {
	w.t.Helper()
	w.t.Log(time.Now().Format("04:05.000"), fault, hosts)
}

func (w *weather) strike(ctx context.Context) {
	w.turnOffRetired()
	running := w.running()
	w.random.Shuffle(len(running), func(a, b int) { running[a], running[b] = running[b], running[a] })
	if len(running) < 2 {
		w.restart()
		return
	}
	victim, some := running[0], running[:1+w.random.IntN(len(running)-1)]
	mayShrink := len(w.living)-len(w.retirements) > 3 && w.retirements[victim] == nil
	switch n := w.random.IntN(17); {
	case n < 2:
		w.note("crash", victim)
		w.crash(victim)
	case n < 3:
		w.note("crash and start", some...)
		w.crash(some...)
		w.start(some...)
	case n < 4:
		w.note("stop", victim)
		w.stop(victim)
	case n < 5:
		w.note("partition", some...)
		w.network.Partition(some)
	case n < 6:
		from, to := victim, []raft.NodeID{"", running[1]}[w.random.IntN(2)]
		if w.random.IntN(2) == 0 {
			from, to = to, from
		}
		w.note("cut from and to", from, to)
		w.network.Cut(from, to)
	case n < 7:
		w.note("drop, delay and duplicate")
		w.network.Drop("", "", 0.15*w.random.Float64())
		w.network.Delay("", "", 0, 80*time.Millisecond)
		w.network.Duplicate("", "", 0.05)
	case n < 9 && w.awaitSpare(victim):
		w.note("wipe", victim)
		w.wipe(victim)
		w.start(victim)
	case n >= 9 && n < 11 && len(w.living) < 6:
		w.last++
		w.living = append(w.living, ids(w.last, w.last)...)
		w.note("add", ids(w.last, w.last)...)
		w.start(ids(w.last, w.last)...)
	case n == 11 && mayShrink:
		w.note("retire", victim)
		w.retire(ctx, victim)
	case n == 12 && mayShrink && 3*(len(w.dead)+1) <= len(w.living)-len(w.retirements) && w.awaitSpare(victim):
		w.note("kill", victim)
		w.crash(victim)
		w.living, w.dead = without(w.living, victim), append(w.dead, victim)
	case n < 15:
		w.restart()
	default:
		w.calm()
	}
}

func (w *weather) restart() {
	down := without(w.living, w.running()...)
	w.note("start", down...)
	w.start(down...)
}

func (w *weather) calm() {
	w.note("heal")
	w.network.Heal()
	w.restart()
}

// awaitSpare ends the other faults if need be, and reports whether the host's data may be lost within a few seconds.
func (w *weather) awaitSpare(victim raft.NodeID) bool {
	if !w.canSpare(victim) {
		w.calm()
	}
	for end := time.Now().Add(4 * time.Second); !w.canSpare(victim) && time.Now().Before(end); {
		time.Sleep(200 * time.Millisecond)
	}
	return w.canSpare(victim)
}

// canSpare reports whether each group of a host has two other voters, and all its other members are sound.
func (w *weather) canSpare(victim raft.NodeID) bool {
	replicas := w.replicas()
	for _, on := range replicas {
		if _, isHeld := on[victim]; !isHeld {
			continue
		}
		leader := leaderOf(on)
		isUnsound := func(id raft.NodeID) bool { return id != victim && on[id].State != raft.GroupHealthy }
		if len(leader.Voters) < 3 || leader.Changing || slices.ContainsFunc(slices.Concat(leader.Voters, leader.Learners), isUnsound) {
			return false
		}
	}
	return true
}

func (w *weather) retire(ctx context.Context, id raft.NodeID) {
	done, random := make(chan struct{}), rand.New(rand.NewPCG(w.random.Uint64(), 0))
	w.retirements[id] = done
	w.calls.Go(func() {
		defer close(done)
		w.insist(ctx, random, func(ctx context.Context, f *Fleet) error { return f.Retire(ctx, id) })
	})
}

func (w *weather) turnOffRetired() {
	for _, id := range slices.Sorted(maps.Keys(w.retirements)) {
		select {
		case <-w.retirements[id]:
			w.note("turn off", id)
			if f := w.host(id); f != nil {
				for group, on := range w.replicas() {
					assert.NotContains(w.t, leaderOf(on).Voters, id, "group %d has a retired voter", group)
				}
				w.stop(id)
			}
			delete(w.retirements, id)
			w.living = without(w.living, id)
		default:
		}
	}
}

// awaitRepair gives no help until each shard has three replicas. Then it retires the dead hosts, as the status asks.
func (w *weather) awaitRepair() {
	w.calls.Wait()
	w.turnOffRetired()
	status := w.await(w.living[0], func(s Status) bool {
		return s.Planner != "" && s.Tables[0].Healthy == s.Tables[0].Shards && s.MoveCount+s.WaitCount == 0
	})
	for _, id := range w.dead {
		if hostIn(status, id).ID != "" { // any other has died before it could join
			require.NoError(w.t, w.host(w.living[0]).Retire(w.ctx(time.Minute), id))
		}
	}
	w.requireTidy(w.living[0])
}
