package snapshots_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func goldenBackup(t *testing.T) []byte {
	whole, err := os.ReadFile("../testdata/golden/version1.backup")
	require.NoError(t, err)
	return whole
}

// gzipped compresses each part as a member of one stream.
func gzipped(t *testing.T, parts ...[]byte) []byte {
	var b bytes.Buffer
	for _, part := range parts {
		z := gzip.NewWriter(&b)
		_, err := z.Write(part)
		require.NoError(t, errors.Join(err, z.Close()))
	}
	return b.Bytes()
}

func TestRestoreKeepsItsDirectory(t *testing.T) {
	whole := goldenBackup(t)
	for _, name := range []string{".", "../volume/", "../link", "new/deep"} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			require.NoError(t, os.MkdirAll(root+"/volume/lost+found", 0o700))
			require.NoError(t, os.MkdirAll(root+"/volume/snapshots/lost+found", 0o700))
			require.NoError(t, os.Symlink("volume", root+"/link"))
			require.NoError(t, os.Chmod(root, 0o500))
			defer os.Chmod(root, 0o700)
			t.Chdir(root + "/volume")
			before, err := os.Stat(".")
			require.NoError(t, err)
			names := fixture.ListTree(t, root)

			require.ErrorIs(t, raft.RestoreBackup(bytes.NewReader(whole[:len(whole)-1]), name, fixture.Member("b")), raft.ErrCorrupt)
			require.Equal(t, names, fixture.ListTree(t, root))

			require.NoError(t, raft.RestoreBackup(bytes.NewReader(whole), name, fixture.Member("b")))
			after, err := os.Stat(root + "/link")
			require.NoError(t, err)
			require.True(t, os.SameFile(before, after))
			require.Subset(t, fixture.ListTree(t, root), names)
			_, err = raft.VerifyDataDir(name)
			require.NoError(t, err)
		})
	}
}

func TestRestoreLeavesADanglingLink(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	require.NoError(t, os.Symlink("unmounted/data", root+"/link"))
	before := fixture.ListTree(t, root)
	require.ErrorIs(t, raft.RestoreBackup(bytes.NewReader(goldenBackup(t)), root+"/link", fixture.Member("b")), os.ErrNotExist)
	require.Equal(t, before, fixture.ListTree(t, root))
}

// A copy of the directory during a restore is what a killed process leaves.
func TestNoNodeStartsOnAnUnfinishedRestore(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 1, fixture.Repairing(t))
		whole, busy, dir := goldenBackup(t), t.TempDir(), c.Config("a").DataDir
		restore := func(dir string) error { return raft.RestoreBackup(bytes.NewReader(whole), dir, fixture.Member("a")) }
		r, w := io.Pipe()
		ended := make(chan error)
		go func() { ended <- raft.RestoreBackup(r, busy, fixture.Member("a")) }()
		synctest.Wait()
		require.ErrorIs(t, restore(busy), raft.ErrDataDirInUse)
		require.NoError(t, os.CopyFS(dir, os.DirFS(busy)))
		require.NoError(t, w.Close())
		require.ErrorIs(t, <-ended, raft.ErrCorrupt)

		m := c.Build("a")
		err := m.Node.Start(t.Context())
		m.Node = nil
		require.ErrorContains(t, err, "repeat the restore")
		require.NotErrorIs(t, err, raft.ErrCorrupt)

		require.NoError(t, os.Mkdir(dir+"/snapshots", 0o700))
		for _, foreign := range []string{"/notes", "/snapshots/notes.tmp"} {
			require.NoError(t, os.WriteFile(dir+foreign, nil, 0o600))
			require.ErrorIs(t, restore(dir), os.ErrExist)
			require.NoError(t, os.Remove(dir+foreign))
		}
		require.NoError(t, restore(dir))
		c.Start("a")
		c.Leader()
		c.AwaitApplied("one", "two")
	})
}

func TestBackupIsWholeOnlyIfAllOfItsFileIs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Directories(t))
		command := strings.Repeat("x", 600) // more than is read to tell the format
		c.Propose("a", command)
		var copied bytes.Buffer
		_, err := c.Node("a").Backup(t.Context(), &copied)
		require.NoError(t, err)
		_, err = c.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		snap, err := os.ReadFile(c.NewestFile("a", fixture.SnapshotFiles))
		require.NoError(t, err)
		plain := copied.Bytes()
		inspect := func(parts ...[]byte) error {
			_, _, err := raft.InspectBackup(backup.Entire{Reader: bytes.NewReader(slices.Concat(parts...))})
			return err
		}
		for name, file := range map[string][]byte{
			"plain": plain, "gzip": gzipped(t, plain), "members": gzipped(t, plain[:5], nil, plain[5:]),
			"snapshot": snap, "gzip of a snapshot": gzipped(t, snap),
		} {
			require.Equal(t, []string{command}, fixture.StartFromBackup(t, iotest.OneByteReader(bytes.NewReader(file)), "b").Applied("b"), name)
			for n := 0; n < len(file); n += testenv.Size(7, 1) {
				require.ErrorIs(t, inspect(file[:n]), raft.ErrCorrupt, "%s, cut at %d", name, n)
			}
			for _, more := range [][]byte{{'\n'}, append(make([]byte, 5000), 1), file} {
				require.ErrorIs(t, inspect(file, more), raft.ErrCorrupt, name)
			}
			if name != "snapshot" { // a node would refuse that file too
				require.NoError(t, inspect(file, make([]byte, 5000)), "%s with padding", name)
			}
			for n := len(file) - 8; n < len(file); n++ {
				require.ErrorIs(t, inspect(file[:n], []byte{^file[n]}, file[n+1:]), raft.ErrCorrupt, "%s, byte %d", name, n)
			}
			_, _, err := raft.InspectBackup(backup.Entire{Reader: io.MultiReader(bytes.NewReader(file), iotest.ErrReader(io.ErrClosedPipe))})
			require.ErrorIs(t, err, io.ErrClosedPipe, name)
			require.NotErrorIs(t, err, raft.ErrCorrupt, name)
		}
		for n := 0; n < len(snap); n += testenv.Size(7, 1) {
			require.ErrorIs(t, inspect(snap[:n], []byte{^snap[n]}, snap[n+1:]), raft.ErrCorrupt, "byte %d", n)
		}
	})
}

// A program may send a backup over a connection that stays open, or keep it amid other data.
func TestBackupIsReadNoFurtherThanItsEnd(t *testing.T) {
	t.Parallel()
	stream := bytes.NewReader(slices.Concat(goldenBackup(t), goldenBackup(t), []byte("more")))
	_, _, err := raft.InspectBackup(stream)
	require.NoError(t, err)
	require.NoError(t, raft.RestoreBackup(stream, t.TempDir(), fixture.Member("b")))
	require.Equal(t, len("more"), stream.Len())
}
