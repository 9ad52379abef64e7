package snapshots_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// A backup of a cluster under load becomes a cluster with other ids and another size. The state is the same, and
// clients keep their sessions.
func TestBackupBecomesAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		c.MakeLeader("a")
		c.ProposeMany("a", 0, 50)
		s := c.Session("a")
		_, err := s.Propose(t.Context(), []byte("in a session"))
		require.NoError(t, err)
		place := raft.SessionPlace{Session: s.ID(), Sequence: 1, FirstAwaited: 1}
		known := c.Propose("a", "last before")
		c.Eventually(convergeTime, "c to have it", func() bool { return c.Status("c").AppliedIndex >= known.Index })
		for i := range 20 {
			c.ProposeLater(t.Context(), "a", fmt.Sprint("meanwhile ", i))
		}
		var copied bytes.Buffer
		at, err := c.Node("c").Backup(t.Context(), &copied)
		require.NoError(t, err)
		require.GreaterOrEqual(t, at, known.Index)
		require.Nil(t, c.Status("c").Backup)
		c.Leader()
		before := c.Applied("c")

		next := fixture.StartFromBackup(t, &copied, "v")
		for _, id := range []raft.NodeID{"w", "x", "y", "z"} {
			next.Join(id)
			require.NoError(t, next.Node("v").EnsureMember(t.Context(), fixture.Member(id)))
		}
		next.AwaitVoters("vwxyz")
		have := next.AwaitEqual()
		require.Equal(t, before[:len(have)], have)
		require.Contains(t, have, "last before")
		require.Zero(t, next.Status("v").Refused)

		result, err := next.Node("v").ProposeInSession(t.Context(), place, []byte("in a session"))
		require.NoError(t, err)
		require.Less(t, result.Index, known.Index, "it was executed then")
		again, err := next.Node("v").OpenSession(t.Context())
		require.NoError(t, err)
		other := c.Session("a")
		require.NotEqual(t, other.ID(), again.ID())
		require.Greater(t, uint64(again.ID()), uint64(1)<<48, "no session of the old cluster has such a name")
	})
}

// A backup in the first version of the format can be restored. The golden file is never rewritten.
func TestGoldenBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const name = "../testdata/golden/version1.backup"
		if _, err := os.Stat(name); *fixture.Rewrite && errors.Is(err, fs.ErrNotExist) {
			c := fixture.StartCluster(t, 1, fixture.Options{})
			c.Propose("a", "one")
			_, err := c.Session("a").Propose(t.Context(), []byte("two"))
			require.NoError(t, err)
			file, err := os.Create(name)
			require.NoError(t, err)
			_, err = c.Node("a").Backup(t.Context(), file)
			require.NoError(t, errors.Join(err, file.Close()))
		}
		file, err := os.Open(name)
		require.NoError(t, err)
		defer file.Close()
		c := fixture.StartFromBackup(t, file, "b")
		require.Equal(t, []string{"one", "two"}, c.Applied("b"))
		result, err := c.Node("b").ProposeInSession(t.Context(), raft.SessionPlace{Session: 4, Sequence: 1, FirstAwaited: 1}, []byte("two"))
		require.NoError(t, err)
		require.EqualValues(t, 5, result.Index)
	})
}

// blockingWriter is a writer that blocks after 1000 bytes until it is released.
type blockingWriter struct {
	begun, release chan struct{}
	bytes.Buffer
}

func (w *blockingWriter) Write(p []byte) (int, error) {
	if w.Len() == 0 {
		close(w.begun)
	}
	n, err := w.Buffer.Write(p)
	if w.Len() > 1000 {
		<-w.release
	}
	return n, err
}

// A blocked backup delays neither snapshots nor Stop.
func TestSlowBackupHoldsUpNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{Configure: fixture.FrequentSnapshots})
		for i := range 40 {
			c.Propose("a", fmt.Sprint(i, strings.Repeat("x", 20_000)))
		}
		w := &blockingWriter{begun: make(chan struct{}), release: make(chan struct{})}
		ended := make(chan error, 1)
		var at raft.Index
		node := c.Node("a")
		go func() {
			var err error
			at, err = node.Backup(t.Context(), w)
			ended <- err
		}()
		<-w.begun
		time.Sleep(time.Second)
		progress := c.Status("a").Backup
		require.NotNil(t, progress)
		require.Positive(t, progress.Index)
		c.ProposeMany("a", 100, 100)
		_, err := node.TakeSnapshot(t.Context())
		require.NoError(t, err)
		began := time.Now()
		c.Stop("a")
		require.Less(t, time.Since(began), time.Second)
		close(w.release)
		require.ErrorIs(t, <-ended, raft.ErrStopped)
		require.Zero(t, at)
	})
}

// RestoreBackup changes nothing if the backup is incomplete or the directory has data.
func TestBadBackupLeavesTheDirectoryAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{})
		c.Propose("a", "x")
		var copied bytes.Buffer
		_, err := c.Node("a").Backup(t.Context(), &copied)
		require.NoError(t, err)
		whole := copied.Bytes()

		root := testenv.TempDir(t)
		dir := filepath.Join(root, "new")
		restore := func(b []byte) error { return raft.RestoreBackup(bytes.NewReader(b), dir, fixture.Member("b")) }
		for n := 0; n < len(whole); n += testenv.Size(7, 1) {
			require.ErrorIs(t, restore(whole[:n]), raft.ErrCorrupt, "%d bytes", n)
		}
		later := slices.Clone(whole)
		later[11]++
		require.ErrorIs(t, restore(later), raft.ErrUnsupported)
		require.ErrorIs(t, raft.RestoreBackup(bytes.NewReader(whole), dir, raft.Member{ID: "b"}), raft.ErrInvalidChange)
		broken := errors.New("the network is down")
		require.ErrorIs(t, raft.RestoreBackup(io.MultiReader(bytes.NewReader(whole[:30]), iotest.ErrReader(broken)), dir, fixture.Member("b")), broken)
		left, err := os.ReadDir(root)
		require.NoError(t, err)
		require.Empty(t, left)

		require.NoError(t, os.WriteFile(dir, whole, 0o600))
		require.ErrorIs(t, restore(whole), fs.ErrExist, "a file, such as the backup itself")
		require.NoError(t, os.Rename(dir, dir+".unfinished"))

		require.NoError(t, os.Mkdir(dir, 0o700))
		private, err := os.Stat(dir)
		require.NoError(t, err)
		require.NoError(t, restore(whole), "an empty directory is fine")
		still, err := os.Stat(dir)
		require.NoError(t, err)
		require.Equal(t, private.Mode(), still.Mode())
		require.FileExists(t, dir+".unfinished")
		before := fixture.ReadFiles(t, dir)
		require.ErrorIs(t, restore(whole), fs.ErrExist)
		require.Equal(t, before, fixture.ReadFiles(t, dir))
	})
}
