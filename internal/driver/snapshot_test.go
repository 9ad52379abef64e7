package driver

import (
	"math"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/feed"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// The rules about snapshots and compaction, one by one.

// sendingSnapshot returns a rig in which b leads, with a snapshot of entry 10 and a log from 11 on, and sends that
// snapshot to the stub a.
func sendingSnapshot(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.tune = func(c *core.Settings) { c.ChunkBytes, c.MaxInflightBytes = 100, 100 }
	r.startAt("b", nodeState{log: "1 1 1 1 1 1 1 1 1 1 1 1", term: 1, commit: 12, compacted: 10})
	r.drain()
	r.appoint("b")
	r.reject("b", "a", 12, 3, 1)
	r.drain()
	return r
}

// chunk returns the chunk that is under way to a.
func (r *rig) chunk() *proto.InstallSnapshot {
	r.drain()
	chunks := takeSent[*proto.InstallSnapshot](r, "b", "a")
	require.Len(r.t, chunks, 1, "one chunk at a time")
	return chunks[0]
}

func (r *rig) answerChunk(m *proto.InstallSnapshot, response proto.SnapshotResponse) {
	response.Term, response.Incarnation = m.Term, r.node("a").incarnation
	r.do("b", &core.ResponseReceived{From: "a", Term: m.Term, Request: m, Response: &response})
	r.drain()
}

func (r *rig) failChunk(m *proto.InstallSnapshot, err error) {
	r.do("b", &core.ResponseReceived{From: "a", Term: m.Term, Request: m, Err: err})
}

// Whatever a follower answers, the leader continues with a valid offset.
func TestAnswersToChunks(t *testing.T) {
	for name, test := range map[string]struct {
		response proto.SnapshotResponse
		offset   uint64 // of the next chunk; -: none
	}{
		"the next one":         {proto.SnapshotResponse{Next: 100}, 100},
		"in the middle":        {proto.SnapshotResponse{Next: 37}, 37},
		"from the start":       {proto.SnapshotResponse{}, 0},
		"behind the end":       {proto.SnapshotResponse{Next: math.MaxUint64}, 0},
		"all, but not applied": {proto.SnapshotResponse{Next: math.MaxInt64}, 0},
		"beyond the log":       {proto.SnapshotResponse{Next: 100, Match: 1000}, 100},
		"less than is kept":    {proto.SnapshotResponse{Next: 100, Match: 9}, 100},
	} {
		r := sendingSnapshot(t)
		first := r.chunk()
		require.Zero(t, first.Offset)
		if name == "all, but not applied" {
			test.response.Next = first.Size
		}
		r.answerChunk(first, test.response)
		require.True(t, r.up("b"), name)
		require.Equal(t, test.offset, r.chunk().Offset, name)
	}
	for name, response := range map[string]proto.SnapshotResponse{
		"the snapshot": {Match: 10, Next: 300}, "what the log starts with": {Match: 10}, "more": {Match: 12, Next: 1},
	} {
		r := sendingSnapshot(t)
		r.answerChunk(r.chunk(), response)
		require.Empty(t, takeSent[*proto.InstallSnapshot](r, "b", "a"), name)
		require.Nil(t, r.core("b").Peer("a").Transfer(), name)
		entries := takeSent[*proto.AppendEntries](r, "b", "a")
		require.Equal(t, response.Match, entries[len(entries)-1].PrevLogIndex, name)
	}
}

// An answer that belongs to another leadership, or to another snapshot, says nothing.
func TestStaleAnswersToChunks(t *testing.T) {
	r := sendingSnapshot(t)
	first := r.chunk()
	stale := &proto.SnapshotResponse{Term: first.Term, Match: 12, Incarnation: r.node("a").incarnation}
	r.do("b", snapshotAnswered("a", first.Term-1, proto.EntryID{Index: first.LastIndex, Term: first.LastTerm}, stale, nil))
	r.do("b", snapshotAnswered("a", first.Term, proto.EntryID{Index: first.LastIndex - 1, Term: first.LastTerm}, stale, nil))
	r.do("b", snapshotAnswered("c", first.Term, proto.EntryID{Index: first.LastIndex, Term: first.LastTerm}, stale, nil))
	r.drain()
	require.Zero(t, r.core("b").Peer("a").Match())
	require.True(t, r.core("b").Peer("a").Transfer().IsBusy(), "its answer is still waited for")
	r.answerChunk(first, proto.SnapshotResponse{Next: 100})
	require.EqualValues(t, 100, r.chunk().Offset)

	r.do("b", snapshotAnswered("a", first.Term, proto.EntryID{Index: first.LastIndex, Term: first.LastTerm},
		&proto.SnapshotResponse{Term: 9, Incarnation: r.node("a").incarnation}, nil))
	require.Equal(t, proto.Follower, r.core("b").Role(), "a later term ends the leadership")
	require.Equal(t, proto.Term(9), r.core("b").Term())
}

// Invalid chunks are refused before they are stored.
func TestInvalidChunksAreRefused(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", nodeState{log: "1 1", term: 2})
	good := r.snapshotOf(2, r.log("1 1 1 2"))
	for name, change := range map[string]func(*proto.InstallSnapshot){
		"no term":                     func(m *proto.InstallSnapshot) { m.Term = 0 },
		"no index":                    func(m *proto.InstallSnapshot) { m.LastIndex = 0 },
		"no last term":                func(m *proto.InstallSnapshot) { m.LastTerm = 0 },
		"of a term to come":           func(m *proto.InstallSnapshot) { m.LastTerm = 3 },
		"no size and no data":         func(m *proto.InstallSnapshot) { m.Size, m.Data = 0, nil },
		"a stream without an end":     func(m *proto.InstallSnapshot) { m.Size, m.Offset = 0, math.MaxInt64-5 },
		"more than there is":          func(m *proto.InstallSnapshot) { m.Size-- },
		"behind the end":              func(m *proto.InstallSnapshot) { m.Offset = m.Size },
		"so far behind that it wraps": func(m *proto.InstallSnapshot) { m.Offset = math.MaxUint64 - 5 },
	} {
		m := *good
		change(&m)
		answer := r.ask("a", "b", &m)
		r.drain()
		require.True(t, answer.done, name)
		require.ErrorIs(t, answer.err, proto.ErrInvalidMessage, name)
		require.Empty(t, r.node("b").storedSnapshots())
		require.Nil(t, r.core("b").Incoming())
	}
	for name, change := range map[string]func(*proto.InstallSnapshot){
		"too small for a file": func(m *proto.InstallSnapshot) { m.Size, m.Data = 10, nil },
		"too large for a disk": func(m *proto.InstallSnapshot) { m.Size, m.Data = math.MaxUint64, nil },
	} {
		m := *good
		change(&m)
		answer := r.ask("a", "b", &m)
		r.drain()
		require.True(t, answer.done, name)
		require.Error(t, answer.err, name)
		require.True(t, r.up("b"), name)
	}
	require.EqualValues(t, 4, r.askSnapshot("a", "b", good).Match)
}

// A file that is not sent any more is closed. Otherwise its space would not be freed while this node leads.
func TestFileThatIsNotSentAnyMoreIsClosed(t *testing.T) {
	for name, end := range map[string]func(r *rig, first *proto.InstallSnapshot){
		"it has another one": func(r *rig, first *proto.InstallSnapshot) { r.answerChunk(first, proto.SnapshotResponse{Match: 12}) },
		"it went away": func(r *rig, first *proto.InstallSnapshot) {
			r.answerChunk(first, proto.SnapshotResponse{Next: 100})
			r.failChunk(r.chunk(), errReadInRig)
			r.acknowledge("b", "c", 13)
			r.now += electionTimeout
			r.acknowledge("b", "c", 13)
			r.drain()
			require.Equal(r.t, proto.Index(13), r.takeSnapshot("b"))
			r.now += heartbeatInterval
			r.do("b")
		},
		"the read was late": func(r *rig, first *proto.InstallSnapshot) {
			r.node("b").snapshots.slow = true
			r.answerChunk(first, proto.SnapshotResponse{Next: 100})
			r.acknowledge("b", "a", 12)
			require.Len(r.t, r.node("b").snapshots.reads, 1)
			r.node("b").snapshots.slow = false
			r.drain()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := sendingSnapshot(t)
			first := r.chunk()
			require.Equal(t, 1, store.SnapshotsOf(r.node("b")).OpenFiles())
			end(r, first)
			require.Nil(t, r.core("b").Peer("a").Transfer())
			require.Zero(t, store.SnapshotsOf(r.node("b")).OpenFiles())
		})
	}
}

// D17: a file that is corrupted while it is sent is checked again once the receiver reports that. Otherwise the
// same bytes would be sent forever.
//
// Scenario D17.
func TestSnapshotIsCorruptedWhileItIsSent(t *testing.T) {
	r := sendingSnapshot(t)
	first := r.chunk()
	disk := store.SnapshotsOf(r.node("b")).FS.(*vfs.Memory)
	for name := range disk.Files() {
		require.NoError(t, disk.Corrupt(name, 150, 1))
	}
	r.answerChunk(first, proto.SnapshotResponse{Next: 100})
	corrupt := r.chunk()
	receiver := store.SnapshotReceiver{Store: store.SnapshotsOf(store.NewMemoryStorage())}
	require.NoError(t, receiver.Store.Open(r.fingerprint))
	require.NoError(t, receiver.StoreChunk(proto.SnapshotChunk{Request: first}).Err)
	stored := receiver.StoreChunk(proto.SnapshotChunk{Request: corrupt})
	require.ErrorIs(t, stored.Err, proto.ErrInvalidMessage)
	require.Equal(t, proto.CodeInvalidMessage, proto.CodeOf(stored.Err), "the leader learns that")
	r.failChunk(corrupt, &proto.RemoteError{Peer: "a", Code: proto.CodeOf(stored.Err)})
	r.pass(2 * heartbeatInterval)
	require.False(t, r.up("b"))
	require.ErrorIs(t, r.node("b").failure, proto.ErrCorrupt)
}

// refuseToOpen makes a disk fail to open files with a suffix, as if the process had too many open. A nil err ends
// that.
func refuseToOpen(disk vfs.FS, suffix string, err error) {
	disk.(*vfs.Memory).Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpOpen && strings.HasSuffix(op.Name, suffix) {
			return err
		}
		return nil
	})
}

// A leader that cannot open its snapshot for the moment says so, and tries again.
func TestSnapshotIsSentOnceItCanBeOpened(t *testing.T) {
	r := sendingSnapshot(t)
	first := r.chunk()
	closeSent(store.SnapshotsOf(r.node("b")), "a")
	disk := store.SnapshotsOf(r.node("b")).FS
	refuseToOpen(disk, ".snap", syscall.EMFILE)
	r.answerChunk(first, proto.SnapshotResponse{Next: 100})
	require.True(t, r.up("b"))
	require.Empty(t, takeSent[*proto.InstallSnapshot](r, "b", "a"))
	require.Contains(t, r.core("b").Peer("a").LastError(), syscall.EMFILE.Error())
	refuseToOpen(disk, ".snap", nil)
	r.now += heartbeatInterval
	r.do("b")
	require.EqualValues(t, 100, r.chunk().Offset)
	require.Empty(t, r.core("b").Peer("a").Transfer().LastError())
}

// A snapshot that newer ones have replaced before the state machine could restore it is
// not needed: the log is there, or a newer one.
func TestRestoreOfASnapshotThatIsGone(t *testing.T) {
	terms := strings.TrimSpace(strings.Repeat("1 ", 30))
	r := newRig(t, "a b c")
	r.node("b").slow = true
	r.startAt("b", nodeState{log: terms, term: 1, commit: 30, snapshot: 10})
	r.drain()
	require.Equal(t, proto.EntryID{Index: 10, Term: 1}, r.node("b").task.Restore)
	for _, index := range []proto.Index{20, 25} {
		written := store.SnapshotsOf(r.node("b")).Write(t.Context(),
			proto.SnapshotJob{Metadata: proto.SnapshotMetadata{EntryID: proto.EntryID{Index: index, Term: 1}}, View: store.StateView(nil)})
		require.NoError(t, written.Err)
	}
	r.node("b").slow = false
	r.drain()
	require.True(t, r.up("b"))
	r.requireApplied("b", terms)
	require.Zero(t, r.node("b").machine.restores)
}

// Callers that wait for entries that a snapshot covers get no result from a state machine that restores it, even
// if the log still has the entries.
func TestWaitsForWhatIsRestored(t *testing.T) {
	r := newRig(t, "a b c")
	r.node("b").slow = true
	r.startAt("b", nodeState{log: strings.TrimSpace(strings.Repeat("1 ", 30)), term: 1, commit: 30, snapshot: 20})
	r.drain()
	require.Equal(t, proto.EntryID{Index: 20, Term: 1}, r.node("b").task.Restore)
	var outcomes []error
	wait := Proposal{Caller: callerFunc(func(_ proto.Result, err error) { outcomes = append(outcomes, err) })}
	r.node("b").driver.commands.waiting = []WaitingRun{{19, 1, []Proposal{wait, wait, wait}}}
	r.node("b").slow = false
	r.drain()
	require.Len(t, outcomes, 3)
	for _, err := range outcomes[:2] {
		require.ErrorIs(t, err, ErrReplacedBySnapshot)
		require.ErrorIs(t, err, proto.ErrOutcomeUnknown)
	}
	require.NoError(t, outcomes[2])
}

// A snapshot never covers what is not on this node's own disk: that of a leader may be
// behind what is committed and applied.
func TestSnapshotWaitsForTheDisk(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.stall("a")
	r.propose("a", "x", "y")
	r.drain()
	require.Greater(t, r.node("a").driver.View().Applied, r.core("a").Log().Durable())
	taken := proto.Index(0)
	r.wantSnapshot("a", func(index proto.Index, err error) {
		require.NoError(t, err)
		taken = index
	})
	r.drain()
	require.Zero(t, taken)
	require.Empty(t, r.node("a").storedSnapshots())
	r.resume("a")
	require.Equal(t, proto.Index(4), taken)
	require.Equal(t, []proto.EntryID{{Index: 4, Term: 2}}, r.node("a").storedSnapshots())
}

// What followers in contact lack is kept, up to a bound; for others nothing is.
func TestWhatIsKeptForFollowers(t *testing.T) {
	compacted := func(change func(*rig)) proto.Index {
		r := newRig(t, "a b c")
		r.startAt("b", nodeState{log: strings.TrimSpace(strings.Repeat("1 ", 30)), term: 1, commit: 20})
		r.drain()
		r.appoint("b")
		r.drain()
		r.acknowledge("b", "a", 8)
		r.acknowledge("b", "c", 31)
		r.drain()
		require.Equal(t, proto.Index(31), r.node("b").driver.View().Applied)
		change(r)
		require.Equal(t, proto.Index(31), r.takeSnapshot("b"))
		return r.core("b").Log().Compacted().Index
	}
	require.Equal(t, proto.Index(8), compacted(func(*rig) {}), "a is there, and has that much")
	require.Equal(t, proto.Index(30), compacted(func(r *rig) {
		r.now += electionTimeout
		r.acknowledge("b", "c", 31)
	}), "a has not been heard of for a timeout")
	require.Equal(t, proto.Index(30), compacted(func(r *rig) {
		r.do("b", heartbeatAnswered("a", 2, &proto.HeartbeatResponse{Term: 2, Incarnation: 0xbad}, nil))
	}), "a has another disk")
}

// Entries 1 to 4 have the terms 1, 2, 3 and 3, and are committed. The first two are compacted.
func TestSnapshotThatContradictsACommittedEntryStopsTheNode(t *testing.T) {
	for last, contradicts := range map[proto.EntryID]bool{
		{Index: 1, Term: 1}: false, {Index: 1, Term: 3}: true, {Index: 2, Term: 2}: false, {Index: 2, Term: 1}: true,
		{Index: 3, Term: 3}: false, {Index: 3, Term: 4}: true,
		{Index: 4, Term: 2}: true, {Index: 9, Term: 2}: true, {Index: 9, Term: 3}: false, {Index: 5, Term: 4}: false,
	} {
		state := nodeState{log: "1 2 3 3 3", term: 4, commit: 4, compacted: 2}
		r := following(t, state)
		c := r.core("b")
		late := following(t, state).core("b") // it has committed the entries while the chunks were stored
		request := &proto.InstallSnapshot{From: "a", Term: 4, LastIndex: last.Index, LastTerm: last.Term, Size: 1}
		r.fillHeader("a", "b", request)
		_, refusal := c.ReceiveRequest(r.now, &core.RequestReceived{Request: request})
		require.NoError(t, refusal)
		failure := c.Finish(r.now).Failure
		err := late.Install(r.now, proto.SnapshotMetadata{EntryID: last, Configuration: configurationEntries(c)[0]})
		if !contradicts {
			require.NoError(t, failure, last)
			require.NoError(t, err, last)
			continue
		}
		require.ErrorContains(t, failure, "conflicts with the committed", last)
		var sent core.Messages
		c.Release(&sent)
		require.Equal(t, failure, sent.Replies[0].Err, "it acknowledges nothing")
		require.Equal(t, failure, late.Finish(r.now).Failure, last)
	}
}

// A snapshot has the members as of its last entry, not the current ones.
func TestSnapshotHasTheMembersOfItsEntry(t *testing.T) {
	r := withJoiners(t, "a b c", "d")
	r.partition("a", "b c d")
	r.change("a", 0, r.adds("d"))
	r.drain()
	require.Equal(t, "a b c d", r.membersOf("a"))
	require.Equal(t, proto.Index(2), r.takeSnapshot("a"))
	metadata, err := store.SnapshotsOf(r.node("a")).Metadata(store.FileID(proto.EntryID{Index: 2, Term: 2}))
	require.NoError(t, err)
	require.Equal(t, proto.Index(1), metadata.Configuration.Index)
}

// A snapshot transfer ends when its receiver is removed. The file is closed, and the leader has no deadline for
// it.
func TestSnapshotEndsWithItsReceiver(t *testing.T) {
	r := newTunedCluster(t, "a b c d", func(s *core.Settings) { s.ChunkBytes = 20 })
	r.elect("a")
	r.isolate("d")
	r.propose("a", "1", "2", "3", "4", "5")
	r.pass(2 * electionTimeout)
	r.takeSnapshot("a")
	r.heal()
	r.now += heartbeatInterval
	r.do("a")
	r.drainUntil(func() bool { return store.SnapshotsOf(r.node("a")).OpenFiles() > 0 })
	r.change("a", 0, removes("d"))
	r.drain()
	require.Nil(t, r.core("a").Peer("d").Transfer())
	require.Zero(t, store.SnapshotsOf(r.node("a")).OpenFiles())
	require.Greater(t, r.core("a").Deadline(), r.now)
}

func TestInheritedRetentionRisesWithEachChunk(t *testing.T) {
	r := newRig(t, "a b c")
	r.start("b")
	chunks := splitSnapshot(r.snapshotOf(2, r.log("1 1 1 1 1 1 1 1")), 50)
	for i, from := range []proto.Index{3, 3, 6} { // the first chunk is asked for again
		chunk := chunks[max(0, i-1)]
		proto.RetainedIn(chunk).From = from
		r.askSnapshot("a", "b", chunk)
		require.Equal(t, from, r.core("b").RetainedFrom())
	}
	require.EqualValues(t, 100, r.core("b").Incoming().Next())
}

// Until it has applied an entry, a start does not know whether there are sessions.
//
// Scenario Y3.
func TestEndOfARetentionKeepsWhatTheRecordKnows(t *testing.T) {
	r := newRig(t, "a")
	r.trailingEntries = 100
	r.startAll()
	r.elect("a")
	r.propose("a", "x", "y", "z")
	r.drain()
	r.do("a", feed.RetainRequested{From: r.core("a").Log().Last(), Done: new(decision).end(t)})
	r.wantSnapshot("a", new(decision).end(t))
	r.pass(heartbeatInterval)
	known := r.core("a").Snapshot().Index
	r.crash("a")
	r.restart("a")
	r.elect("a")
	r.do("a", feed.RetainRequested{Done: new(decision).end(t)})
	r.drain()
	require.Zero(t, r.core("a").Learned().Retention.From)
	require.GreaterOrEqual(t, r.core("a").Learned().Retention.KnownUpTo, known)
}

// The examination of entries in doubt replays their sessions from an older snapshot, so it needs entries before the retained ones. The
// record of the repeats ends where a doubt begins, so one before the retained entries counts too.
//
// Scenario Y3.
func TestLogIsKeptWhileRetainedEntriesAreInDoubt(t *testing.T) {
	for name, c := range map[string]struct {
		after   proto.Index // from the end of the doubt to the retained entry
		failure error
	}{"examined": {}, "before the retained entries": {after: 1}, "given up": {failure: syscall.EIO}} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, "a")
			r.trailingEntries = 100
			r.startAll()
			r.elect("a")
			compact := func() (first proto.Index) {
				r.propose("a", "x", "y", "z")
				r.drain()
				r.wantSnapshot("a", new(decision).end(t))
				r.pass(heartbeatInterval)
				require.Equal(t, r.core("a").Log().Last(), r.core("a").Snapshot().Index)
				return r.core("a").Log().FirstKept()
			}
			first, from := compact(), r.core("a").Snapshot().Index
			r.crash("a")
			stored := loaded(r.node("a").storage)
			var learned proto.Learned
			require.NoError(t, learned.Unmarshal(stored.HardState.Learned))
			learned.Retention = proto.Retention{From: from + c.after} // it knows no repeats, so all that the snapshot covers is in doubt
			stored.HardState.Learned = learned.Marshal()
			require.NoError(t, r.node("a").Save(proto.SaveBatch{HardState: &stored.HardState, Commit: stored.Commit}))
			r.trailingEntries = 1
			r.restart("a")
			r.elect("a")
			require.Equal(t, first, compact())

			r.do("a", feed.Examined{Span: feed.Span{First: first, Last: from}, Err: c.failure})
			if c.failure == nil {
				require.Equal(t, r.core("a").Log().Last(), r.core("a").Learned().Retention.KnownUpTo, "before any compaction")
			}
			require.Equal(t, from+c.after, compact())
		})
	}
}
