package core

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/snapshot"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// Changes of the members and of the leader in the rig.

// addJoiners adds nodes that are not founding members. They start empty, and wait to be added.
func (r *rig) addJoiners(names string) {
	for _, name := range strings.Fields(names) {
		id := proto.NodeID(name)
		r.ids = append(r.ids, id)
		r.nodes[id] = &rigNode{rig: r, id: id, joins: true, incarnation: 0xa0 + uint64(len(r.nodes)), storage: r.newStorage()}
	}
}

// nameFounders has the log name the disks of all founding members from its first entry on, so
// that a test need not begin with that.
func nameFounders(batch *proto.SaveBatch, diskOf func(proto.NodeID) uint64) {
	first, err := proto.DecodeConfiguration(FoundingIndex, batch.HardState.Configurations[0].Data)
	if err != nil {
		panic(err)
	}
	for id := range first.Origins {
		first.Origins[id] = proto.Origin{Disk: diskOf(id)}
	}
	data := first.Encode()
	batch.HardState.Contacts = first.Contacts(batch.HardState.ID)
	batch.HardState.Configurations[0].Data = data
	batch.Entries = proto.MakeEntries(proto.LogEntry{Term: FoundingTerm, Index: FoundingIndex, Kind: proto.EntryConfiguration, Data: data})
}

// decision is the result of a membership change, a leadership transfer or a read.
type decision struct {
	ended bool
	index proto.Index
	err   error
}

func (o *decision) end(t require.TestingT) func(proto.Index, error) {
	return func(index proto.Index, err error) {
		require.False(t, o.ended, "a second outcome")
		*o = decision{true, index, err}
	}
}

// change has a leader change the members, based on the configuration of an entry; 0
// stands for any.
func (r *rig) change(id proto.NodeID, expected proto.Index, changes ...proto.MemberChange) *decision {
	o := new(decision)
	r.do(id, ChangeRequested{Expected: expected, Changes: changes, Done: o.end(r.t)})
	r.tellDisks(id)
	return o
}

// answerDiskQueries answers a leader's disk queries for the nodes that it is about to add.
func (r *rig) tellDisks(leader proto.NodeID) {
	if !r.up(leader) {
		return
	}
	r.table = slices.DeleteFunc(r.table, func(p *packet) bool {
		m, is := p.request.(*proto.VoteRequest)
		return is && m.Disk == proto.WhichDisk
	})
	for _, q := range slices.Clone(r.node(leader).driver.reconfiguration.inquiries) {
		for _, id := range q.missing() {
			r.do(leader, diskAnswered(id, q.number, &proto.VoteResponse{PreVote: true, Incarnation: r.nodes[id].incarnation}))
		}
	}
}

// transfer has a leader hand over.
func (r *rig) transfer(id, to proto.NodeID) *decision {
	o := new(decision)
	r.do(id, TransferRequested{to, o.end(r.t)})
	return o
}

func (r *rig) memberCalled(id proto.NodeID, role proto.MemberRole) proto.Member {
	return proto.Member{ID: id, Address: string(id) + ".example:1", Role: role}
}

func (r *rig) adds(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeAdd, Member: r.memberCalled(id, proto.Voter)}
}

func (r *rig) addsLearner(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeAdd, Member: r.memberCalled(id, proto.Learner)}
}

func (r *rig) promotes(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeUpdate, Member: r.memberCalled(id, proto.Voter)}
}

func (r *rig) demotes(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeUpdate, Member: r.memberCalled(id, proto.Learner)}
}

func removes(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeRemove, Member: proto.Member{ID: id}}
}

// membersLine writes a configuration: its voters, those that must agree too in a
// joint phase, and learners.
func membersLine(c proto.Configuration) string {
	names := func(ids []proto.NodeID) string {
		var words []string
		for _, id := range ids {
			words = append(words, string(id))
		}
		return strings.Join(words, " ")
	}
	var learners []proto.NodeID
	for _, m := range c.Members {
		if m.Role == proto.Learner {
			learners = append(learners, m.ID)
		}
	}
	line := orNothing(names(c.Incoming))
	if c.IsJoint() {
		line += ", and before " + names(c.Outgoing)
	}
	if len(learners) > 0 {
		line += ", learners " + names(learners)
	}
	return line
}

// checkConfigurations compares a node's configurations with its log (§4.1). Each is in force from its entry on,
// committed or not, and is dropped with that entry. Those before the last committed ones may be forgotten.
func (n *rigNode) checkConfigurations() {
	r, c := n.rig, n.driver.core
	if was := n.was; was != nil && was.reconfigured == c.reconfigured && was.log.compacted == c.log.compacted && c.log.matches(was.log.last(), was.log.lastTerm()) {
		for entry := range r.stored(n.id, was.log.last()+1).All() { // those before are as they were
			r.must(!proto.IsConfiguration(entry.Kind), "M3: %s does not know the configuration of entry %d", n.id, entry.Index)
		}
		if c.commitIndex > was.commitIndex {
			r.noteConfigurations(c)
		}
		return
	}
	var want []proto.ConfigurationEntry
	for entry := range r.stored(n.id, c.log.firstKept()).All() {
		if proto.IsConfiguration(entry.Kind) {
			want = append(want, proto.ConfigurationEntry{Index: entry.Index, Data: entry.Data})
		}
	}
	have := c.configurationEntries()
	if len(have) > 0 { // those before are forgotten, if they are committed
		first := have[0].Index
		require.True(r.t, first <= c.commitIndex || len(want) == 0 || first <= want[0].Index, "M3: the first configuration of %s", n.id)
		want = slices.DeleteFunc(want, func(e proto.ConfigurationEntry) bool { return e.Index < first })
		have = slices.DeleteFunc(have, func(e proto.ConfigurationEntry) bool { return e.Index <= c.log.compacted.Index })
	}
	require.True(r.t, slices.EqualFunc(want, have, func(a, b proto.ConfigurationEntry) bool {
		return a.Index == b.Index && string(a.Data) == string(b.Data)
	}),
		"M3: the configurations of %s are those of entries %v, and its log has %v\n%s", n.id, indexes(have), indexes(want), r)
	r.noteConfigurations(c)
}

// noteConfigurations notes those that a node knows to be committed.
func (r *rig) noteConfigurations(c *Core) {
	for _, entry := range c.configurationEntries() {
		if entry.Index <= c.commitIndex {
			r.noteConfiguration(entry)
		}
	}
}

func indexes(entries []proto.ConfigurationEntry) []proto.Index {
	var list []proto.Index
	for _, entry := range entries {
		list = append(list, entry.Index)
	}
	return list
}

// noteConfiguration requires that all nodes know the same committed configurations.
func (r *rig) noteConfiguration(entry proto.ConfigurationEntry) {
	at := func(e proto.ConfigurationEntry, index proto.Index) int { return cmp.Compare(e.Index, index) }
	i, known := slices.BinarySearchFunc(r.configurations, entry.Index, at)
	if !known {
		r.configurations = slices.Insert(r.configurations, i, entry)
	}
	r.must(bytes.Equal(r.configurations[i].Data, entry.Data), "M3: the configuration of entry %d differs between nodes", entry.Index)
}

// Snapshots in the rig. Work on their files stays pending until the test runs it, and an unanswered chunk times
// out.

// snapshotWork is what a process has to do for snapshots.
type snapshotWork struct {
	slow     bool                  // it does not end by itself
	writing  *proto.SnapshotJob    // a snapshot that is taken
	reads    []proto.SnapshotRead  // chunks to be read
	chunks   []proto.SnapshotChunk // chunks to be stored
	receiver store.SnapshotReceiver
	calls    []snapshotCall // chunks that were sent and not answered
}

// snapshotCall is a chunk that waits for its answer.
type snapshotCall struct {
	to      proto.NodeID
	request *proto.InstallSnapshot
	until   time.Duration
}

// newStorage returns an empty storage.
func (r *rig) newStorage() store.Storage {
	s := store.NewMemoryStorage()
	store.SnapshotsOf(s).Options = r.fileOptions()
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
func stateAfter(entries proto.Entries) []byte {
	var commands []string
	for entry := range entries.All() {
		if entry.Kind == proto.EntryCommand {
			commands = append(commands, string(entry.Data))
		}
	}
	return rigState(commands)
}

// noteCommitted takes note that the entries of a log from the first one on are
// committed.
func (r *rig) noteCommitted(entries proto.Entries) {
	for entry := range entries.All() {
		if entry.Index > proto.Index(len(r.committed)) {
			r.committed = append(r.committed, commitment{entry.Term, entry.Term})
		}
		require.Equal(r.t, r.committed[entry.Index-1].term, entry.Term, "G3: a snapshot of entry %d of another term", entry.Index)
	}
}

// writeSnapshot writes the snapshot of a log from the first entry on to a store.
func (r *rig) writeSnapshot(files *store.Snapshots, entries proto.Entries) {
	id := proto.EntryID{Index: proto.LastIndex(entries), Term: proto.TermStartsOf(entries)[len(proto.TermStartsOf(entries))-1].Term}
	require.NoError(r.t, files.Open(r.fingerprint))
	members := r.configuration
	if members.Index == 0 {
		members = r.first(r.ids[0]).HardState.Configurations[0]
	}
	written := files.Write(r.t.Context(), proto.SnapshotJob{
		Metadata: proto.SnapshotMetadata{EntryID: id, Configuration: members},
		View:     store.StateView(stateAfter(entries)),
	})
	require.NoError(r.t, written.Err)
}

// keepSnapshot gives a node that does not run the snapshot of a log from the first
// entry on.
func (n *rigNode) keepSnapshot(entries proto.Entries) {
	n.rig.writeSnapshot(store.SnapshotsOf(n.storage), entries)
}

// snapshotOf returns the message that carries the whole snapshot of a log from the
// first entry on.
func (r *rig) snapshotOf(term proto.Term, entries proto.Entries) *proto.InstallSnapshot {
	r.noteCommitted(entries)
	last := proto.EntryID{Index: proto.LastIndex(entries), Term: r.committed[proto.LastIndex(entries)-1].term}
	chunk, ok := r.chunks[last]
	if !ok {
		files := store.SnapshotsOf(store.NewMemoryStorage())
		files.Options = r.fileOptions()
		r.writeSnapshot(files, entries)
		chunk = files.Read(r.t.Context(), proto.SnapshotRead{ID: last, Bytes: math.MaxInt32})
		require.NoError(r.t, chunk.Err)
		r.chunks[last] = chunk
	}
	return &proto.InstallSnapshot{Term: term, LastIndex: last.Index, LastTerm: last.Term, Transfer: chunk.Number, Size: chunk.Size, Data: chunk.Data}
}

// parts cuts a message that carries a whole snapshot.
func parts(m *proto.InstallSnapshot, bytes int) []*proto.InstallSnapshot {
	var all []*proto.InstallSnapshot
	for at := 0; at < len(m.Data); at += bytes {
		part := *m
		part.Offset, part.Data = uint64(at), m.Data[at:min(at+bytes, len(m.Data))]
		all = append(all, &part)
	}
	return all
}

func (r *rig) askSnapshot(from, to proto.NodeID, request *proto.InstallSnapshot) *proto.SnapshotResponse {
	again := *request
	answer := r.ask(from, to, &again)
	r.settle()
	return answerOf[*proto.SnapshotResponse](r, answer)
}

// wantSnapshot requests a snapshot of a node.
func (r *rig) wantSnapshot(id proto.NodeID, done func(proto.Index, error)) {
	r.do(id, SnapshotRequested{done})
}

// takeSnapshot has a node take a snapshot.
func (r *rig) takeSnapshot(id proto.NodeID) proto.Index {
	var index proto.Index
	ended := false
	r.wantSnapshot(id, func(i proto.Index, err error) {
		require.NoError(r.t, err)
		index, ended = i, true
	})
	for !ended && r.workOne() {
	}
	require.True(r.t, ended, "no snapshot was taken")
	return index
}

// takeSnapshotWork takes over what an advance wants to be done.
func (n *rigNode) takeSnapshotWork(w Work) {
	s := &n.snapshots
	if w.Snapshot != nil {
		require.Nil(n.rig.t, s.writing, "a snapshot is handed out while one is being written")
		s.writing = w.Snapshot
	}
	for _, peer := range w.Closes {
		closeSent(store.SnapshotsOf(n), peer)
	}
	if w.DiscardPartialUpTo > 0 && !n.lostPower() {
		require.NoError(n.rig.t, s.receiver.DiscardUpTo(w.DiscardPartialUpTo))
	}
	s.reads = append(s.reads, w.SnapshotReads...)
	s.chunks = append(s.chunks, w.Chunks...)
	for _, o := range w.Outcomes {
		o.Done(o.Index, o.Err)
	}
}

// closeSent closes the file that is kept open to be sent to a peer.
func closeSent(files *store.Snapshots, peer proto.NodeID) {
	if raw := files.Detach(peer); raw != nil {
		_ = raw.Close()
	}
}

// workOnSnapshots does one piece of the work of a node, and reports whether there
// was any.
func (r *rig) workOnSnapshots(id proto.NodeID) bool {
	n := r.nodes[id]
	s, files := &n.snapshots, store.SnapshotsOf(n)
	switch {
	case s.writing != nil:
		job := *s.writing
		s.writing = nil
		n.tellUnlessDark(SnapshotWritten(files.Write(context.Background(), job)))
	case len(s.reads) > 0:
		first := s.reads[0]
		s.reads = s.reads[1:]
		n.tellUnlessDark(ChunkRead(files.Read(context.Background(), first)))
	case len(s.chunks) > 0:
		first := s.chunks[0]
		s.chunks = s.chunks[1:]
		stored := s.receiver.StoreChunk(first)
		if stored.Complete != nil {
			r.came++
		}
		n.tellUnlessDark(ChunkStored(stored))
	default:
		return false
	}
	return true
}

// deliverUnlessPowerLost passes the result of disk work to a node, unless it has lost power.
func (n *rigNode) tellUnlessDark(event Event) {
	if !n.lostPower() {
		n.advance([]Event{event}, nil)
	}
}

// beginSnapshotWork does the next piece of work without reporting the result to the node.
func (n *rigNode) beginSnapshotWork() {
	switch s := &n.snapshots; {
	case s.writing != nil:
		store.SnapshotsOf(n).Write(context.Background(), *s.writing)
	case len(s.chunks) > 0:
		s.receiver.StoreChunk(s.chunks[0])
	}
}

// trackChunk records a chunk that leaves, so that it can time out. Otherwise the leader would wait for a lost one
// forever.
func (n *rigNode) call(r Request) {
	if m, ok := r.Message.(*proto.InstallSnapshot); ok {
		n.snapshots.calls = append(n.snapshots.calls, snapshotCall{r.To, m, n.rig.now + r.Timeout})
	}
}

// endCall reports whether the node still waits for the answer to a request, and ends the wait for a chunk.
func (n *rigNode) called(request proto.PeerRequest) bool {
	m, ok := request.(*proto.InstallSnapshot)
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

// chunkDeadline returns when the first unanswered chunk times out.
func (n *rigNode) patience() time.Duration {
	until := time.Duration(math.MaxInt64)
	for _, call := range n.snapshots.calls {
		until = min(until, call.until)
	}
	return until
}

// expire gives up a chunk that was waited for long enough.
func (r *rig) expire(id proto.NodeID) bool {
	n := r.nodes[id]
	for _, call := range n.snapshots.calls {
		if call.until <= r.now {
			n.called(call.request)
			n.advance([]Event{endOfCall(call.to, call.request, nil, context.DeadlineExceeded)}, nil)
			return true
		}
	}
	return false
}

// checkSnapshot requires that what leaves is of the entry that it says, which is
// committed.
func (n *rigNode) checkSnapshot(m *proto.InstallSnapshot) {
	r := n.rig
	require.NoError(r.t, proto.CheckRequest(m))
	require.LessOrEqual(r.t, m.LastIndex, n.driver.core.commitIndex, "%s sends a snapshot of what it has not committed", n.id)
	require.Equal(r.t, r.committed[m.LastIndex-1].term, m.LastTerm, "G3: %s sends a snapshot of entry %d", n.id, m.LastIndex)
}

// held returns the IDs of the whole snapshots that a node has, the newest first.
func (n *rigNode) held() []proto.EntryID {
	var ids []proto.EntryID
	for _, info := range store.SnapshotsOf(n).Files.List() {
		if info.Err == nil {
			ids = append(ids, proto.EntryID{Index: proto.Index(info.Index), Term: proto.Term(info.Term)})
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

// lose drops a message. The node that waits for the answer gets an error, as from a timeout or a broken stream.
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
func (r *rig) disconnect(a, b proto.NodeID) { r.block(a, b); r.block(b, a) }

// block drops all messages in one direction.
func (r *rig) block(from, to proto.NodeID) {
	r.gone[link{from, to}] = true
	for _, p := range r.remove(func(p *packet) bool { return p.link == link{from, to} && !p.lost }) {
		r.lose(p)
	}
}

// isolate disconnects a node from all others.
func (r *rig) isolate(id proto.NodeID) {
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
func (r *rig) hold(from, to proto.NodeID)    { r.held[link{from, to}] = true }
func (r *rig) release(from, to proto.NodeID) { delete(r.held, link{from, to}) }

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
func (r *rig) take(from, to proto.NodeID) []any {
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
func mail[M any](r *rig, from, to proto.NodeID) []M {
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
	respond := func(response proto.PeerResponse, err error) {
		if n.life == life {
			if err == nil {
				n.checkAnswer(p.from, response)
			}
			r.put(&packet{link: link{p.to, p.from}, life: p.life, request: p.request, answer: response, err: err})
		}
	}
	n.advance([]Event{RequestReceived{p.request, respond}}, nil)
}

func (r *rig) deliverAnswer(p *packet) {
	n := r.nodes[p.to]
	if n.driver == nil || n.life != p.life || !n.called(p.request) {
		return
	}
	n.advance([]Event{endOfCall(p.from, p.request, p.answer, p.err)}, nil)
}

// endOfCall is the event of an answer, or of an error in place of one.
func endOfCall(from proto.NodeID, request proto.PeerRequest, answer proto.PeerResponse, err error) Event {
	term := termOf(request)
	if _, ok := request.(*proto.AppendEntries); ok && err != nil {
		return AppendLost{from, term, err}
	}
	return ResponseReceived{from, term, request, answer, err}
}

func termOf(request proto.PeerRequest) proto.Term {
	switch m := request.(type) {
	case *proto.Heartbeat:
		return m.Term
	case *proto.AppendEntries:
		return m.Term
	case *proto.InstallSnapshot:
		return m.Term
	case *proto.TimeoutNow:
		return m.Term
	default: // the core ignores the term
		return 0
	}
}

// The events of answers to requests of which only a few things matter.

func voteAnswered(from proto.NodeID, term proto.Term, preVote bool, response *proto.VoteResponse, err error) ResponseReceived {
	return answerTo(from, term, &proto.VoteRequest{Term: term, PreVote: preVote}, response, err)
}

func diskAnswered(from proto.NodeID, question proto.Index, response *proto.VoteResponse) ResponseReceived {
	return answerTo(from, 0, &proto.VoteRequest{Header: proto.Header{Disk: proto.WhichDisk}, LastLogIndex: question}, response, nil)
}

func heartbeatAnswered(from proto.NodeID, term proto.Term, response *proto.HeartbeatResponse, err error) ResponseReceived {
	return answerTo(from, term, &proto.Heartbeat{Term: term}, response, err)
}

func appendAnswered(from proto.NodeID, term proto.Term, response *proto.AppendResponse) ResponseReceived {
	return answerTo(from, term, nil, response, nil)
}

func snapshotAnswered(from proto.NodeID, term proto.Term, id proto.EntryID, response *proto.SnapshotResponse, err error) ResponseReceived {
	return answerTo(from, term, &proto.InstallSnapshot{Term: term, LastIndex: id.Index, LastTerm: id.Term}, response, err)
}

func timeoutNowAnswered(from proto.NodeID, term proto.Term, response *proto.TimeoutNowResponse, err error) ResponseReceived {
	return answerTo(from, term, &proto.TimeoutNow{Term: term}, response, err)
}

func forwardAnswered(from proto.NodeID, request *proto.ForwardRequest, response *proto.ForwardResponse, err error) ResponseReceived {
	return answerTo(from, 0, request, response, err)
}

func answerTo[R interface {
	*M
	proto.PeerResponse
}, M any](from proto.NodeID, term proto.Term, request proto.PeerRequest, response R, err error) ResponseReceived {
	e := ResponseReceived{From: from, Term: term, Request: request, Err: err}
	if response != nil {
		e.Response = response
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
		n.advance([]Event{endOfCall(other, p.request, nil, errUnreachableInRig)}, nil)
	}
}

// isFrom reports whether id sent the request.
func (p *packet) asked(id proto.NodeID) bool {
	switch m := p.request.(type) {
	case *proto.VoteRequest:
		return m.From == id
	case *proto.Heartbeat:
		return m.From == id
	case *proto.AppendEntries:
		return m.From == id
	case *proto.InstallSnapshot:
		return m.From == id
	case *proto.TimeoutNow:
		return m.From == id
	case *proto.ForwardRequest:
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

// setIntent makes a leader append the intent of a member, which becomes a learner.
func (r *rig) state(leader, id proto.NodeID, next proto.Intent) *decision {
	o, e := new(decision), UpdateChange(r.memberCalled(id, proto.Learner), next)
	e.Done = o.end(r.t)
	r.do(leader, e)
	return o
}

// awaitVoter waits until the reconciler has promoted a member.
func (r *rig) awaitVoter(leader, id proto.NodeID) *decision {
	o := new(decision)
	r.do(leader, &IntentAwaited{ID: id, Role: proto.Voter, Done: o.end(r.t)})
	return o
}

// openRigStorage opens a storage whose files are the same whenever the same was
// done to them.
func openRigStorage(disk vfs.FS) (*store.DiskStorage, error) {
	salt := uint64(0)
	return store.OpenDiskStorage(disk, "a.raft", wal.Options{SegmentBytes: 64 << 10, Inline: true, Random: func() uint64 { salt++; return salt }})
}
