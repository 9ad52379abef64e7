package core

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// Copies and hashes of a driver's state. The exploration uses copies to return to an earlier state.

// clone returns an independent copy. The waiting callers are shared.
func (d *Driver) clone() *Driver {
	e := *d
	e.core = d.core.clone()
	e.appendReplies = slices.Clone(d.appendReplies)
	e.replies = slices.Clone(d.replies)
	e.work.Replies, e.work.Requests, e.work.Outcomes = slices.Clone(d.work.Replies), slices.Clone(d.work.Requests), slices.Clone(d.work.Outcomes)
	e.spareSave, e.spareTask = nil, nil
	e.requests = slices.Clone(d.requests)
	e.waiting = slices.Clone(d.waiting)
	e.unfinished = slices.Clone(d.unfinished)
	e.rejected, e.loggedAt = maps.Clone(d.rejected), maps.Clone(d.loggedAt)
	e.comparison.sums = maps.Clone(d.comparison.sums)
	e.addresses = d.addresses.clone()
	e.reconfiguration, e.reads = d.reconfiguration.clone(), d.reads.clone()
	e.reconciler.catchUps, e.reconciler.searches = slices.Clone(d.reconciler.catchUps), slices.Clone(d.reconciler.searches)
	e.reconciler.waits = slices.Clone(d.reconciler.waits)
	e.resolutions = slices.Clone(d.resolutions)
	e.compaction.marks, e.compaction.waiters = slices.Clone(d.compaction.marks), slices.Clone(d.compaction.waiters)
	return &e
}

// hash returns a digest of the state that later steps depend on.
func (d *Driver) hash() uint64 {
	h := fnv.New64a()
	fmt.Fprintln(h, d.core.hash(), d.applied, d.applying, max(d.applied, d.handedOut), d.unfinished, d.unfinishedBytes, len(d.replies),
		len(d.appendReplies), d.rejected)
	p := d.compaction
	fmt.Fprintln(h, p.capturing, p.writing, p.wanted, p.isAwaited, p.retryAt, p.reopenAt, p.fresh, p.isPartial, p.sessions, p.size, p.last, p.bytes, p.marks, len(p.waiters))
	fmt.Fprintln(h, d.reconfiguration.words()...)
	fmt.Fprintln(h, d.reconciler.catchUps, d.reconciler.searches, len(d.reconciler.waits))
	fmt.Fprintln(h, d.reads.words()...)
	b := d.backlog
	fmt.Fprintln(h, b.first, b.target, b.targetAt, b.currentUntil, b.applied, b.movedAt, b.question != nil, b.askAt)
	fmt.Fprintln(h, d.asksForRepair, d.consentWithheldUntil, d.damage, d.survey, d.holdsCalls)
	fmt.Fprintln(h, d.comparison.stopAt, d.comparison.recordedBy)
	for _, r := range d.resolutions {
		fmt.Fprintln(h, r.EntryID, r.since, r.askAt)
	}
	for _, r := range d.requests {
		fmt.Fprintln(h, r.To, r.Term, r.role, r.promise, withoutPointers(r.Message))
	}
	for _, r := range slices.Concat(d.replies, d.appendReplies) {
		fmt.Fprintln(h, r.term, r.promise, r.response, r.err)
	}
	for _, w := range d.waiting {
		fmt.Fprintln(h, w.First, w.Term, len(w.Proposals))
	}
	return h.Sum64()
}

// clone returns an independent copy.
func (c *Core) clone() *Core {
	d := *c
	d.earlier = slices.Clone(c.earlier)
	d.failover.held = slices.Clone(c.failover.held)
	d.log = c.log.clone()
	d.incoming = c.incoming.clone()
	if c.handover != nil {
		h := *c.handover
		d.handover = &h
	}
	d.ballots = make(map[proto.NodeID]ballot, len(c.ballots))
	for id, b := range c.ballots {
		d.ballots[id] = b
	}
	d.peers = make([]*progress, len(c.peers))
	for i, p := range c.peers {
		d.peers[i] = p.clone()
	}
	d.out.requests, d.out.replies = slices.Clone(c.out.requests), slices.Clone(c.out.replies)
	d.out.Reads, d.out.SnapshotReads = slices.Clone(c.out.Reads), slices.Clone(c.out.SnapshotReads)
	d.out.Chunks, d.out.Closes = slices.Clone(c.out.Chunks), slices.Clone(c.out.Closes)
	d.out.Resets, d.out.LogLines = slices.Clone(c.out.Resets), slices.Clone(c.out.LogLines)
	return &d
}

// hash returns a digest of the state that later steps depend on. Two cores of
// equal hash act alike.
func (c *Core) hash() uint64 {
	var b []byte
	number := func(values ...uint64) {
		for _, v := range values {
			b = binary.AppendUvarint(b, v)
		}
	}
	text := func(s string) { number(uint64(len(s))); b = append(b, s...) }
	flag := func(v bool) { number(proto.BoolToUint(v)) }
	chance, _ := c.random.MarshalBinary()
	text(string(chance))
	text(string(c.settings.ID))
	number(uint64(c.currentTerm), c.lastChange, c.durableChange, c.writingChange, uint64(c.writingSince))
	text(string(c.votedFor))
	number(c.votedDisk)
	text(string(c.learned.Marshal()))
	flag(c.isWriting)
	for _, entry := range c.configurationEntries() {
		number(uint64(entry.Index))
		text(string(entry.Data))
	}
	number(uint64(c.log.durable), uint64(c.log.submitted), uint64(c.log.writing), uint64(c.commitIndex), uint64(c.notice.index))
	number(uint64(c.log.compacted.Index), uint64(c.log.compacted.Term), uint64(c.log.submittedCompaction), uint64(c.log.end),
		uint64(c.log.cachedFrom()))
	number(uint64(c.snapshot.Index), uint64(c.snapshot.Term), c.installing, c.founded, c.endingAfter)
	for _, start := range c.log.terms {
		number(uint64(start.First), uint64(start.Term))
	}
	for entry := range (proto.EntriesOfRuns(c.log.runs)).All() {
		number(uint64(entry.Kind))
		text(string(entry.Data))
	}
	number(uint64(c.role), uint64(c.leaderContact), uint64(c.quietUntil))
	text(string(c.leader))
	text(c.leaderAddress)
	number(c.leaderDisk)
	flag(c.hasLeaderContact)
	number(uint64(c.ledUntil))
	number(uint64(c.leaderCommit.index), proto.BoolToUint(c.leaderCommit.isConfirmed), proto.BoolToUint(c.leaderCommit.isOmitted),
		uint64(c.penalty), uint64(c.namedIn), uint64(c.yieldAt), uint64(len(c.diverged)), uint64(c.deferredIn), uint64(c.resignAt),
		uint64(c.divergenceReport.at), proto.BoolToUint(c.recompare), proto.BoolToUint(c.leaderSeesOtherCluster))
	for _, id := range c.diverged {
		text(string(id))
		number(uint64(c.findings[id]))
	}
	f := c.failover
	number(uint64(f.term), uint64(f.tried), proto.BoolToUint(f.watches), proto.BoolToUint(f.isGone), uint64(f.turn), uint64(len(f.held)),
		uint64(f.heldUntil))
	number(uint64(c.electionDeadline), c.candidacy, uint64(c.heartbeatDue), c.round, c.readRound, uint64(c.hedgeAt))
	for _, id := range proto.SortedKeys(c.ballots) {
		text(string(id))
		flag(c.ballots[id].granted)
	}
	for _, p := range c.peers {
		text(string(p.id))
		number(p.numbers()...)
	}
	if h := c.handover; h != nil {
		text(string(h.to))
		number(uint64(h.deadline), proto.BoolToUint(h.sent), proto.BoolToUint(h.isNamed))
	}
	number(uint64(c.departure), uint64(c.preferAt), proto.BoolToUint(c.belonged), proto.BoolToUint(c.joined), proto.BoolToUint(c.removed),
		proto.BoolToUint(c.isUndecided), uint64(c.awakeSince), c.settings.Incarnation)
	number(proto.BoolToUint(c.lease.held), uint64(c.lease.since), c.lease.round, uint64(c.lease.sent),
		proto.BoolToUint(c.lease.under == c.reconfigured), proto.BoolToUint(c.lease.void))
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}

func (l *raftLog) clone() raftLog {
	l.runs, l.terms = slices.Clip(l.runs), slices.Clip(l.terms)
	return *l
}

func (p *progress) clone() *progress {
	q := *p
	q.inflight = slices.Clone(p.inflight)
	q.transfer = p.transfer.clone()
	return &q
}

// numbers lists the state for a digest.
func (p *progress) numbers() []uint64 {
	n := []uint64{
		uint64(p.match), uint64(p.next), uint64(p.bytes), uint64(p.sentCommit), uint64(p.lastAck),
		uint64(p.contact), uint64(p.retryAt), uint64(len(p.inflight)),
	}
	for _, f := range p.inflight {
		n = append(n, uint64(f.prev), uint64(f.last), uint64(f.bytes), uint64(f.sent))
	}
	if t := p.transfer; t != nil {
		n = append(n, uint64(t.id.Index), uint64(t.id.Term), t.size, t.next, proto.BoolToUint(t.busy), uint64(t.pace.at),
			uint64(t.pace.credit), uint64(t.sent), uint64(t.timeout))
	}
	return append(n,
		uint64(p.pace.at), uint64(p.pace.credit), p.pace.grown, proto.BoolToUint(p.paced), uint64(p.slow), uint64(p.penalty),
		proto.BoolToUint(p.mayHaveRestarted),
		proto.BoolToUint(p.probing), proto.BoolToUint(p.otherDisk), proto.BoolToUint(p.reading), proto.BoolToUint(p.granted), p.disk,
		uint64(p.lastKind), uint64(p.version),
		uint64(p.since), proto.BoolToUint(p.removed), uint64(p.removedAt), p.removalRound, proto.BoolToUint(p.knowsRemoval), p.asked,
		p.answered, p.timed, uint64(p.timedAt), uint64(p.took), uint64(p.quiet))
}

func (t *snapshotTransfer) clone() *snapshotTransfer {
	if t == nil {
		return nil
	}
	u := *t
	return &u
}

// clone returns an independent copy. The waiting callers are shared.
func (r reconfiguration) clone() reconfiguration {
	r.queued, r.diskQueries, r.observations = slices.Clone(r.queued), slices.Clone(r.diskQueries), slices.Clone(r.observations)
	for i, q := range r.diskQueries {
		p := *q
		p.disks = maps.Clone(q.disks)
		r.diskQueries[i] = &p
	}
	if r.change != nil {
		w := *r.change
		r.change = &w
	}
	return r
}

// words lists the state for a digest.
func (r reconfiguration) words() []any {
	words := []any{len(r.queued), r.asked}
	for _, e := range r.queued {
		words = append(words, e.Expected, e.Changes)
	}
	for _, q := range r.diskQueries {
		words = append(words, q.Expected, q.Changes, q.number, q.since, q.disks, q.askAt, q.began)
	}
	for _, o := range r.observations {
		words = append(words, o.ID, o.Goal, o.since, o.round, o.last)
	}
	if w := r.change; w != nil {
		words = append(words, w.index, w.term)
	}
	words = append(words, r.handover != nil && r.handover.leaves)
	if w := r.postponed; w != nil {
		words = append(words, w.To, w.until)
	}
	if w := r.handover; w != nil {
		words = append(words, w.to, w.until)
	}
	return words
}

// clone returns an independent copy. The waiting callers are shared.
func (r reads) clone() reads {
	r.batches, r.applies = slices.Clone(r.batches), slices.Clone(r.applies)
	for i := range r.batches {
		r.batches[i].waiting = slices.Clone(r.batches[i].waiting)
	}
	return r
}

// words lists the state for a digest.
func (r reads) words() []any {
	words := []any{r.term, r.leader, r.count, r.unnotified, r.notifyAt, r.fresh, r.call != nil}
	for _, b := range r.batches {
		words = append(words, b.round, b.index, b.since, b.level, len(b.waiting))
	}
	for _, a := range r.applies {
		words = append(words, a.index, r.delivery)
	}
	return words
}

func (a addresses) clone() addresses {
	a.lastAdvertised, a.advertised, a.logged = maps.Clone(a.lastAdvertised), maps.Clone(a.advertised), maps.Clone(a.logged)
	a.failures, a.turns = maps.Clone(a.failures), maps.Clone(a.turns)
	return a
}

// step holds the arguments of one call of Advance.
type step struct {
	now     time.Duration
	wait    time.Duration // the end of the election wait, which timeOut moves
	events  []Event
	batches []*CommandBatch
}

// describe formats the work of a step, for comparison.
func describe(w Work) string {
	text := fmt.Sprintln(w.Resets, w.LogLines, w.Failure, w.SnapshotReads, w.Closes, len(w.Chunks), len(w.Outcomes))
	if w.Save != nil {
		text += fmt.Sprintln(w.Save.HardState, w.Save.Commit, termsOf(w.Save.Entries), w.Save.Compacted)
	}
	if w.Apply != nil {
		text += fmt.Sprintln("apply", w.Apply.First, w.Apply.Last, w.Apply.Entries.Len(), w.Apply.Restore, w.Apply.Capture)
	}
	if w.Snapshot != nil {
		text += fmt.Sprintf("write %+v\n", w.Snapshot.Metadata)
	}
	for _, r := range w.Reads {
		text += fmt.Sprintf("read %+v\n", r)
	}
	for _, r := range w.Requests {
		text += fmt.Sprintf("to %s %T %+v\n", r.To, r.Message, withoutPointers(r.Message))
	}
	for _, r := range w.Replies {
		text += fmt.Sprintf("reply %T %+v %v\n", r.response, r.response, r.err)
	}
	for _, f := range w.Failed {
		text += fmt.Sprintln("failed", f.First, f.Term, len(f.Proposals), f.Err)
	}
	return text
}

// Stepping a clone never changes the original, and equal events lead both to equal states.
func TestCloneIsIndependentAndActsAlike(t *testing.T) {
	t.Parallel()
	seeds := uint64(40)
	if testenv.Brief() {
		seeds = testenv.Size[uint64](3, 8)
	}
	for seed := range seeds {
		w := newWalk(t, seed, "a b c")
		clones := map[proto.NodeID]*Driver{}
		runs := map[proto.NodeID]int{}
		hashes := map[proto.NodeID]uint64{}
		record := func(n *rigNode, s step, out Work) {
			if clones[n.id] == nil || runs[n.id] != n.run {
				return
			}
			require.Equal(t, hashes[n.id], clones[n.id].hash(), "seed %d: stepping the original changed the clone", seed)
			clones[n.id].core.electionDeadline = s.wait
			before := n.driver.hash()
			require.Equal(t, describe(out), describe(clones[n.id].Advance(s.now, s.events, s.batches)), "seed %d", seed)
			require.Equal(t, before, n.driver.hash(), "seed %d: stepping the clone changed the original", seed)
			require.Equal(t, before, clones[n.id].hash(), "seed %d: equal steps, equal hashes", seed)
			hashes[n.id] = before
		}
		w.watch = record
		for i := range testenv.Size(300, 600) {
			if i%50 == 0 {
				clear(clones)
				for _, id := range w.ids {
					if w.up(id) {
						clones[id] = w.node(id).driver.clone()
						hashes[id], runs[id] = clones[id].hash(), w.node(id).run
						require.Equal(t, w.node(id).driver.hash(), hashes[id])
					}
				}
			}
			w.act()
		}
	}
}

// The rig is deterministic: two walks of one seed end in the same states.
func TestEqualWalksHaveEqualHashes(t *testing.T) {
	for seed := range testenv.Size[uint64](3, 6) {
		one, two := newWalk(t, seed, "a b c"), newWalk(t, seed, "a b c")
		for i := range testenv.Size(150, 500) {
			one.act()
			two.act()
			for _, id := range one.ids {
				require.Equal(t, one.up(id), two.up(id))
				if one.up(id) {
					require.Equal(t, one.node(id).driver.hash(), two.node(id).driver.hash(), "seed %d, action %d", seed, i)
				}
			}
		}
	}
}

// partsOfTheState change one part each of a driver that leads.
var partsOfTheState = map[string]func(d *Driver, c *Core){
	"currentTerm":             func(_ *Driver, c *Core) { c.currentTerm++ },
	"votedDisk":               func(_ *Driver, c *Core) { c.votedDisk++ },
	"votedFor":                func(_ *Driver, c *Core) { c.votedFor = "a" },
	"lastChange":              func(_ *Driver, c *Core) { c.lastChange++ },
	"durable":                 func(_ *Driver, c *Core) { c.durableChange++ },
	"writing":                 func(_ *Driver, c *Core) { c.writingChange++ },
	"writingSince":            func(_ *Driver, c *Core) { c.writingSince++ },
	"isWriting":               func(_ *Driver, c *Core) { c.isWriting = !c.isWriting },
	"log":                     func(_ *Driver, c *Core) { c.log.truncate(4) },
	"log.durable":             func(_ *Driver, c *Core) { c.log.durable++ },
	"log.submitted":           func(_ *Driver, c *Core) { c.log.submitted-- },
	"log.writing":             func(_ *Driver, c *Core) { c.log.writing-- },
	"commitIndex":             func(_ *Driver, c *Core) { c.commitIndex++ },
	"role":                    func(_ *Driver, c *Core) { c.role = proto.Candidate },
	"leader":                  func(_ *Driver, c *Core) { c.leader = "" },
	"leaderAddress":           func(_ *Driver, c *Core) { c.leaderAddress = "elsewhere" },
	"leaderDisk":              func(_ *Driver, c *Core) { c.leaderDisk++ },
	"belonged":                func(_ *Driver, c *Core) { c.belonged = !c.belonged },
	"joined":                  func(_ *Driver, c *Core) { c.joined = !c.joined },
	"isUndecided":             func(_ *Driver, c *Core) { c.isUndecided = !c.isUndecided },
	"incarnation":             func(_ *Driver, c *Core) { c.settings.Incarnation++ },
	"removed":                 func(_ *Driver, c *Core) { c.removed = !c.removed },
	"endingAfter":             func(_ *Driver, c *Core) { c.endingAfter++ },
	"founded":                 func(_ *Driver, c *Core) { c.founded++ },
	"leaderContact":           func(_ *Driver, c *Core) { c.leaderContact++ },
	"ledUntil":                func(_ *Driver, c *Core) { c.ledUntil++ },
	"heardLeader":             func(_ *Driver, c *Core) { c.hasLeaderContact = !c.hasLeaderContact },
	"quietUntil":              func(_ *Driver, c *Core) { c.quietUntil++ },
	"electionDeadline":        func(_ *Driver, c *Core) { c.electionDeadline++ },
	"candidacy":               func(_ *Driver, c *Core) { c.candidacy++ },
	"ballots":                 func(_ *Driver, c *Core) { c.ballots["a"] = ballot{granted: true} },
	"heartbeatDue":            func(_ *Driver, c *Core) { c.heartbeatDue++ },
	"round":                   func(_ *Driver, c *Core) { c.round++ },
	"readRound":               func(_ *Driver, c *Core) { c.readRound++ },
	"hedgeAt":                 func(_ *Driver, c *Core) { c.hedgeAt++ },
	"asked":                   func(_ *Driver, c *Core) { c.peers[0].asked++ },
	"timed":                   func(_ *Driver, c *Core) { c.peers[0].timed++ },
	"timedAt":                 func(_ *Driver, c *Core) { c.peers[0].timedAt++ },
	"answered":                func(_ *Driver, c *Core) { c.peers[0].answered++ },
	"took":                    func(_ *Driver, c *Core) { c.peers[0].took++ },
	"quiet":                   func(_ *Driver, c *Core) { c.peers[0].quiet++ },
	"lease":                   func(_ *Driver, c *Core) { c.lease.held = !c.lease.held },
	"lease's start":           func(_ *Driver, c *Core) { c.lease.since++ },
	"lease's round":           func(_ *Driver, c *Core) { c.lease.round++ },
	"lease's sending":         func(_ *Driver, c *Core) { c.lease.sent++ },
	"lease's members":         func(_ *Driver, c *Core) { c.lease.under++ },
	"lease's end":             func(_ *Driver, c *Core) { c.lease.void = true },
	"reads":                   func(d *Driver, _ *Core) { d.reads.batches = []readBatch{{round: 1}} },
	"unnotified":              func(d *Driver, _ *Core) { d.reads.unnotified = true },
	"notifyAt":                func(d *Driver, _ *Core) { d.reads.notifyAt++ },
	"question":                func(d *Driver, _ *Core) { d.reads.call = new(proto.ForwardRequest) },
	"confirmed reads":         func(d *Driver, _ *Core) { d.reads.applies = []appliedWait{{index: 1}} },
	"freshness":               func(d *Driver, _ *Core) { d.reads.fresh[proto.ReadConfirmed].at++ },
	"random":                  func(_ *Driver, c *Core) { c.drawElectionWait() },
	"match":                   func(_ *Driver, c *Core) { c.peers[0].match++ },
	"next":                    func(_ *Driver, c *Core) { c.peers[0].next++ },
	"probing":                 func(_ *Driver, c *Core) { c.peers[0].probing = !c.peers[0].probing },
	"inflight":                func(_ *Driver, c *Core) { c.peers[0].inflight = nil },
	"bytes":                   func(_ *Driver, c *Core) { c.peers[0].bytes++ },
	"sentCommit":              func(_ *Driver, c *Core) { c.peers[0].sentCommit++ },
	"contact":                 func(_ *Driver, c *Core) { c.peers[0].contact++ },
	"retryAt":                 func(_ *Driver, c *Core) { c.peers[0].retryAt++ },
	"log.submittedCompaction": func(_ *Driver, c *Core) { c.log.submittedCompaction++ },
	"snapshot":                func(_ *Driver, c *Core) { c.snapshot.Index++ },
	"snapshot's term":         func(_ *Driver, c *Core) { c.snapshot.Term++ },
	"installing":              func(_ *Driver, c *Core) { c.installing++ },
	"transfer":                func(_ *Driver, c *Core) { c.peers[0].transfer = new(snapshotTransfer) },
	"log.compacted":           func(_ *Driver, c *Core) { c.log.compacted.Term++ },
	"log.terms":               func(_ *Driver, c *Core) { c.log.terms[0].Term++ },
	"log.end":                 func(_ *Driver, c *Core) { c.log.end++ },
	"log.runs":                func(_ *Driver, c *Core) { c.log.runs = c.log.runs[1:] },
	"reading":                 func(_ *Driver, c *Core) { c.peers[0].reading = true },
	"otherDisk":               func(_ *Driver, c *Core) { c.peers[0].otherDisk = true },
	"applied":                 func(d *Driver, _ *Core) { d.applied++ },
	"unfinished":              func(d *Driver, _ *Core) { d.unfinished[0].last++ },
	"unfinishedBytes":         func(d *Driver, _ *Core) { d.unfinishedBytes++ },
	"applying":                func(d *Driver, _ *Core) { d.applying = !d.applying },
	"waiting":                 func(d *Driver, _ *Core) { d.waiting[0].First++ },
	"rejected":                func(d *Driver, _ *Core) { put(&d.rejected, "a", "why") },
	"requests": func(d *Driver, _ *Core) {
		d.requests = []Request{{To: "a", Message: &proto.VoteRequest{Term: 3}, Term: 3}}
	},
	"a request's role": func(d *Driver, _ *Core) {
		d.requests = []Request{{To: "a", Message: &proto.VoteRequest{Term: 3}, Term: 3, role: proto.Candidate}}
	},
	"a request's message": func(d *Driver, _ *Core) {
		d.requests = []Request{{To: "a", Message: &proto.VoteRequest{Term: 4}, Term: 3}}
	},
	"capturing":          func(d *Driver, _ *Core) { d.compaction.capturing = true },
	"writing a snapshot": func(d *Driver, _ *Core) { d.compaction.writing = true },
	"wanted":             func(d *Driver, _ *Core) { d.compaction.wanted = true },
	"isAwaited":          func(d *Driver, _ *Core) { d.compaction.isAwaited = true },
	"snapshot retried":   func(d *Driver, _ *Core) { d.compaction.retryAt++ },
	"snapshot reopened":  func(d *Driver, _ *Core) { d.compaction.reopenAt++ },
	"isPartial":          func(d *Driver, _ *Core) { d.compaction.isPartial = true },
	"fresh":              func(d *Driver, _ *Core) { d.compaction.fresh = !d.compaction.fresh },
	"sessions":           func(d *Driver, _ *Core) { d.compaction.sessions = true },
	"snapshot's size":    func(d *Driver, _ *Core) { d.compaction.size++ },
	"last snapshot":      func(d *Driver, _ *Core) { d.compaction.last.index++ },
	"bytes applied":      func(d *Driver, _ *Core) { d.compaction.bytes++ },
	"marks":              func(d *Driver, _ *Core) { d.compaction.marks = []appliedMark{{1, 1}} },
	"resolutions":        func(d *Driver, _ *Core) { d.resolutions = []*Resolution{{EntryID: proto.EntryID{Index: 1, Term: 1}}} },
	"snapshot's waiters": func(d *Driver, _ *Core) { d.compaction.waiters = []snapshotWaiter{{index: 1}} },
	"replies":            func(d *Driver, _ *Core) { d.replies = []reply{{response: &proto.HeartbeatResponse{Round: 1}}} },
	"other replies":      func(d *Driver, _ *Core) { d.replies = []reply{{response: &proto.HeartbeatResponse{Round: 2}}} },
	"appendReplies":      func(d *Driver, _ *Core) { d.appendReplies = []reply{{response: &proto.AppendResponse{Match: 1}}} },
}

// Each part of the state that later steps depend on shows in the hash.
func TestHashShowsEveryPartOfTheState(t *testing.T) {
	base := func() *Driver {
		r := leading(t, nodeState{log: "1 1 2", term: 2, commit: 1})
		r.propose("b", "x")
		return r.node("b").driver
	}
	require.Equal(t, base().hash(), base().hash())
	for name, change := range partsOfTheState {
		d := base()
		change(d, d.core)
		require.NotEqual(t, base().hash(), d.hash(), name)
	}
	sending := func(t snapshotTransfer) uint64 {
		d := base()
		d.core.peers[0].transfer = &t
		return d.hash()
	}
	for name, other := range map[string]snapshotTransfer{
		"index": {id: proto.EntryID{Index: 1, Term: 0}}, "term": {id: proto.EntryID{Index: 0, Term: 1}}, "size": {size: 1},
		"next": {next: 1}, "busy": {busy: true},
		"pace's time": {pace: rateLimit{at: 1}}, "pace's credit": {pace: rateLimit{credit: 1}},
		"sent": {sent: 1}, "timeout": {timeout: 1},
	} {
		require.NotEqual(t, sending(snapshotTransfer{}), sending(other), "a transfer's %s", name)
	}
	paced := func(p rateLimit) uint64 {
		d := base()
		d.core.peers[0].pace = p
		return d.hash()
	}
	for name, other := range map[string]rateLimit{"at": {at: 1}, "credit": {credit: 1}, "grown": {grown: 1}} {
		require.NotEqual(t, paced(rateLimit{}), paced(other), "a pace's %s", name)
	}
}

// withoutPointers returns a value that prints the same for equal messages.
func withoutPointers(message any) any {
	if r, ok := message.(*proto.VoteRequest); ok && r.Members != nil {
		plain := *r
		plain.Members = nil
		return []any{plain, proto.ListedMembers(r)}
	}
	return message
}
