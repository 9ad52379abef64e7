package replica

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/store"
)

// A later checkpoint would keep a start from finding out which retained commands of sessions were executed.
func TestFirstSyncAfterARestoreKeepsTheSessionsOfThatRestore(t *testing.T) {
	storage, events, restored := store.NewMemoryStorage(), new(eventList), proto.EntryID{Index: 5, Term: 1}
	machine := MachineFuncs{Sync: func() (proto.Index, error) { return 7, nil }}
	a := newApplier(machine, session.New(), storage, 0, new(manualEnv).Now, events)
	require.NoError(t, store.SnapshotsOf(storage).Open([16]byte{1}))
	require.NoError(t, store.SnapshotsOf(storage).Files.BeginRestore())
	a.unsynced, a.lastCommand = &unsyncedRestore{replaces: 5, at: restored}, 7

	opening, err := (&proto.SessionOpening{MaxSessions: 1, MaxReplyBytes: 1}).Marshal()
	require.NoError(t, err)
	opens := proto.LogEntry{Index: 6, Term: 1, Kind: proto.EntryOpenSession, Data: opening}
	replaySession(a.sessions, opens, nil)
	a.syncFirstCommands(proto.MakeEntries(opens, proto.LogEntry{Index: 7, Term: 1, Kind: proto.EntryCommand, Data: []byte("x")}))

	written, err := store.SnapshotsOf(storage).Checkpoint()
	require.NoError(t, err)
	require.Equal(t, restored, written.EntryID)
	require.Empty(t, written.Sessions)
	require.Equal(t, restored.Index, (*events)[0].(driver.RestoreSynced).Index)
}
