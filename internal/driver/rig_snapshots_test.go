package driver

import (
	"context"
	"math"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/snapshot"
)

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
		ChunkBytes: 50, SyncBytes: r.syncBytes,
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
		members = r.firstBatch(r.ids[0]).HardState.Configurations[0]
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

// splitSnapshot cuts a message that carries a whole snapshot.
func splitSnapshot(m *proto.InstallSnapshot, bytes int) []*proto.InstallSnapshot {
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
	r.drain()
	return answerOf[*proto.SnapshotResponse](r, answer)
}

// wantSnapshot requests a snapshot of a node.
func (r *rig) wantSnapshot(id proto.NodeID, done func(proto.Index, error)) {
	r.do(id, state.SnapshotRequested{Done: done})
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
		n.deliverUnlessPowerLost(state.Written(files.Run(context.Background(), job)))
	case len(s.reads) > 0:
		first := s.reads[0]
		s.reads = s.reads[1:]
		n.deliverUnlessPowerLost(core.ChunkRead(files.Read(context.Background(), first)))
	case len(s.chunks) > 0:
		first := s.chunks[0]
		s.chunks = s.chunks[1:]
		n.deliverUnlessPowerLost(core.ChunkStored(s.receiver.StoreChunk(first)))
	default:
		return false
	}
	return true
}

// deliverUnlessPowerLost passes the result of disk work to a node, unless it has lost power.
func (n *rigNode) deliverUnlessPowerLost(event core.Event) {
	if !n.lostPower() {
		n.advance([]core.Event{event}, nil)
	}
}

// beginSnapshotWork does the next piece of work without reporting the result to the node.
func (n *rigNode) beginSnapshotWork() {
	switch s := &n.snapshots; {
	case s.writing != nil:
		store.SnapshotsOf(n).Run(context.Background(), *s.writing)
	case len(s.chunks) > 0:
		s.receiver.StoreChunk(s.chunks[0])
	}
}

// trackChunk records a chunk that leaves, so that it can time out. Otherwise the leader would wait for a lost one
// forever.
func (n *rigNode) trackChunk(r core.Request) {
	if m, ok := r.Message.(*proto.InstallSnapshot); ok {
		n.snapshots.calls = append(n.snapshots.calls, snapshotCall{r.To, m, n.rig.now + r.Timeout})
	}
}

// endCall reports whether the node still waits for the answer to a request, and ends the wait for a chunk.
func (n *rigNode) endCall(request proto.PeerRequest) bool {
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
func (n *rigNode) chunkDeadline() time.Duration {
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
			n.endCall(call.request)
			n.advance([]core.Event{endOfCall(call.to, call.request, nil, context.DeadlineExceeded)}, nil)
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
	require.LessOrEqual(r.t, m.LastIndex, n.driver.core.Commit(), "%s sends a snapshot of what it has not committed", n.id)
	require.Equal(r.t, r.committed[m.LastIndex-1].term, m.LastTerm, "G3: %s sends a snapshot of entry %d", n.id, m.LastIndex)
}

// storedSnapshots returns the IDs of the whole snapshots that a node has, the newest first.
func (n *rigNode) storedSnapshots() []proto.EntryID {
	var ids []proto.EntryID
	for _, info := range store.SnapshotsOf(n).Files.List() {
		if info.Err == nil {
			ids = append(ids, proto.EntryID{Index: proto.Index(info.Index), Term: proto.Term(info.Term)})
		}
	}
	return ids
}
