//go:build unix

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func accessOf(t *testing.T, name string) (mode fs.FileMode, group int) {
	info, err := os.Stat(name)
	require.NoError(t, err)
	return info.Mode() &^ fs.ModeDir, int(info.Sys().(*syscall.Stat_t).Gid)
}

// otherGroup returns a group that this process can give its files. If possible it is not the one that they get anyway.
func otherGroup() int {
	if os.Geteuid() == 0 {
		return 65532
	}
	groups, _ := os.Getgroups()
	for _, group := range groups {
		if group != os.Getegid() {
			return group
		}
	}
	return os.Getegid()
}

func TestOnlyTheOwnerAndAChosenGroupGetAccess(t *testing.T) {
	const setgid = fs.ModeSetgid
	for _, test := range []struct{ given, dir, file fs.FileMode }{
		{0o700, 0o700, 0o600},
		{0o755, 0o700, 0o600},
		{0o777 | fs.ModeSticky, 0o700, 0o600},
		{0o710, 0o710, 0o600},
		{0o750, 0o750, 0o640},
		{0o770, 0o770, 0o660},
		{0o775, 0o770, 0o660},
		{0o755 | setgid, 0o750 | setgid, 0o640},
		{0o770 | setgid, 0o770 | setgid, 0o660},
		{0o777 | setgid, 0o770 | setgid, 0o660},
	} {
		t.Run(test.given.String(), func(t *testing.T) {
			root := t.TempDir()
			require.NoError(t, os.Chown(root, -1, otherGroup()))
			require.NoError(t, os.Chmod(root, test.given))
			inner, early := filepath.Join(root, "parent", "inner"), filepath.Join(root, "before it is a data directory")
			require.NoError(t, os.WriteFile(filepath.Join(root, LockName), nil, 0o600)) // of another program
			require.NoError(t, OS().MkdirAll(early))
			want := map[string]fs.FileMode{root: test.given, filepath.Dir(inner): test.dir, inner: test.dir, early: 0o700}
			if test.given&setgid != 0 {
				want[early] = test.dir
			}
			for _, dir := range []string{root, inner} {
				require.NoError(t, OS().MkdirAll(dir))
				lock, err := OS().Lock(dir)
				require.NoError(t, err)
				defer lock.Close()
				want[filepath.Join(dir, LockName)] = test.file
				for name, files := range map[string]FS{"log": OS(), "backup": OSForBackups()} {
					file, err := files.Create(filepath.Join(dir, name))
					require.NoError(t, err)
					require.NoError(t, file.Close())
					want[filepath.Join(dir, name)] = test.file
				}
			}
			for name, wanted := range want {
				mode, group := accessOf(t, name)
				require.Equal(t, wanted, mode, name)
				if mode&0o070 != 0 {
					require.Equal(t, otherGroup(), group, name)
				}
			}
		})
	}
}

// Nodes that start together may all find the parent of their directories missing.
func TestGroupGetsAccessBelowADirectoryThatIsJustBeingMade(t *testing.T) {
	const shared = 0o770 | fs.ModeSetgid
	root := t.TempDir()
	require.NoError(t, os.Chmod(root, shared))
	for round := range 300 {
		var makers sync.WaitGroup
		for _, node := range []string{"a", "b", "c", "d"} {
			makers.Go(func() {
				parent := filepath.Join(root, strconv.Itoa(round))
				dir := filepath.Join(parent, node)
				if err := makeDir(parent); !errors.Is(err, fs.ErrExist) {
					assert.NoError(t, err)
				}
				assert.NoError(t, makeDir(dir))
				mode, _ := accessOf(t, dir)
				assert.Equal(t, shared, mode)
			})
		}
		makers.Wait()
	}
}

// A tool that only reads changes nothing, and neither is a mode changed that already keeps others out.
func TestFileOfAnEarlierReleaseIsClosedToOthers(t *testing.T) {
	for _, test := range []struct {
		files              FS
		dir, before, after fs.FileMode
	}{
		{OS(), 0o755, 0o644, 0o600},
		{OS(), 0o750, 0o644, 0o640},
		{OS(), 0o775, 0o644, 0o640},
		{OS(), 0o755, 0o640, 0o640},
		{OSForReading(), 0o755, 0o644, 0o644},
		{OSForBackups(), 0o755, 0o644, 0o644},
	} {
		name := filepath.Join(t.TempDir(), "log")
		require.NoError(t, os.WriteFile(name, nil, 0o600))
		require.NoError(t, os.Chmod(name, test.before))
		require.NoError(t, os.Chmod(filepath.Dir(name), test.dir))
		file, err := test.files.Open(name)
		require.NoError(t, err)
		require.NoError(t, file.Close())
		mode, _ := accessOf(t, name)
		require.Equal(t, test.after, mode)
	}
}

func TestFileBehindALinkKeepsItsMode(t *testing.T) {
	dir, elsewhere := t.TempDir(), filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.Chmod(dir, 0o770))
	require.NoError(t, os.WriteFile(elsewhere, nil, 0o600))
	require.NoError(t, os.Chmod(elsewhere, 0o644))
	require.NoError(t, os.Symlink(elsewhere, filepath.Join(dir, LockName)))
	lock, err := OS().Lock(dir)
	require.NoError(t, err)
	require.NoError(t, lock.Close())
	mode, _ := accessOf(t, elsewhere)
	require.EqualValues(t, 0o644, mode)
}

func TestGroupKeepsAccessBelowTheSubdirectoriesOfAnEarlierRelease(t *testing.T) {
	for given, want := range map[fs.FileMode]fs.FileMode{0o750: 0o640, 0o770: 0o640, 0o755: 0o600} {
		root := t.TempDir()
		inner := filepath.Join(root, "groups", "1.1", "snapshots")
		require.NoError(t, os.MkdirAll(inner, 0o700))
		for dir := inner; dir != root; dir = filepath.Dir(dir) {
			require.NoError(t, os.Chmod(dir, 0o755))
		}
		require.NoError(t, errors.Join(os.Chown(root, -1, otherGroup()), os.Chmod(root, given)))
		create := func(name string) fs.FileMode {
			file, err := OS().Create(filepath.Join(inner, name))
			require.NoError(t, errors.Join(err, file.Close()))
			mode, _ := accessOf(t, filepath.Join(inner, name))
			return mode
		}
		require.Equal(t, fs.FileMode(0o600), create("outside a data directory"))
		lock, err := OS().Lock(root)
		require.NoError(t, err)
		require.Equal(t, want, create("snapshot"), given)
		require.NoError(t, lock.Close())
	}
}

func TestLockOfAnotherProgramSharesNoFile(t *testing.T) {
	root := t.TempDir()
	data := filepath.Join(root, "data")
	require.NoError(t, os.Mkdir(data, 0o700))
	require.NoError(t, os.Chmod(data, 0o755))
	require.NoError(t, os.Chmod(root, 0o775))
	require.NoError(t, os.WriteFile(filepath.Join(root, LockName), nil, 0o600))
	lock, err := OS().Lock(data)
	require.NoError(t, err)
	defer lock.Close()
	file, err := OS().Create(filepath.Join(data, "log"))
	require.NoError(t, err)
	require.NoError(t, file.Close())
	info, err := os.Stat(filepath.Join(data, "log"))
	require.NoError(t, err)
	require.Equal(t, fs.FileMode(0o600), info.Mode())
}
