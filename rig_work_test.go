package raft

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/snapshot"
)

// Changes of the members and of the leader in the rig.

// addJoiners adds nodes that are no founding members: they start empty, and wait to
// be taken in.
func (r *rig) addJoiners(names string) {
	for _, name := range strings.Fields(names) {
		id := NodeID(name)
		r.ids = append(r.ids, id)
		r.nodes[id] = &rigNode{rig: r, id: id, joins: true, incarnation: 0xa0 + uint64(len(r.nodes)), storage: r.newStorage()}
	}
}

// nameFounders has the log name the disks of all founding members from its first entry on, so
// that a test need not begin with that.
func nameFounders(batch *SaveBatch, diskOf func(NodeID) uint64) {
	first, err := decodeConfiguration(foundingIndex, batch.HardState.Configurations[0].Data)
	if err != nil {
		panic(err)
	}
	for id := range first.origins {
		first.origins[id] = origin{disk: diskOf(id)}
	}
	data := first.encode()
	batch.HardState.Contacts = first.contacts(batch.HardState.ID)
	batch.HardState.Configurations[0].Data = data
	batch.Entries = MakeEntries(LogEntry{Term: foundingTerm, Index: foundingIndex, Kind: EntryConfiguration, Data: data})
}

// decision is what somebody learns who wants other members, or another leader.
type decision struct {
	ended bool
	index Index
	err   error
}

func (o *decision) end(t require.TestingT) func(Index, error) {
	return func(index Index, err error) {
		require.False(t, o.ended, "a second outcome")
		*o = decision{true, index, err}
	}
}

// change has a leader change the members, based on the configuration of an entry; 0
// stands for any.
func (r *rig) change(id NodeID, expected Index, changes ...MemberChange) *decision {
	o := new(decision)
	r.do(id, changeWanted{expected: expected, changes: changes, done: o.end(r.t)})
	r.tellDisks(id)
	return o
}

// tellDisks answers for those whom a leader is about to add, and asks for their disks.
func (r *rig) tellDisks(leader NodeID) {
	if !r.up(leader) {
		return
	}
	r.table = slices.DeleteFunc(r.table, func(p *packet) bool {
		m, is := p.request.(*VoteRequest)
		return is && m.Disk == whichDisk
	})
	for _, q := range slices.Clone(r.node(leader).driver.reconfiguration.inquiries) {
		for _, id := range q.missing() {
			r.do(leader, diskAnswered(id, q.number, &VoteResponse{PreVote: true, Incarnation: r.nodes[id].incarnation}))
		}
	}
}

// transfer has a leader hand over.
func (r *rig) transfer(id, to NodeID) *decision {
	o := new(decision)
	r.do(id, transferWanted{to, o.end(r.t)})
	return o
}

func (r *rig) memberCalled(id NodeID, role MemberRole) Member {
	return Member{ID: id, Address: string(id) + ".example:1", Role: role}
}

func (r *rig) adds(id NodeID) MemberChange {
	return MemberChange{Kind: ChangeAdd, Member: r.memberCalled(id, Voter)}
}

func (r *rig) addsLearner(id NodeID) MemberChange {
	return MemberChange{Kind: ChangeAdd, Member: r.memberCalled(id, Learner)}
}

func (r *rig) promotes(id NodeID) MemberChange {
	return MemberChange{Kind: ChangeUpdate, Member: r.memberCalled(id, Voter)}
}

func (r *rig) demotes(id NodeID) MemberChange {
	return MemberChange{Kind: ChangeUpdate, Member: r.memberCalled(id, Learner)}
}

func removes(id NodeID) MemberChange {
	return MemberChange{Kind: ChangeRemove, Member: Member{ID: id}}
}

// membersLine writes a configuration: its voters, those that must agree too in a
// joint phase, and learners.
func membersLine(c configuration) string {
	names := func(ids []NodeID) string {
		var words []string
		for _, id := range ids {
			words = append(words, string(id))
		}
		return strings.Join(words, " ")
	}
	var learners []NodeID
	for _, m := range c.members {
		if m.Role == Learner {
			learners = append(learners, m.ID)
		}
	}
	line := orNothing(names(c.incoming))
	if c.isJoint() {
		line += ", and before " + names(c.outgoing)
	}
	if len(learners) > 0 {
		line += ", learners " + names(learners)
	}
	return line
}

// checkConfigurations compares what a node takes for its configurations with its log,
// read from its beginning (§4.1): each is in force from its entry on, committed or not,
// and goes with it. Those before the last ones that are committed are forgotten.
func (n *rigNode) checkConfigurations() {
	r, c := n.rig, n.driver.core
	if was := n.was; was != nil && was.reconfigured == c.reconfigured && was.log.compacted == c.log.compacted && c.log.matches(was.log.last(), was.log.lastTerm()) {
		for entry := range r.stored(n.id, was.log.last()+1).All() { // those before are as they were
			r.must(!isConfiguration(entry.Kind), "M3: %s does not know the configuration of entry %d", n.id, entry.Index)
		}
		if c.commitIndex > was.commitIndex {
			r.noteConfigurations(c)
		}
		return
	}
	var want []ConfigurationEntry
	for entry := range r.stored(n.id, c.log.firstKept()).All() {
		if isConfiguration(entry.Kind) {
			want = append(want, ConfigurationEntry{entry.Index, entry.Data})
		}
	}
	have := c.configurationEntries()
	if len(have) > 0 { // those before are forgotten, if they are committed
		first := have[0].Index
		require.True(r.t, first <= c.commitIndex || len(want) == 0 || first <= want[0].Index, "M3: the first configuration of %s", n.id)
		want = slices.DeleteFunc(want, func(e ConfigurationEntry) bool { return e.Index < first })
		have = slices.DeleteFunc(have, func(e ConfigurationEntry) bool { return e.Index <= c.log.compacted.Index })
	}
	require.True(r.t, slices.EqualFunc(want, have, func(a, b ConfigurationEntry) bool { return a.Index == b.Index && string(a.Data) == string(b.Data) }),
		"M3: the configurations of %s are those of entries %v, and its log has %v\n%s", n.id, indexes(have), indexes(want), r)
	r.noteConfigurations(c)
}

// noteConfigurations notes those that a node knows to be committed.
func (r *rig) noteConfigurations(c *core) {
	for _, entry := range c.configurationEntries() {
		if entry.Index <= c.commitIndex {
			r.noteConfiguration(entry)
		}
	}
}

func indexes(entries []ConfigurationEntry) []Index {
	var list []Index
	for _, entry := range entries {
		list = append(list, entry.Index)
	}
	return list
}

// noteConfiguration requires that all nodes know the same committed configurations.
func (r *rig) noteConfiguration(entry ConfigurationEntry) {
	at := func(e ConfigurationEntry, index Index) int { return cmp.Compare(e.Index, index) }
	i, known := slices.BinarySearchFunc(r.configurations, entry.Index, at)
	if !known {
		r.configurations = slices.Insert(r.configurations, i, entry)
	}
	require.Equal(r.t, r.configurations[i].Data, entry.Data, "M3: the configuration of entry %d", entry.Index)
}

// Snapshots in the rig: the work on their files lies with a node until it gets on
// with that, and a chunk that is not answered is given up in time.

// snapshotWork is what a process has to do for snapshots.
type snapshotWork struct {
	slow     bool            // it does not get on by itself
	writing  *snapshotJob    // a snapshot that is taken
	reads    []snapshotRead  // chunks to be read
	chunks   []snapshotChunk // chunks to be stored
	receiver snapshotReceiver
	calls    []snapshotCall // chunks that were sent and not answered
}

// snapshotCall is a chunk that waits for its answer.
type snapshotCall struct {
	to      NodeID
	request *InstallSnapshot
	until   time.Duration
}

// newStorage returns an empty storage.
func (r *rig) newStorage() Storage {
	s := NewMemoryStorage()
	s.snapshots.options = r.fileOptions()
	return s
}

// fileOptions are those of all stores of snapshots: files of several parts, with the
// same bytes whenever the same was done.
func (r *rig) fileOptions() snapshot.Options {
	return snapshot.Options{
		ChunkBytes: 50, SyncBytes: r.sync,
		Random: func() uint64 { r.files++; return r.files },
	}
}

// rigState is a state machine's state after some commands.
func rigState(commands []string) []byte {
	var b strings.Builder
	for _, command := range commands {
		b.WriteString(command + "\n")
	}
	return []byte(b.String())
}

// stateAfter is the state after the entries of a log from the first one on.
func stateAfter(entries Entries) []byte {
	var commands []string
	for entry := range entries.All() {
		if entry.Kind == EntryCommand {
			commands = append(commands, string(entry.Data))
		}
	}
	return rigState(commands)
}

// noteCommitted takes note that the entries of a log from the first one on are
// committed.
func (r *rig) noteCommitted(entries Entries) {
	for entry := range entries.All() {
		if entry.Index > Index(len(r.committed)) {
			r.committed = append(r.committed, commitment{entry.Term, entry.Term})
		}
		require.Equal(r.t, r.committed[entry.Index-1].term, entry.Term, "G3: a snapshot of entry %d of another term", entry.Index)
	}
}

// writeSnapshot writes the snapshot of a log from the first entry on to a store.
func (r *rig) writeSnapshot(store *SnapshotStore, entries Entries) {
	id := EntryID{lastIndex(entries), termStartsOf(entries)[len(termStartsOf(entries))-1].Term}
	require.NoError(r.t, store.open(r.fingerprint))
	members := r.configuration
	if members.Index == 0 {
		members = r.first(r.ids[0]).HardState.Configurations[0]
	}
	written := store.write(r.t.Context(), snapshotJob{
		metadata: SnapshotMetadata{EntryID: id, Configuration: members},
		view:     stateView(stateAfter(entries)),
	})
	require.NoError(r.t, written.err)
}

// keepSnapshot gives a node that does not run the snapshot of a log from the first
// entry on.
func (n *rigNode) keepSnapshot(entries Entries) { n.rig.writeSnapshot(n.storage.Snapshots(), entries) }

// snapshotOf returns the message that carries the whole snapshot of a log from the
// first entry on.
func (r *rig) snapshotOf(term Term, entries Entries) *InstallSnapshot {
	r.noteCommitted(entries)
	last := EntryID{lastIndex(entries), r.committed[lastIndex(entries)-1].term}
	chunk, ok := r.chunks[last]
	if !ok {
		store := NewMemorySnapshotStore()
		store.options = r.fileOptions()
		r.writeSnapshot(store, entries)
		chunk = store.read(r.t.Context(), snapshotRead{id: last, bytes: math.MaxInt32})
		require.NoError(r.t, chunk.err)
		r.chunks[last] = chunk
	}
	return &InstallSnapshot{Term: term, LastIndex: last.Index, LastTerm: last.Term, Transfer: chunk.number, Size: chunk.size, Data: chunk.data}
}

// parts cuts a message that carries a whole snapshot.
func parts(m *InstallSnapshot, bytes int) []*InstallSnapshot {
	var all []*InstallSnapshot
	for at := 0; at < len(m.Data); at += bytes {
		part := *m
		part.Offset, part.Data = uint64(at), m.Data[at:min(at+bytes, len(m.Data))]
		all = append(all, &part)
	}
	return all
}

func (r *rig) askSnapshot(from, to NodeID, request *InstallSnapshot) *SnapshotResponse {
	again := *request
	answer := r.ask(from, to, &again)
	r.settle()
	return answerOf[*SnapshotResponse](r, answer)
}

// wantSnapshot wants a snapshot of a node.
func (r *rig) wantSnapshot(id NodeID, done func(Index, error)) { r.do(id, snapshotWanted{done}) }

// takeSnapshot has a node take a snapshot.
func (r *rig) takeSnapshot(id NodeID) Index {
	var index Index
	ended := false
	r.wantSnapshot(id, func(i Index, err error) {
		require.NoError(r.t, err)
		index, ended = i, true
	})
	for !ended && r.workOne() {
	}
	require.True(r.t, ended, "no snapshot was taken")
	return index
}

// takeSnapshotWork takes over what an advance wants to be done.
func (n *rigNode) takeSnapshotWork(w work) {
	s := &n.snapshots
	if w.snapshot != nil {
		require.Nil(n.rig.t, s.writing, "a snapshot is handed out while one is being written")
		s.writing = w.snapshot
	}
	for _, peer := range w.closes {
		closeSent(n.Snapshots(), peer)
	}
	if w.needless > 0 && !n.lostPower() {
		require.NoError(n.rig.t, s.receiver.giveUp(w.needless))
	}
	s.reads = append(s.reads, w.snapshotReads...)
	s.chunks = append(s.chunks, w.chunks...)
	for _, o := range w.outcomes {
		o.done(o.index, o.err)
	}
}

// closeSent closes the file that is kept open to be sent to a peer.
func closeSent(store *SnapshotStore, peer NodeID) {
	if raw := store.detach(peer); raw != nil {
		_ = raw.Close()
	}
}

// workOnSnapshots does one piece of the work of a node, and reports whether there
// was any.
func (r *rig) workOnSnapshots(id NodeID) bool {
	n := r.nodes[id]
	s, store := &n.snapshots, n.Snapshots()
	switch {
	case s.writing != nil:
		job := *s.writing
		s.writing = nil
		n.tellUnlessDark(store.write(context.Background(), job))
	case len(s.reads) > 0:
		first := s.reads[0]
		s.reads = s.reads[1:]
		n.tellUnlessDark(store.read(context.Background(), first))
	case len(s.chunks) > 0:
		first := s.chunks[0]
		s.chunks = s.chunks[1:]
		stored := s.receiver.take(first)
		if stored.complete != nil {
			r.came++
		}
		n.tellUnlessDark(stored)
	default:
		return false
	}
	return true
}

// tellUnlessDark tells a node what its disk has done, if the power has not gone.
func (n *rigNode) tellUnlessDark(event driverEvent) {
	if !n.lostPower() {
		n.advance([]driverEvent{event}, nil)
	}
}

// beginSnapshotWork does the next piece of work, and nobody hears of it.
func (n *rigNode) beginSnapshotWork() {
	switch s := &n.snapshots; {
	case s.writing != nil:
		n.Snapshots().write(context.Background(), *s.writing)
	case len(s.chunks) > 0:
		s.receiver.take(s.chunks[0])
	}
}

// call takes note of a chunk that leaves, to be given up when it is not answered in
// time. Else a message that vanishes would be waited for without end.
func (n *rigNode) call(r request) {
	if m, ok := r.message.(*InstallSnapshot); ok {
		n.snapshots.calls = append(n.snapshots.calls, snapshotCall{r.to, m, n.rig.now + r.timeout})
	}
}

// called reports whether the answer to a request is still waited for, and ends the
// wait for a chunk's.
func (n *rigNode) called(request peerRequest) bool {
	m, ok := request.(*InstallSnapshot)
	if !ok {
		return true
	}
	for i, call := range n.snapshots.calls {
		if call.request == m {
			n.snapshots.calls = append(n.snapshots.calls[:i:i], n.snapshots.calls[i+1:]...)
			return true
		}
	}
	return false
}

// patience is until when the first of the chunks is waited for.
func (n *rigNode) patience() time.Duration {
	until := time.Duration(math.MaxInt64)
	for _, call := range n.snapshots.calls {
		until = min(until, call.until)
	}
	return until
}

// expire gives up a chunk that was waited for long enough.
func (r *rig) expire(id NodeID) bool {
	n := r.nodes[id]
	for _, call := range n.snapshots.calls {
		if call.until <= r.now {
			n.called(call.request)
			n.advance([]driverEvent{endOfCall(call.to, call.request, nil, context.DeadlineExceeded)}, nil)
			return true
		}
	}
	return false
}

// checkSnapshot requires that what leaves is of the entry that it says, which is
// committed.
func (n *rigNode) checkSnapshot(m *InstallSnapshot) {
	r := n.rig
	require.NoError(r.t, checkRequest(m))
	require.LessOrEqual(r.t, m.LastIndex, n.driver.core.commitIndex, "%s sends a snapshot of what it has not committed", n.id)
	require.Equal(r.t, r.committed[m.LastIndex-1].term, m.LastTerm, "G3: %s sends a snapshot of entry %d", n.id, m.LastIndex)
}

// held returns the IDs of the whole snapshots that a node has, the newest first.
func (n *rigNode) held() []EntryID {
	var ids []EntryID
	for _, info := range n.Snapshots().files.List() {
		if info.Err == nil {
			ids = append(ids, EntryID{Index(info.Index), Term(info.Term)})
		}
	}
	return ids
}

// The network.

func (r *rig) put(p *packet) {
	if r.sent != nil {
		r.sent(p)
	}
	p.due = r.now
	if r.late != nil {
		p.due += r.late()
	}
	if r.gone[p.link] {
		r.lose(p)
		return
	}
	r.table = append(r.table, p)
}

// lose drops a message. Whoever waits for an answer learns that none comes, as
// from a call that times out, or a stream that breaks.
func (r *rig) lose(p *packet) {
	asker := p.from
	if p.answer != nil || p.err != nil {
		asker = p.to
	}
	if !p.lost && r.nodes[asker].started {
		r.table = append(r.table, &packet{link: p.link, due: r.now, life: p.life, request: p.request, lost: true})
	}
}

// disconnect drops all messages in both directions, those under way included.
func (r *rig) disconnect(a, b NodeID) { r.block(a, b); r.block(b, a) }

// block drops all messages in one direction.
func (r *rig) block(from, to NodeID) {
	r.gone[link{from, to}] = true
	for _, p := range r.remove(func(p *packet) bool { return p.link == link{from, to} && !p.lost }) {
		r.lose(p)
	}
}

// isolate disconnects a node from all others.
func (r *rig) isolate(id NodeID) {
	for _, other := range r.ids {
		if other != id {
			r.disconnect(id, other)
		}
	}
}

// heal ends disconnections and holds.
func (r *rig) heal() {
	clear(r.gone)
	clear(r.held)
}

// hold keeps messages in one direction on the table until release.
func (r *rig) hold(from, to NodeID)    { r.held[link{from, to}] = true }
func (r *rig) release(from, to NodeID) { delete(r.held, link{from, to}) }

// remove takes messages off the table.
func (r *rig) remove(which func(*packet) bool) []*packet {
	var removed []*packet
	r.table = slices.DeleteFunc(r.table, func(p *packet) bool {
		if which(p) {
			removed = append(removed, p)
			return true
		}
		return false
	})
	return removed
}

// take takes the messages from one node to another off the table: requests as
// they are, and answers.
func (r *rig) take(from, to NodeID) []any {
	var messages []any
	for _, p := range r.remove(func(p *packet) bool { return p.link == link{from, to} && !p.lost }) {
		if p.answer != nil {
			messages = append(messages, p.answer)
		} else {
			messages = append(messages, p.request)
		}
	}
	return messages
}

// mail takes the messages of one kind from one node to another off the table.
func mail[M any](r *rig, from, to NodeID) []M {
	var messages []M
	for _, p := range r.remove(func(p *packet) bool {
		_, isRequest := p.request.(M)
		_, isAnswer := p.answer.(M)
		return p.link == link{from, to} && !p.lost && (isAnswer || p.answer == nil && isRequest)
	}) {
		if m, ok := p.answer.(M); ok {
			messages = append(messages, m)
		} else {
			messages = append(messages, p.request.(M))
		}
	}
	return messages
}

// deliver hands a message to its receiver.
func (r *rig) deliver(p *packet) {
	switch {
	case p.lost:
		r.deliverLoss(p)
	case p.answer != nil || p.err != nil:
		r.deliverAnswer(p)
	default:
		r.deliverRequest(p)
	}
}

func (r *rig) deliverRequest(p *packet) {
	n := r.nodes[p.to]
	if n.driver == nil {
		r.lose(p)
		return
	}
	life := n.life
	respond := func(response peerResponse, err error) {
		if n.life == life {
			if err == nil {
				n.checkAnswer(p.from, response)
			}
			r.put(&packet{link: link{p.to, p.from}, life: p.life, request: p.request, answer: response, err: err})
		}
	}
	n.advance([]driverEvent{arrived{p.request, respond}}, nil)
}

func (r *rig) deliverAnswer(p *packet) {
	n := r.nodes[p.to]
	if n.driver == nil || n.life != p.life || !n.called(p.request) {
		return
	}
	n.advance([]driverEvent{endOfCall(p.from, p.request, p.answer, p.err)}, nil)
}

// endOfCall is the event of an answer, or of an error in place of one.
func endOfCall(from NodeID, request peerRequest, answer peerResponse, err error) driverEvent {
	term := termOf(request)
	if _, ok := request.(*AppendEntries); ok && err != nil {
		return appendLost{from, term, err}
	}
	return answered{from, term, request, answer, err}
}

func termOf(request peerRequest) Term {
	switch m := request.(type) {
	case *Heartbeat:
		return m.Term
	case *AppendEntries:
		return m.Term
	case *InstallSnapshot:
		return m.Term
	case *TimeoutNow:
		return m.Term
	default: // nobody looks at it
		return 0
	}
}

// The events of answers to requests of which only a few things matter.

func voteAnswered(from NodeID, term Term, preVote bool, response *VoteResponse, err error) answered {
	return answerTo(from, term, &VoteRequest{Term: term, PreVote: preVote}, response, err)
}

func diskAnswered(from NodeID, question Index, response *VoteResponse) answered {
	return answerTo(from, 0, &VoteRequest{Header: Header{Disk: whichDisk}, LastLogIndex: question}, response, nil)
}

func heartbeatAnswered(from NodeID, term Term, response *HeartbeatResponse, err error) answered {
	return answerTo(from, term, &Heartbeat{Term: term}, response, err)
}

func appendAnswered(from NodeID, term Term, response *AppendResponse) answered {
	return answerTo(from, term, nil, response, nil)
}

func snapshotAnswered(from NodeID, term Term, id EntryID, response *SnapshotResponse, err error) answered {
	return answerTo(from, term, &InstallSnapshot{Term: term, LastIndex: id.Index, LastTerm: id.Term}, response, err)
}

func timeoutNowAnswered(from NodeID, term Term, response *TimeoutNowResponse, err error) answered {
	return answerTo(from, term, &TimeoutNow{Term: term}, response, err)
}

func forwardAnswered(from NodeID, request *ForwardRequest, response *ForwardResponse, err error) answered {
	return answerTo(from, 0, request, response, err)
}

func answerTo[R interface {
	*M
	peerResponse
}, M any](from NodeID, term Term, request peerRequest, response R, err error) answered {
	e := answered{from: from, term: term, request: request, err: err}
	if response != nil {
		e.response = response
	}
	return e
}

var errUnreachableInRig = errors.New("no route")

func (r *rig) deliverLoss(p *packet) {
	asker, other := p.from, p.to
	if !p.asked(asker) {
		asker, other = p.to, p.from
	}
	n := r.nodes[asker]
	if n.driver != nil && n.life == p.life && n.called(p.request) {
		n.advance([]driverEvent{endOfCall(other, p.request, nil, errUnreachableInRig)}, nil)
	}
}

// asked reports whether id is who sent the request.
func (p *packet) asked(id NodeID) bool {
	switch m := p.request.(type) {
	case *VoteRequest:
		return m.From == id
	case *Heartbeat:
		return m.From == id
	case *AppendEntries:
		return m.From == id
	case *InstallSnapshot:
		return m.From == id
	case *TimeoutNow:
		return m.From == id
	case *ForwardRequest:
		return m.From == id
	}
	return false
}

// deliverable reports whether a message can be delivered now.
func (r *rig) deliverable(p *packet) bool {
	receiver := p.to
	if p.lost && !p.asked(p.to) {
		receiver = p.from
	}
	return p.due <= r.now && !r.held[p.link] && r.nodes[receiver].started && !r.nodes[receiver].frozen
}

// state has a leader enter the intent of a member. A voter that is excused becomes a learner.
func (r *rig) state(leader, id NodeID, next intent) *decision {
	o, e := new(decision), restatement(r.memberCalled(id, Learner), next)
	e.done = o.end(r.t)
	r.do(leader, e)
	return o
}

// awaitVoter waits until the reconciler has promoted a member.
func (r *rig) awaitVoter(leader, id NodeID) *decision {
	o := new(decision)
	r.do(leader, &intentAwaited{id: id, role: Voter, done: o.end(r.t)})
	return o
}
