package hosts_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func commandsOf(group raft.GroupID) []string {
	return []string{"first", fmt.Sprint("second of ", group)}
}

// backUp founds three groups with their commandsOf, and has host a write a set of them to dir.
func (f *fleet) backUp(dir string) []raft.GroupBackup {
	for _, group := range f.found(3) {
		f.propose(group, commandsOf(group)[1])
	}
	backups, err := f.host("a").Backup(f.context(), dir)
	require.NoError(f.t, err)
	return backups
}

// newSet returns the directory of a set from backUp, and its backups.
func newSet(t *testing.T) (dir string, backups []raft.GroupBackup) {
	dir = filepath.Join(testenv.TempDir(t), "set")
	inBubble(t, 3, options{}, func(_ *testing.T, f *fleet) { backups = f.backUp(dir) })
	return dir, backups
}

func (f *fleet) requireRestored(groups ...raft.GroupID) {
	f.t.Helper()
	for _, group := range groups {
		require.Equal(f.t, commandsOf(group), f.awaitEqual(group, "a"))
		require.Equal(f.t, "a:voter ", f.roles(group))
	}
}

func TestSetOfBackupsBecomesTheGroupsOfAHost(t *testing.T) {
	t.Parallel()
	dir, written := newSet(t)
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		backups, err := raft.VerifyBackupSet(t.Context(), dir)
		require.NoError(t, err)
		require.Equal(t, written, backups)
		for i, b := range backups {
			require.EqualValues(t, i+1, *b.Info.Group)
			require.Equal(t, "fleet", b.Info.Cluster)
			require.NotEmpty(t, b.Info.Fingerprint)
			require.WithinDuration(t, time.Now(), b.Info.Time, time.Minute)
		}
		restore := func(id raft.NodeID, backups []raft.GroupBackup) error {
			return raft.RestoreHost(t.Context(), s.hostDir("a"), fixture.Member(id), backups)
		}
		require.NoError(t, restore("a", backups[:1]))
		require.NoError(t, restore("a", backups))
		require.ErrorIs(t, restore("b", backups), raft.ErrInvalidChange)
		require.ErrorIs(t, raft.RestoreHost(t.Context(), s.groupPath("a", 9), fixture.Member("a"), backups), raft.ErrInvalidChange)
		s.start("a", "b")
		require.ErrorIs(t, restore("a", backups), raft.ErrDataDirInUse)
		s.requireRestored(1, 2, 3)
		require.NoError(t, s.leading(2).AddVoter(s.context(), fixture.Member("b")))
		require.Equal(t, commandsOf(2), s.awaitEqual(2, "b"))

		s.stop("a")
		files := filesIn(t, s.hostDir("a"))
		require.ErrorIs(t, restore("a", backups), fs.ErrExist)
		require.Equal(t, files, filesIn(t, s.hostDir("a")))
	})
}

func TestBackupOfAHostHasWhatItsReplicaHasMissed(t *testing.T) {
	t.Parallel()
	dir := testenv.TempDir(t)
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		leader := f.makeLeader(1, "b")
		f.network.Isolate("a")
		f.propose(1, "missed")
		time.AfterFunc(5*electionTimeout, f.network.Heal)
		backups, err := f.host("a").Backup(f.context(), dir)
		require.NoError(t, err)
		require.Equal(t, leader.Status().CommitIndex, backups[0].Info.Index)
	})
}

func TestEarlierSetStaysWholeUntilTheNextIsComplete(t *testing.T) {
	t.Parallel()
	dir := testenv.TempDir(t)
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		_, err := f.host("a").Backup(f.context(), dir)
		require.ErrorIs(t, err, raft.ErrNoData)
		f.backUp(dir)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "notes.txt"), nil, 0o600))
		earlier := filesIn(t, dir)
		f.propose(1, "later")
		require.NoError(t, f.node("a", 3).Stop(f.context()))
		_, err = f.host("a").Backup(f.context(), dir)
		require.ErrorIs(t, err, raft.ErrStopped)
		require.ErrorContains(t, err, "group 3")
		require.Equal(t, earlier, filesIn(t, dir))

		f.create("a", 3)
		later, err := f.host("a").Backup(f.context(), dir)
		require.NoError(t, err)
		require.Len(t, filesIn(t, dir), len(earlier))
		listed, err := raft.VerifyBackupSet(t.Context(), dir)
		require.NoError(t, err)
		require.Equal(t, later, listed)
	})
}

func TestDeletedGroupLeavesTheSetAndKeepsItsLastBackup(t *testing.T) {
	t.Parallel()
	dir := testenv.TempDir(t)
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		earlier := f.backUp(dir)
		for _, id := range []raft.NodeID{"a", "b", "c"} {
			require.NoError(t, f.node(id, 3).Stop(f.context()))
			require.NoError(t, f.host(id).Delete(f.context(), 3))
		}
		for range 2 {
			backups, err := f.host("a").Backup(f.context(), dir)
			require.NoError(t, err)
			require.Len(t, backups, 2)
			require.FileExists(t, earlier[2].File)
		}
	})
}

func TestSetThatDiffersFromItsManifestRestoresNothing(t *testing.T) {
	t.Parallel()
	original, backups := newSet(t)
	var others []raft.GroupBackup
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		time.Sleep(time.Second)
		others = f.backUp(original + "-later")
	})
	second := filepath.Base(backups[1].File)
	replaceBy := func(source string) func(string) error {
		return func(dir string) error {
			data, err := os.ReadFile(source)
			require.NoError(t, err)
			return os.WriteFile(filepath.Join(dir, second), data, 0o600)
		}
	}
	for want, spoil := range map[string]func(dir string) error{
		"is missing":                     func(dir string) error { return os.Remove(filepath.Join(dir, second)) },
		"of group 1, and not of group 2": replaceBy(backups[0].File),
		"another backup than":            replaceBy(others[1].File),
		"was interrupted":                func(dir string) error { return os.Remove(filepath.Join(dir, "manifest.json")) },
		"manifest.json cannot be read":   func(dir string) error { return os.Truncate(filepath.Join(dir, "manifest.json"), 100) },
	} {
		dir := filepath.Join(testenv.TempDir(t), "set")
		require.NoError(t, os.CopyFS(dir, os.DirFS(original)))
		require.NoError(t, spoil(dir))
		_, err := raft.VerifyBackupSet(t.Context(), dir)
		require.ErrorIs(t, err, raft.ErrCorrupt)
		require.ErrorContains(t, err, want)
		listed, err := raft.ReadBackupSet(dir)
		if err == nil {
			err = raft.RestoreHost(t.Context(), dir+"-host", fixture.Member("a"), listed)
		}
		require.ErrorContains(t, err, want)
		require.NoDirExists(t, dir+"-host")
	}
}

func TestBackupsWithoutOriginOrManifestAreRestoredTogether(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		dir := filepath.Join(s.root, "old")
		require.NoError(t, os.Mkdir(dir, 0o700))
		for i, name := range []string{"1", "group-2.backup", "003.bak.gz"} {
			var r recorder
			for _, command := range commandsOf(raft.GroupID(i + 1)) {
				_, _ = r.Apply([]byte(command))
			}
			state, err := r.Snapshot()
			require.NoError(t, err)
			var file bytes.Buffer
			packed := gzip.NewWriter(&file)
			require.NoError(t, raft.WriteBackup(packed, raft.EntryID{Index: 9, Term: 2}, bytes.NewReader(state)))
			require.NoError(t, packed.Close())
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), file.Bytes(), 0o600))
		}
		backups, err := raft.ReadBackupSet(dir)
		require.NoError(t, err)
		require.NoError(t, raft.RestoreHost(t.Context(), s.hostDir("a"), fixture.Member("a"), backups))
		s.start("a")
		s.requireRestored(1, 2, 3)

		require.NoError(t, os.WriteFile(filepath.Join(dir, "2.backup"), nil, 0o600))
		_, err = raft.ReadBackupSet(dir)
		require.ErrorContains(t, err, "are backups of group 2: keep one")
	})
}

func restoreOn(ctx context.Context, disk *vfs.Memory, backups []raft.GroupBackup) error {
	r := recovery.HostRestore{Member: proto.Member(fixture.Member("a")), Draw: rand.Uint64}
	for _, b := range backups {
		r.Backups = append(r.Backups, recovery.GroupBackup{Group: b.Group, File: b.File, Info: recovery.BackupInfo(b.Info)})
	}
	return r.IntoDir(ctx, disk, "host")
}

// The application creates its groups at each start, and must not get an empty one in place of a backup.
func TestRestoreOfAHostSurvivesACrashAtEveryOperation(t *testing.T) {
	t.Parallel()
	_, backups := newSet(t)
	for operation, isOver := 0, false; !isOver; operation += testenv.Size(5, 1) {
		disk := vfs.NewMemory()
		disk.FailAfter(operation)
		isOver = restoreOn(t.Context(), disk, backups) == nil
		mode := crashModes[operation%len(crashModes)]
		disk = disk.CrashClone(mode, uint64(operation))
		onDisk(t, disk.CrashClone(vfs.CrashKeep, 0), func(t *testing.T, f *fleet) {
			for _, g := range f.overview("a").Groups {
				if _, err := f.host("a").Create(f.context(), g.Group, peers("a")); err == nil {
					f.requireRestored(g.Group)
				}
			}
		})
		require.NoError(t, restoreOn(t.Context(), disk, backups), "after operation %d", operation)
		onDisk(t, disk, func(_ *testing.T, f *fleet) { f.requireRestored(1, 2, 3) })
	}
}

func TestRestoreOfAnotherSetIsNoRepetition(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	for _, command := range []string{"wrong", "right"} {
		dir := testenv.TempDir(t)
		inBubble(t, 1, options{}, func(t *testing.T, f *fleet) {
			f.create("a", 1, "a")
			f.propose(1, command)
			backups, err := f.host("a").Backup(f.context(), dir)
			require.NoError(t, err)
			require.NoError(t, restoreOn(t.Context(), disk, backups))
		})
	}
	onDisk(t, disk, func(t *testing.T, f *fleet) { require.Equal(t, []string{"right"}, f.awaitEqual(1, "a")) })
}

// No other member of group 2 runs, so only the earlier set shows that the new replica follows a lost one.
func TestReplicaThatWaitsDoesNotDropItsGroupFromASet(t *testing.T) {
	t.Parallel()
	dir := testenv.TempDir(t)
	inBubble(t, 5, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		cde := f.ids[2:]
		f.found(1)
		f.createOnAll(2, cde...)
		f.propose(2, "first")
		backups, err := f.host("c").Backup(f.context(), dir)
		require.NoError(t, err)
		require.Len(t, backups, 2)
		f.stop("d", "e")
		f.wipe("c")
		time.Sleep(convergeTime)
		f.create("c", 2, cde...)
		time.Sleep(3 * convergeTime)
		_, err = f.host("c").Backup(f.context(), dir)
		require.ErrorContains(t, err, "the first is group 2")
		listed, err := raft.ReadBackupSet(dir)
		require.NoError(t, err)
		require.Len(t, listed, 2)
	})
}
