package recovery

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	iofs "io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// sample is a backup whose state is its name.
type sample struct {
	name                  string
	index                 proto.Index
	term                  proto.Term
	fingerprint, founding string
	isDoubted             bool
}

func (s sample) bytes(group proto.GroupID) []byte {
	var b bytes.Buffer
	m := proto.BackupMetadata{Index: s.index, Term: s.term}
	m.Origin = proto.BackupOrigin{IsHosted: true, Group: group, Fingerprint: s.fingerprint, Founding: s.founding}
	_ = writeBackup(&b, m, strings.NewReader(s.name))
	return b.Bytes()
}

func (s sample) take(_ context.Context, group proto.GroupID, d *Draft) error {
	d.IsDoubted = s.isDoubted
	_, err := d.Write(s.bytes(group))
	return err
}

func (s sample) toFile(fs vfs.FS, insists bool) error {
	_, err := FileWriter{Insists: insists, Take: func(d *Draft) error { return s.take(context.Background(), 1, d) }}.WriteOn(fs, "nas/nightly")
	return err
}

func (s sample) toSet(fs vfs.FS, insists bool) error {
	_, _, err := SetWriter{Groups: []proto.GroupID{1, 2}, Take: s.take, Insists: insists, Workers: 1}.WriteOn(context.Background(), fs, "nas/nightly")
	return err
}

func newNAS(t *testing.T) *vfs.Memory {
	disk := vfs.NewMemory()
	require.NoError(t, disk.MkdirAll("nas"))
	return disk
}

// copiesOf returns the files that are whole backups with this state.
func copiesOf(disk *vfs.Memory, name string) (files []string) {
	for file, content := range disk.Files() {
		var state strings.Builder
		if _, err := CopyState(bytes.NewReader(content), &state); err == nil && state.String() == name {
			files = append(files, file)
		}
	}
	slices.Sort(files)
	return files
}

var (
	monday  = sample{"monday", 30, 2, "f", "1", false}
	tuesday = sample{"tuesday", 40, 3, "f", "1", false}
	wiped   = sample{"wiped", 40, 3, "f", "2", false}

	targets = map[string]func(sample, vfs.FS, bool) error{"file": sample.toFile, "set": sample.toSet}
)

func TestEarlierBackupIsRemovedOnlyForOneThatContinuesIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		earlier, next sample
		refusal       string
		continues     bool
	}{
		"later":                    {next: tuesday, continues: true},
		"idle":                     {next: sample{"", 30, 2, "f", "1", false}, continues: true},
		"both without a founding":  {earlier: sample{"old", 30, 2, "f", "", false}, next: sample{"", 40, 2, "f", "", false}, continues: true},
		"older":                    {next: sample{"", 29, 2, "f", "1", false}, refusal: "is newer"},
		"longer log of a past":     {next: sample{"", 40, 1, "f", "1", false}, refusal: "is newer"},
		"wiped, and past the old":  {next: wiped, refusal: "bootstrapped anew"},
		"recovered":                {next: sample{"", 1 << 40, 9 << 32, "g", "1", false}, refusal: "before a recovery"},
		"restored while it runs":   {next: sample{"", 1 << 20, 1 << 32, "f", "1", false}},
		"diverged":                 {next: sample{"", 40, 3, "f", "1", true}},
		"salvaged":                 {next: sample{"", 40, 3, "", "", false}},
		"earlier names no origin":  {earlier: sample{"old", 30, 2, "", "", false}, next: sample{"", 40, 3, "", "", false}},
		"earlier has no founding":  {earlier: sample{"old", 30, 2, "f", "", false}, next: wiped},
		"the same, and it's newer": {earlier: sample{"old", 50, 2, "f", "", false}, next: wiped, refusal: "is newer"},
	} {
		for target, write := range targets {
			t.Run(name+"/"+target, func(t *testing.T) {
				disk, earlier := newNAS(t), cmp.Or(c.earlier, monday)
				require.NoError(t, write(earlier, disk, false))
				before, copies := disk.Files(), len(copiesOf(disk, earlier.name))
				err := write(c.next, disk, false)
				if c.refusal != "" {
					require.ErrorContains(t, err, c.refusal)
					require.ErrorIs(t, err, iofs.ErrExist)
					require.Equal(t, before, disk.Files())
					err = write(c.next, disk, true)
				}
				require.NoError(t, err)
				require.Len(t, copiesOf(disk, c.next.name), copies)
				require.NoError(t, write(c.next, disk, false), "the next night")
				if c.continues {
					copies = 0
				}
				require.Len(t, copiesOf(disk, earlier.name), copies)
			})
		}
	}
}

func TestInterruptedBackupLosesNoEarlierOne(t *testing.T) {
	t.Parallel()
	for target, write := range targets {
		for _, next := range []sample{tuesday, wiped} {
			for operation, isOver := 0, false; !isOver; operation++ {
				disk := newNAS(t)
				require.NoError(t, write(monday, disk, false))
				copies := len(copiesOf(disk, monday.name))
				disk.FailAfter(disk.Operations() + 1 + operation)
				err := write(next, disk, true)
				isOver = !disk.Crashed()
				for _, mode := range []vfs.CrashMode{vfs.CrashKeep, vfs.CrashLose, vfs.CrashTear, vfs.CrashScatter} {
					after, where := disk.CrashClone(mode, uint64(operation)), fmt.Sprint(target, next.name, operation, mode)
					hasNext := len(copiesOf(after, next.name)) == copies
					require.True(t, hasNext || err != nil, where)
					require.True(t, len(copiesOf(after, monday.name)) == copies || hasNext && next == tuesday, where)
					if target == "set" {
						backups, err := ReadSetOn(after, "nas/nightly")
						require.NoError(t, err, where)
						for _, b := range backups {
							_, err := b.read(after, discardState)
							require.NoError(t, err, where)
						}
					}
					require.NoError(t, write(next, after, true), where)
					require.Equal(t, next == wiped, len(copiesOf(after, monday.name)) == copies, where)
				}
			}
		}
	}
}

func TestFileThatCannotBeReadIsNeverRemoved(t *testing.T) {
	t.Parallel()
	for content, isRefused := range map[string]bool{
		"": false, string(monday.bytes(1)[:20]): false, "a letter": true, "raft.wal\x00\x00\x00\x01": true, "raft.bak\x00\x00\x00\x09": true,
		string(monday.bytes(2)): true,
	} {
		disk := newNAS(t)
		require.NoError(t, disk.Put("nas/nightly", []byte(content)))
		if isRefused {
			require.ErrorIs(t, tuesday.toFile(disk, false), iofs.ErrExist, content)
		}
		require.NoError(t, tuesday.toFile(disk, isRefused))
		require.Equal(t, []string{"nas/nightly"}, copiesOf(disk, tuesday.name))
		require.Equal(t, content, string(disk.Files()["nas/nightly.kept-1"]))
	}
}

func TestFailedRunHidesNoCompressedBackup(t *testing.T) {
	t.Parallel()
	disk := newNAS(t)
	require.NoError(t, monday.toSet(disk, false))
	for _, name := range copiesOf(disk, monday.name) {
		require.NoError(t, disk.Rename(name, name+".gz"))
	}
	before := slices.Sorted(maps.Keys(disk.Files()))
	require.Error(t, wiped.toSet(disk, false))
	require.Equal(t, before, slices.Sorted(maps.Keys(disk.Files())))
	require.NoError(t, tuesday.toSet(disk, false))
	require.Empty(t, copiesOf(disk, monday.name))
}

func TestSingleBackupReplacesNoFileOfASet(t *testing.T) {
	t.Parallel()
	disk := newNAS(t)
	require.NoError(t, monday.toSet(disk, false))
	files := copiesOf(disk, monday.name)
	_, err := FileWriter{Insists: true}.WriteOn(disk, files[0])
	require.ErrorContains(t, err, "belongs to a set of backups")
	require.Equal(t, files, copiesOf(disk, monday.name))
}

func TestNoBackupIsWrittenIntoADataDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.MkdirAll("data/snapshots", 0o700))
	require.NoError(t, os.Mkdir("elsewhere", 0o700))
	require.NoError(t, os.WriteFile("data/0000000000000001.wal", nil, 0o600))
	dirs := []string{"data", "data/snapshots", "data/new/deep"}
	if os.Symlink("data/snapshots", "into") == nil && os.Symlink("../elsewhere", "data/groups") == nil {
		dirs = append(dirs, "into", "data/groups")
	}
	for _, dir := range dirs {
		_, _, err := SetWriter{Groups: []proto.GroupID{1}, Insists: true}.Write(t.Context(), dir)
		require.ErrorContains(t, err, "is a data directory", dir)
		_, err = FileWriter{Insists: true}.Write(dir + "/0000000000000001.wal")
		require.ErrorContains(t, err, "is a data directory", dir)
	}
	t.Chdir("data")
	require.NoError(t, checkOutsideData("../elsewhere"))
}

func TestCopyNamesTheFoundingOfItsOwnClusterOnly(t *testing.T) {
	t.Parallel()
	for fingerprint, want := range map[string]string{"f": "7", "g": ""} {
		var copied bytes.Buffer
		_, err := CopyBackup(bytes.NewReader(sample{"old", 30, 2, "f", "", false}.bytes(1)), &copied, fingerprint, "7")
		require.NoError(t, err)
		info, err := CopyState(&copied, io.Discard)
		require.NoError(t, err)
		require.Equal(t, want, info.Founding)
		require.EqualValues(t, len("old"), info.StateBytes)
	}
}
