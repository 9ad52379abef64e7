package raft

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap/zapcore"

	"github.com/raft/raft/internal/meter"
)

// What operators watch beside [Status]: the whole cluster, metrics and events.

// MemberStatus is the status of one member, or why it is not known.
type MemberStatus struct {
	Member Member
	Status Status // zero if Err is set
	Err    error  // why the member did not answer; JSON has its text as "error"
}

type memberStatusJSON struct {
	Member Member `json:"member"`
	Status Status `json:"status,omitzero"`
	Error  string `json:"error,omitempty"`
}

// MarshalJSON returns an object with "member", and "status" or "error".
func (m MemberStatus) MarshalJSON() ([]byte, error) {
	j := memberStatusJSON{Member: m.Member, Status: m.Status}
	if m.Err != nil {
		j.Error = m.Err.Error()
	}
	return json.Marshal(j)
}

// UnmarshalJSON reads what MarshalJSON wrote. Of Err only the text is left.
func (m *MemberStatus) UnmarshalJSON(data []byte) error {
	var j memberStatusJSON
	if err := json.Unmarshal(data, &j); err != nil {
		return err
	}
	if *m = (MemberStatus{Member: j.Member, Status: j.Status}); j.Error != "" {
		m.Err = errors.New(j.Error)
	}
	return nil
}

// ClusterStatus asks all members that this node knows for their status, at once and over the
// transport. The result is sorted by ID, and empty while the node waits to be added. It works on any
// member, also without a leader. A member has two election timeouts to answer, unless ctx ends
// earlier. One of version 0.1.0 answers with [ErrUnsupported].
func (n *Node) ClusterStatus(ctx context.Context) []MemberStatus {
	ctx, cancel := context.WithTimeout(ctx, 2*n.config.ElectionTimeout)
	defer cancel()
	own := n.Status()
	all := make([]MemberStatus, len(own.Members))
	var group sync.WaitGroup
	for i, m := range own.Members {
		if all[i].Member = m; m.ID == own.ID {
			all[i].Status = own
		} else {
			group.Go(func() { all[i].Status, all[i].Err = n.statusOf(ctx, m.ID) })
		}
	}
	group.Wait()
	return all
}

func (n *Node) statusOf(ctx context.Context, id NodeID) (s Status, err error) {
	header := *n.identity.Load()
	if header.To, header.Disk = id, 0; header.From == "" {
		return s, stoppedBy(n.config.ID, errRepairing)
	}
	result, err := n.ask(ctx, header, ForwardStatus)
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(result.Response, &s); err != nil {
		return Status{}, fmt.Errorf("%w: status of %s: %w", ErrInvalidMessage, id, err)
	}
	return s, nil
}

// statusForPeer returns the status as JSON, to which later releases can add.
func (n *Node) statusForPeer() (Result, error) {
	data, err := json.Marshal(n.Status())
	return Result{Response: data}, err
}

// Metrics is what a node has counted since its start. It is a copy. Indexes, the leader and the lag
// of peers are in [Status]. Histograms count seconds unless they say otherwise.
type Metrics struct {
	// Proposals by their result on this node. A forwarded one counts as NotLeader here, and again on the leader.
	ProposalsCommitted uint64 `json:"proposals_committed"`
	ProposalsNotLeader uint64 `json:"proposals_not_leader"`
	ProposalsRefused   uint64 `json:"proposals_refused"` // too large, or no room in the queue
	ProposalsUnknown   uint64 `json:"proposals_unknown"` // appended, and then leadership was lost
	ProposalsPending   int    `json:"proposals_pending"` // at present: queued, or appended and not applied

	// The stages of commands on a leader. Commands that arrive together are timed together, from the
	// first of them. Disk and network overlap, and the other three add up to Proposal.
	Proposal     Histogram `json:"proposal"`      // from entering the queue until applied
	StageQueue   Histogram `json:"stage_queue"`   // until appended
	StageDisk    Histogram `json:"stage_disk"`    // from appended until on the leader's disk
	StageNetwork Histogram `json:"stage_network"` // from appended until on the disks of a majority
	StageApply   Histogram `json:"stage_apply"`   // from there until applied

	Apply        Histogram `json:"apply"`         // of each run of entries that the state machine gets
	ApplyEntries Histogram `json:"apply_entries"` // how many entries these runs have

	Sync           Histogram     `json:"sync"`                // of each write to the log, with its sync
	WrittenBytes   uint64        `json:"written_bytes"`       // of entries in these writes
	Segments       int           `json:"segments"`            // files of the log at present; 0 with Config.Storage
	OldestEntryAge time.Duration `json:"oldest_entry_age_ns"` // roughly, and at most since the start

	LeaderChanges uint64    `json:"leader_changes"` // terms whose leader this node came to know
	ElectionsWon  uint64    `json:"elections_won"`
	ElectionsLost uint64    `json:"elections_lost"` // without pre-elections
	Election      Histogram `json:"election"`       // of each time in which this node knew no leader

	// Reads by the level that they asked for. Those under a lease count as ReadsByLease instead, if they waited for nothing.
	ReadsLinearizable uint64    `json:"reads_linearizable"`
	ReadsConfirmed    uint64    `json:"reads_confirmed"`
	ReadsLocal        uint64    `json:"reads_local"`
	ReadsByLease      uint64    `json:"reads_by_lease"`
	Read              Histogram `json:"read"` // how long reads waited for a majority, or for the leader

	SnapshotWrite         Histogram `json:"snapshot_write"`
	SnapshotRestore       Histogram `json:"snapshot_restore"`
	SnapshotBytesSent     uint64    `json:"snapshot_bytes_sent"`
	SnapshotBytesReceived uint64    `json:"snapshot_bytes_received"`

	PeerErrors map[NodeID]uint64 `json:"peer_errors"` // failed requests to each member
}

// Histogram counts values in buckets, as Prometheus does.
type Histogram struct {
	Count   uint64   `json:"count"`
	Sum     float64  `json:"sum"`
	Buckets []Bucket `json:"buckets"` // each bound is twice the one before
}

// Bucket says how many values of a [Histogram] are at most UpperBound.
type Bucket struct {
	UpperBound float64 `json:"le"`
	Count      uint64  `json:"count"`
}

// histogram copies the buckets from 1<<first to 1<<last, with values divided by unit.
func histogram(h *meter.Histogram, first, last int, unit float64) Histogram {
	upTo, sum := h.Read()
	out := Histogram{Count: upTo[len(upTo)-1], Sum: float64(sum) / unit}
	for i := first; i <= last; i++ {
		out.Buckets = append(out.Buckets, Bucket{float64(uint64(1)<<i) / unit, upTo[i]})
	}
	return out
}

// Metrics returns a copy of the node's counters. It waits neither for the event loop nor for a disk,
// and works before Run and after it.
func (n *Node) Metrics() Metrics {
	m := &n.meters
	short := func(h *meter.Histogram) Histogram { return histogram(h, 4, 23, 1e6) } // 16 µs to 8 s
	long := func(h *meter.Histogram) Histogram { return histogram(h, 10, 30, 1e6) } // 1 ms to 18 min
	m.mu.Lock()
	peerErrors := maps.Clone(m.peerErrors)
	m.mu.Unlock()
	return Metrics{
		ProposalsCommitted: m.committed.Load(), ProposalsNotLeader: m.notLeader.Load(),
		ProposalsRefused: m.refused.Load(), ProposalsUnknown: m.unknown.Load(),
		ProposalsPending: n.inbox.queued() + int(m.stages.Pending.Load()),
		Proposal:         short(&m.stages.Total), StageQueue: short(&m.stages.Queue), StageDisk: short(&m.stages.Disk),
		StageNetwork: short(&m.stages.Network), StageApply: short(&m.stages.Apply),
		Apply: short(&m.apply), ApplyEntries: histogram(&m.applyEntries, 0, 16, 1),
		Sync: short(&m.sync), WrittenBytes: m.written.Load(),
		Segments: int(m.segments.Load()), OldestEntryAge: time.Duration(m.oldest.Load()),
		LeaderChanges: m.leaders.Load(), ElectionsWon: m.won.Load(), ElectionsLost: m.lost.Load(), Election: long(&m.election),
		ReadsLinearizable: m.reads[ReadLinearizable].Load(), ReadsConfirmed: m.reads[ReadConfirmed].Load(),
		ReadsLocal: m.reads[ReadLocal].Load(), ReadsByLease: m.leased.Load(), Read: short(&m.read),
		SnapshotWrite: long(&m.snapshot), SnapshotRestore: long(&m.restore),
		SnapshotBytesSent: m.sent.Load(), SnapshotBytesReceived: m.received.Load(),
		PeerErrors: peerErrors,
	}
}

// meters are the counters behind Metrics.
type meters struct {
	stages                                                       meter.Stages
	apply, applyEntries, sync, election, read, snapshot, restore meter.Histogram

	committed, notLeader, refused, unknown atomic.Uint64
	leaders, won, lost                     atomic.Uint64
	written, sent, received                atomic.Uint64
	segments, oldest                       atomic.Int64
	reads                                  [ReadLocal + 1]atomic.Uint64
	leased                                 meter.Counter

	mu         sync.Mutex // guards peerErrors
	peerErrors map[NodeID]uint64
}

// turnMeter fills the meters from what goes into the driver and what comes out. It belongs to the
// loop, uses the time of each turn, and does nothing for single commands.
type turnMeter struct {
	*meters
	saving, applying, writing meter.Span

	ages      meter.Ages
	sampledAt time.Duration

	campaign    Term          // in which this node is a candidate; 0: in none
	ledTerm     Term          // the last one whose leader was known
	hasLeader   bool          // at present
	leaderSince time.Duration // when hasLeader or ledTerm last changed
}

// observe counts one turn of the loop.
func (l *loop) observe(now time.Duration, in *dequeued, w *work) {
	o, d := &l.turnMeter, l.driver
	c := d.core
	o.observeEvents(c, in.events)
	o.observeLeader(now, c)
	for _, b := range in.batches {
		if first := b.first.Load(); first > 0 {
			o.stages.Append(now, b.arrived-l.inboxAge, first+uint64(len(b.proposals))-1, len(b.proposals))
		}
	}
	o.stages.Advance(now, uint64(c.log.durable), uint64(c.commitIndex), uint64(d.applied))
	o.observeWork(now, d, w)
	if o.sampledAt == 0 || now >= o.sampledAt+time.Second {
		o.sampledAt = now
		o.oldest.Store(int64(o.ages.Oldest(now, uint64(c.log.firstKept()), uint64(c.log.last()))))
		if disk, ok := l.node.storage.(*diskStorage); ok {
			o.segments.Store(int64(disk.log.Segments()))
		}
	}
}

func (o *turnMeter) observeEvents(c *core, events []any) {
	for _, event := range events {
		switch e := event.(type) {
		case *readWait:
			o.reads[min(e.options.Level, ReadLocal)].Add(uint64(max(1, 1+e.others)))
		case answered:
			if e.err != nil {
				o.countError(c, e.from)
			} else if chunk, ok := e.request.(*InstallSnapshot); ok {
				o.sent.Add(uint64(len(chunk.Data)))
			}
		case appendLost:
			o.countError(c, e.to)
		case chunkStored:
			o.received.Add(uint64(len(e.chunk.request.Data)))
		}
	}
}

// countError counts a failed request, and forgets nodes that are no members.
func (o *turnMeter) countError(c *core, peer NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.peerErrors == nil {
		o.peerErrors = map[NodeID]uint64{}
	}
	o.peerErrors[peer]++
	maps.DeleteFunc(o.peerErrors, func(id NodeID, _ uint64) bool {
		_, member := c.configuration.member(id)
		return !member
	})
}

func (o *turnMeter) observeLeader(now time.Duration, c *core) {
	switch {
	case o.campaign == c.currentTerm && c.role == Leader:
		o.won.Add(1)
	case o.campaign > 0 && (o.campaign < c.currentTerm || c.role != Candidate):
		o.lost.Add(1)
	}
	if o.campaign = 0; c.role == Candidate {
		o.campaign = c.currentTerm
	}
	hasLeader := c.leader != ""
	isNew := hasLeader && o.ledTerm != c.currentTerm
	if hasLeader == o.hasLeader && !isNew {
		return
	}
	if !o.hasLeader {
		o.election.Time(now-o.leaderSince, 1)
	}
	if isNew {
		o.ledTerm = c.currentTerm
		o.leaders.Add(1)
	}
	o.hasLeader, o.leaderSince = hasLeader, now
	o.stages.Reset()
}

func (o *turnMeter) observeWork(now time.Duration, d *driver, w *work) {
	if w.save != nil {
		o.saving.Begin(now, &o.sync)
		o.written.Add(uint64(w.save.Entries.Size()))
	} else if !d.core.isWriting {
		o.saving.End(now)
	}
	if job := w.snapshot; job != nil && job.backup == nil && !job.forChecksum {
		o.writing.Begin(now, &o.snapshot)
	} else if !d.compaction.writing {
		o.writing.End(now)
	}
	switch task := w.apply; {
	case task == nil && d.applying:
	case task == nil || task.capture != nil:
		o.applying.End(now)
	case task.restore != EntryID{}:
		o.applying.Begin(now, &o.restore)
	default:
		o.applying.Begin(now, &o.apply)
		o.applyEntries.Add(uint64(task.last-task.first+1), 1)
		for _, run := range task.waiting {
			o.committed.Add(uint64(len(run.proposals)))
		}
	}
	for _, run := range w.failed {
		if run.first > 0 {
			o.unknown.Add(uint64(len(run.proposals)))
		} else {
			o.notLeader.Add(uint64(len(run.proposals)))
		}
	}
	if w.readers > 0 {
		o.read.Time(now-w.readersSince, w.readers)
	}
}

// Event is a line of a node's log: something rare, such as an election, a snapshot or a refused peer.
// Its words may change between releases.
type Event struct {
	Time    time.Time         `json:"time"`
	Node    NodeID            `json:"node"`
	Level   string            `json:"level"`             // "info", "warn" or "error"
	Action  string            `json:"action"`            // a constant text, such as "become leader"
	Because string            `json:"because,omitempty"` // the fact that led to it
	Peer    NodeID            `json:"peer,omitempty"`    // that it is about
	Term    Term              `json:"term,omitempty"`
	Fields  map[string]string `json:"fields,omitempty"` // the other fields of the line

	// Missed is how many earlier events the reader has lost and was not told of yet.
	Missed uint64 `json:"missed,omitempty"`
}

// maxEvents is how many events wait for one reader.
const maxEvents = 256

// Events returns a new channel with the events from now on, whatever Config.Logger is. A slow reader
// never delays the node: beyond 256 waiting events it loses the oldest, and a later one says how many.
// The channel is closed once ctx has ended or the node has stopped.
func (n *Node) Events(ctx context.Context) <-chan Event {
	return n.events.add(ctx, make(chan Event, maxEvents))
}

// eventCore turns the lines of a logger into events.
type eventCore struct {
	readers *watchers[Event]
	fields  []zapcore.Field
}

func (c eventCore) Enabled(level zapcore.Level) bool {
	return level >= zapcore.InfoLevel && !c.readers.isEmpty()
}

func (c eventCore) With(fields []zapcore.Field) zapcore.Core {
	return eventCore{c.readers, slices.Concat(c.fields, fields)}
}

func (c eventCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(entry.Level) {
		return checked
	}
	return checked.AddCore(entry, c)
}

func (eventCore) Sync() error { return nil }

func (c eventCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	values := zapcore.NewMapObjectEncoder()
	for _, field := range slices.Concat(c.fields, fields) {
		field.AddTo(values)
	}
	e := Event{Time: entry.Time, Level: entry.Level.String(), Action: entry.Message, Fields: map[string]string{}}
	for key, value := range values.Fields {
		switch text := fmt.Sprint(value); key {
		case "node":
			e.Node = NodeID(text)
		case "peer":
			e.Peer = NodeID(text)
		case "because":
			e.Because = text
		case "term":
			term, _ := value.(uint64)
			e.Term = Term(term)
		default:
			e.Fields[key] = text
		}
	}
	c.readers.send(func(dropped *Event) Event {
		own := e
		if own.Fields = maps.Clone(e.Fields); dropped != nil {
			own.Missed = dropped.Missed + 1
		}
		return own
	})
	return nil
}

// watchers are channels whose readers never delay the sender.
type watchers[T any] struct {
	mu     sync.Mutex // guards what follows
	closed bool
	all    map[chan T]func() bool // each with the function that stops its AfterFunc
}

// add sends to a buffered channel until ctx ends, and then closes it.
func (w *watchers[T]) add(ctx context.Context, ch chan T) <-chan T {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		close(ch)
		return ch
	}
	if w.all == nil {
		w.all = map[chan T]func() bool{}
	}
	w.all[ch] = context.AfterFunc(ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if _, ok := w.all[ch]; ok {
			delete(w.all, ch)
			close(ch)
		}
	})
	return ch
}

func (w *watchers[T]) isEmpty() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.all) == 0
}

// send sends what value returns to each channel. A full one first drops its oldest value.
func (w *watchers[T]) send(value func(dropped *T) T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for ch := range w.all {
		var dropped *T
		if len(ch) == cap(ch) {
			select {
			case oldest := <-ch:
				dropped = &oldest
			default:
			}
		}
		ch <- value(dropped)
	}
}

func (w *watchers[T]) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	for ch, stop := range w.all {
		stop()
		close(ch)
	}
	w.all = nil
}
