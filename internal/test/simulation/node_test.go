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

// simNode is a machine with a disk and a clock, and the process that may run on
// it.
type simNode struct {
	*simulation
	number int
	id     proto.NodeID
	simPlace
	clock *sim.Clock
	disk  *vfs.Memory
	salts *rand.Rand

	snapshots int // entries after which it takes one
	trailing  int // entries that it keeps behind one

	simMembership
	simRepair
	simHindrances
	kept []byte // by a state machine that keeps its own state

	frozen    bool
	hung      bool    // the disk is
	inWrite   func()  // what comes in the middle of the next write, if anything
	slowDisk  float64 // 0: as usual
	slowApply float64

	// The process; replica is nil if none runs, and driver also while it is between two disks.
	process   int
	life      int // counts the starts on a disk
	replica   *replica.Replica
	driver    *core.Probe
	storage   *store.DiskStorage
	machine   *simMachine
	saving    *proto.SaveBatch
	waiting   func()          // what waits for a disk that hangs
	task      *core.ApplyTask // that the applier has not begun
	restores  int             // how many such tasks have restored a snapshot
	jobs      []*replica.Job  // that have not begun
	durable   proto.HardState
	last      proto.Index // on disk
	awake     bool        // a turn is scheduled
	alarm     *sim.Event
	held      []sim.Held // room for what holds returns
	looked    simEntry
	turns     int
	peers     map[proto.NodeID]*simPeer
	chunk     proto.Entries // read last, to look at
	rotten    bool          // a snapshot of this machine was damaged
	compacted proto.Index   // up to there the log was forgotten, in this process or the last
}

// simPeer is a node's append stream to another.
type simPeer struct {
	term   proto.Term
	to     *simNode
	stream *sim.Stream
}

// kill ends the process as a signal does: the system keeps what was written.
func (n *simNode) kill() { n.crash(vfs.CrashKill, 0) }

// crash ends the process, and the machine too unless the mode is CrashKill. A
// write under way gets as far as it happens to.
func (n *simNode) crash(mode vfs.CrashMode, seed uint64) {
	n.unsure = n.unsure || n.driver != nil && n.saving != nil
	if n.driver != nil && n.saving != nil && n.random.IntN(4) > 0 {
		n.disk.FailAfter(n.disk.Operations() + 2 + int(n.random.ExpFloat64())) // mostly before the sync
		_ = n.storage.Save(*n.saving)                                          // nobody hears of it
		n.world.Count("writes cut short")
	} else if n.driver != nil {
		n.cutShort()
	}
	if n.driver != nil {
		n.world.Note(sim.Line{Kind: "crash", Node: n.number, Peer: -1, Text: mode.String()})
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
	if mode != vfs.CrashKill && !n.rotten && n.damage == nil && n.ticket == nil && n.random.IntN(2) == 0 {
		n.rot()
	}
	n.end()
}

// countLoss counts what a power cut has done to a disk that was as before.
func (n *simNode) countLoss(before *vfs.Memory) {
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
func (n *simNode) heal() {
	n.slowDisk, n.slowApply, n.inWrite, n.refusal = 0, 0, nil, nil
	n.clock.SetRate(1)
	n.clock.Hold(false)
	n.disk.Inject(nil)
	n.freeze(false)
	n.hang(false)
	n.places[n.address] = n
	if n.twin != nil {
		other := n.twin.nodes[n.number]
		other.places[other.address] = other
	}
}

func (n *simNode) freeze(frozen bool) {
	if n.frozen = frozen; !frozen {
		n.wake()
	}
	n.show()
}

func (n *simNode) hang(hung bool) {
	n.hung = hung
	if waiting := n.waiting; !hung && waiting != nil {
		n.waiting = nil
		waiting()
	}
}

// isIn reports whether the process still serves the disk of that start.
func (n *simNode) isIn(life int) bool { return n.life == life && n.driver != nil }

// takeSnapshot asks the process for a snapshot, if one runs.
func (n *simNode) takeSnapshot(done func(proto.Index, error)) {
	if n.replica != nil {
		n.replica.TakeSnapshot(done)
	}
}

// askResolve asks the process whether an entry is committed, if one runs.
func (n *simNode) askResolve(id proto.EntryID, done func(proto.Index, error)) {
	if n.replica != nil {
		n.replica.Resolve(id, done)
	}
}

// wake has the loop turn, a moment later: what comes meanwhile is taken along.
func (n *simNode) wake() {
	if n.replica == nil || n.frozen || n.awake {
		return
	}
	n.awake = true
	n.laterInProcess(n.takes(200*time.Microsecond), func() {
		n.awake = false
		n.serve()
	})
}

// serve is a turn of the event loop.
func (n *simNode) serve() {
	if n.frozen {
		return // who thaws it wakes it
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

// turnOnDisk makes a turn, and shows the judges its result.
func (n *simNode) turnOnDisk() (time.Duration, error) {
	compared := n.driver.Comparison()
	alarm, err := n.replica.Turn()
	n.judgeComparison(compared)
	if n.turns++; n.turns%50 == 0 { // it looks at the whole log
		n.driver.CheckInvariants()
	}
	n.driver.CheckWaiting()
	if err == nil && n.foundsAgain() {
		n.world.Count("clusters that were founded twice")
		n.members.divided = true
	}
	if err == nil && !n.members.divided {
		n.observe()
		n.show()
	}
	return alarm, err
}

func (n *simNode) numberOf(id proto.NodeID) int {
	if id == "" {
		return -1
	}
	return int(id[0] - 'a')
}

func (n *simNode) written() {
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
	n.noteWritten()
	if n.isLeftAlone(batch) {
		n.restartAlone()
	}
	n.replica.Saved(nil)
}

// noteWritten shows the judge what the disk holds.
func (n *simNode) noteWritten() {
	last := n.storage.LastEntry()
	n.last = last.Index
	n.judge.Written(n.number, n.ballot(), sim.Mark{Index: uint64(last.Index), Term: uint64(last.Term)})
}

// ballot is the vote on the disk.
func (n *simNode) ballot() sim.Ballot {
	return sim.Ballot{Term: uint64(n.durable.Term), Vote: markOf(n.durable.VotedFor)}
}

// observe shows the judge what has become of the node.
func (n *simNode) observe() {
	c := n.driver
	n.compacted = c.Compacted().Index
	n.noteMembers()
	n.judge.Observe(sim.Observation{
		Node: n.number, Life: n.life, Term: uint64(c.Term()), Vote: markOf(c.VotedFor()), Leads: c.Role() == proto.Leader,
		OnDisk: n.ballot(), Survived: uint64(n.replica.Probe().Survived()),
		Commit: uint64(c.Commit()), Applied: uint64(n.driver.Applied()), First: uint64(c.Compacted().Index + 1), Last: uint64(c.Last()),
		Forgotten: uint64(c.Compacted().Term),
		Held:      n.holds(), Entry: n.entry,
		Members: n.known,
	})
	n.noteCommitted()
}

// holds lists what the node keeps in memory. What it takes at once may be more than
// there is room for.
func (n *simNode) holds() []sim.Held {
	batch := simBatch / wire.EntrySize(len("1.1 get k0")) * replica.ProposalSize(len("1.1 get k0"))
	cached, most := n.driver.CachedBytes()
	held := append(n.held[:0], []sim.Held{
		{What: "commands in the queue", Bytes: n.replica.Probe().PendingBytes(), Most: n.settings.pending},
		{What: "commands that are not applied", Bytes: n.driver.UnfinishedBytes(), Most: n.settings.unapplied + min(max(batch, n.settings.largestProposal()), n.settings.pending)},
		{What: "entries that are on its disk", Bytes: cached, Most: most},
		{What: "configurations that are over", Bytes: n.driver.OutdatedConfigurations(), Most: 100},
		{What: "replies in sessions", Bytes: int(n.replica.Probe().Sessions().ReplyBytes()), Most: n.settings.sessionBytes},
		{What: "entries under way", Bytes: n.driver.MostInflightBytes(), Most: simWindow + max(n.settings.batchBytes, n.settings.largestProposal(), n.members.largest)},
	}...)
	n.held = held
	return held
}

// markOf is a candidate as a judge writes it down.
func markOf(votedFor proto.NodeID) (mark uint64) {
	for _, b := range []byte(votedFor) {
		mark = mark<<8 | uint64(b)
	}
	return mark
}

// simEntry is an entry that a process was seen to have.
type simEntry struct {
	id     proto.EntryID
	life   int
	digest uint64
}

// entry returns the term and a digest of an entry, from memory or disk.
func (n *simNode) entry(index uint64) (term, digest uint64) {
	i, log := proto.Index(index), n.driver
	t := log.TermAt(i)
	if n.looked.id == (proto.EntryID{Index: i, Term: t}) && n.looked.life == n.life { // in each turn at the last one
		return uint64(t), n.looked.digest
	}
	defer func() { n.looked = simEntry{proto.EntryID{Index: i, Term: t}, n.life, digest} }()
	var e proto.Entries
	if i >= log.CachedFrom() {
		e = log.Cached(i)
	} else {
		if first := n.chunk.First(); first == 0 || i < first || i > proto.LastIndex(n.chunk) || n.chunkTerm(i) != t {
			var err error
			if n.chunk, err = n.asWritten(i, log.CachedFrom()-1); err != nil {
				n.judge.Accuse("reading back", "node %s cannot read entry %d: %v", n.id, i, err)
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

func (n *simNode) chunkTerm(i proto.Index) proto.Term { return proto.TermAt(n.chunk, i) }

// checkRequest checks what a request promises against the disk: whoever campaigns
// or leads has voted for itself. A pre-vote promises nothing, nor does a question to a leader.
func (n *simNode) checkRequest(r core.Request) {
	lastLogIndex := uint64(0)
	switch m := r.Message.(type) {
	case *proto.VoteRequest:
		if m.PreVote {
			return
		}
		lastLogIndex = uint64(m.LastLogIndex)
	case *proto.InstallSnapshot:
		n.judgeChunk(m)
	case *proto.ForwardRequest:
		return
	}
	n.judge.Promise(n.number, "a request", uint64(r.Term), uint64(n.durable.Term), lastLogIndex, uint64(n.last))
	if n.durable.VotedFor != n.id {
		n.judge.Accuse("nothing is promised before it is durable", "%s sends a request in term %d and its disk says that it voted for %q", n.id, r.Term, n.durable.VotedFor)
	}
}

// checkAnswer checks what an answer promises against the disk.
func (n *simNode) checkAnswer(to proto.NodeID, response proto.PeerResponse) {
	switch m := response.(type) {
	case *proto.VoteResponse:
		n.judge.Promise(n.number, "a vote", uint64(m.Term), uint64(n.durable.Term), 0, 0)
		if m.VoteGranted && !m.PreVote && n.durable.VotedFor != to {
			n.judge.Accuse("nothing is promised before it is durable", "%s votes for %s in term %d and its disk says %q", n.id, to, m.Term, n.durable.VotedFor)
		}
	case *proto.TimeoutNowResponse:
		n.judge.Promise(n.number, "a successor's answer", uint64(m.Term), uint64(n.durable.Term), 0, 0)
	case *proto.HeartbeatResponse:
		n.judge.Promise(n.number, "a heartbeat's answer", uint64(m.Term), uint64(n.durable.Term), 0, 0)
	case *proto.SnapshotResponse:
		n.judge.Promise(n.number, "a snapshot's acknowledgement", uint64(m.Term), uint64(n.durable.Term), uint64(m.Match), uint64(n.last))
	case *proto.AppendResponse:
		n.judge.Promise(n.number, "an acknowledgement", uint64(m.Term), uint64(n.durable.Term), uint64(m.Match), uint64(n.last))
	}
}

var errSimTimeout = errors.New("no answer in time")

// simMachine is the state machine of a process.
type simMachine struct {
	node   *simNode
	store  *sim.Store
	n      int
	index  proto.Index // of the last command
	recent []string    // commands
	wrong  bool        // see [simMachines.Diverge]
}

func (m *simMachine) ApplyBatch(commands []replica.Command, results []replica.ApplyResult) {
	for i, c := range commands {
		command := string(c.Data)
		if err := m.node.oracle.Apply(m.node.number, m.n, sim.Applied{Index: uint64(c.Index), Command: command}); err != nil {
			m.node.judge.Accuse("the clients' view", "%v", err)
		}
		m.n++
		m.index = c.Index
		results[i].Response = []byte(m.store.Apply(command))
		if m.recent = append(m.recent, command); len(m.recent) > 200 {
			m.recent = m.latest(100)
		}
	}
}

// State machines of a simulation that keep their own state, as in a database.

// AppliedIndex is asked of a machine that keeps its own state.
func (m *simMachine) AppliedIndex() (proto.Index, error) { return m.index, nil }

// Sync makes durable what was applied.
func (m *simMachine) Sync() (proto.Index, error) {
	m.node.world.Count("state machines synced")
	var err error
	m.node.kept, err = m.Snapshot()
	return m.index, err
}

// resume returns the functions that the machine has in this life. If it keeps its own state, it goes
// on with that.
func (m *simMachine) resume() replica.MachineFuncs {
	funcs := m.hindered(m.Funcs())
	if !m.node.settings.durable {
		funcs.AppliedIndex, funcs.Sync = nil, nil
	} else if kept := m.node.kept; kept != nil {
		if err := m.Restore(kept); err != nil {
			panic(err)
		}
		m.node.world.Count("state machines that went on")
	}
	return funcs
}

// keepState has the state outlive a process that ends. A power cut may take what was not
// synced.
func (n *simNode) keepState(powerCut bool) {
	if n.replica == nil || !n.settings.durable || powerCut && n.random.IntN(2) == 0 {
		return
	}
	var err error
	if n.kept, err = n.machine.Snapshot(); err != nil {
		panic(err)
	}
}

// simSessions is what a table of sessions says in a snapshot.
type simSessions struct {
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

// withoutReplies returns what all members know of sessions: a machine that keeps its own
// state does not say again what it has replied.
func withoutReplies(table []byte) []byte {
	if len(table) == 0 {
		return nil
	}
	var content simSessions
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

// latest returns the last commands, after the earlier ones by which a life tells that its members are equal.
func (m *simMachine) latest(count int) []string {
	first := max(0, len(m.recent)-count)
	fresh := slices.DeleteFunc(slices.Clone(m.recent[:first]), func(command string) bool { return !strings.HasPrefix(command, "fresh") })
	return append(fresh, m.recent[first:]...)
}
