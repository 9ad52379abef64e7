package driver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/driver/rescue"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/inside"
)

// The times of every rig.
const (
	heartbeatInterval = 100 * time.Millisecond // HeartbeatInterval
	electionTimeout   = 500 * time.Millisecond // ElectionTimeout
)

// rig is a cluster of drivers without goroutines, sleeps or sockets. A message stays in flight until the test
// delivers, drops or repeats it. A write stays pending until the test finishes it. Time moves only when the test
// moves it. So the rig is deterministic.
//
// A member that was never started is a stub. Messages to it stay in flight for the test to read, and the test
// speaks for it, for example with ask and acknowledge.
//
// After each step of a node, the rig checks it against the history of the cluster: see inspect.
type rig struct {
	t                 *testing.T
	seed              uint64
	now               time.Duration
	ids               []proto.NodeID
	nodes             map[proto.NodeID]*rigNode
	inFlight          []*packet // in the order of sending
	blocked           map[link]bool
	held              map[link]bool
	tune              func(*core.Settings)                 // changes the settings of nodes started from now on
	tuneDriver        func(*Settings)                      // likewise
	watch             func(*rigNode, []core.Event, Work)   // sees every advance, if set
	sent              func(*packet)                        // sees every message that leaves, if set
	ended             func(proto.NodeID, string, *outcome) // sees the outcome of every command, if set
	maxUnappliedBytes int                                  // MaxUnappliedBytes
	cache             int                                  // LogCacheBytes of nodes started from now on
	snapshotEntries   int                                  // SnapshotEntries, likewise; 0: only on request
	trailingEntries   int                                  // TrailingEntries, likewise
	syncBytes         int64                                // how many bytes of a snapshot are received between two syncs, likewise; 0: all
	files             uint64                               // counts the snapshots that were written

	configuration proto.ConfigurationEntry // in snapshots that are made by hand; zero: the first one

	founding bool // the log does not name the founding members, as with a new cluster

	chunks map[proto.EntryID]proto.ReadResult // snapshots that were sent by hand

	fingerprint [16]byte

	configurations []proto.ConfigurationEntry // that were committed, in order

	leaders   map[proto.Term]proto.NodeID                  // G1
	entries   map[entryPosition]content                    // G2: the entry at each index and term, and the term before it
	committed []commitment                                 // G3, G4: by index from 1 on
	commands  []string                                     // G5: what state machines were given
	votes     map[proto.Term]map[proto.NodeID]proto.NodeID // granted votes that left, by voter
}

type link struct{ from, to proto.NodeID }

type entryPosition struct {
	index proto.Index
	term  proto.Term
}

// content is an entry without its place.
type content struct {
	before proto.Term // of the entry before
	kind   proto.EntryKind
	data   string
}

type commitment struct {
	term proto.Term // of the entry
	in   proto.Term // of the leader that committed it
}

// packet is a message under way: a request, or the answer to one.
type packet struct {
	link
	run     int // of the process that waits for the answer
	request proto.PeerRequest
	answer  proto.PeerResponse // nil: this is the request itself
	err     error
	lost    bool // the sender of the request learns that it got no answer
}

// rigNode is one member: its process, while driver is set, and what outlives it.
type rigNode struct {
	rig         *rig
	id          proto.NodeID
	joins       bool // it is no founding member
	incarnation uint64
	firstDisk   uint64 // its first incarnation
	run         int    // counts the processes
	started     bool
	storage     store.Storage
	disk        *vfs.Memory // below the storage, if that is in files
	driver      *Driver

	saving   *proto.SaveBatch // the write under way
	stalled  bool             // writes do not end by themselves
	task     *ApplyTask
	slow     bool // tasks of the state machine do not end by themselves
	machine  rigMachine
	sessions *session.Table

	reads        []core.LogRead // under way
	readsStalled bool           // reads do not end by themselves
	readErr      error          // what reads end with, those of the applier too

	snapshots snapshotWork

	frozen bool // the process is paused: it gets no events and no ticks

	addresses      map[proto.NodeID]proto.Candidates // of the others, as it has named them
	failure        error
	logLines       []core.LogLine
	lastInspection *inspection // at the last inspection
	used           proto.Term  // the highest term in a message that left (G6)
}

// The rig starts drivers and runs the applier with the code of package replica. That imports this
// package, so an external test sets these functions.
var (
	RigStartDriver func(context.Context, *core.Core, *store.Snapshots, Settings) (*Driver, error)
	RigRunTask     func(RigMachine, *session.Table, store.Storage, *ApplyTask) ([]core.Event, error)
)

// RigMachine is a state machine without extensions.
type RigMachine interface {
	Apply([]byte) ([]byte, error)
	Snapshot() ([]byte, error)
	Restore([]byte) error
}

// rigMachine records the commands that it is given.
type rigMachine struct {
	commands []string
	restored int // so many of them came with a snapshot
	restores int // snapshots
}

func (m *rigMachine) Snapshot() ([]byte, error) { return rigState(m.commands), nil }

func (m *rigMachine) Restore(state []byte) error {
	m.commands = nil
	for line := range strings.Lines(string(state)) {
		m.commands = append(m.commands, strings.TrimSuffix(line, "\n"))
	}
	m.restored = len(m.commands)
	m.restores++
	return nil
}

func (m *rigMachine) Apply(command []byte) ([]byte, error) {
	m.commands = append(m.commands, string(command))
	return append([]byte("did "), command...), nil
}

// newRig returns a cluster of the members named, in one letter each, none of
// them started.
func newRig(t *testing.T, names string) *rig {
	r := &rig{
		t: t, seed: 1, nodes: map[proto.NodeID]*rigNode{}, blocked: map[link]bool{}, held: map[link]bool{},
		leaders: map[proto.Term]proto.NodeID{}, entries: map[entryPosition]content{}, votes: map[proto.Term]map[proto.NodeID]proto.NodeID{},
		maxUnappliedBytes: 64 << 20, cache: 32 << 20, trailingEntries: 1, chunks: map[proto.EntryID]proto.ReadResult{},
	}
	for i, name := range strings.Fields(names) {
		id := proto.NodeID(name)
		r.ids = append(r.ids, id)
		r.nodes[id] = &rigNode{rig: r, id: id, incarnation: 0xa0 + uint64(i), firstDisk: 0xa0 + uint64(i), storage: r.newStorage()}
	}
	r.fingerprint = r.firstBatch(r.ids[0]).HardState.Fingerprint
	return r
}

// newCluster returns a cluster of which every member was started for the first time.
func newCluster(t *testing.T, names string) *rig { return newTunedCluster(t, names, nil) }

// newTunedCluster is newCluster with other settings.
func newTunedCluster(t *testing.T, names string, tune func(*core.Settings)) *rig {
	r := newRig(t, names)
	r.tune = tune
	r.startAll()
	return r
}

func (r *rig) startAll() {
	for _, id := range r.ids {
		r.start(id)
	}
}

// newFounding is newCluster where the log does not name the founding members yet.
func newFounding(t *testing.T, names string) *rig {
	r := newRig(t, names)
	r.founding = true
	r.startAll()
	return r
}

func (r *rig) node(id proto.NodeID) *rigNode { return r.nodes[id] }

func (r *rig) core(id proto.NodeID) *core.Core { return r.nodes[id].driver.core }

func (r *rig) driver(id proto.NodeID) *Driver { return r.nodes[id].driver }

func rigAddress(id proto.NodeID) string { return string(id) + ".example:1" }

// founders returns Config.Peers of the founding members.
func (r *rig) founders() map[proto.NodeID]string {
	peers := map[proto.NodeID]string{}
	for _, id := range r.ids {
		if !r.nodes[id].joins {
			peers[id] = rigAddress(id)
		}
	}
	return peers
}

func (r *rig) firstBatch(id proto.NodeID) proto.SaveBatch {
	if n := r.nodes[id]; n.joins {
		return proto.SaveBatch{HardState: &proto.HardState{ID: id, Incarnation: n.incarnation, Joined: true}}
	}
	batch := core.Bootstrap(id, "", 0, r.founders(), r.nodes[id].incarnation)
	if !r.founding {
		nameFounders(&batch, func(id proto.NodeID) uint64 { return r.nodes[id].firstDisk })
	}
	return batch
}

// start starts a node for the first time.
func (r *rig) start(id proto.NodeID) {
	r.nodes[id].open()
	require.NoError(r.t, r.nodes[id].storage.Save(r.firstBatch(id)))
	if r.nodes[id].disk != nil {
		r.crash(id) // so that boot can open the disk
	}
	r.nodes[id].boot(!r.nodes[id].joins && r.nodes[id].incarnation != r.nodes[id].firstDisk)
}

// nodeState is a state to start in. The log is given by the terms of its entries, the
// first of which is the first configuration's; entries of equal index and term
// are equal.
type nodeState struct {
	log       string
	term      proto.Term // 0: of the last entry
	vote      proto.NodeID
	commit    proto.Index
	compacted proto.Index // up to here the log is forgotten
	snapshot  proto.Index // what the snapshot covers; 0: what is forgotten
	cold      bool        // nothing of the log is in memory
	restarted bool
}

// startAt starts a member in an exact state.
func (r *rig) startAt(id proto.NodeID, s nodeState) {
	batch := r.firstBatch(id)
	batch.Entries = r.log(s.log)
	batch.Commit = s.commit
	batch.HardState.Term = max(s.term, proto.RunsOf(batch.Entries)[len(proto.RunsOf(batch.Entries))-1].Term)
	batch.HardState.VotedFor = s.vote
	n := r.nodes[id]
	n.open()
	require.NoError(r.t, n.storage.Save(batch))
	r.noteCommitted(proto.EntriesUpTo(batch.Entries, max(s.snapshot, s.compacted)))
	if covered := max(s.snapshot, s.compacted); covered > 0 {
		n.keepSnapshot(proto.EntriesUpTo(batch.Entries, covered))
	}
	if s.compacted > 0 {
		term := proto.TermStarts(loaded(n.storage).Terms).Term(s.compacted)
		require.NoError(r.t, n.storage.Save(proto.SaveBatch{Compacted: proto.EntryID{Index: s.compacted, Term: term}}))
	}
	if n.disk != nil {
		r.crash(id) // so that boot can open the disk
	}
	n.boot(s.restarted)
	if !s.cold {
		n.warm()
	}
}

// warm puts the whole log into memory, as if it had come from a leader.
func (n *rigNode) warm() {
	state := loaded(n.storage)
	cached := raftlog.New(proto.StorageState{Compacted: state.Compacted, Last: state.Compacted.Index})
	for _, run := range proto.RunsOf(storedEntries(n.storage)) {
		cached.AppendRun(run)
	}
	for !cached.IsSubmitted() {
		cached.NextWrite()
		cached.Written()
	}
	inside.Each(n.driver, func(log *raftlog.Log) { *log = cached })
}

// log returns a log of those terms, from index 1 on.
func (r *rig) log(terms string) proto.Entries { return proto.MakeEntries(r.logEntries(terms)...) }

func (r *rig) logEntries(terms string) []proto.LogEntry {
	var entries []proto.LogEntry
	for word := range strings.FieldsSeq(terms) {
		var term proto.Term
		_, err := fmt.Sscan(word, &term)
		require.NoError(r.t, err)
		entries = append(entries, proto.LogEntry{Term: term, Index: proto.Index(len(entries)) + 1, Kind: proto.EntryCommand})
	}
	for i := range entries {
		entries[i].Data = fmt.Appendf(nil, "%d@%d", entries[i].Index, entries[i].Term)
	}
	if len(entries) > 0 {
		for entry := range r.firstBatch(r.ids[0]).Entries.All() {
			entries[0] = entry
		}
	}
	return entries
}

// tail returns the entries from index first on of a log of those terms.
func (r *rig) tail(terms string, first proto.Index) proto.Entries {
	return proto.MakeEntries(r.logEntries(terms)[first-1:]...)
}

// entry returns one entry.
func entry(index proto.Index, term proto.Term) proto.Entries {
	return proto.MakeEntries(proto.LogEntry{Term: term, Index: index, Kind: proto.EntryCommand, Data: fmt.Appendf(nil, "%d@%d", index, term)})
}

// boot makes a process of what the storage holds.
func (n *rigNode) boot(restarted bool) {
	n.open()
	state, err := n.storage.Load()
	require.NoError(n.rig.t, err)
	settings := core.Settings{
		ID: n.id, Address: rigAddress(n.id),
		Fingerprint: state.HardState.Fingerprint, Incarnation: state.HardState.Incarnation,
		HeartbeatInterval: heartbeatInterval, ElectionTimeout: electionTimeout,
		MaxBatchBytes: 1 << 20, MaxInflightBytes: 16 << 20, MaxInflightMessages: 64,
		ChunkBytes: 256 << 10, Begins: proto.BeginningOf(n.joins, false),
	}
	if n.rig.tune != nil {
		n.rig.tune(&settings)
	}
	n.run++
	c, err := core.New(settings, state, n.rig.seed*1000+uint64(n.run), n.rig.now)
	require.NoError(n.rig.t, err)
	if !restarted { // its start is long ago
		endWait(c, n.rig.now)
		renewWait(c, n.rig.now)
	}
	require.GreaterOrEqual(n.rig.t, c.Term(), n.used, "G6: %s comes back in a term before one that it has used", n.id)
	store.SnapshotsOf(n).Options.SyncBytes = n.rig.syncBytes
	own := Settings{
		SkipsProbes: true, MaxApplyBytes: 4 << 20, MaxUnappliedBytes: n.rig.maxUnappliedBytes, LogCacheBytes: n.rig.cache,
		DiskStallLimit: 5 * electionTimeout, SnapshotRate: math.MaxInt,
		SnapshotEntries: n.rig.snapshotEntries, SnapshotBytes: 1 << 20, TrailingEntries: n.rig.trailingEntries,
	}
	if n.rig.tuneDriver != nil {
		n.rig.tuneDriver(&own)
	}
	n.driver, err = RigStartDriver(n.rig.t.Context(), c, store.SnapshotsOf(n), own)
	require.NoError(n.rig.t, err)
	n.started = true
	n.machine, n.task, n.saving, n.reads, n.failure, n.lastInspection = rigMachine{}, nil, nil, nil, nil, nil
	n.sessions = session.New()
	n.snapshots = snapshotWork{receiver: store.SnapshotReceiver{Store: store.SnapshotsOf(n)}, slow: n.snapshots.slow}
	n.advance(nil, nil)
}

// up reports whether a process of the node runs.
func (r *rig) up(id proto.NodeID) bool { return r.nodes[id].driver != nil }

// crash ends the process. A write under way is lost.
func (r *rig) crash(id proto.NodeID) {
	n := r.nodes[id]
	if n.disk != nil {
		n.disk = n.disk.CrashClone(vfs.CrashKill, 0)
	}
	r.forget(id)
}

// forget drops the state of a process.
func (r *rig) forget(id proto.NodeID) {
	n := r.nodes[id]
	n.driver, n.saving, n.task, n.reads, n.frozen = nil, nil, nil, nil, false
	n.snapshots = snapshotWork{slow: n.snapshots.slow}
}

// crashAfterWrite ends the process after the write under way is durable, and before the driver learns that.
func (r *rig) crashAfterWrite(id proto.NodeID) {
	n := r.nodes[id]
	if n.saving != nil {
		require.NoError(r.t, n.storage.Save(*n.saving))
	}
	r.crash(id)
}

func (r *rig) restart(id proto.NodeID) {
	if r.up(id) {
		r.crash(id)
	}
	n := r.nodes[id]
	n.stalled, n.slow, n.readsStalled, n.snapshots.slow = false, false, false, false
	n.boot(true)
}

// wipe ends the process and gives the node a new, empty disk.
func (r *rig) wipe(id proto.NodeID) {
	r.crash(id)
	n := r.nodes[id]
	n.storage, n.incarnation, n.used = r.newStorage(), n.incarnation+0x100, 0
}

// do passes events to a node and carries out its work, except what is left to the network, the disk and the state
// machine.
func (r *rig) do(id proto.NodeID, events ...core.Event) { r.nodes[id].advance(events, nil) }

func (n *rigNode) advance(events []core.Event, batches []*CommandBatch) {
	if n.driver == nil {
		return
	}
	var w Work
	n.driver.Advance(n.rig.now, events, batches, &w)
	store.SnapshotsOf(n).SetFingerprint(n.driver.core.Settings().Fingerprint) // it may have just been added to a cluster
	if n.rig.watch != nil {
		n.rig.watch(n, events, w)
	}
	n.logLines = append(n.logLines, w.LogLines...)
	if w.Peers != nil {
		n.addresses = maps.Clone(w.Peers)
	}
	if w.Save != nil {
		n.rig.must(n.saving == nil, "a write is handed out while one is under way")
		n.saving = w.Save
	}
	if w.Failure != nil {
		n.failure = w.Failure
		SendReplies(w.Replies)
		FailAll(w.Failed, endAtOnce)
		n.rig.crash(n.id)
		return
	}
	for _, request := range w.Requests {
		n.admitRequest(request)
		n.trackChunk(request)
		n.rig.put(&packet{link: link{n.id, request.To}, run: n.run, request: request.Message})
	}
	n.takeSnapshotWork(w)
	n.reads = append(n.reads, w.Reads...)
	SendReplies(w.Replies)
	if w.Apply != nil {
		n.rig.must(n.task == nil, "a task is handed out while one is under way")
		n.task = w.Apply
	}
	FailAll(w.Failed, endAtOnce)
	n.inspect()
}

// callerFunc is a caller that waits for a command.
type callerFunc func(proto.Result, error)

func (f callerFunc) Complete(result proto.Result, err error) { f(result, err) }

func endAtOnce(c Caller, err error) { c.Complete(proto.Result{}, err) }

// The disk, the state machine, and time.

// finishWrite ends the write under way and tells the node.
func (r *rig) finishWrite(id proto.NodeID) {
	n := r.nodes[id]
	if n.saving == nil {
		return
	}
	batch := *n.saving
	n.saving = nil
	err := n.storage.Save(batch)
	if n.lostPower() {
		return
	}
	r.must(err == nil, "the write of %s fails: %v", id, err)
	n.advance([]core.Event{core.SaveDone{}}, nil)
}

// stall keeps a disk from finishing writes, until resume.
func (r *rig) stall(id proto.NodeID) { r.nodes[id].stalled = true }

func (r *rig) resume(id proto.NodeID) {
	r.nodes[id].stalled = false
	r.drain()
}

// apply lets the state machine do what it was given.
func (r *rig) apply(id proto.NodeID) {
	n := r.nodes[id]
	if n.task == nil {
		return
	}
	task := n.task
	n.task = nil
	events, err := RigRunTask(&n.machine, n.sessions, n, task)
	if n.lostPower() {
		return
	}
	if err != nil {
		events = append(events, NodeFailed{err})
	}
	n.checkApplied()
	n.advance(events, nil)
}

// read ends the first read under way.
func (r *rig) read(id proto.NodeID) {
	n := r.nodes[id]
	if len(n.reads) == 0 {
		return
	}
	first := n.reads[0]
	n.reads = n.reads[1:]
	entries, err := n.Entries(first.First, first.Last, first.MaxBytes)
	var read core.Event = core.EntriesRead{LogRead: first, Entries: entries, Err: err}
	if errors.Is(err, proto.ErrCorrupt) {
		read = rescue.ReadDamaged{Read: read}
	}
	n.advance([]core.Event{read}, nil)
}

// A node of the rig is the Storage that its applier reads from.

func (n *rigNode) Snapshots() *store.SnapshotStore { return n.storage.Snapshots() }

func (n *rigNode) Load() (proto.StorageState, error) { return n.storage.Load() }

func (n *rigNode) Save(batch proto.SaveBatch) error { return n.storage.Save(batch) }

func (n *rigNode) Entries(first, last proto.Index, maxBytes int) (proto.Entries, error) {
	if n.readErr != nil {
		return proto.Entries{}, n.readErr
	}
	return n.storage.Entries(first, last, maxBytes)
}

// drain runs everything that takes no time, until nothing is left.
func (r *rig) drain() {
	for range 100_000 {
		if !r.runOne() {
			return
		}
	}
	require.Fail(r.t, "the cluster does not come to rest")
}

func (r *rig) runOne() bool {
	if r.workOne() {
		return true
	}
	for i, p := range r.inFlight {
		if r.deliverable(p) {
			r.inFlight = slices.Delete(r.inFlight, i, i+1)
			r.deliver(p)
			return true
		}
	}
	return false
}

// workOne does one piece of work of a node's disk or state machine, and reports whether there was any.
func (r *rig) workOne() bool {
	for _, id := range r.ids {
		n := r.nodes[id]
		switch {
		case n.driver == nil || n.frozen:
		case n.saving != nil && !n.stalled:
			r.finishWrite(id)
			return true
		case n.task != nil && !n.slow:
			r.apply(id)
			return true
		case len(n.reads) > 0 && !n.readsStalled:
			r.read(id)
			return true
		case !n.snapshots.slow && r.workOnSnapshots(id), r.expire(id):
			return true
		}
	}
	return false
}

// awake reports whether a process of the node runs and time reaches it.
func (r *rig) awake(id proto.NodeID) bool { return r.up(id) && !r.nodes[id].frozen }

// pass advances the clock, and runs everything that happens meanwhile.
func (r *rig) pass(d time.Duration) {
	end := r.now + d
	r.drain()
	for {
		next := end
		for _, id := range r.ids {
			if r.awake(id) {
				next = min(next, r.driver(id).Deadline(), r.nodes[id].chunkDeadline())
			}
		}
		r.now = max(r.now, next)
		for _, id := range r.ids {
			if r.awake(id) && r.driver(id).Deadline() <= r.now {
				r.do(id)
			}
		}
		r.drain()
		if r.now >= end {
			return
		}
	}
}

// passUntil advances the clock until a condition holds, for at most limit.
func (r *rig) passUntil(limit time.Duration, what string, holds func() bool) {
	for end := r.now + limit; !holds(); {
		require.Less(r.t, r.now, end, "within %v: %s\n%s", limit, what, r)
		r.pass(heartbeatInterval / 4)
	}
}

// endWait makes an election wait end now. The node's start, and so the quiet period after it, moves back as far.
func endWait(c *core.Core, now time.Duration) { c.StartClock(min(now-c.ElectionDeadline(), 0)) }

// renewWait begins a new election wait, as a pause of the process does. A sole voter has none.
func renewWait(c *core.Core, now time.Duration) {
	early := max(c.ElectionDeadline()-now, 0)
	c.StartClock(-early - 1) // a pause renews only a wait that is over, and none that an earlier pause has set
	c.Step(now, core.ProcessPaused{})
	c.StartClock(early)
	c.Finish(now) // drops the warning
}

// skip advances the clock at once, and lets no election wait end within an election timeout from then.
func (r *rig) skip(d time.Duration) {
	r.now += d
	for _, id := range r.ids {
		if r.up(id) && r.core(id).Role() != proto.Leader && r.core(id).ElectionDeadline() < r.now+electionTimeout {
			renewWait(r.core(id), r.now)
		}
	}
}

// timeOut ends a node's election wait, and the further one with which it may let others campaign first.
func (r *rig) timeOut(id proto.NodeID) {
	c, before := r.core(id), r.timesLogged(id, "let others campaign first")
	endWait(c, r.now)
	r.do(id)
	if r.timesLogged(id, "let others campaign first") > before {
		endWait(c, r.now)
		r.do(id)
	}
}

// elect makes a node campaign after the quiet period of all others, and requires that it wins.
func (r *rig) elect(id proto.NodeID) {
	r.skip(electionTimeout)
	r.timeOut(id)
	r.drain()
	require.Equal(r.t, proto.Leader, r.core(id).Role(), "%s", r)
}

// appoint makes a node lead with the votes of stubs.
func (r *rig) appoint(id proto.NodeID) {
	r.timeOut(id)
	c := r.core(id)
	if c.Role() == proto.PreCandidate {
		r.grant(id)
	}
	r.finishWrite(id)
	if c.Role() == proto.Candidate {
		r.grant(id)
	}
	require.Equal(r.t, proto.Leader, c.Role())
	for _, other := range r.ids {
		takeSent[*proto.VoteRequest](r, id, other)
	}
}

// grant answers the present (pre-)election of a node for all other members, as
// far as that takes it.
func (r *rig) grant(id proto.NodeID) {
	role := r.core(id).Role()
	for _, other := range r.ids {
		if other != id && r.core(id).Role() == role {
			r.grantFrom(id, other)
		}
	}
}

// grantFrom answers the present (pre-)election of a node for one other member.
func (r *rig) grantFrom(id, other proto.NodeID) {
	c := r.core(id)
	pre := c.Role() == proto.PreCandidate
	term := c.Term()
	if pre {
		term++
	}
	r.do(id, voteAnswered(other, term, pre, &proto.VoteResponse{Term: c.Term(), VoteGranted: true, PreVote: pre,
		Incarnation: r.nodes[other].incarnation}, nil))
}

// leader returns the one node that leads in the latest term, if there is one.
func (r *rig) leader() proto.NodeID {
	var best proto.NodeID
	for _, id := range r.ids {
		if r.up(id) && r.core(id).Role() == proto.Leader && (best == "" || r.core(id).Term() > r.core(best).Term()) {
			best = id
		}
	}
	return best
}

// The rig itself.

// reportLeaderEnded reports to a node that the process of its leader has ended, whether that is true or not.
func (r *rig) reportLeaderEnded(id proto.NodeID) { r.do(id, core.LeaderEnded{Term: r.core(id).Term()}) }

// newRandom returns a seeded source of randomness.
func newRandom(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0x7261)) }

// openRigStorage opens a storage whose files are the same whenever the same was
// done to them.
func openRigStorage(disk vfs.FS) (*store.DiskStorage, error) {
	salt := uint64(0)
	return store.OpenDiskStorage(disk, "a.raft", wal.Options{SegmentBytes: 64 << 10, Inline: true, Random: func() uint64 { salt++; return salt }})
}
