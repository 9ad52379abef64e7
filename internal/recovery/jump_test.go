package recovery_test

import (
	"bytes"
	"encoding/json"
	"path"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/testenv"
)

// rows is the state of a ledger.
type rows struct {
	Text  string
	Index raft.Index
}

// ledger is a transcript that knows its index.
type ledger struct {
	rows
}

// durableLedger loses what it has not synced. If it lags, it syncs nothing.
type durableLedger struct {
	*ledger
	synced *rows
	lags   bool
}

func (l durableLedger) AppliedIndex() (raft.Index, error) { return l.Index, nil }

func (l durableLedger) Sync() (raft.Index, error) {
	if !l.lags {
		*l.synced = l.rows
	}
	return l.synced.Index, nil
}

func (l *ledger) ApplyBatch(commands []raft.Command, _ []raft.ApplyResult) {
	for _, c := range commands {
		l.rows = rows{l.Text + string(c.Data), c.Index}
	}
}

func (l *ledger) Apply([]byte) ([]byte, error) { panic("not called") }
func (l *ledger) Snapshot() ([]byte, error)    { return json.Marshal(l.rows) }
func (l *ledger) Restore(state []byte) error   { return json.Unmarshal(state, &l.rows) }

// machineKind is how a ledger keeps its state.
type machineKind struct{ isDurable, lags bool }

// run starts the sole voter b, and calls use unless that fails.
func (k machineKind) run(t *testing.T, disk *vfs.Memory, synced *rows, use func(*testing.T, *raft.Node, *ledger)) (err error) {
	synctest.Test(t, func(t *testing.T) {
		var storage *store.DiskStorage
		if storage, err = store.OpenDiskStorage(disk, survivorDir, wal.Options{SegmentBytes: 16 << 10, Inline: true}); err != nil {
			return
		}
		defer storage.Abandon()
		config := raft.NewConfig("b", "b:1", map[raft.NodeID]string{"b": "b:1"})
		config.Storage, config.SnapshotEntries, config.TrailingEntries = storage, 4, 1
		l := &ledger{rows: *synced}
		var machine raft.StateMachine = l
		if k.isDurable {
			machine = durableLedger{l, synced, k.lags}
		}
		node, refusal := raft.NewNode(config, machine, raft.NewMemoryNetwork().Transport("b"))
		require.NoError(t, refusal)
		if err = node.Start(t.Context()); err == nil {
			synctest.Wait()
			use(t, node, l)
			err = node.Stop(t.Context())
		}
	})
	return err
}

// The power fails at each operation of the first start after a recovery, and the operator may recover again. The
// commands, the sessions and the retained entries outlast that, and the indexes jump.
func TestCrashInJump(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]machineKind{"volatile": {}, "durable": {isDurable: true}, "lagging": {isDurable: true, lags: true}} {
		t.Run(name, func(t *testing.T) {
			old, kept := vfs.NewMemory(), rows{}
			var last raft.SessionPlace
			var before raft.Index
			require.NoError(t, machineKind{isDurable: kind.isDurable}.run(t, old, &kept, func(t *testing.T, node *raft.Node, _ *ledger) {
				session, err := node.OpenSession(t.Context())
				require.NoError(t, err)
				for i, command := range "abcdefg" {
					last = raft.SessionPlace{Session: session.ID(), Sequence: uint64(i + 1), FirstAwaited: 1}
					result, err := node.ProposeInSession(t.Context(), last, []byte{byte(command)})
					require.NoError(t, err)
					if command == 'f' {
						require.NoError(t, node.RetainLog(t.Context(), result.Index))
					}
					synctest.Wait()
				}
				require.Greater(t, node.Status().FirstIndex, raft.Index(3), "only a file has the session")
				before = node.Status().LastIndex
			}))
			old = old.CrashClone(vfs.CrashKeep, 0)
			recoverOn := func(disk *vfs.Memory) {
				_, err := recovery.RecoverDir(disk, survivorDir, proto.Member{ID: "b"}, oddNumber)
				require.NoError(t, err)
			}
			recoverOn(old)
			modes := []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear}
			for at, hasCrashed := 1, true; hasCrashed; at++ {
				for variant := range testenv.Size(2, 2*len(modes)) {
					disk, synced := old.CrashClone(vfs.CrashKeep, 0), kept
					disk.FailAfter(at)
					_ = kind.run(t, disk, &synced, func(*testing.T, *raft.Node, *ledger) {})
					hasCrashed = disk.Crashed()
					disk = disk.CrashClone(modes[(at+variant/2)%len(modes)], uint64(at))
					if variant%2 == 1 {
						recoverOn(disk)
					}
					require.NoError(t, kind.run(t, disk, &synced, func(t *testing.T, node *raft.Node, l *ledger) {
						require.GreaterOrEqual(t, node.Status().LastIndex, before+proto.GapIndexes)
						result, err := node.ProposeInSession(t.Context(), last, []byte("g"))
						require.NotErrorIs(t, err, raft.ErrSessionExpired)
						require.Equal(t, before, result.Index)
						require.Equal(t, "abcdefg", l.Text)
					}), "crash at operation %d", at)
					require.Equal(t, []raft.Index{before - 1, before}, setAside(t, disk), "crash at operation %d", at)
				}
			}
		})
	}
}

// setAside returns the indexes in the files of retained entries.
func setAside(t *testing.T, disk *vfs.Memory) (indexes []raft.Index) {
	for _, name := range proto.SortedKeys(disk.Files()) {
		if path.Dir(name) == survivorDir+store.SnapshotsDir && path.Ext(name) == ".retained" {
			require.NoError(t, store.ReadRetained(disk, name, func(e raft.LogEntry) bool {
				indexes = append(indexes, e.Index)
				return true
			}))
		}
	}
	return indexes
}

// However little room the first start has, it either completes the jump or leaves all to a later one.
func TestJumpOnAFullVolume(t *testing.T) {
	t.Parallel()
	const commandBytes = 40 << 10
	disk, kind := vfs.NewMemory(), machineKind{}
	var text string
	var last raft.Index
	require.NoError(t, kind.run(t, disk, &rows{}, func(t *testing.T, node *raft.Node, l *ledger) {
		for range 10 {
			result, err := node.Propose(t.Context(), bytes.Repeat([]byte("x"), commandBytes))
			require.NoError(t, err)
			require.NoError(t, node.RetainLog(t.Context(), result.Index-2))
			synctest.Wait()
			text, last = l.Text, result.Index
		}
	}))
	disk = disk.CrashClone(vfs.CrashKeep, 0)
	_, err := recovery.RecoverDir(disk, survivorDir, proto.Member{ID: "b"}, oddNumber)
	require.NoError(t, err)
	requireWhole := func(t *testing.T, node *raft.Node, l *ledger) {
		require.Greater(t, node.Status().LastIndex, proto.GapIndexes)
		require.Equal(t, text, l.Text)
	}
	used, _ := disk.Used()
	var failures []string
	for free := int64(commandBytes / 2); ; free += commandBytes {
		disk := disk.CrashClone(vfs.CrashKeep, 0)
		disk.SetCapacity(used + free)
		refusal := kind.run(t, disk, &rows{}, requireWhole)
		if refusal != nil {
			require.ErrorIs(t, refusal, raft.ErrDiskFull)
			failures = append(failures, refusal.Error())
			disk = disk.CrashClone(vfs.CrashKeep, 0)
			disk.SetCapacity(0)
			require.NoError(t, kind.run(t, disk, &rows{}, requireWhole))
		}
		require.Equal(t, []raft.Index{last - 2, last - 1, last}, setAside(t, disk))
		if refusal == nil {
			require.Less(t, free, int64(len(text)+3*commandBytes), "the older snapshot makes room")
			break
		}
	}
	for _, lack := range []string{"a copy of the retained entries", "a snapshot"} {
		require.Regexp(t, "it needs "+lack+".*free some space", strings.Join(failures, "\n"))
	}
}

func TestHistoriesEndBeforeTheIndexesDo(t *testing.T) {
	disk := vfs.NewMemory()
	restore := func(last raft.Index) error {
		return recovery.RestoreDir(disk, backupAt(t, last), survivorDir, proto.Member{ID: "b", Address: "b:1"}, oddNumber)
	}
	require.ErrorIs(t, restore(proto.MaxRestoredIndex+1), raft.ErrInvalidChange)
	require.NoError(t, restore(proto.MaxRestoredIndex))
	files := disk.Files()
	_, err := recovery.RecoverDir(disk, survivorDir, proto.Member{ID: "b"}, oddNumber)
	require.ErrorIs(t, err, raft.ErrInvalidChange)
	require.Equal(t, files, disk.Files())
}

func backupAt(t *testing.T, last raft.Index) *bytes.Buffer {
	var b bytes.Buffer
	w, err := backup.NewWriter(&b, proto.BackupMetadata{Index: last, Term: 1}.Marshal())
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return &b
}
