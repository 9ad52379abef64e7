package simulation

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/test/testenv"
)

var (
	seedFlag      = flag.Uint64("sim.seed", 0, "simulate only the run of this seed, and print its events")
	seedsFlag     = flag.Int("sim.seeds", 0, "how many runs to simulate; 0: 8, or 500 with RAFT_TEST_FULL=1")
	firstFlag     = flag.Int("sim.first", 1, "the seed of the first run")
	witnessFlag   = flag.Bool("sim.witness", false, "skip the seeds whose runs have no witness")
	traceFlag     = flag.String("sim.trace", "", "the `file` for a page that shows the run of -sim.seed")
	reducesFlag   = flag.Bool("sim.reduce", true, "look for a smaller variant of the first runs that fail")
	historiesFlag = flag.String("sim.histories", "", "the `directory` for the history of each run, as its clients saw it")
)

// TestSimulation runs whole clusters under random faults. To replay a failed run, with its events and a page for a
// browser:
//
//	go test -run 'TestSimulation$' -v ./internal/test/simulation -sim.seed=N -sim.trace=run.html
func TestSimulation(t *testing.T) {
	if *seedFlag > 0 {
		v, err := plainNodes.parseVariant(*seedFlag, *faultsFlag, *untilFlag, *clientsFlag)
		require.NoError(t, err)
		replay(t, v)
		require.NoError(t, newFoundingRun(*seedFlag).run(), "the founding run")
		return
	}
	required := slices.Clone(requiredEvents)
	for kind := range sim.FaultKinds {
		required = append(required, kind.String())
	}
	plainNodes.sweep(t, simulate, required, slices.Concat(requiredRareEvents, requiredRareSharedEvents, wardEvents(), lastCopyEvents, lastCopyNodeEvents))
}

// sweep simulates the seeds that the flags select. It requires that the runs have had certain events, and have tried each check often.
func (w *workload) sweep(t *testing.T, simulate func(*testing.T, uint64, *totals), required, requiredRare []string) {
	require.True(t, *traceFlag == "" && *faultsFlag == "all" && *untilFlag == 0 && *clientsFlag == 0, "these flags need -sim.seed")
	runs := testenv.Size(8, 500)
	if *seedsFlag > 0 {
		runs = *seedsFlag
	}
	defer debug.SetGCPercent(debug.SetGCPercent(2000)) // a run keeps a few megabytes, so the collector would run all the time
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(2 << 30))
	total := &totals{counts: map[string]int{}, runs: map[string]int{}}
	began, failsFast := time.Now(), flag.Lookup("test.failfast").Value.String() == "true"
	goroutines := runtime.NumGoroutine()
	var workers sync.WaitGroup
	for first := range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed := *firstFlag + first; seed < *firstFlag+runs && !(failsFast && t.Failed()); seed += runtime.GOMAXPROCS(0) {
				simulate(t, uint64(seed), total)
			}
		})
	}
	workers.Wait()
	if failsFast && t.Failed() {
		return
	}
	took := time.Since(began)
	assert.Less(t, runtime.NumGoroutine(), goroutines+20, "a goroutine that is left keeps the memory of its run")
	t.Logf("%d runs in %v: %v of virtual time, %d events, %d commands acknowledged", runs, took, total.virtual, total.events, total.counts["operations done"])
	for _, kind := range proto.SortedKeys(total.counts) {
		t.Logf("%8d %s, in %d runs", total.counts[kind], kind, total.runs[kind])
	}
	if *witnessFlag {
		return
	}
	total.reportShares(t, t.Logf, w, runs)
	if runs >= 1000 {
		required = slices.Concat(required, requiredRare)
	}
	for _, kind := range required {
		assert.True(t, runs < 100 || total.counts[kind] > 0, "no run had %q", kind)
	}
}

// totals adds up the counts of many runs.
type totals struct {
	mu      sync.Mutex
	counts  map[string]int // by kind of event
	runs    map[string]int // that had the event
	virtual time.Duration
	events  int
	failed  int
}

// worthReducing records a failed run, and reports whether to reduce it. Only the first two are, because it is
// slow.
func (c *totals) worthReducing() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed++
	return c.failed <= 2
}

// add adds the runs of one seed.
func (c *totals) add(runs ...*simulation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := map[string]int{}
	for _, s := range runs {
		for kind, n := range s.world.Counts() {
			counts[kind] += n
		}
		c.virtual += s.world.Now()
		c.events += s.world.Events()
	}
	for kind, n := range counts {
		c.counts[kind] += n
		c.runs[kind]++
	}
}

// check makes the run of a seed, and reports it if it fails.
func (w *workload) check(t *testing.T, seed uint64, total *totals) *simulation {
	s := w.newRun(seed, nil)
	if err := s.runGuarded(); err != nil {
		f := failureOf(w.fullVariant(seed), s, err)
		t.Error(f.explain())
		if *reducesFlag && total.worthReducing() {
			t.Error(f.explainSmaller(f.reduce(func(*simulation) {})))
		}
	}
	return s
}

func simulate(t *testing.T, seed uint64, total *totals) {
	if *witnessFlag && !newSimulation(seed, sim.Plan{}).hasWitness() {
		return
	}
	runs := []*simulation{plainNodes.check(t, seed, total)}
	runs[0].writeHistory(t, fmt.Sprint(seed))
	if seed%2 == 0 && !*witnessFlag {
		founding := newFoundingRun(seed)
		if err := founding.run(); err != nil {
			t.Errorf("the founding run of seed %d: %v", seed, err)
		}
		runs = append(runs, founding.simulation)
	}
	total.add(runs...)
}

// writeHistory writes what the clients saw into the directory of -sim.histories, if there is one.
func (s *simulation) writeHistory(t *testing.T, name string) {
	if s.endHistory(); *historiesFlag != "" && s.history.seen.Len() > 0 { // a restore may come before any call
		assert.NoError(t, os.WriteFile(filepath.Join(*historiesFlag, name+".jsonl"), s.history.seen.Bytes(), 0o644))
	}
}

// endHistory records what the clients have seen so far, unless it has before. It precedes the loss of commands and the restore of a
// backup, which no register explains.
func (s *simulation) endHistory() {
	if s.history.seen == nil && *historiesFlag != "" {
		s.history.seen = new(bytes.Buffer)
		if err := s.oracle.WriteHistory(s.history.seen); err != nil {
			panic(err)
		}
	}
}

// replay simulates one run and logs its events.
func replay(t *testing.T, v variant) {
	s := v.newSimulation()
	s.world.OnLine = func(at time.Duration, line sim.Line) {
		t.Logf("%12v  %-2d %-2d %s: %s", at, line.Node, line.Peer, line.Kind, line.Text)
	}
	if *traceFlag != "" {
		s.record()
	}
	err := s.runGuarded()
	t.Logf("settings %+v\n%s\nfaults, by number:\n%s", s.settings, s, s.plan)
	if *traceFlag != "" {
		s.writePage(t, *traceFlag, v, err)
	}
	require.NoError(t, err, "seed %d", v.seed)
}

// A seed always gives the same run and the same final state, whatever else the computer does.
func TestSimulationIsDeterministic(t *testing.T) { plainNodes.checkDeterminism(t) }

func (w *workload) checkDeterminism(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	want := make([]string, testenv.Size(2, 10))
	for seed := range want {
		want[seed] = w.runFingerprint(t, uint64(seed+1))
	}
	for turn := range testenv.Size(2, 10) {
		runtime.GOMAXPROCS(1 + turn%4)
		var runs sync.WaitGroup
		for seed := range want {
			runs.Go(func() { assert.Equal(t, want[seed], w.runFingerprint(t, uint64(seed+1)), "seed %d", seed+1) })
		}
		runs.Wait()
	}
}

// runFingerprint returns a text that identifies the run of a seed and its final state.
func (w *workload) runFingerprint(t *testing.T, seed uint64) string {
	s := w.newRun(seed, nil)
	assert.NoError(t, s.run())
	end := fmt.Sprint(s.world.Digest(), s.world.Events(), s.world.Counts(), s.world.Now())
	for _, n := range s.nodes {
		if n.driver != nil {
			status, err := json.Marshal(n.driver.Status(n.clock.Now()))
			assert.NoError(t, err)
			end += string(status)
		}
	}
	return end
}

// BenchmarkSimulation simulates three nodes under load, without faults.
func BenchmarkSimulation(b *testing.B) {
	var virtual time.Duration
	commands := 0
	for seed := uint64(1); b.Loop(); seed++ {
		s := newSimulation(seed, sim.Plan{})
		for ; s.settings.nodes != 3; seed++ {
			s = newSimulation(seed+1, sim.Plan{})
		}
		s.settings.clients, s.settings.thinkTime, s.settings.faultPhase = 6, 30*time.Millisecond, 10*time.Second
		s.settings.pending, s.settings.unapplied = 1<<20, 1<<20
		if err := s.run(); err != nil {
			b.Fatal(err)
		}
		virtual += s.world.Now()
		commands += s.oracle.Acknowledged()
	}
	b.ReportMetric(virtual.Seconds()/b.Elapsed().Seconds(), "virtual-s/s")
	b.ReportMetric(float64(commands)/virtual.Seconds(), "commands/virtual-s")
}

// The checks notice a disk that sometimes acknowledges a write and drops it.
func TestSimulationFindsADiskThatLies(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		s := newSimulation(seed, nil)
		s.lies = func(n *node) bool { return n.random.IntN(50) == 0 }
		if s.run() != nil {
			return
		}
	}
	t.Fatal("20 runs with lying disks passed")
}

// runGuarded is run, but returns a panic as an error.
func (s *simulation) runGuarded() (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("no panic: %v\n%s", cause, debug.Stack())
		}
	}()
	return s.run()
}
