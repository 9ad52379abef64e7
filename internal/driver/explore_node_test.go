package driver

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/test/inside"
)

// One node in the exploration: its state, and the effect of each action on it. The driver and the core are the
// real ones. Nothing here depends on the other nodes, so each step from a given state is made once, however many
// worlds contain that state.

// bootTime is when every explored process starts. No wait ends unless the explorer chooses that, because the clock stands
// still while a node leads, and otherwise gains a nanosecond with each step. That tells its terms of office apart.
const bootTime = time.Hour

// exploredIDs are the names of the nodes. A node's number is its place here. The last one founds nothing, and runs only
// in scopes in which it joins.
var exploredIDs = [exploredNodes]proto.NodeID{"a", "b", "c", "d"}

const exploredNodes = 4

func numberOf(id proto.NodeID) int { return int(id[0] - 'a') }

// exploredNode is a node in some state. It is never changed, and there is one value
// for each state only.
type exploredNode struct {
	driver  *Driver
	now     time.Duration
	applied proto.Index
	storage *exploredDisk    // what is durable
	saving  *proto.SaveBatch // the write under way
	removed bool             // it has stopped because it was removed, or is not in the scope
	sums    sums
	choices []choice // its possible actions, except the arrival of messages

	log, disk []entrySum // of the process and of the storage
	reactions map[choice]*reaction

	followsLog bool // it has passed [configurationsFollowTheLog], which depends on no other node
}

func (m *exploredNode) core() *core.Core { return m.driver.core }

func (m *exploredNode) self() int { return numberOf(m.core().ID()) }

func (m *exploredNode) diskNumber() int { return int(m.storage.hardState.Incarnation) - 1 } // exploredNodes more with each disk

// isSecond reports whether a disk has taken the place of a lost one.
func isSecond(disk uint64) bool { return disk > exploredNodes && disk <= 2*exploredNodes }

func (m *exploredNode) durableTerm() proto.Term { return m.storage.hardState.Term }

func (m *exploredNode) leads(term proto.Term) bool {
	return m.core().Role() == proto.Leader && m.core().Term() == term
}

// entrySum is an entry of a log, from index 1 on.
type entrySum struct {
	term       proto.Term
	digest     uint64 // a digest of its kind and data
	configures bool
}

func entryDigest(kind proto.EntryKind, data []byte) uint64 {
	return digest(append([]byte{byte(kind)}, data...))
}

// envelope is a message with its sender and receiver. Equal ones are interned.
type envelope struct {
	number    int32
	from, to  int
	request   proto.PeerRequest // the request that answer responds to, if answer is set
	answer    proto.PeerResponse
	showsDisk bool // it shows which disk a node has, which a leader may not know
	sums      sums
}

// actionKind is a kind of action on a node.
type actionKind uint8

const (
	delivered    actionKind = iota // a message arrives
	wroteDisk                      // the write under way ends
	crashed                        // the process ends, and the next one starts; a write under way is lost
	crashedLate                    // the same, but the write under way has become durable
	timedOut                       // the election wait ends
	beatDue                        // a leader's next round of heartbeats is due
	steppedDown                    // a leader has not heard from a majority for an election timeout, or is no voter any more
	lostMessages                   // a leader considers the unanswered messages to a follower lost
	commanded                      // a leader is given a command
	reconfigured                   // a leader is to change the members
	wiped                          // the process ends, and the next one starts with an empty disk

	actionKinds // the number of kinds
)

// choice is one action on a node.
type choice struct {
	actionKind
	number int32 // of the message, the follower or the command
}

func (c choice) crashes() bool { return c.actionKind == crashed || c.actionKind == crashedLate }

// reaction is the result of a choice.
type reaction struct {
	member *exploredNode
	sent   []*envelope
	broken *violation
}

// process is a node while it makes a step.
type process struct {
	driver  *Driver
	now     time.Duration
	storage *exploredDisk
	saving  *proto.SaveBatch
	work    Work
	applied proto.Index // by the state machine
	removed bool
	disk    uint64 // with which it began
	sent    []*envelope
	broken  *violation
}

// copier shares the callers that wait, and the structs of package proto, which never change.
var copier = &inside.Copier{IsShared: func(t reflect.Type) bool {
	isCaller := t.Kind() == reflect.Pointer && t.Implements(reflect.TypeFor[core.Event]())
	return isCaller || isOfProto(t)
}}

func isOfProto(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.PkgPath() == reflect.TypeFor[proto.Index]().PkgPath()
}

// resume returns a copy of the node that can make a step. It has forgotten what the hashes omit and later steps could
// depend on: what it has drawn from its random source, and how far it is behind its leader. A backlog would prolong a wait,
// and here waits have no length.
func (m *exploredNode) resume() *process {
	d, disk := inside.Copy(copier, m.driver), m.storage.hardState.Incarnation
	d.turn.State = &d.core.State                                    // the copier knows no pointer into a value
	inside.Each(d, func(random *rand.PCG) { random.Seed(1, disk) }) // the number of a founding depends on its leader
	inside.Each(d, func(b *fitness.Backlog) { *b = noBacklog })
	return &process{driver: d, now: m.now, storage: m.storage, saving: m.saving, applied: m.applied, removed: m.removed, disk: disk}
}

// noBacklog is that of a node which has caught up, and counts as current for good.
var noBacklog = func() (b fitness.Backlog) {
	b.Start(bootTime)
	b.Confirm(core.BootstrapIndex)
	b.Update(bootTime, fitness.Position{Applied: core.BootstrapIndex, HasLeader: true, LeaderHeardAt: 2 * bootTime})
	return b
}()

// react returns the result of a choice, from the cache if possible.
func (x *explorer) react(m *exploredNode, c choice) *reaction {
	r, ok := m.reactions[c]
	if !ok {
		r = x.step(m, c)
		m.reactions[c] = r
	}
	return r
}

// step makes one step of the core and the driver. A panic is a violation, because they check their own invariants.
func (x *explorer) step(m *exploredNode, c choice) (r *reaction) {
	defer func() {
		if p := recover(); p != nil {
			r = &reaction{member: m, broken: &violation{coreInvariant, fmt.Sprint(p)}}
		}
	}()
	if m.removed || c.actionKind == delivered && x.messages[c.number].isForAnother(m) {
		return &reaction{member: x.members[m.sums[0]]}
	}
	p := m.resume()
	events, batches := x.prepare(p, c)
	x.advance(p, events, batches)
	if !x.preVotes && p.driver.core.Role() == proto.PreCandidate {
		x.advance(p, grantedPreVotes(p.driver.core), nil)
	}
	after := x.intern(p)
	if x.checks(nothingBack) && c.actionKind != wiped {
		p.broken = cmp.Or(p.broken, nothingGoesBack(m, after, c.crashes()))
	}
	return &reaction{after, p.sent, p.broken}
}

// prepare carries out a choice, and returns the input for the driver.
func (x *explorer) prepare(p *process, c choice) (events []core.Event, batches []*CommandBatch) {
	raftCore := p.driver.core
	switch c.actionKind {
	case delivered:
		return []core.Event{x.eventOf(x.messages[c.number], raftCore)}, nil
	case wroteDisk:
		p.save()
		return []core.Event{core.SaveDone{}}, nil
	case crashedLate:
		p.save()
		x.reboot(p)
	case crashed:
		x.reboot(p)
	case wiped:
		p.storage = x.blank(numberOf(raftCore.ID()), raftCore.Settings().Incarnation+exploredNodes)
		x.reboot(p)
	case timedOut:
		endWait(raftCore, p.now)
	case beatDue:
		return []core.Event{core.HeartbeatsRequested{}}, nil
	case steppedDown:
		return []core.Event{core.ResignationRequested{}}, nil
	case lostMessages: // an answer to a heartbeat ends the pause that follows the loss
		to, term := exploredIDs[c.number], raftCore.Term()
		return []core.Event{core.AppendLost{To: to, Term: term}, heartbeatAnswered(to, term, &proto.HeartbeatResponse{Term: term}, nil)}, nil
	case commanded:
		b := &CommandBatch{Body: proto.AppendEntry(nil, proto.EntryCommand, []byte{'0' + byte(c.number)})}
		b.Proposals = []Proposal{{End: len(b.Body), Caller: callerFunc(func(proto.Result, error) {})}}
		return nil, []*CommandBatch{b}
	case reconfigured:
		changes := x.allChanges()[c.number]
		if next, err := raftCore.PlannedChange(0, changes, nil); err == nil {
			return []core.Event{core.ConfigurationProposed{Next: x.withDisks(next, changes)}}, nil
		}
	}
	return nil, nil
}

// withDisks names the disks of the members that a change adds, as the leader would query them. Where disks are lost,
// these members have returned with their second one.
func (x *explorer) withDisks(next proto.Configuration, changes []proto.MemberChange) proto.Configuration {
	next.Origins = maps.Clone(next.Origins)
	for _, change := range changes {
		if !x.ignoresDisks() && change.Kind == proto.ChangeAdd {
			next.Origins[change.Member.ID] = proto.Origin{Incarnation: uint64(numberOf(change.Member.ID) + 1 + x.wipes*exploredNodes)}
		}
	}
	return next
}

// grantedPreVotes returns a granted pre-vote from each other voter.
func grantedPreVotes(c *core.Core) []core.Event {
	var events []core.Event
	for _, m := range c.Configuration().Members {
		if m.ID != c.ID() && c.Configuration().Votes(m.ID) {
			response := &proto.VoteResponse{Term: c.Term(), VoteGranted: true, PreVote: true}
			events = append(events, voteAnswered(m.ID, c.Term()+1, true, response, nil))
		}
	}
	return events
}

// save makes the write under way durable.
func (p *process) save() {
	p.storage, p.saving = p.storage.after(*p.saving), nil
}

// exploredDisk is what a storage holds. It never changes, so states share it.
type exploredDisk struct {
	*store.MemoryStorage
	hardState proto.HardState
	commit    proto.Index
	runs      []proto.EntryRun
}

// after returns the disk that a write leads to.
func (d *exploredDisk) after(batch proto.SaveBatch) *exploredDisk {
	s := new(store.MemoryStorage)
	before := proto.SaveBatch{HardState: &d.hardState, Entries: proto.EntriesOfRuns(d.runs), Commit: d.commit}
	if err := errors.Join(s.Save(before), s.Save(batch)); err != nil {
		panic(err)
	}
	state := loaded(s)
	return &exploredDisk{s, state.HardState, state.Commit, proto.RunsOf(storedEntries(s))}
}

// allChanges returns the changes of a scope, in their order.
func (s scope) allChanges() [3][]proto.MemberChange {
	return [3][]proto.MemberChange{s.changes, s.second, s.third}
}

// hasFourNodes reports whether the last node runs.
func (s scope) hasFourNodes() bool { return strings.Contains(s.joining, "d") }

// ignoresDisks reports whether nodes state no incarnation. That is so where three of them only change the members.
func (s scope) ignoresDisks() bool { return len(s.changes) > 0 && s.wipes == 0 && !s.hasFourNodes() }

// reboot starts a process on the durable state.
func (x *explorer) reboot(p *process) {
	state, err := p.storage.Load()
	if err != nil {
		panic(err)
	}
	settings := core.Settings{
		ID: state.HardState.ID, Address: "address " + string(state.HardState.ID), Fingerprint: state.HardState.Fingerprint,
		Incarnation:       state.HardState.Incarnation,
		HeartbeatInterval: heartbeatInterval, ElectionTimeout: electionTimeout,
		MaxBatchBytes: 1, MaxInflightBytes: 1 << 20, MaxInflightMessages: x.window, Begins: proto.ByWaiting,
	}
	if x.ignoresDisks() {
		settings.Incarnation = 0
	}
	raftCore, err := core.New(settings, state, 1, bootTime)
	if err != nil {
		panic(err)
	}
	p.driver = New(raftCore, Settings{SkipsProbes: true, MaxApplyBytes: 1 << 20, MaxUnappliedBytes: 1 << 20, LogCacheBytes: 1 << 20, DiskStallLimit: 5 * electionTimeout})
	p.now, p.saving, p.applied = bootTime, nil, 0
}

// advance passes events to the driver and carries out its work, except what is left to the network and the disk.
// The state machine and reads of the log take no time.
func (x *explorer) advance(p *process, events []core.Event, batches []*CommandBatch) {
	for first := true; first || len(events) > 0; first = false {
		if p.driver.core.Role() != proto.Leader {
			p.now++
		}
		p.driver.Advance(p.now, events, batches, &p.work)
		if p.work.Save != nil {
			p.saving = p.work.Save
		}
		x.post(p)
		events, batches = p.followUp(), nil
		if x.fault != nil {
			events = append(events, x.fault(p)...)
		}
		switch {
		case p.work.Failure == nil:
		case errors.Is(p.work.Failure, proto.ErrRemoved):
			p.removed, p.saving, events = true, nil, nil
			p.broken = cmp.Or(p.broken, onlyRemovedMembersStop(p))
		case errors.Is(p.work.Failure, proto.ErrOtherDisk) && (isSecond(p.disk) || !x.checks(noNodeFails)):
			p.removed, p.saving, events = true, nil, nil
		default:
			p.broken = cmp.Or(p.broken, &violation{noNodeFails, p.work.Failure.Error()})
		}
	}
}

// followUp applies and reads what the driver asked for, and returns the resulting events.
func (p *process) followUp() []core.Event {
	var events []core.Event
	if task := p.work.Apply; task != nil {
		p.broken = cmp.Or(p.broken, appliedInOrder(p, task))
		p.applied = task.Last
		events = append(events, &state.EntriesApplied{Index: task.Last, Done: true})
	}
	for _, r := range p.work.Reads {
		entries, err := p.storage.Entries(r.First, r.Last, r.MaxBytes)
		events = append(events, core.EntriesRead{LogRead: r, Entries: entries, Err: err})
	}
	return events
}

// post sends the requests and replies of a step.
func (x *explorer) post(p *process) {
	self := numberOf(p.driver.core.ID())
	for _, r := range p.work.Requests {
		if v, ok := r.Message.(*proto.VoteRequest); !ok || !v.PreVote || x.preVotes {
			x.send(p, x.internMessage(envelope{from: self, to: numberOf(r.To), request: r.Message}))
		}
	}
	for _, r := range p.work.Replies {
		if l := x.replied(r); l != nil {
			x.send(p, l)
		}
	}
}

func (x *explorer) send(p *process, l *envelope) {
	if x.checks(promises) {
		p.broken = cmp.Or(p.broken, onlyDurablePromises(p, l))
	}
	if !slices.Contains(p.sent, l) {
		p.sent = append(p.sent, l)
	}
}

// eventOf is the event of a message that arrives. What the receiver replies comes out of [explorer.replied].
func (x *explorer) eventOf(l *envelope, receiver *core.Core) core.Event {
	from, request := exploredIDs[l.from], l.request
	if beat, ok := l.answer.(*proto.HeartbeatResponse); ok {
		// Rounds are not explored, and neither are the reports in an answer.
		return endOfCall(from, request, &proto.HeartbeatResponse{Term: beat.Term, Incarnation: beat.Incarnation}, nil)
	}
	if l.answer != nil {
		return endOfCall(from, request, l.answer, nil)
	}
	if vote, ok := request.(*proto.VoteRequest); ok && receiver.Role() != proto.Leader {
		urgent := *vote
		urgent.Transfer, request = true, &urgent // the voter answers as it would after its quiet period
	}
	return &core.RequestReceived{Request: request, Respond: func(response proto.PeerResponse, err error) {
		if err == nil {
			x.reply = x.internMessage(envelope{from: l.to, to: l.from, request: l.request, answer: response})
		}
	}}
}

// replied returns the message that a reply is, nil for an error.
func (x *explorer) replied(r core.Reply) *envelope {
	x.reply = nil
	r.Send()
	return x.reply
}

// isObsolete reports whether a message can never matter again. That holds for a response that shows no term that is
// new to the receiver's disk, and grants or acknowledges nothing that the receiver still waits for. The receiver
// sent the request as candidate or leader of a term that was on its disk, and never has that role in that term
// again.
func (l *envelope) isObsolete(m *exploredNode) bool {
	if l.isForAnother(m) {
		return true
	}
	if l.answer == nil || termIn(l.answer) > m.durableTerm() || l.showsDisk && termIn(l.request) >= m.durableTerm() {
		return false
	}
	switch r := l.request.(type) {
	case *proto.VoteRequest:
		switch granted := l.answer.(*proto.VoteResponse).VoteGranted; {
		case !granted:
			return true
		case r.PreVote:
			return r.Term <= m.durableTerm()
		default:
			return m.core().Role() != proto.Candidate || m.core().Term() != r.Term
		}
	case *proto.AppendEntries:
		return !m.leads(r.Term)
	default:
		return true
	}
}

// isForAnother reports whether a message answers a process that had another disk. No connection of that process is
// left.
func (l *envelope) isForAnother(m *exploredNode) bool {
	h := headerIn(l.request)
	return l.answer != nil && h.Incarnation > 0 && h.Incarnation != m.storage.hardState.Incarnation
}

func headerIn(request proto.PeerRequest) proto.Header {
	switch m := request.(type) {
	case *proto.VoteRequest:
		return m.Header
	case *proto.Heartbeat:
		return m.Header
	case *proto.AppendEntries:
		return m.Header
	case *proto.TimeoutNow:
		return m.Header
	default:
		panic(fmt.Sprintf("no header in %T", m))
	}
}

func termIn(message any) proto.Term {
	switch m := message.(type) {
	case *proto.VoteRequest:
		return m.Term
	case *proto.VoteResponse:
		return m.Term
	case *proto.Heartbeat:
		return m.Term
	case *proto.HeartbeatResponse:
		return m.Term
	case *proto.AppendEntries:
		return m.Term
	case *proto.AppendResponse:
		return m.Term
	case *proto.TimeoutNow:
		return m.Term
	case *proto.TimeoutNowResponse:
		return m.Term
	default:
		panic(fmt.Sprintf("no term in %T", m))
	}
}

// choicesOf lists the possible actions on a node in this state, except the arrival of messages.
func (x *explorer) choicesOf(m *exploredNode) []choice {
	c := m.core()
	var list []choice
	add := func(h actionKind, number int32) { list = append(list, choice{h, number}) }
	if m.removed {
		return nil
	}
	if m.saving != nil {
		add(wroteDisk, 0)
		add(crashedLate, 0)
	}
	add(crashed, 0)
	if x.wipes > 0 && m.diskNumber() < 3 {
		add(wiped, 0)
	}
	if c.Role() != proto.Leader {
		if c.Term() < x.terms {
			add(timedOut, 0)
		}
		return list
	}
	add(beatDue, 0)
	add(steppedDown, 0)
	for _, p := range c.Peers() {
		if p.AwaitsAck() {
			add(lostMessages, int32(numberOf(p.ID())))
		}
	}
	for n := range x.commands {
		add(commanded, int32(n)+1)
	}
	for n, changes := range x.allChanges() {
		if len(changes) > 0 {
			add(reconfigured, int32(n))
		}
	}
	return list
}

// intern returns the one member of the state that a step has led to.
func (x *explorer) intern(p *process) *exploredNode {
	m := &exploredNode{driver: p.driver, now: p.now, applied: p.applied, storage: p.storage, saving: p.saving, removed: p.removed}
	m.sums = x.sumsOf(m)
	if known, ok := x.members[m.sums[0]]; ok {
		if x.twins != nil {
			x.twins[known] = m
		}
		return known
	}
	m.log, m.disk = m.logSums(), entrySums(m.storage.runs)
	m.choices = x.choicesOf(m)
	m.reactions = map[choice]*reaction{}
	x.members[m.sums[0]] = m
	return m
}

// logSums returns the entries of the process, those in memory and those that it
// would read.
func (m *exploredNode) logSums() []entrySum {
	from := m.core().Log().CachedFrom()
	return append(entrySums(m.storage.runs)[:from-1:from-1], entrySums(proto.RunsOf(m.core().Log().Cached()))...)
}

func entrySums(runs []proto.EntryRun) []entrySum {
	var list []entrySum
	for e := range (proto.EntriesOfRuns(runs)).All() {
		list = append(list, entrySum{e.Term, entryDigest(e.Kind, e.Data), e.Kind == proto.EntryConfiguration})
	}
	return list
}

func (x *explorer) internMessage(l envelope) *envelope {
	l.sums = sumsOfMessage(&l)
	if known, ok := x.messagesBySum[l.sums[0]]; ok {
		return known
	}
	l.number, l.showsDisk = int32(len(x.messages)), x.wipes > 0
	x.messages = append(x.messages, &l)
	x.messagesBySum[l.sums[0]] = &l
	return &l
}

// founded returns a node that was started for the first time.
func (x *explorer) founded(self int) *exploredNode {
	p := &process{storage: x.blank(self, uint64(self)+1)}
	x.reboot(p)
	x.advance(p, nil, nil)
	p.removed = self == exploredNodes-1 && !x.hasFourNodes()
	return x.intern(p)
}

// blank returns the storage of a node at its first start. A node that is not a founding member already has the
// fingerprint of the cluster. So has a wiped node in a scope that changes the members. If disks matter and none
// is lost, the first entry names them all.
func (x *explorer) blank(self int, disk uint64) *exploredDisk {
	peers := map[proto.NodeID]string{}
	for _, id := range exploredIDs[:exploredNodes-1] {
		if !strings.Contains(x.joining, string(id)) {
			peers[id] = "address " + string(id)
		}
	}
	batch := core.Bootstrap(exploredIDs[self], "", 0, peers, disk)
	if x.wipes == 0 && !x.ignoresDisks() {
		nameFounders(&batch, func(id proto.NodeID) uint64 { return uint64(numberOf(id)) + 1 })
	}
	if peers[exploredIDs[self]] == "" || isSecond(disk) && len(x.changes) > 0 {
		batch = proto.SaveBatch{HardState: &proto.HardState{ID: exploredIDs[self], Incarnation: disk,
			Fingerprint: batch.HardState.Fingerprint, Joined: true}}
	}
	return new(exploredDisk).after(batch)
}
