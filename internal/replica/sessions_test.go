package replica

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// journal is a state machine that records its commands. It refuses those that begin with "no".
type journal struct{ commands []string }

func (j *journal) Apply(command []byte) ([]byte, error) {
	j.commands = append(j.commands, string(command))
	if strings.HasPrefix(string(command), "no") {
		return nil, fmt.Errorf("refused as number %d", len(j.commands))
	}
	return fmt.Appendf(nil, "number %d", len(j.commands)), nil
}

func (j *journal) Snapshot() ([]byte, error) { return []byte(strings.Join(j.commands, "\n")), nil }

func (j *journal) Restore(state []byte) error {
	j.commands = nil
	if len(state) > 0 {
		j.commands = strings.Split(string(state), "\n")
	}
	return nil
}

func (j *journal) Funcs() MachineFuncs { return NewMachineFuncs(j.Apply, j.Snapshot, j.Restore) }

// batchJournal is a journal that applies commands in batches.
type batchJournal struct{ journal }

func (j *batchJournal) Funcs() MachineFuncs {
	m := j.journal.Funcs()
	m.ApplyBatch = func(commands []Command, results []ApplyResult) error {
		for i, c := range commands {
			results[i].Response, results[i].Err = j.Apply(c.Data)
		}
		return nil
	}
	return m
}

// sessionLog builds a log for a test.
type sessionLog struct{ entries []proto.LogEntry }

func (l *sessionLog) add(kind proto.EntryKind, data []byte) proto.Index {
	index := proto.Index(len(l.entries) + 1)
	l.entries = append(l.entries, proto.LogEntry{Term: 1 + proto.Term(index)/50, Index: index, Kind: kind, Data: data})
	return index
}

func bytesOf(t *testing.T, m interface{ Marshal() ([]byte, error) }) []byte {
	data, err := m.Marshal()
	require.NoError(t, err)
	return data
}

func (l *sessionLog) open(t *testing.T, sessions, bytes uint64) proto.Index {
	return l.add(proto.EntryOpenSession, bytesOf(t, &proto.SessionOpening{MaxSessions: sessions, MaxReplyBytes: bytes}))
}

func (l *sessionLog) command(t *testing.T, session proto.Index, sequence, acked uint64, command string) proto.Index {
	place := proto.SessionPlace{Session: session, Sequence: sequence, FirstAwaited: acked}
	return l.add(proto.EntrySessionCommand, bytesOf(t, &proto.SessionCommand{SessionPlace: place, Command: []byte(command)}))
}

func (l *sessionLog) close(t *testing.T, session proto.Index) proto.Index {
	return l.add(proto.EntryCloseSession, bytesOf(t, &proto.SessionClosing{Session: session}))
}

// sessionMachine is a journal, with or without batches.
type sessionMachine interface {
	Funcs() MachineFuncs
	Snapshot() ([]byte, error)
}

// testApplier is an applier that records the answer to each entry.
type testApplier struct {
	*applier
	answers map[proto.Index]string
	next    proto.Index
}

func newTestApplier(machine sessionMachine) *testApplier {
	return &testApplier{
		applier: newApplier(machine.Funcs(), session.New(), nil, 0, new(manualEnv).Now, new(eventList)),
		answers: map[proto.Index]string{}, next: 1,
	}
}

// applyNext applies the next n entries of a log, in one task.
func (r *testApplier) applyNext(t *testing.T, l *sessionLog, n int) {
	first := r.next
	r.next = min(first+proto.Index(n), proto.Index(len(l.entries)+1))
	task := &driver.ApplyTask{First: first, Last: r.next - 1, Entries: proto.MakeEntries(l.entries[first-1 : r.next-1]...)}
	for _, e := range l.entries[first-1 : r.next-1] {
		if e.Kind == proto.EntryNoop {
			continue
		}
		task.Waiting = append(task.Waiting, driver.WaitingRun{First: e.Index, Term: e.Term,
			Proposals: []driver.Proposal{{Caller: Callback(func(result proto.Result, err error) {
				r.answers[e.Index] = fmt.Sprintf("%d@%d %q %v", result.Index, result.Term, result.Response, err)
				for i := range result.Response {
					result.Response[i] = 'x' // the proposer may change its response
				}
			})}}})
	}
	r.accept(task)
	require.NoError(t, r.run(task))
}

func applyLog(t *testing.T, l *sessionLog) (*testApplier, *batchJournal) {
	j := new(batchJournal)
	r := newTestApplier(j)
	r.applyNext(t, l, len(l.entries))
	return r, j
}

// sessionsContent is the encoding of a table of sessions in a snapshot.
type sessionsContent struct {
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

// executions are the commands of a session that a table remembers, and how many of them have a
// reply.
type executions struct{ known, replied int }

func executedIn(t *testing.T, table *session.Table) map[proto.Index]executions {
	all := map[proto.Index]executions{}
	if data := table.Encode(); len(data) > 0 {
		var content sessionsContent
		require.NoError(t, msgpack.Unmarshal(data, &content))
		for _, s := range content.Sessions {
			e := executions{known: len(s.Executed)}
			for _, x := range s.Executed {
				e.replied += int(proto.BoolToUint(x.Kind > 0))
			}
			all[s.ID] = e
		}
	}
	return all
}

// A duplicate command is not executed, and gets the first one's answer, even a refusal. That holds within a batch
// too.
//
// Scenario CS1.
func TestCommandInTheLogTwice(t *testing.T) {
	l := new(sessionLog)
	s := l.open(t, 10, 1<<20)
	one := l.command(t, s, 1, 1, "one")
	again := l.command(t, s, 1, 1, "one")
	no := l.command(t, s, 2, 1, "no")
	l.add(proto.EntryCommand, []byte("plain"))
	noAgain := l.command(t, s, 2, 1, "no")
	other := l.open(t, 10, 1<<20)
	two := l.command(t, other, 1, 1, "one")
	r, j := applyLog(t, l)
	require.Equal(t, []string{"one", "no", "plain", "one"}, j.commands)
	require.Equal(t, `2@1 "number 1" <nil>`, r.answers[one])
	require.Equal(t, r.answers[one], r.answers[again])
	require.Equal(t, `4@1 "" raft: command at index 4 was applied and refused by the state machine: refused as number 2`, r.answers[no])
	require.Equal(t, r.answers[no], r.answers[noAgain])
	require.Equal(t, `8@1 "number 4" <nil>`, r.answers[two], "another session")

	late := l.command(t, s, 3, 3, "three")
	lost := l.command(t, s, 2, 1, "no") // an old copy, the reply to which was acknowledged
	r.applyNext(t, l, 2)
	require.Equal(t, `9@1 "number 5" <nil>`, r.answers[late])
	require.Contains(t, r.answers[lost], proto.ErrReplyDropped.Error())
	require.Len(t, j.commands, 5)
	require.EqualValues(t, 2*(session.ReplyOverhead+len("number 5")), r.sessions.ReplyBytes(), "what is acknowledged takes no room")
}

// A session beyond the limit evicts the least recently used one. Commands of the evicted session are never
// executed.
//
// Scenario CS4.
func TestLeastRecentlyUsedSessionExpires(t *testing.T) {
	l := new(sessionLog)
	first, second := l.open(t, 2, 1<<20), l.open(t, 2, 1<<20)
	l.command(t, first, 1, 1, "one")
	third := l.open(t, 2, 1<<20)
	expired := l.command(t, second, 1, 1, "late")
	kept := l.command(t, first, 2, 1, "two")
	fine := l.command(t, third, 1, 1, "three")
	closed := l.close(t, first)
	after := l.command(t, first, 3, 3, "after")
	never := l.command(t, 999, 1, 1, "never opened")
	r, j := applyLog(t, l)
	require.Equal(t, []string{"one", "two", "three"}, j.commands)
	for _, index := range []proto.Index{expired, after, never} {
		require.Contains(t, r.answers[index], proto.ErrSessionExpired.Error())
	}
	for _, index := range []proto.Index{kept, fine, closed} {
		require.NotContains(t, r.answers[index], "raft:")
	}
	require.Len(t, executedIn(t, r.sessions), 1)
	require.Equal(t, uint64(session.ReplyOverhead+len("number 3")), r.sessions.ReplyBytes())

	l.open(t, 0, 0)
	l.command(t, third, 1, 1, "three")
	r.applyNext(t, l, 2)
	require.Len(t, executedIn(t, r.sessions), 1, "there is room for one at least")
	require.Len(t, j.commands, 3)
	require.Zero(t, r.sessions.ReplyBytes())
}

// The oldest replies are dropped first. The table still remembers that their commands were executed.
func TestSessionRepliesAreBounded(t *testing.T) {
	const each = session.ReplyOverhead + len("number 1")
	l := new(sessionLog)
	s := l.open(t, 10, uint64(3*each))
	for i := range uint64(5) {
		l.command(t, s, 1+i, 1, fmt.Sprint(i))
	}
	r, j := applyLog(t, l)
	require.Equal(t, uint64(3*each), r.sessions.ReplyBytes())
	var again []proto.Index
	for i := range uint64(5) {
		again = append(again, l.command(t, s, 1+i, 1, fmt.Sprint(i)))
	}
	r.applyNext(t, l, 5)
	require.Len(t, j.commands, 5)
	for i, index := range again {
		if first := proto.Index(2 + i); i < 2 {
			require.Equal(t, fmt.Sprintf("%d@1 %q %v", first, "", proto.ErrReplyDropped), r.answers[index])
		} else {
			require.Equal(t, r.answers[first], r.answers[index])
		}
	}
	for i := range uint64(1000) {
		l.command(t, s, 6+i, 6+i, "more")
	}
	r.applyNext(t, l, 1000)
	require.Equal(t, map[proto.Index]executions{s: {1, 1}}, executedIn(t, r.sessions))
}

// A command is refused if it is beyond the window, or if its numbers are invalid.
func TestSessionWindow(t *testing.T) {
	l := new(sessionLog)
	s := l.open(t, 10, 1<<20)
	l.command(t, s, 1, 1, "first")
	last := l.command(t, s, session.Window, 1, "last")
	beyond := l.command(t, s, session.Window+1, 1, "beyond")
	far := l.command(t, s, 1<<63, 1<<63-5, "far")
	before := l.command(t, s, 1, 2, "before")
	none := l.command(t, s, 0, 0, "none")
	r, j := applyLog(t, l)
	require.Equal(t, []string{"first", "last", "far"}, j.commands)
	require.NotContains(t, r.answers[last], "raft:")
	require.NotContains(t, r.answers[far], "raft:")
	for _, index := range []proto.Index{beyond, before, none} {
		require.Contains(t, r.answers[index], proto.ErrInvalidMessage.Error())
	}
}

// The bytes are part of the log and of snapshots, so they must not change.
//
// Scenario V1.
func TestBytesOfSessions(t *testing.T) {
	l := new(sessionLog)
	s := l.open(t, 4096, 1000)
	l.command(t, s, 1, 1, "one")
	l.command(t, s, 2, 1, "no")
	r, _ := applyLog(t, l)
	for want, data := range map[string][]byte{
		"\x92\xcd\x10\x00\xcd\x03\xe8": l.entries[0].Data,
		"\x94\x01\x02\x01\xc4\x02no":   l.entries[2].Data,
		"\x91\x07":                     bytesOf(t, &proto.SessionClosing{Session: 7}),
		"\x93\x01\xcd\x03\xe8\x91\x93\x01\x01\x92" +
			"\x95\x01\x02\x01\x01\xc4\x08number 1\x95\x02\x03\x01\x02\xc4\x13refused as number 2": r.sessions.Encode(),
	} {
		require.Equal(t, []byte(want), data)
	}
}

// unreadable is a storage whose entries cannot be read.
type unreadable struct{ store.Storage }

func (unreadable) Entries(proto.Index, proto.Index, int) (proto.Entries, error) {
	return proto.Entries{}, vfs.ErrIO
}

// A durable state machine resumes with a table that knows all executed commands, even where their replies are
// lost.
func TestSessionsOfAStateMachineThatIsAhead(t *testing.T) {
	l := new(sessionLog)
	l.entries = append(l.entries, proto.LogEntry{Term: 1, Index: 1, Kind: proto.EntryNoop, Data: nil})
	s := l.open(t, 10, 1<<20)
	for i := range uint64(8) {
		l.command(t, s, 1+i, 1, fmt.Sprint(i)) // entries 3 to 10
	}
	storage := store.NewMemoryStorage()
	require.NoError(t, storage.Save(proto.SaveBatch{HardState: &proto.HardState{ID: "a", Term: 1, Incarnation: 1},
		Entries: proto.MakeEntries(l.entries...), Commit: 10}))
	require.NoError(t, store.SnapshotsOf(storage).Open([16]byte{}))
	var read store.Storage = storage
	recovered := func(applied, snapshot proto.Index) (*session.Table, *driver.Driver, error) {
		stored, err := storage.Load()
		require.NoError(t, err)
		c, err := core.New(core.Settings{ID: "a", Begins: proto.ByWaiting, DurableMachine: true, ElectionTimeout: 1}, stored, 0, 0)
		require.NoError(t, err)
		if snapshot > 0 {
			require.NoError(t, c.Install(0, proto.SnapshotMetadata{Index: snapshot, Term: 1}))
		}
		d := driver.New(c, driver.Settings{})
		d.Resume(state.Recovered{Applied: applied})
		table, err := recoverSessions(read, d, state.Recovered{})
		return table, d, err
	}
	take := func(index proto.Index) {
		r := newTestApplier(new(journal))
		r.applyNext(t, l, int(index))
		metadata := proto.SnapshotMetadata{Index: index, Term: 1, Sessions: r.sessions.Encode()}
		written := store.SnapshotsOf(storage).Write(t.Context(), proto.SnapshotJob{Metadata: metadata, View: store.StateView(nil)})
		require.NoError(t, written.Err)
	}

	table, _, err := recovered(6, 0)
	require.NoError(t, err)
	require.Equal(t, map[proto.Index]executions{s: {4, 0}}, executedIn(t, table), "from the log alone")

	take(5)
	require.NoError(t, storage.Save(proto.SaveBatch{Compacted: proto.EntryID{Index: 4, Term: 1}}))
	table, _, err = recovered(9, 5)
	require.NoError(t, err)
	require.Equal(t, map[proto.Index]executions{s: {7, 3}}, executedIn(t, table), "from a snapshot, and the log")

	take(8)
	table, _, err = recovered(6, 8)
	require.NoError(t, err)
	require.Equal(t, map[proto.Index]executions{s: {4, 3}}, executedIn(t, table), "from the older snapshot, and the log")

	require.NoError(t, storage.Save(proto.SaveBatch{Compacted: proto.EntryID{Index: 6, Term: 1}}))
	table, d, err := recovered(7, 8)
	require.NoError(t, err)
	require.Empty(t, table.Encode())
	_, reached := d.Progress()
	require.Zero(t, reached, "it restores a snapshot, because those that it needs are gone")

	_, _, err = recovered(7, 0)
	require.ErrorIs(t, err, proto.ErrCorrupt, "the snapshot to restore is missing too")

	read = unreadable{storage}
	_, _, err = recovered(9, 8)
	require.Error(t, err)
	require.False(t, errors.Is(err, proto.ErrCorrupt))
}

// FuzzSessionEntries decodes arbitrary bytes as entries of sessions. Valid ones survive a round trip, and none
// breaks a table.
func FuzzSessionEntries(f *testing.F) {
	for _, m := range []interface{ Marshal() ([]byte, error) }{
		&proto.SessionOpening{MaxSessions: 3, MaxReplyBytes: 1000},
		&proto.SessionCommand{Session: 1, Sequence: 2, FirstAwaited: 1, Command: []byte("command")},
		&proto.SessionClosing{Session: 1},
	} {
		data, err := m.Marshal()
		require.NoError(f, err)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, m := range []interface {
			Marshal() ([]byte, error)
			Unmarshal(data []byte) error
		}{new(proto.SessionOpening), new(proto.SessionCommand), new(proto.SessionClosing)} {
			if err := m.Unmarshal(data); err != nil {
				require.ErrorIs(t, err, proto.ErrInvalidMessage)
				continue
			}
			once := bytesOf(t, m)
			require.NoError(t, m.Unmarshal(once))
			require.Equal(t, once, bytesOf(t, m))
		}
		table, index := session.New(), proto.Index(0)
		for _, kind := range []proto.EntryKind{proto.EntryOpenSession, proto.EntrySessionCommand, proto.EntrySessionCommand, proto.EntryCloseSession} {
			index++
			var step sessionStep
			step.begin(table, proto.LogEntry{Term: 1, Index: index, Kind: kind, Data: data})
			table.Finish(&step.Step, &session.Reply{Response: data})
		}
		_, err := session.Decode(table.Encode())
		require.NoError(t, err)
	})
}

// A start passes over the damaged snapshot of a restore that has not replaced the log yet. Its metadata can still be read.
func TestSnapshotOfARestoreSaysNothingAboutTheSessionsOfTheOldLog(t *testing.T) {
	const applied, last = 5, 9
	snapshots, restored := store.SnapshotsOf(store.NewMemoryStorage()), proto.RestoredID(last, 2)
	require.NoError(t, snapshots.CopyFrom(strings.NewReader("state"), [16]byte{1}, proto.SnapshotMetadata{EntryID: restored}))

	_, replayAfter, err := sessionsAt(snapshots, applied, 0, last, false)
	require.NoError(t, err)
	require.Zero(t, replayAfter, "the log has the sessions")

	_, replayAfter, err = sessionsAt(snapshots, applied, restored.Index, restored.Index, false)
	require.NoError(t, err)
	require.EqualValues(t, applied, replayAfter, "the snapshot has replaced the log")
}
