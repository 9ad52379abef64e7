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
	simSeed      = flag.Uint64("sim.seed", 0, "simulate the life of this seed alone, and tell it")
	simSeeds     = flag.Int("sim.seeds", 0, "how many lives to simulate; 0: 150, or 100 where time is short")
	simFirst     = flag.Int("sim.first", 1, "the seed of the first one")
	simTrace     = flag.String("sim.trace", "", "the `file` for a page that shows the life of -sim.seed")
	simHistories = flag.String("sim.histories", "", "the `directory` for what the clients of each life saw")
)

// TestSimulation runs whole clusters through lives full of faults. One that fails
// is seen again, as a story and as a page for a browser, with
//
//	go test -run 'TestSimulation$' -v . -sim.seed=N -sim.trace=EntryRun.html
func TestSimulation(t *testing.T) {
	if *simSeed > 0 {
		v, err := pick(*simSeed, *simFaults, *simUntil, *simClients)
		require.NoError(t, err)
		tellLife(t, v)
		return
	}
	require.True(t, *simTrace == "" && *simFaults == "all" && *simUntil == 0 && *simClients == 0, "which life is it about? -sim.seed says that")
	lives := 150
	switch {
	case *simSeeds > 0:
		lives = *simSeeds
	case testenv.Brief():
		lives = 100
	}
	total := &tally{counts: map[string]int{}, lives: map[string]int{}}
	began := time.Now()
	var workers sync.WaitGroup
	for first := range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed := *simFirst + first; seed < *simFirst+lives; seed += runtime.GOMAXPROCS(0) {
				simulate(t, uint64(seed), total)
			}
		})
	}
	workers.Wait()
	took := time.Since(began)
	t.Logf("%d lives in %v: %v of virtual time, %d events, %d commands acknowledged", lives, took, total.virtual, total.events, total.acknowledged)
	for _, kind := range proto.SortedKeys(total.counts) {
		t.Logf("%8d %s, in %d lives", total.counts[kind], kind, total.lives[kind])
	}
	if lives >= 100 {
		for _, kind := range simulated {
			require.Positive(t, total.counts[kind], "no life had %q", kind)
		}
		if lives >= 1000 {
			for _, kind := range simulatedRarely {
				require.Positive(t, total.counts[kind], "no life had %q", kind)
			}
		}
		for kind := range sim.FaultKinds {
			require.Positive(t, total.counts[kind.String()], "no life had the fault %v", kind)
		}
	}
}

// simulated is what a hundred lives must have had: a simulation that never gets
// there proves nothing.
var simulated = []string{
	"become leader", "become follower", "ask for pre-votes", "start election", "grant vote", "refuse vote",
	"give up on leader", "leaders that were seen to end", "living leaders that were taken for gone",
	"replace entries", "reject entries", "probe follower", "step down",
	"crashes", "starts", "power cut, lose", "power cut, keep", "power cut, tear", "power cut, scatter", "writes cut short", "writes lost",
	"suffixes truncated", "reads for followers", "nodes that stopped by themselves", "nodes that were stopped", "writes that hung", "wait for a leader again",
	"messages cut off", "messages lost", "messages doubled", "streams broken",
	"operations done", "operations refused", "operations unknown", "operations tried again", "nodes kept away",
	"snapshots taken", "snapshots on demand", "snapshots restored", "send snapshot", "snapshot arrived", "install snapshot",
	"chunks stored", "snapshots damaged", "snapshots fallen back from",
	"enter configuration", "join cluster", "changes made", "changes refused", "changes of unknown outcome",
	"learners added", "voters added", "learners promoted", "voters demoted", "members taken out", "leaders taken out",
	"joint changes", "members that were all replaced", "removed nodes that ended", "crashes in a joint phase", "snapshots in a joint phase",
	"hand over leadership", "leadership handed over", "leadership not handed over", "keep leadership", "disks lost",
	"reads, linearizable", "reads, confirmed", "reads, local", "reads of what was written", "reads of bounded staleness",
	"reads on learners", "reads on followers", "reads on leaders", "reads by a lease", "reads refused", "reads given up",
	"commands forwarded", "forwarded commands done",
	"sessions opened", "sessions closed", "sessions expired", "commands in sessions done", "commands in sessions unknown", "commands in sessions refused",
	"retries in sessions", "retries found executed", "late copies of commands in sessions", "replies dropped",
	"founding members that came back with an empty disk", "clusters that moved", "members that moved", "members that compact at different times",
	"state machines synced", "state machines that went on", "recoveries", "outcomes found committed", "outcomes found lost",
	"logs that rotted", "snapshots that rotted", "scrubs that found nothing", "scrubs that found damage", "damage found at a start",
	"disks set aside", "state machines that outlived their log", "storage repaired", "backups checked",
	"backups restored", "comparisons that agreed", "states that diverged", "diverged members named", "diverged members that all had to name",
	"turns in which a snapshot was withheld",
	"waits for room", "waits for room given up", "commands given up in the queue", "errors of state machines returned", "commands applied singly",
	"reads without a turn", "reads that shared a group", "statuses checked", "calls on stopped nodes",
	"resolutions checked", "resolutions given up", "resolutions that came too late",
	"found cluster", "members ensured", "new disks at new addresses", "nodes that were added before they ran", "copies checked",
	"requests that Admit granted", "requests that Admit refused", "slow answers of Admit or of a check of the files", "nodes that left their disk with consent",
}

// simulatedRarely is what a thousand lives must have had.
var simulatedRarely = []string{
	"writes torn", "transfers interrupted", "transfers resumed", "snapshots cut short", "snapshots that could not be taken", "no snapshot taken",
	"members without their disk taken out", "ids that came back with an empty disk", "removed nodes that were taken in again", "newcomers that could not follow",
	"members that were told of their other disk", "members with a name of their own", "changes that left one voter, which restarted at once",
	"acknowledged commands that were lost", "addresses that led to another cluster",
	"backups restored again", "backups restored after a recovery", "entries of another history found lost", "sessions of another history expired",
	"moves of damaged files cut short", "durable states ahead of a new log", "rot that compaction removed",
	"large commands done", "transactions that failed", "restores that failed", "captures that failed", "false starts refused",
	"cannot restore snapshot", "cannot send snapshot", "cannot store snapshot", "entries that a stream had no room for",
	"founders that lost their disks and met a survivor", "removed founders that came back with their old Peers", "remove dead member",
}

// tally adds up what many lives had.
type tally struct {
	mu                   sync.Mutex
	counts               map[string]int // of what happened
	lives                map[string]int // in which it happened
	virtual              time.Duration
	events, acknowledged int
	failed               int
}

// worthReducing reports whether a smaller life is to be looked for in place of one
// that failed: of a few only, since it takes a while.
func (c *tally) worthReducing() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed++
	return c.failed <= 2
}

func (c *tally) add(s *simulation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for kind, n := range s.world.Counts() {
		c.counts[kind] += n
		c.lives[kind]++
	}
	c.virtual += s.world.Now()
	c.events += s.world.Events()
	c.acknowledged += s.oracle.Acknowledged()
}

func simulate(t *testing.T, seed uint64, total *tally) {
	s := newSimulation(seed, nil)
	if err := s.live(); err != nil {
		f := failureOf(drawn(seed), s, err)
		t.Error(f.explain())
		if total.worthReducing() {
			t.Error(f.explainSmaller(f.reduce(func(*simulation) {})))
		}
	}
	total.add(s)
	if *simHistories == "" || s.world.Counts()["acknowledged commands that were lost"] > 0 {
		return // what a recovery has lost is linearizable to nobody
	}
	file, err := os.Create(filepath.Join(*simHistories, fmt.Sprintf("%d.jsonl", seed)))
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

// tellLife simulates one life and tells what happened in it.
func tellLife(t *testing.T, v variant) {
	s := v.begin()
	s.world.Tell = func(at time.Duration, line sim.Line) {
		t.Logf("%12v  %-2d %-2d %s: %s", at, line.Node, line.Peer, line.Kind, line.Text)
	}
	if *simTrace != "" {
		s.record()
	}
	err := s.live()
	t.Logf("settings %+v\n%s\nfaults, by number:\n%s", s.settings, s, s.plan)
	if *simTrace != "" {
		s.writePage(t, *simTrace, v, err)
	}
	require.NoError(t, err, "seed %d", v.seed)
}

// The same seed leads to the same life, and leaves the same nodes behind, up to a hundred
// times, whatever else the machine does.
func TestSimulationIsDeterministic(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	var want [10]string
	for seed := range want {
		want[seed] = endOfLife(t, uint64(seed+1))
	}
	for turn := range testenv.Size(2, 10) {
		runtime.GOMAXPROCS(1 + turn%4)
		var lives sync.WaitGroup
		for seed := range want {
			lives.Go(func() { assert.Equal(t, want[seed], endOfLife(t, uint64(seed+1)), "seed %d", seed+1) })
		}
		lives.Wait()
	}
}

// endOfLife tells one life from all others.
func endOfLife(t *testing.T, seed uint64) string {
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

// BenchmarkSimulation lives the lives of three nodes that are under load and have
// no faults.
func BenchmarkSimulation(b *testing.B) {
	var virtual time.Duration
	commands := 0
	for seed := uint64(1); b.Loop(); seed++ {
		s := newSimulation(seed, sim.Plan{})
		for ; s.settings.nodes != 3; seed++ {
			s = newSimulation(seed+1, sim.Plan{})
		}
		s.settings.clients, s.settings.thinks, s.settings.faulty = 6, 30*time.Millisecond, 10*time.Second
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

// A disk that says now and then that it has written, and has not, is found out
// soon: the judges are not asleep.
func TestSimulationFindsADiskThatLies(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		s := newSimulation(seed, nil)
		s.lies = func(n *simNode) bool { return n.random.IntN(50) == 0 }
		if s.run() != nil {
			return
		}
	}
	t.Fatal("20 lives with lying disks, and nobody noticed")
}

// What is left of a life that fails when all is taken away that it does not need
// for that.

var (
	simFaults  = flag.String("sim.faults", "all", "the `numbers` of the faults that the life of -sim.seed has, as 3,7,12; or all, or none")
	simUntil   = flag.Duration("sim.until", 0, "when its faults end; 0: as the seed says")
	simClients = flag.Int("sim.clients", 0, "how many clients it has; 0: as the seed says")
)

// variant is a life as its seed has drawn it, or with less in it.
type variant struct {
	seed    uint64
	plan    sim.Plan
	until   time.Duration // when the faults end
	clients int
}

// drawn returns the life of a seed with all that it has.
func drawn(seed uint64) variant {
	s := newSimulation(seed, nil)
	return variant{seed, s.plan, s.settings.faulty, s.settings.clients}
}

// pick returns a variant of the life of a seed, as the flags say it.
func pick(seed uint64, faults string, until time.Duration, clients int) (variant, error) {
	v := drawn(seed)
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
			return v, fmt.Errorf("-sim.faults=%s: %q is no number from 1 to %d", faults, word, len(all))
		}
		v.plan = append(v.plan, all[number-1])
	}
	return v, nil
}

// command is what shows the variant.
func (v variant) command() string {
	own := drawn(v.seed)
	words := []string{fmt.Sprintf("go test -run 'TestSimulation$' -v . -sim.seed=%d", v.seed)}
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

// begin returns the life, about to begin.
func (v variant) begin() *simulation {
	plan := sim.Plan{}
	for _, f := range v.plan {
		if f.At < v.until { // what comes later would hit a cluster that is to be well
			plan = append(plan, f)
		}
	}
	s := newSimulation(v.seed, plan)
	s.settings.faulty, s.settings.clients = v.until, v.clients
	return s
}

// live lives the life, and returns the promise that was broken even if that was
// found by a panic.
func (s *simulation) live() (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("no panic: %v\n%s", cause, debug.Stack())
		}
	}()
	return s.run()
}

// failure is a life that broke a promise.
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

// living lives a variant that prepare has changed, and returns how it failed.
func (v variant) living(prepare func(*simulation)) (f failure, failed bool) {
	s := v.begin()
	prepare(s)
	err := s.live()
	return failureOf(v, s, err), err != nil
}

// size is what there is to get smaller.
func (f failure) size() [3]int { return [3]int{len(f.plan), f.clients, f.events} }

// promise is the name of what was broken.
func (f failure) promise() string {
	name, _, _ := strings.Cut(f.err.Error(), ": ")
	return name
}

// Bounds of a reduction.
const (
	reduceTries = 200
	reduceTime  = 20 * time.Second
	reduceStep  = 50 * time.Millisecond // of the time when faults end
)

// explain tells what was broken and how one sees it.
func (f failure) explain() string {
	return fmt.Sprintf("seed %d: %v\nsee it with: %s", f.seed, f.err, f.command())
}

// explainSmaller tells the same of a smaller life that was found in so many tries.
func (f failure) explainSmaller(smallest failure, tries int) string {
	if smallest.size() == f.size() {
		return fmt.Sprintf("of %d lives with less in them none breaks it", tries)
	}
	what, _, _ := strings.Cut(smallest.err.Error(), "\n") // without the stack of a panic
	return fmt.Sprintf("of %d lives with less in them the smallest that breaks it too has %d of %d faults, %d of %d clients, %d events instead of %d:\n%v%s\nsee it with: %s",
		tries, len(smallest.plan), len(f.plan), smallest.clients, f.clients, smallest.events, f.events, smallest.plan, what, smallest.command())
}

// reduce looks for a smaller life that breaks the same promise, and not much later,
// and returns it with the number of lives that were tried. Fewer faults matter more
// than fewer events: a cluster that is hit less may do more. All lives are changed by
// prepare, as the one that failed was.
func (f failure) reduce(prepare func(*simulation)) (smallest failure, tries int) {
	smallest = f
	deadline := time.Now().Add(reduceTime)
	fails := func(v variant, events int) bool {
		if tries == reduceTries || time.Now().After(deadline) {
			return false
		}
		tries++
		got, failed := v.living(func(s *simulation) {
			prepare(s)
			s.world.After(2*f.at, func() { s.judge.Accuse("in time", "it breaks much later, if at all") })
		})
		if !failed || got.promise() != f.promise() || got.events > events {
			return false
		}
		smallest = got
		return true
	}
	for before := [3]int{}; before != smallest.size(); {
		before = smallest.size()
		v := smallest.variant
		sim.Least(0, v.clients, 1, func(clients int) bool { // first, since lives with fewer clients are tried faster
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

// Of a life with disks that lie, what is left is enough to break the same promise,
// is less than there was, and is what its command says.
func TestSimulationIsReduced(t *testing.T) {
	t.Parallel()
	lie := func(s *simulation) { s.lies = func(n *simNode) bool { return n.random.IntN(50) == 0 } }
	reduced := 0
	for seed := uint64(1); reduced < 5; seed++ {
		f, failed := drawn(seed).living(lie)
		if !failed || len(f.plan) == 0 { // a drill
			continue
		}
		reduced++
		smallest, tries := f.reduce(lie)
		require.LessOrEqual(t, tries, reduceTries)
		require.Equal(t, f.promise(), smallest.promise())
		require.NotEqual(t, f.size(), smallest.size())
		require.LessOrEqual(t, len(smallest.plan), len(f.plan))
		require.LessOrEqual(t, smallest.at, 2*f.at)
		again, err := pick(seed, smallest.faults(), smallest.until, smallest.clients)
		require.NoError(t, err)
		same, failed := again.living(lie)
		require.True(t, failed)
		require.Equal(t, smallest.err, same.err)
		require.Equal(t, smallest.events, same.events)
	}
}

// A promise that breaks once power was cut and a disk hung needs two faults, in a
// life that has many.
func TestSimulationIsReducedToWhatIsNeeded(t *testing.T) {
	needs := []sim.FaultKind{sim.PowerCut, sim.HungDisk}
	prepare := func(s *simulation) {
		s.world.Tell = func(time.Duration, sim.Line) {
			if counts := s.world.Counts(); counts[needs[0].String()] > 0 && counts[needs[1].String()] > 0 {
				s.judge.Accuse("a seeded promise", "both have happened")
			}
		}
	}
	v := drawn(1)
	early := func(kind sim.FaultKind) bool {
		return slices.ContainsFunc(v.plan, func(f sim.Fault) bool { return f.Kind == kind && f.At < 2*time.Second })
	}
	for len(v.plan) < 8 || !early(needs[0]) || !early(needs[1]) {
		v = drawn(v.seed + 1)
	}
	f, failed := v.living(prepare)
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

// A life to look at: what the recorder of a world is told about nodes and
// messages, and the page that comes of it.

// record has a life recorded that is about to begin.
func (s *simulation) record() {
	var names []string
	for _, n := range s.nodes {
		names = append(names, string(n.id))
	}
	s.trace = s.world.Record(s.network, names, labelOf)
}

// writePage writes the page of a life that was recorded.
func (s *simulation) writePage(t *testing.T, name string, v variant, verdict error) {
	file, err := os.Create(name)
	require.NoError(t, err)
	title := fmt.Sprintf("seed %d", v.seed)
	remarks := []string{v.command(), fmt.Sprintf("%+v", s.settings)}
	require.NoError(t, s.trace.WritePage(file, title, remarks, verdict))
	require.NoError(t, file.Close())
	t.Logf("%s shows %v", name, s.trace)
}

// show has the recorder see what has become of the node.
func (n *simNode) show() {
	if n.trace == nil {
		return
	}
	state := sim.State{Frozen: n.frozen, Role: "down", Vote: -1, Leader: -1}
	if n.driver != nil {
		c := n.driver
		state = sim.State{
			Up: true, Frozen: n.frozen, Role: c.Role().String(), Term: uint64(c.Term()), Vote: n.numberOf(c.VotedFor()), Leader: n.numberOf(c.Leader()),
			Last: uint64(c.Last()), Durable: uint64(n.last), Commit: uint64(c.Commit()), Applied: uint64(n.driver.Applied()),
		}
	}
	n.trace.Show(n.number, state)
}

// labelOf says in words what a message is.
func labelOf(message any) sim.Label {
	switch m := message.(type) {
	case *proto.VoteRequest:
		return sim.Label{Kind: voting(m.PreVote), Text: fmt.Sprintf("%s for term %d? my log ends with %d of term %d", voting(m.PreVote), m.Term, m.LastLogIndex, m.LastLogTerm)}
	case *proto.VoteResponse:
		label := sim.Label{Kind: voting(m.PreVote), Answer: true, Refused: !m.VoteGranted, Text: fmt.Sprintf("%s granted in term %d", voting(m.PreVote), m.Term)}
		if label.Refused {
			label.Text = fmt.Sprintf("%s refused in term %d: %s", voting(m.PreVote), m.Term, refusals[m.Refusal])
		}
		return label
	case *proto.Heartbeat:
		return sim.Label{Kind: "heartbeat", Text: fmt.Sprintf("heartbeat of term %d, commit %d", m.Term, m.Commit)}
	case *proto.HeartbeatResponse:
		return sim.Label{Kind: "heartbeat", Answer: true, Text: fmt.Sprintf("heard, term %d", m.Term)}
	case *proto.TimeoutNow:
		return sim.Label{Kind: "vote", Text: fmt.Sprintf("lead, after term %d", m.Term)}
	case *proto.TimeoutNowResponse:
		return sim.Label{Kind: "vote", Answer: true, Refused: !m.Started, Text: fmt.Sprintf("asked to lead: started is %v, term %d", m.Started, m.Term)}
	case *proto.AppendEntries:
		return sim.Label{Kind: "append", Text: fmt.Sprintf("append %s, after %d of term %d; term %d, commit %d", rangeOf(m.Entries), m.PrevLogIndex, m.PrevLogTerm, m.Term, m.LeaderCommit)}
	case *proto.AppendResponse:
		if !m.Success {
			return sim.Label{Kind: "append", Answer: true, Refused: true, Text: fmt.Sprintf("no: what follows %d does not fit here, up to %d it may; term %d", m.PrevLogIndex, m.ConflictIndex, m.Term)}
		}
		return sim.Label{Kind: "append", Answer: true, Text: fmt.Sprintf("have up to %d, term %d", m.Match, m.Term)}
	case *proto.InstallSnapshot:
		return sim.Label{Kind: "append", Text: fmt.Sprintf("snapshot of entry %d: bytes %d to %d of %d, term %d", m.LastIndex, m.Offset, m.Offset+uint64(len(m.Data)), m.Size, m.Term)}
	case *proto.SnapshotResponse:
		if m.Match > 0 {
			return sim.Label{Kind: "append", Answer: true, Text: fmt.Sprintf("have up to %d, term %d", m.Match, m.Term)}
		}
		return sim.Label{Kind: "append", Answer: true, Text: fmt.Sprintf("of the snapshot byte %d is next, term %d", m.Next, m.Term)}
	case *proto.ForwardRequest:
		if m.Kind == proto.ForwardPropose {
			return sim.Label{Kind: "append", Text: fmt.Sprintf("propose %q", m.Payload)}
		}
		questions := map[proto.ForwardKind]string{proto.ForwardReadIndex: "what is a read to see?", proto.ForwardChecksum: "what is your checksum?", proto.ForwardRepair: "may I give my disk up?", proto.ForwardJoin: "may I join?"}
		return sim.Label{Kind: "heartbeat", Text: cmp.Or(questions[m.Kind], "change the members")}
	case *proto.ForwardResponse:
		return sim.Label{Kind: "append", Answer: true, Refused: m.Code != proto.CodeOK, Text: fmt.Sprintf("of what was forwarded: entry %d, code %d %s", m.Index, m.Code, m.Message)}
	case error:
		return sim.Label{Kind: "error", Answer: true, Refused: true, Text: m.Error()}
	default:
		panic(fmt.Sprintf("no words for a %T", m))
	}
}

func voting(pre bool) string {
	if pre {
		return "pre-vote"
	}
	return "vote"
}

var refusals = map[proto.VoteRefusal]string{
	proto.RefusalNone: "no reason", proto.RefusalStaleTerm: "a later term here", proto.RefusalHasLeader: "there is a leader", proto.RefusalVoted: "voted for another",
	proto.RefusalLongerLog: "the log here is more up-to-date", proto.RefusalRestarted: "just restarted", proto.RefusalInstalling: "a snapshot is being installed",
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

// tracedPage is the part of a page's data that the tests look at. Rows are as
// internal/sim writes them.
type tracedPage struct {
	Title                                 string
	Words                                 []string
	Messages, States, Faults, Cuts, Lines [][]int
}

// A life with a partition comes onto the page as the world has counted it, and is
// the life that it would have been without a recorder.
func TestSimulationIsShown(t *testing.T) {
	v := drawn(1)
	for newSimulation(v.seed, nil).settings.nodes < 5 || !slices.ContainsFunc(v.plan, func(f sim.Fault) bool { return f.Kind == sim.Split }) {
		v = drawn(v.seed + 1)
	}
	unseen, s := v.begin(), v.begin()
	require.NoError(t, unseen.live())
	s.record()
	require.NoError(t, s.live())
	require.Equal(t, unseen.world.Digest(), s.world.Digest())
	require.Equal(t, unseen.world.Events(), s.world.Events())
	require.Equal(t, unseen.world.Counts(), s.world.Counts())

	name := filepath.Join(t.TempDir(), "run.html")
	s.writePage(t, name, v, nil)
	page, err := os.ReadFile(name)
	require.NoError(t, err)
	_, data, _ := strings.Cut(string(page), `<script type="application/json" id="life">`)
	data, _, _ = strings.Cut(data, "</script>")
	var life tracedPage
	require.NoError(t, json.Unmarshal([]byte(data), &life))
	require.Equal(t, fmt.Sprint("seed ", v.seed), life.Title)

	counts, got := s.world.Counts(), map[string]int{}
	for _, m := range life.Messages {
		got[[]string{"under way", "arrived", "messages lost", "messages cut off", "with its stream"}[m[4]]]++
		if m[5]&4 > 0 {
			got["messages doubled"]++
		}
		got[life.Words[m[6]]]++
	}
	for _, l := range life.Lines {
		got[life.Words[l[3]]]++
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
	for _, f := range life.Faults {
		planned += int(min(1, f[0])) // those that keep a minority away have no numbers
	}
	require.Equal(t, len(v.plan), planned)
	require.NotEmpty(t, life.Cuts)

	leads := map[string]bool{}
	for _, state := range life.States {
		if life.Words[state[3]] == "leader" {
			leads[fmt.Sprint(state[1], state[4])] = true
		}
	}
	require.NotEmpty(t, leads)
	require.LessOrEqual(t, len(leads), counts["become leader"], "each leads a term of its own")
}
