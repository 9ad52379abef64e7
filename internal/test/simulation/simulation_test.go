package simulation

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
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
	seedsFlag     = flag.Int("sim.seeds", 0, "how many runs to simulate; 0: 8, or 150 with RAFT_TEST_FULL=1")
	firstFlag     = flag.Int("sim.first", 1, "the seed of the first run")
	traceFlag     = flag.String("sim.trace", "", "the `file` for a page that shows the run of -sim.seed")
	historiesFlag = flag.String("sim.histories", "", "the `directory` for the history of each run, as its clients saw it")
)

// TestSimulation runs whole clusters under random faults. To replay a failed run, with its events and a page for a
// browser:
//
//	go test -run 'TestSimulation$' -v ./internal/test/simulation -sim.seed=N -sim.trace=run.html
func TestSimulation(t *testing.T) {
	if *seedFlag > 0 {
		v, err := parseVariant(*seedFlag, *faultsFlag, *untilFlag, *clientsFlag)
		require.NoError(t, err)
		replay(t, v)
		return
	}
	require.True(t, *traceFlag == "" && *faultsFlag == "all" && *untilFlag == 0 && *clientsFlag == 0, "these flags need -sim.seed")
	runs := 150
	switch {
	case *seedsFlag > 0:
		runs = *seedsFlag
	case testenv.Brief():
		runs = 100
	}
	total := &totals{counts: map[string]int{}, runs: map[string]int{}}
	began := time.Now()
	var workers sync.WaitGroup
	for first := range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed := *firstFlag + first; seed < *firstFlag+runs; seed += runtime.GOMAXPROCS(0) {
				simulate(t, uint64(seed), total)
			}
		})
	}
	workers.Wait()
	took := time.Since(began)
	t.Logf("%d runs in %v: %v of virtual time, %d events, %d commands acknowledged", runs, took, total.virtual, total.events, total.acknowledged)
	for _, kind := range proto.SortedKeys(total.counts) {
		t.Logf("%8d %s, in %d runs", total.counts[kind], kind, total.runs[kind])
	}
	if runs >= 100 {
		for _, kind := range requiredEvents {
			require.Positive(t, total.counts[kind], "no run had %q", kind)
		}
		if runs >= 1000 {
			for _, kind := range requiredRareEvents {
				require.Positive(t, total.counts[kind], "no run had %q", kind)
			}
		}
		for kind := range sim.FaultKinds {
			require.Positive(t, total.counts[kind.String()], "no run had the fault %v", kind)
		}
	}
}

// requiredEvents must all occur within a hundred runs. A simulation that never reaches a case proves nothing about
// it.
var requiredEvents = []string{
	"become leader", "become follower", "ask for pre-votes", "start election", "grant vote", "refuse vote",
	"give up on leader", "leaders that were seen to end", "running leaders reported gone",
	"replace entries", "reject entries", "probe follower", "step down",
	"crashes", "starts", "power cut, lose", "power cut, keep", "power cut, tear", "power cut, scatter", "writes cut short", "writes lost",
	"suffixes truncated", "reads for followers", "nodes that stopped by themselves", "nodes that were stopped", "writes that hung", "wait for a leader again",
	"messages cut off", "messages lost", "messages doubled", "streams broken",
	"operations done", "operations refused", "operations unknown", "operations tried again", "nodes kept away",
	"snapshots taken", "snapshots on demand", "snapshots restored", "send snapshot", "snapshot arrived", "install snapshot",
	"chunks stored", "snapshots damaged", "snapshots fallen back from",
	"enter configuration", "join cluster", "changes made", "changes refused", "changes of unknown outcome",
	"learners added", "voters added", "learners promoted", "voters demoted", "members removed", "leaders removed",
	"joint changes", "members that were all replaced", "removed nodes that ended", "crashes in a joint phase", "snapshots in a joint phase",
	"hand over leadership", "leadership handed over", "leadership not handed over", "keep leadership", "disks lost",
	"reads, linearizable", "reads, confirmed", "reads, local", "reads of what was written", "reads of bounded staleness",
	"reads on learners", "reads on followers", "reads on leaders", "reads by a lease", "reads refused", "reads given up",
	"commands forwarded", "forwarded commands done",
	"sessions opened", "sessions closed", "sessions expired", "commands in sessions done", "commands in sessions unknown", "commands in sessions refused",
	"retries in sessions", "retries found executed", "late copies of commands in sessions", "replies dropped",
	"founding members that came back with an empty disk", "clusters that moved", "members that moved", "members that compact at different times",
	"state machines synced", "state machines resumed", "recoveries", "outcomes found committed", "outcomes found lost",
	"logs corrupted", "snapshots corrupted", "scrubs that found nothing", "scrubs that found damage", "damage found at a start",
	"disks set aside", "state machines that outlived their log", "storage repaired", "backups checked",
	"backups restored", "comparisons that agreed", "states that diverged", "diverged members named", "diverged members that all had to name",
	"turns in which a snapshot was withheld",
	"waits for room", "waits for room given up", "commands given up in the queue", "errors of state machines returned", "commands applied singly",
	"reads without a turn", "reads that shared a group", "statuses checked", "calls on stopped nodes",
	"resolutions checked", "resolutions given up", "resolutions that came too late",
	"found cluster", "members ensured", "new disks at new addresses", "nodes that were added before they ran", "copies checked",
	"requests that Admit granted", "requests that Admit refused", "slow answers of Admit or of a check of the files", "nodes that left their disk with consent",
}

// requiredRareEvents must all occur within a thousand runs.
var requiredRareEvents = []string{
	"writes torn", "transfers interrupted", "transfers resumed", "snapshots cut short", "snapshots that could not be taken", "no snapshot taken",
	"members without their disk removed", "ids that came back with an empty disk", "removed nodes that were added again", "newcomers that could not follow",
	"members that learned of their other disk", "members with a new id", "changes that left one voter, which restarted at once",
	"acknowledged commands that were lost", "addresses that led to another cluster",
	"backups restored again", "backups restored after a recovery", "entries of another history found lost", "sessions of another history expired",
	"moves of damaged files cut short", "durable states ahead of a new log", "corruption that compaction removed",
	"large commands done", "transactions that failed", "restores that failed", "captures that failed", "bad starts refused",
	"cannot restore snapshot", "cannot send snapshot", "cannot store snapshot", "entries that a stream had no room for",
	"founders that lost their disks and heard from a survivor", "removed founders that came back with their old Peers", "remove dead member",
}

// totals adds up the counts of many runs.
type totals struct {
	mu                   sync.Mutex
	counts               map[string]int // by kind of event
	runs                 map[string]int // that had the event
	virtual              time.Duration
	events, acknowledged int
	failed               int
}

// worthReducing records a failed run, and reports whether to reduce it. Only the first two are, because it is
// slow.
func (c *totals) worthReducing() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed++
	return c.failed <= 2
}

func (c *totals) add(s *simulation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for kind, n := range s.world.Counts() {
		c.counts[kind] += n
		c.runs[kind]++
	}
	c.virtual += s.world.Now()
	c.events += s.world.Events()
	c.acknowledged += s.oracle.Acknowledged()
}

func simulate(t *testing.T, seed uint64, total *totals) {
	s := newSimulation(seed, nil)
	if err := s.runGuarded(); err != nil {
		f := failureOf(fullVariant(seed), s, err)
		t.Error(f.explain())
		if total.worthReducing() {
			t.Error(f.explainSmaller(f.reduce(func(*simulation) {})))
		}
	}
	total.add(s)
	if *historiesFlag == "" || s.world.Counts()["acknowledged commands that were lost"] > 0 {
		return // a history with lost commands is not linearizable
	}
	file, err := os.Create(filepath.Join(*historiesFlag, fmt.Sprintf("%d.jsonl", seed)))
	if err == nil {
		err = s.oracle.WriteHistory(file)
	}
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		t.Error(err)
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
func TestSimulationIsDeterministic(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	var want [10]string
	for seed := range want {
		want[seed] = runFingerprint(t, uint64(seed+1))
	}
	for turn := range testenv.Size(2, 10) {
		runtime.GOMAXPROCS(1 + turn%4)
		var runs sync.WaitGroup
		for seed := range want {
			runs.Go(func() { assert.Equal(t, want[seed], runFingerprint(t, uint64(seed+1)), "seed %d", seed+1) })
		}
		runs.Wait()
	}
}

// runFingerprint returns a text that identifies the run of a seed and its final state.
func runFingerprint(t *testing.T, seed uint64) string {
	s := newSimulation(seed, nil)
	assert.NoError(t, s.run())
	end := fmt.Sprint(s.world.Digest(), s.world.Events(), s.oracle.Acknowledged(), s.world.Now())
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

var (
	faultsFlag  = flag.String("sim.faults", "all", "the `numbers` of the faults to keep in the run of -sim.seed, such as 3,7,12; or all, or none")
	untilFlag   = flag.Duration("sim.until", 0, "when its faults end; 0: as drawn from the seed")
	clientsFlag = flag.Int("sim.clients", 0, "how many clients it has; 0: as drawn from the seed")
)

// variant is the run of a seed, possibly with fewer faults or clients.
type variant struct {
	seed    uint64
	plan    sim.Plan
	until   time.Duration // when the faults end
	clients int
}

// fullVariant returns the run of a seed with nothing removed.
func fullVariant(seed uint64) variant {
	s := newSimulation(seed, nil)
	return variant{seed, s.plan, s.settings.faultPhase, s.settings.clients}
}

// parseVariant returns the variant that the flags describe.
func parseVariant(seed uint64, faults string, until time.Duration, clients int) (variant, error) {
	v := fullVariant(seed)
	if until > 0 {
		v.until = until
	}
	if clients > 0 {
		v.clients = clients
	}
	if faults == "all" {
		return v, nil
	}
	all := v.plan
	v.plan = nil
	if faults == "none" {
		return v, nil
	}
	for word := range strings.SplitSeq(faults, ",") {
		number, err := strconv.Atoi(word)
		if err != nil || number < 1 || number > len(all) {
			return v, fmt.Errorf("-sim.faults=%s: %q is not a number from 1 to %d", faults, word, len(all))
		}
		v.plan = append(v.plan, all[number-1])
	}
	return v, nil
}

// command returns the shell command that replays the variant.
func (v variant) command() string {
	own := fullVariant(v.seed)
	words := []string{fmt.Sprintf("go test -run 'TestSimulation$' -v ./internal/test/simulation -sim.seed=%d", v.seed)}
	if len(v.plan) < len(own.plan) {
		words = append(words, "-sim.faults="+v.faults())
	}
	if v.until != own.until {
		words = append(words, fmt.Sprintf("-sim.until=%v", v.until))
	}
	if v.clients != own.clients {
		words = append(words, fmt.Sprintf("-sim.clients=%d", v.clients))
	}
	return strings.Join(append(words, "-sim.trace=run.html"), " ")
}

func (v variant) faults() string {
	if len(v.plan) == 0 {
		return "none"
	}
	var numbers []string
	for _, f := range v.plan {
		numbers = append(numbers, strconv.Itoa(f.Number))
	}
	return strings.Join(numbers, ",")
}

// newSimulation returns the variant, ready to run.
func (v variant) newSimulation() *simulation {
	plan := sim.Plan{}
	for _, f := range v.plan {
		if f.At < v.until { // a later fault would hit a cluster that must recover
			plan = append(plan, f)
		}
	}
	s := newSimulation(v.seed, plan)
	s.settings.faultPhase, s.settings.clients = v.until, v.clients
	return s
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

// failure is a run that broke an invariant.
type failure struct {
	variant
	err    error
	events int
	at     time.Duration
}

func failureOf(v variant, s *simulation, err error) failure {
	v.plan = s.plan
	return failure{v, err, s.world.Events(), s.world.Now()}
}

// try runs the variant after prepare has changed it.
func (v variant) try(prepare func(*simulation)) (f failure, failed bool) {
	s := v.newSimulation()
	prepare(s)
	err := s.runGuarded()
	return failureOf(v, s, err), err != nil
}

// size returns the numbers that a reduction minimizes.
func (f failure) size() [3]int { return [3]int{len(f.plan), f.clients, f.events} }

// invariant returns the name of the broken invariant.
func (f failure) invariant() string {
	name, _, _ := strings.Cut(f.err.Error(), ": ")
	return name
}

// Bounds of a reduction.
const (
	reduceTries = 200
	reduceTime  = 20 * time.Second
	reduceStep  = 50 * time.Millisecond // of the time when faults end
)

// explain returns the error, and the command that replays it.
func (f failure) explain() string {
	return fmt.Sprintf("seed %d: %v\nsee it with: %s", f.seed, f.err, f.command())
}

// explainSmaller is explain for the result of reduce.
func (f failure) explainSmaller(smallest failure, tries int) string {
	if smallest.size() == f.size() {
		return fmt.Sprintf("none of %d smaller runs fails the same way", tries)
	}
	what, _, _ := strings.Cut(smallest.err.Error(), "\n") // without the stack of a panic
	return fmt.Sprintf("of %d smaller runs, the smallest that fails the same way has %d of %d faults, %d of %d clients, "+
		"%d events instead of %d:\n%v%s\nsee it with: %s",
		tries, len(smallest.plan), len(f.plan), smallest.clients, f.clients, smallest.events, f.events, smallest.plan, what, smallest.command())
}

// reduce looks for a smaller run that breaks the same invariant, not much later. Fewer faults matter more than
// fewer events, because a cluster with fewer faults may do more work. prepare must be the function that changed
// the failed run.
func (f failure) reduce(prepare func(*simulation)) (smallest failure, tries int) {
	smallest = f
	deadline := time.Now().Add(reduceTime)
	fails := func(v variant, events int) bool {
		if tries == reduceTries || time.Now().After(deadline) {
			return false
		}
		tries++
		got, failed := v.try(func(s *simulation) {
			prepare(s)
			s.world.After(2*f.at, func() { s.judge.Failf("in time", "it breaks much later, if at all") })
		})
		if !failed || got.invariant() != f.invariant() || got.events > events {
			return false
		}
		smallest = got
		return true
	}
	for before := [3]int{}; before != smallest.size(); {
		before = smallest.size()
		v := smallest.variant
		sim.Least(0, v.clients, 1, func(clients int) bool { // first, because runs with fewer clients are faster
			v.clients = clients
			return fails(v, smallest.events)
		})
		v = smallest.variant
		sim.Reduce(v.plan, reduceTries, func(plan sim.Plan) bool {
			v.plan = plan
			return fails(v, math.MaxInt)
		})
		v = smallest.variant
		sim.Least(0, min(v.until, smallest.at), reduceStep, func(until time.Duration) bool {
			v.until = until.Round(time.Millisecond)
			return fails(v, smallest.events)
		})
	}
	return smallest, tries
}

// A run with lying disks is reduced to a smaller one that breaks the same invariant, and that its flags reproduce.
func TestReductionKeepsTheFailure(t *testing.T) {
	t.Parallel()
	lie := func(s *simulation) { s.lies = func(n *node) bool { return n.random.IntN(50) == 0 } }
	reduced := 0
	for seed := uint64(1); reduced < 5; seed++ {
		f, failed := fullVariant(seed).try(lie)
		if !failed || len(f.plan) == 0 { // it has a scenario in place of a plan
			continue
		}
		reduced++
		smallest, tries := f.reduce(lie)
		require.LessOrEqual(t, tries, reduceTries)
		require.Equal(t, f.invariant(), smallest.invariant())
		require.NotEqual(t, f.size(), smallest.size())
		require.LessOrEqual(t, len(smallest.plan), len(f.plan))
		require.LessOrEqual(t, smallest.at, 2*f.at)
		again, err := parseVariant(seed, smallest.faults(), smallest.until, smallest.clients)
		require.NoError(t, err)
		same, failed := again.try(lie)
		require.True(t, failed)
		require.Equal(t, smallest.err, same.err)
		require.Equal(t, smallest.events, same.events)
	}
}

// If a failure needs a power cut and a hung disk, a run with many faults is reduced to these two.
func TestReductionKeepsOnlyNeededFaults(t *testing.T) {
	needs := []sim.FaultKind{sim.PowerCut, sim.HungDisk}
	prepare := func(s *simulation) {
		s.world.OnLine = func(time.Duration, sim.Line) {
			if counts := s.world.Counts(); counts[needs[0].String()] > 0 && counts[needs[1].String()] > 0 {
				s.judge.Failf("a planted invariant", "both have happened")
			}
		}
	}
	v := fullVariant(1)
	early := func(kind sim.FaultKind) bool {
		return slices.ContainsFunc(v.plan, func(f sim.Fault) bool { return f.Kind == kind && f.At < 2*time.Second })
	}
	for len(v.plan) < 8 || !early(needs[0]) || !early(needs[1]) {
		v = fullVariant(v.seed + 1)
	}
	f, failed := v.try(prepare)
	require.True(t, failed)
	smallest, tries := f.reduce(prepare)
	require.Len(t, smallest.plan, 2)
	for _, fault := range smallest.plan {
		require.Contains(t, needs, fault.Kind)
	}
	require.Equal(t, 1, smallest.clients)
	require.Contains(t, f.explain(), f.command())
	require.Contains(t, f.explainSmaller(smallest, tries), smallest.command())
	require.Contains(t, smallest.command(), "-sim.faults="+smallest.faults()+" ")
	t.Log(f.explain() + "\n" + f.explainSmaller(smallest, tries))
}

// record turns tracing on. It must be called before the run begins.
func (s *simulation) record() {
	var names []string
	for _, n := range s.nodes {
		names = append(names, string(n.id))
	}
	s.trace = s.world.Record(s.network, names, labelOf)
}

// writePage writes the page of a recorded run.
func (s *simulation) writePage(t *testing.T, name string, v variant, verdict error) {
	file, err := os.Create(name)
	require.NoError(t, err)
	title := fmt.Sprintf("seed %d", v.seed)
	remarks := []string{v.command(), fmt.Sprintf("%+v", s.settings)}
	require.NoError(t, s.trace.WritePage(file, title, remarks, verdict))
	require.NoError(t, file.Close())
	t.Logf("%s shows %v", name, s.trace)
}

// traceState adds the node's state to the trace.
func (n *node) traceState() {
	if n.trace == nil {
		return
	}
	state := sim.State{Frozen: n.frozen, Role: "down", Vote: -1, Leader: -1}
	if n.driver != nil {
		c := n.driver
		state = sim.State{
			Up: true, Frozen: n.frozen, Role: c.Role().String(), Term: uint64(c.Term()),
			Vote: n.numberOf(c.VotedFor()), Leader: n.numberOf(c.Leader()),
			Last: uint64(c.Last()), Durable: uint64(n.last), Commit: uint64(c.Commit()), Applied: uint64(n.driver.Applied()),
		}
	}
	n.trace.Show(n.number, state)
}

// labelOf describes a message for the trace page.
func labelOf(message any) sim.Label {
	switch m := message.(type) {
	case *proto.VoteRequest:
		text := fmt.Sprintf("%s for term %d? my log ends with %d of term %d", voting(m.PreVote), m.Term, m.LastLogIndex, m.LastLogTerm)
		return sim.Label{Kind: voting(m.PreVote), Text: text}
	case *proto.VoteResponse:
		text := fmt.Sprintf("%s granted in term %d", voting(m.PreVote), m.Term)
		label := sim.Label{Kind: voting(m.PreVote), Answer: true, Refused: !m.VoteGranted, Text: text}
		if label.Refused {
			label.Text = fmt.Sprintf("%s refused in term %d: %s", voting(m.PreVote), m.Term, refusals[m.Refusal])
		}
		return label
	case *proto.Heartbeat:
		return sim.Label{Kind: "heartbeat", Text: fmt.Sprintf("heartbeat of term %d, commit %d", m.Term, m.Commit)}
	case *proto.HeartbeatResponse:
		return sim.Label{Kind: "heartbeat", Answer: true, Text: fmt.Sprintf("acknowledged, term %d", m.Term)}
	case *proto.TimeoutNow:
		return sim.Label{Kind: "vote", Text: fmt.Sprintf("lead, after term %d", m.Term)}
	case *proto.TimeoutNowResponse:
		text := fmt.Sprintf("asked to lead: started is %v, term %d", m.Started, m.Term)
		return sim.Label{Kind: "vote", Answer: true, Refused: !m.Started, Text: text}
	case *proto.AppendEntries:
		text := fmt.Sprintf("append %s, after %d of term %d; term %d, commit %d",
			rangeOf(m.Entries), m.PrevLogIndex, m.PrevLogTerm, m.Term, m.LeaderCommit)
		return sim.Label{Kind: "append", Text: text}
	case *proto.AppendResponse:
		if !m.Success {
			text := fmt.Sprintf("rejected: no match at %d, conflict index %d; term %d", m.PrevLogIndex, m.ConflictIndex, m.Term)
			return sim.Label{Kind: "append", Answer: true, Refused: true, Text: text}
		}
		return sim.Label{Kind: "append", Answer: true, Text: fmt.Sprintf("have up to %d, term %d", m.Match, m.Term)}
	case *proto.InstallSnapshot:
		text := fmt.Sprintf("snapshot of entry %d: bytes %d to %d of %d, term %d",
			m.LastIndex, m.Offset, m.Offset+uint64(len(m.Data)), m.Size, m.Term)
		return sim.Label{Kind: "append", Text: text}
	case *proto.SnapshotResponse:
		if m.Match > 0 {
			return sim.Label{Kind: "append", Answer: true, Text: fmt.Sprintf("have up to %d, term %d", m.Match, m.Term)}
		}
		return sim.Label{Kind: "append", Answer: true, Text: fmt.Sprintf("send the snapshot from byte %d, term %d", m.Next, m.Term)}
	case *proto.ForwardRequest:
		if m.Kind == proto.ForwardPropose {
			return sim.Label{Kind: "append", Text: fmt.Sprintf("propose %q", m.Payload)}
		}
		questions := map[proto.ForwardKind]string{
			proto.ForwardReadIndex: "what is the read index?", proto.ForwardChecksum: "what is your checksum?",
			proto.ForwardRepair: "may I give my disk up?", proto.ForwardJoin: "may I join?",
		}
		return sim.Label{Kind: "heartbeat", Text: cmp.Or(questions[m.Kind], "change the members")}
	case *proto.ForwardResponse:
		text := fmt.Sprintf("result of the forwarded call: entry %d, code %d %s", m.Index, m.Code, m.Message)
		return sim.Label{Kind: "append", Answer: true, Refused: m.Code != proto.CodeOK, Text: text}
	case error:
		return sim.Label{Kind: "error", Answer: true, Refused: true, Text: m.Error()}
	default:
		panic(fmt.Sprintf("no label for a %T", m))
	}
}

func voting(pre bool) string {
	if pre {
		return "pre-vote"
	}
	return "vote"
}

var refusals = map[proto.VoteRefusal]string{
	proto.RefusalNone: "no reason", proto.RefusalStaleTerm: "a later term here", proto.RefusalHasLeader: "there is a leader",
	proto.RefusalVoted: "voted for another", proto.RefusalLongerLog: "the log here is more up-to-date",
	proto.RefusalRestarted: "just restarted", proto.RefusalInstalling: "a snapshot is being installed",
}

func rangeOf(entries proto.Entries) string {
	switch entries.Len() {
	case 0:
		return "nothing"
	case 1:
		return fmt.Sprint(entries.First())
	default:
		return fmt.Sprintf("%d-%d", entries.First(), proto.LastIndex(entries))
	}
}

// tracedPage is the part of a page's data that the test checks. Package sim defines the rows.
type tracedPage struct {
	Title                                 string
	Words                                 []string
	Messages, States, Faults, Cuts, Lines [][]int
}

// The page of a run with a partition agrees with the world's counts, and tracing does not change the run.
func TestTracePageShowsTheRun(t *testing.T) {
	v := fullVariant(1)
	for newSimulation(v.seed, nil).settings.nodes < 5 || !slices.ContainsFunc(v.plan, func(f sim.Fault) bool { return f.Kind == sim.Split }) {
		v = fullVariant(v.seed + 1)
	}
	untraced, s := v.newSimulation(), v.newSimulation()
	require.NoError(t, untraced.runGuarded())
	s.record()
	require.NoError(t, s.runGuarded())
	require.Equal(t, untraced.world.Digest(), s.world.Digest())
	require.Equal(t, untraced.world.Events(), s.world.Events())
	require.Equal(t, untraced.world.Counts(), s.world.Counts())

	name := filepath.Join(t.TempDir(), "run.html")
	s.writePage(t, name, v, nil)
	page, err := os.ReadFile(name)
	require.NoError(t, err)
	_, data, _ := strings.Cut(string(page), `<script type="application/json" id="run">`)
	data, _, _ = strings.Cut(data, "</script>")
	var traced tracedPage
	require.NoError(t, json.Unmarshal([]byte(data), &traced))
	require.Equal(t, fmt.Sprint("seed ", v.seed), traced.Title)

	counts, got := s.world.Counts(), map[string]int{}
	for _, m := range traced.Messages {
		got[[]string{"under way", "arrived", "messages lost", "messages cut off", "with its stream"}[m[4]]]++
		if m[5]&4 > 0 {
			got["messages doubled"]++
		}
		got[traced.Words[m[6]]]++
	}
	for _, l := range traced.Lines {
		got[traced.Words[l[3]]]++
	}
	for _, kind := range []string{"messages lost", "messages cut off", "messages doubled", "become leader", "start election", "grant vote"} {
		require.Equal(t, counts[kind], got[kind], kind)
	}
	for _, kind := range []string{"arrived", "messages cut off", "heartbeat", "append", "vote", "become leader"} {
		require.Positive(t, got[kind], kind)
	}
	require.Equal(t, counts["crashes"], got["crash"])
	require.Equal(t, counts["starts"], got["start"])
	planned := 0
	for _, f := range traced.Faults {
		planned += int(min(1, f[0])) // the faults that keep a minority away have no number
	}
	require.Equal(t, len(v.plan), planned)
	require.NotEmpty(t, traced.Cuts)

	leads := map[string]bool{}
	for _, state := range traced.States {
		if traced.Words[state[3]] == "leader" {
			leads[fmt.Sprint(state[1], state[4])] = true
		}
	}
	require.NotEmpty(t, leads)
	require.LessOrEqual(t, len(leads), counts["become leader"], "each leader on the page was elected")
}
