package simulation

import (
	"bytes"
	"errors"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wire"
)

// node is a machine with a disk and a clock, and the process that may run on it.
type node struct {
	*simulation
	number int
	id     proto.NodeID
	location
	clock *sim.Clock
	disk  *vfs.Memory
	salts *rand.Rand

	snapshots int // entries between two snapshots
	trailing  int // entries that it keeps behind a snapshot

	memberState
	repairState
	dependencyFaults
	kept []byte // by a state machine that keeps its own state

	frozen    bool
	hung      bool    // the disk hangs
	inWrite   func()  // a fault that waits for the next write, or nil
	slowDisk  float64 // 0: as usual
	slowApply float64

	// The process; replica is nil if none runs, and driver also while it is between two disks.
	process           int // counts the starts of a process
	epoch             int // counts the starts on a disk
	replica           *replica.Replica
	driver            *core.Probe
	storage           *store.DiskStorage
	machine           *stateMachine
	saving            *proto.SaveBatch
	hungWrite         func()          // the write that waits for a hung disk
	task              *core.ApplyTask // that the applier has not begun
	restores          int             // how many such tasks have restored a snapshot
	jobs              []*replica.Job  // that have not begun
	durable           proto.HardState
	last              proto.Index // on disk
	awake             bool        // a turn is scheduled
	alarm             *sim.Event
	held              []sim.Held // a buffer for memoryUse
	lastDigest        cachedDigest
	turns             int
	peers             map[proto.NodeID]*peerStream
	chunk             proto.Entries // the entries that the judge read last
	snapshotCorrupted bool          // a snapshot of this machine was corrupted
	compacted         proto.Index   // the log was compacted up to here, by this process or the last
}

// peerStream is a node's append stream to another.
type peerStream struct {
	term   proto.Term
	to     *node
	stream *sim.Stream
}

// kill ends the process as a signal does, so the kernel keeps what was written.
func (n *node) kill() { n.crash(vfs.CrashKill, 0) }

// crash ends the process, and the machine too unless the mode is CrashKill. A write under way stops at a random
// point.
func (n *node) crash(mode vfs.CrashMode, seed uint64) {
	n.lastWriteUnknown = n.lastWriteUnknown || n.driver != nil && n.saving != nil
	if n.driver != nil && n.saving != nil && n.random.IntN(4) > 0 {
		n.disk.FailAfter(n.disk.Operations() + 2 + int(n.random.ExpFloat64())) // mostly before the sync
		_ = n.storage.Save(*n.saving)                                          // the process is gone before the result
		n.world.Count("writes cut short")
	} else if n.driver != nil {
		n.cutShort()
	}
	if n.driver != nil {
		n.world.Log(sim.Line{Kind: "crash", Node: n.number, Peer: -1, Text: mode.String()})
		n.world.Count("crashes")
	}
	if mode == vfs.CrashKill {
		n.reportGone("leaders that were seen to end")
	}
	if n.driver != nil && n.driver.IsReceiving() {
		n.world.Count("transfers interrupted")
	}
	if n.driver != nil && n.driver.Configuration().IsJoint() {
		n.world.Count("crashes in a joint phase")
	}
	n.keepState(mode != vfs.CrashKill)
	before := n.disk
	n.disk = before.CrashClone(mode, seed)
	if mode != vfs.CrashKill {
		n.countLoss(before)
	}
	if mode != vfs.CrashKill && !n.snapshotCorrupted && n.damage == nil && n.ticket == nil && n.random.IntN(2) == 0 {
		n.corruptSnapshot()
	}
	n.end()
}

// countLoss counts what a power cut did to the disk, by comparing it with the disk before.
func (n *node) countLoss(before *vfs.Memory) {
	is := func(mode vfs.CrashMode) bool {
		return maps.EqualFunc(n.disk.Files(), before.CrashClone(mode, 0).Files(), bytes.Equal)
	}
	switch lost, kept := is(vfs.CrashLose), is(vfs.CrashKeep); {
	case !lost && !kept:
		n.world.Count("writes torn")
	case !kept:
		n.world.Count("writes lost")
	}
}

// heal ends what faults did to the machine.
func (n *node) heal() {
	n.slowDisk, n.slowApply, n.inWrite, n.refusal = 0, 0, nil, nil
	n.clock.SetRate(1)
	n.clock.Hold(false)
	n.disk.Inject(nil)
	n.freeze(false)
	n.hang(false)
	n.listeners[n.address] = n
	if n.twin != nil {
		other := n.twin.nodes[n.number]
		other.listeners[other.address] = other
	}
}

func (n *node) freeze(frozen bool) {
	if n.frozen = frozen; !frozen {
		n.wake()
	}
	n.traceState()
}

func (n *node) hang(hung bool) {
	n.hung = hung
	if hungWrite := n.hungWrite; !hung && hungWrite != nil {
		n.hungWrite = nil
		hungWrite()
	}
}

// isInEpoch reports whether the process still serves the disk of that start.
func (n *node) isInEpoch(epoch int) bool { return n.epoch == epoch && n.driver != nil }

// takeSnapshot asks the process for a snapshot, if one runs.
func (n *node) takeSnapshot(done func(proto.Index, error)) {
	if n.replica != nil {
		n.replica.TakeSnapshot(done)
	}
}

// askResolve asks the process whether an entry is committed, if one runs.
func (n *node) askResolve(id proto.EntryID, done func(proto.Index, error)) {
	if n.replica != nil {
		n.replica.Resolve(id, done)
	}
}

// wake schedules a turn a moment later, so that the turn also handles what arrives meanwhile.
func (n *node) wake() {
	if n.replica == nil || n.frozen || n.awake {
		return
	}
	n.awake = true
	n.laterInProcess(n.upTo(200*time.Microsecond), func() {
		n.awake = false
		n.serve()
	})
}

// serve is a turn of the event loop.
func (n *node) serve() {
	if n.frozen {
		return // freeze(false) wakes it
	}
	var alarm time.Duration
	var err error
	if n.driver == nil {
		alarm, err = n.replica.Turn()
	} else {
		alarm, err = n.turnOnDisk()
	}
	if err != nil {
		n.fail(err)
	}
	if n.replica == nil || n.disturbSteps() {
		return
	}
	if n.alarm == nil {
		n.alarm = n.world.After(0, n.wake)
	}
	n.alarm.Reset(n.clock.Until(min(alarm, n.clock.Now()+time.Hour)))
}

// turnOnDisk makes a turn, and passes its result to the judge.
func (n *node) turnOnDisk() (time.Duration, error) {
	compared := n.driver.Comparison()
	alarm, err := n.replica.Turn()
	n.checkComparison(compared)
	if n.turns++; n.turns%50 == 0 { // it reads the whole log
		n.driver.CheckInvariants()
	}
	n.driver.CheckWaiting()
	if err == nil && n.foundsAgain() {
		n.world.Count("clusters that were founded twice")
		n.members.foundedTwice = true
	}
	if err == nil && !n.members.foundedTwice {
		n.observe()
		n.traceState()
	}
	return alarm, err
}

func (n *node) numberOf(id proto.NodeID) int {
	if id == "" {
		return -1
	}
	return int(id[0] - 'a')
}

func (n *node) written() {
	batch := *n.saving
	n.saving = nil
	if n.lies != nil && n.lies(n) {
		batch = proto.SaveBatch{}
	}
	if err := n.storage.Save(batch); err != nil {
		n.replica.Saved(err)
		return
	}
	if batch.HardState != nil {
		n.durable = *batch.HardState
	}
	if first := batch.Entries.First(); first > 0 && first <= n.last {
		n.world.Count("suffixes truncated")
	}
	n.recordDisk()
	if n.isLeftAlone(batch) {
		n.restartAlone()
	}
	n.replica.Saved(nil)
}

// recordDisk passes what the disk holds to the judge.
func (n *node) recordDisk() {
	last := n.storage.LastEntry()
	n.last = last.Index
	n.judge.Written(n.number, n.ballot(), sim.LogEnd{Index: uint64(last.Index), Term: uint64(last.Term)})
}

// ballot is the vote on the disk.
func (n *node) ballot() sim.Ballot {
	return sim.Ballot{Term: uint64(n.durable.Term), Vote: voteNumber(n.durable.VotedFor)}
}

// observe passes the node's state to the judge.
func (n *node) observe() {
	c := n.driver
	n.compacted = c.Compacted().Index
	n.recordMembers()
	n.judge.Observe(sim.Observation{
		Node: n.number, Epoch: n.epoch, Term: uint64(c.Term()), Vote: voteNumber(c.VotedFor()), Leads: c.Role() == proto.Leader,
		OnDisk: n.ballot(), Survived: uint64(n.replica.Probe().Survived()),
		Commit: uint64(c.Commit()), Applied: uint64(n.driver.Applied()), First: uint64(c.Compacted().Index + 1), Last: uint64(c.Last()),
		CompactedTerm: uint64(c.Compacted().Term),
		Held:          n.memoryUse(), Entry: n.entry,
		Members: n.known,
	})
	n.recordCommit()
}

// memoryUse lists what the node keeps in memory. A bound may be exceeded by one batch.
func (n *node) memoryUse() []sim.Held {
	batch := dequeueBytes / wire.EntrySize(len("1.1 get k0")) * replica.ProposalSize(len("1.1 get k0"))
	cached, most := n.driver.CachedBytes()
	held := append(n.held[:0], []sim.Held{
		{What: "commands in the queue", Bytes: n.replica.Probe().PendingBytes(), Most: n.settings.pending},
		{What: "commands that are not applied", Bytes: n.driver.UnfinishedBytes(),
			Most: n.settings.unapplied + min(max(batch, n.settings.largestProposal()), n.settings.pending)},
		{What: "entries that are on its disk", Bytes: cached, Most: most},
		{What: "configurations that are over", Bytes: n.driver.OutdatedConfigurations(), Most: 100},
		{What: "replies in sessions", Bytes: int(n.replica.Probe().Sessions().ReplyBytes()), Most: n.settings.sessionBytes},
		{What: "entries under way", Bytes: n.driver.MostInflightBytes(),
			Most: inflightBytes + max(n.settings.batchBytes, n.settings.largestProposal(), n.members.largest)},
	}...)
	n.held = held
	return held
}

// voteNumber encodes a vote for the judge.
func voteNumber(votedFor proto.NodeID) (mark uint64) {
	for _, b := range []byte(votedFor) {
		mark = mark<<8 | uint64(b)
	}
	return mark
}

// cachedDigest is the digest of the entry that the judge asked for last.
type cachedDigest struct {
	id     proto.EntryID
	epoch  int
	digest uint64
}

// entry returns the term and a digest of an entry, from memory or disk.
func (n *node) entry(index uint64) (term, digest uint64) {
	i, log := proto.Index(index), n.driver
	t := log.TermAt(i)
	if n.lastDigest.id == (proto.EntryID{Index: i, Term: t}) && n.lastDigest.epoch == n.epoch { // the judge asks for the last entry in each turn
		return uint64(t), n.lastDigest.digest
	}
	defer func() { n.lastDigest = cachedDigest{proto.EntryID{Index: i, Term: t}, n.epoch, digest} }()
	var e proto.Entries
	if i >= log.CachedFrom() {
		e = log.Cached(i)
	} else {
		if first := n.chunk.First(); first == 0 || i < first || i > proto.LastIndex(n.chunk) || n.chunkTerm(i) != t {
			var err error
			if n.chunk, err = n.readUncorrupted(i, log.CachedFrom()-1); err != nil {
				n.judge.Failf("reading back", "node %s cannot read entry %d: %v", n.id, i, err)
				return uint64(t), 0
			}
		}
		e = proto.EntriesFrom(n.chunk, i, 1)
	}
	for one := range e.All() {
		h := fnv.New64a()
		h.Write([]byte{byte(one.Kind)})
		h.Write(one.Data)
		return uint64(one.Term), h.Sum64()
	}
	return uint64(t), 0
}

func (n *node) chunkTerm(i proto.Index) proto.Term { return proto.TermAt(n.chunk, i) }

// checkRequest checks what a request promises against the disk. A candidate or leader has voted for itself. A
// pre-vote and a forwarded call promise nothing.
func (n *node) checkRequest(r core.Request) {
	lastLogIndex := uint64(0)
	switch m := r.Message.(type) {
	case *proto.VoteRequest:
		if m.PreVote {
			return
		}
		lastLogIndex = uint64(m.LastLogIndex)
	case *proto.InstallSnapshot:
		n.checkChunk(m)
	case *proto.ForwardRequest:
		return
	}
	n.judge.CheckDurable(n.number, "a request", uint64(r.Term), uint64(n.durable.Term), lastLogIndex, uint64(n.last))
	if n.durable.VotedFor != n.id {
		n.judge.Failf("nothing is promised before it is durable",
			"%s sends a request in term %d and its disk says that it voted for %q", n.id, r.Term, n.durable.VotedFor)
	}
}

// checkAnswer checks what an answer promises against the disk.
func (n *node) checkAnswer(to proto.NodeID, response proto.PeerResponse) {
	switch m := response.(type) {
	case *proto.VoteResponse:
		n.judge.CheckDurable(n.number, "a vote", uint64(m.Term), uint64(n.durable.Term), 0, 0)
		if m.VoteGranted && !m.PreVote && n.durable.VotedFor != to {
			n.judge.Failf("nothing is promised before it is durable",
				"%s votes for %s in term %d and its disk says %q", n.id, to, m.Term, n.durable.VotedFor)
		}
	case *proto.TimeoutNowResponse:
		n.judge.CheckDurable(n.number, "a successor's answer", uint64(m.Term), uint64(n.durable.Term), 0, 0)
	case *proto.HeartbeatResponse:
		n.judge.CheckDurable(n.number, "a heartbeat's answer", uint64(m.Term), uint64(n.durable.Term), 0, 0)
	case *proto.SnapshotResponse:
		n.judge.CheckDurable(n.number, "a snapshot's acknowledgement", uint64(m.Term), uint64(n.durable.Term), uint64(m.Match), uint64(n.last))
	case *proto.AppendResponse:
		n.judge.CheckDurable(n.number, "an acknowledgement", uint64(m.Term), uint64(n.durable.Term), uint64(m.Match), uint64(n.last))
	}
}

var errTimeout = errors.New("no answer in time")

// stateMachine is the state machine of a process.
type stateMachine struct {
	node   *node
	store  *sim.Store
	n      int
	index  proto.Index // of the last command
	recent []string    // commands
	wrong  bool        // see [injector.Diverge]
}

func (m *stateMachine) ApplyBatch(commands []replica.Command, results []replica.ApplyResult) {
	for i, c := range commands {
		command := string(c.Data)
		if err := m.node.oracle.Apply(m.node.number, m.n, sim.Applied{Index: uint64(c.Index), Command: command}); err != nil {
			m.node.judge.Failf("the clients' view", "%v", err)
		}
		m.n++
		m.index = c.Index
		results[i].Response = []byte(m.store.Apply(command))
		if m.recent = append(m.recent, command); len(m.recent) > 200 {
			m.recent = m.latest(100)
		}
	}
}

// AppliedIndex and Sync are used only in runs whose machines keep their own state, as a database does.
func (m *stateMachine) AppliedIndex() (proto.Index, error) { return m.index, nil }

// Sync makes durable what was applied.
func (m *stateMachine) Sync() (proto.Index, error) {
	m.node.world.Count("state machines synced")
	var err error
	m.node.kept, err = m.Snapshot()
	return m.index, err
}

// resume returns the functions that the machine has in this run. A durable machine continues with its saved state.
func (m *stateMachine) resume() replica.MachineFuncs {
	funcs := m.withFaults(m.Funcs())
	if !m.node.settings.durable {
		funcs.AppliedIndex, funcs.Sync = nil, nil
	} else if kept := m.node.kept; kept != nil {
		if err := m.Restore(kept); err != nil {
			panic(err)
		}
		m.node.world.Count("state machines resumed")
	}
	return funcs
}

// keepState saves the state of a durable machine whose process ends. A power cut may lose what was not synced.
func (n *node) keepState(powerCut bool) {
	if n.replica == nil || !n.settings.durable || powerCut && n.random.IntN(2) == 0 {
		return
	}
	var err error
	if n.kept, err = n.machine.Snapshot(); err != nil {
		panic(err)
	}
}

// sessionTable is the encoding of the sessions in a snapshot.
type sessionTable struct {
	Latest, MaxBytes uint64
	Sessions         []struct {
		ID       proto.Index
		Acked    uint64
		Executed []struct {
			Sequence, Index, Term, Kind uint64
			Reply                       []byte
		}
	}
}

// withoutReplies returns the part of a session table on which all members agree. A durable machine does not apply
// commands again, so it loses their replies.
func withoutReplies(table []byte) []byte {
	if len(table) == 0 {
		return nil
	}
	var content sessionTable
	err := msgpack.Unmarshal(table, &content)
	for _, s := range content.Sessions {
		for i := range s.Executed {
			s.Executed[i].Kind, s.Executed[i].Reply = 0, nil
		}
	}
	var data bytes.Buffer
	encoder := msgpack.NewEncoder(&data)
	encoder.UseArrayEncodedStructs(true)
	if err = errors.Join(err, encoder.Encode(&content)); err != nil {
		panic(err)
	}
	return data.Bytes()
}

// latest returns the last count commands, preceded by the earlier fresh commands, which awaitConvergence looks
// for.
func (m *stateMachine) latest(count int) []string {
	first := max(0, len(m.recent)-count)
	fresh := slices.DeleteFunc(slices.Clone(m.recent[:first]), func(command string) bool { return !strings.HasPrefix(command, "fresh") })
	return append(fresh, m.recent[first:]...)
}
