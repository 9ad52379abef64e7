package repair_test

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Nodes with data directories.

// Without Storage and DataDir, a node uses a directory named after its id.
func TestDataDirectoryIsTheDefault(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{Configure: func(config *raft.Config) { config.Storage = nil }})
		c.Propose("a", "x")
		c.Stop("a")
		c.Start("a")
		c.Leader()
		c.AwaitApplied("x")
	})
	files, err := filepath.Glob("*/*")
	require.NoError(t, err)
	require.Equal(t, []string{"a.raft/0000000000000001.wal", "a.raft/LOCK", "a.raft/begun", "a.raft/snapshots"}, files)
}

// A node keeps its data directory when the working directory changes, and locks it under every spelling of its
// path.
func TestDataDirectoryIsOneUnderAllItsNames(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(root, "disk", "sub"), 0o755))
	require.NoError(t, os.Symlink(filepath.Join("disk", "sub"), filepath.Join(root, "link")))
	t.Chdir(root)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{Configure: func(config *raft.Config) {
			config.Storage, config.DataDir = nil, "link/../data" // filepath.Clean would name another directory
			config.SegmentBytes = 64 << 10
		}})
		other := fixture.NewCluster(t, 1, fixture.Options{Configure: func(config *raft.Config) {
			config.Storage = snapshotsElsewhere{raft.NewMemoryStorage(), raft.NewSnapshotStore("others")}
		}})
		other.Start("a")
		t.Chdir("link")
		for _, c := range []*fixture.Cluster{c, other} {
			c.Leader()
			c.Propose("a", strings.Repeat("x", 60<<10))
			c.Propose("a", strings.Repeat("x", 60<<10)) // in another file
			_, err := c.Node("a").TakeSnapshot(t.Context())
			require.NoError(t, err)
		}
		for _, name := range []string{"../data", filepath.Join(root, "disk/data"), root + "/link/../data"} {
			_, err := raft.InspectSurvivor(name)
			require.ErrorIs(t, err, raft.ErrDataDirInUse, name)
			_, err = raft.RecoverCluster(name, raft.Member{ID: "a"})
			require.ErrorIs(t, err, raft.ErrDataDirInUse, name)
		}
	})
	left, err := filepath.Glob(filepath.Join(root, "*"))
	require.NoError(t, err)
	require.Equal(t, []string{filepath.Join(root, "disk"), filepath.Join(root, "link"), filepath.Join(root, "others")}, left)
}

// A survivor can be inspected where nothing can be written.
func TestInspectSurvivorWithoutWritePermission(t *testing.T) {
	t.Parallel()
	options := fixture.Directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, options)
		c.Propose(c.Leader(), "x")
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.Stop("a")
		dir := c.Config("a").DataDir
		protect := func(file, directory fs.FileMode) {
			require.NoError(t, filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
				if err == nil && entry.IsDir() {
					return os.Chmod(name, directory)
				}
				return cmp.Or(err, os.Chmod(name, file))
			}))
		}
		before := fixture.ReadFiles(t, dir)
		protect(0o444, 0o555)
		survivor, err := raft.InspectSurvivor(c.OfflineDir("a"))
		protect(0o644, 0o755)
		require.NoError(t, err)
		require.EqualValues(t, "a", survivor.ID)
		require.Positive(t, survivor.SnapshotIndex)
		require.Equal(t, before, fixture.ReadFiles(t, dir))
	})
}

func TestRequireExisting(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	for name, storage := range map[string]func() raft.Storage{
		"directory": func() raft.Storage { return nil },
		"storage":   func() raft.Storage { return raft.NewMemoryStorage() },
	} {
		t.Run(name, func(t *testing.T) {
			options := fixture.Directories(t)
			each, required := options.Each, true
			kept := storage()
			options.Each = func(id raft.NodeID, config *raft.Config) {
				each(id, config)
				if kept != nil {
					config.DataDir, config.Storage = "", kept
				}
				config.RequireExisting = required
			}
			options.Ended = fixture.AnyExit
			synctest.Test(t, func(t *testing.T) {
				c := fixture.NewCluster(t, 1, options)
				c.Start("a")
				<-c.Members["a"].Ended
				require.ErrorIs(t, c.Members["a"].Err, raft.ErrNoData)
				require.ErrorContains(t, c.Members["a"].Err, "node a")
				c.Stop("a")
				required = false
				c.Start("a")
				c.Leader()
				c.Stop("a")
				required = true
				c.Start("a")
				c.Leader()
			})
		})
	}
}

// runAlone runs a node on a directory, which is expected not to start.
func runAlone(t *testing.T, dir string, requireExisting bool) error {
	config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"})
	config.DataDir, config.RequireExisting = dir, requireExisting
	node, err := raft.NewNode(config, fixture.NewRecorder(), raft.NewMemoryNetwork().Transport("a"))
	require.NoError(t, err)
	err = node.Run(t.Context())
	require.Error(t, err)
	require.Equal(t, err, node.Err())
	return err
}

// A node does not start from snapshots without their log. If the log files and the file "begun" are removed, the
// error names a snapshot.
func TestNodeDoesNotStartWithSnapshotsAlone(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	options := fixture.Directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, options)
		c.Propose("a", "x")
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.Stop("a")
		dir := c.Config("a").DataDir
		segments, err := filepath.Glob(filepath.Join(dir, "*.wal"))
		require.NoError(t, err)
		for _, name := range append(segments, filepath.Join(dir, "begun")) {
			require.NoError(t, os.Remove(name))
		}
		requireOrphans := func(err error) {
			var corrupt *raft.CorruptError
			require.ErrorAs(t, err, &corrupt)
			require.NotErrorIs(t, err, raft.ErrNoData)
			require.Equal(t, fixture.SnapshotsIn(t, dir)[0], corrupt.File)
			require.ErrorContains(t, err, "the log of this snapshot is missing")
		}
		before := fixture.ReadFiles(t, dir)
		for _, required := range []bool{false, true} {
			requireOrphans(runAlone(t, dir, required))
		}
		_, err = raft.RecoverCluster(dir, raft.Member{ID: "a"})
		requireOrphans(err)
		require.Equal(t, before, fixture.ReadFiles(t, dir))

		config := c.Config("a")
		config.Storage, config.DataDir = snapshotsElsewhere{raft.NewMemoryStorage(), raft.NewSnapshotStore(filepath.Join(dir, "snapshots"))}, ""
		node, err := raft.NewNode(config, fixture.NewRecorder(), raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		requireOrphans(node.Run(t.Context()))
		require.Equal(t, before, fixture.ReadFiles(t, dir))
	})
}

// snapshotsElsewhere is a custom storage with a separate SnapshotStore.
type snapshotsElsewhere struct {
	*raft.MemoryStorage
	snapshots *raft.SnapshotStore
}

func (s snapshotsElsewhere) Snapshots() *raft.SnapshotStore { return s.snapshots }

// A6: starts and stops with real files and sockets, including failed starts, leak no descriptors and leave no
// files except those of the log.
//
// Scenario A6.
func TestDataDirectoriesAndSocketsAreReleased(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	root := testenv.TempDir(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	start := func(i int) error {
		config := raft.NewConfig("a", "127.0.0.1:0", map[raft.NodeID]string{"a": "127.0.0.1:0"})
		fixture.LeadSoon(&config)
		config.DataDir, config.SegmentBytes = filepath.Join(root, "data"), 64<<10
		switch i % 4 {
		case 1: // port in use
			config.Address = taken.Addr().String()
			config.Peers["a"] = config.Address
		case 2: // bad disk
			config.DataDir = filepath.Join(root, "file", "data")
		}
		node, err := raft.NewNode(config, fixture.NewRecorder(), raft.NewTCPTransport(config.Peers, time.Second))
		if err != nil {
			return err
		}
		ended := make(chan error, 1)
		go func() { ended <- node.Run(context.Background()) }()
		if i%4 != 1 && i%4 != 2 {
			_, err = node.Propose(t.Context(), []byte("work"))
			for leadership := range node.WatchLeader(t.Context()) {
				if leadership.IsSelf {
					_, err = node.Propose(t.Context(), []byte("work"))
					break
				}
			}
			if err != nil {
				return err
			}
		} else {
			<-node.Done()
		}
		return cmp.Or(node.Stop(t.Context()), <-ended)
	}
	require.NoError(t, os.WriteFile(filepath.Join(root, "file"), nil, 0o644))
	require.NoError(t, start(0))
	goroutines, files, names := runtime.NumGoroutine(), openFiles(), listFiles(t, root)
	for i := range testenv.Size(16, 200) {
		switch err := start(i); i % 4 {
		case 1, 2:
			require.Error(t, err)
		default:
			require.NoError(t, err)
		}
	}
	require.Eventually(t, func() bool { return runtime.NumGoroutine() <= goroutines+2 && openFiles() <= files+2 }, 10*time.Second,
		10*time.Millisecond)
	require.Equal(t, names, listFiles(t, root))
}

// openFiles counts the open descriptors of this process, or returns 0 if the system does not list them.
func openFiles() int {
	entries, _ := os.ReadDir("/proc/self/fd")
	return len(entries)
}

func listFiles(t *testing.T, dir string) []string {
	return slices.Sorted(maps.Keys(fixture.ReadFiles(t, dir)))
}

// Run returns nil if ctx ends while the node reads its newest snapshot.
func TestEndOfTheContextWhileASnapshotIsRead(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	options := fixture.Directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, options)
		c.Propose("a", "x")
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.Stop("a")
		node, err := raft.NewNode(c.Config("a"), new(fixture.Recorder), raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.NoError(t, node.Run(ctx))
		require.NoError(t, node.Err())
		c.Start("a")
		require.Equal(t, []string{"x"}, c.AwaitEqual())
	})
}

// deletions are ways in which the file that a node writes to loses its name or its content.
var deletions = map[string]func(dir, file string) error{
	"file deleted":      func(_, file string) error { return os.Remove(file) },
	"file emptied":      func(_, file string) error { return os.Truncate(file, 0) },
	"directory deleted": func(dir, _ string) error { return os.RemoveAll(dir) },
	"directory renamed": func(dir, _ string) error { return os.Rename(dir, dir+".old") },
	"file with a second link deleted": func(dir, file string) error {
		return errors.Join(os.Link(file, dir+".link"), os.Remove(file))
	},
	"file replaced by a copy": func(dir, file string) error {
		content, err := os.ReadFile(file)
		return errors.Join(err, os.WriteFile(dir+".copy", content, 0o600), os.Rename(dir+".copy", file))
	},
}

func withoutScrubbing(config *raft.Config) { config.ScrubInterval = -1 }

func TestNodeStopsWhenItsLogIsDeleted(t *testing.T) {
	t.Parallel()
	for name, remove := range deletions {
		for _, load := range []string{"idle", "writing"} {
			t.Run(name+", "+load, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					options := fixture.Directories(t)
					options.Configure = withoutScrubbing
					options.Ended = func(t *testing.T, _ raft.NodeID, err error) {
						require.ErrorAs(t, err, new(*raft.CorruptError))
						require.ErrorContains(t, err, "deleted, moved or replaced")
					}
					c := fixture.StartCluster(t, 1, options)
					c.Propose("a", "before")
					synctest.Wait()
					require.NoError(t, remove(c.Config("a").DataDir, c.NewestFile("a", fixture.LogFiles)))
					if load == "writing" {
						_, err := c.Node("a").Propose(t.Context(), []byte("after"))
						fixture.RequireUnknown(t, err)
					}
					c.AwaitEnd("a")
				})
			})
		}
	}
}
