package raft_test

import (
	"bytes"
	"context"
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
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// restored returns a cluster of one that begins with a backup.
func restored(t *testing.T, copied io.Reader, id raft.NodeID) *cluster {
	dir := filepath.Join(tempDir(t), "new")
	require.NoError(t, raft.RestoreBackup(copied, dir, newMember(id)))
	c := newCluster(t, 0, clusterOptions{ended: mayLoseDisks, each: func(node raft.NodeID, config *raft.Config) {
		if node == id {
			config.Storage, config.DataDir, config.SegmentBytes = nil, dir, 64<<10
		}
	}})
	c.add(id)
	c.start(id)
	c.leader()
	return c
}

// A backup of a cluster under load becomes a cluster with other names and of another size. It has the
// same contents, and clients go on in their sessions.
func TestBackupBecomesAnotherCluster(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		c.lead("a")
		c.proposeMany("a", 0, 50)
		s := c.session("a")
		_, err := s.Propose(t.Context(), []byte("in a session"))
		require.NoError(t, err)
		place := raft.SessionPlace{Session: s.ID(), Sequence: 1, FirstAwaited: 1}
		known := c.propose("a", "last before")
		c.eventually(soon, "c to have it", func() bool { return c.status("c").AppliedIndex >= known.Index })
		for i := range 20 {
			c.proposeLater(t.Context(), "a", fmt.Sprint("meanwhile ", i))
		}
		var copied bytes.Buffer
		at, err := c.node("c").Backup(t.Context(), &copied)
		require.NoError(t, err)
		require.GreaterOrEqual(t, at, known.Index)
		require.Nil(t, c.status("c").Backup)
		c.leader()
		before := c.applied("c")

		next := restored(t, &copied, "v")
		for _, id := range []raft.NodeID{"w", "x", "y", "z"} {
			next.join(id)
			require.NoError(t, next.node("v").EnsureMember(t.Context(), newMember(id)))
		}
		next.healed("vwxyz")
		have := next.equal()
		require.Equal(t, before[:len(have)], have)
		require.Contains(t, have, "last before")
		require.Zero(t, next.status("v").Refused)

		result, err := next.node("v").ProposeInSession(t.Context(), place, []byte("in a session"))
		require.NoError(t, err)
		require.Less(t, result.Index, known.Index, "it was executed then")
		again, err := next.node("v").OpenSession(t.Context())
		require.NoError(t, err)
		other := c.session("a")
		require.NotEqual(t, other.ID(), again.ID())
		require.Greater(t, uint64(again.ID()), uint64(1)<<48, "no session of the old cluster has such a name")
	})
}

// A backup that was written in the first version of the format is still restored. Such files are never
// written anew.
func TestGoldenBackup(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		const name = "testdata/golden/version1.backup"
		if _, err := os.Stat(name); *rewrite && errors.Is(err, fs.ErrNotExist) {
			c := startCluster(t, 1, clusterOptions{})
			c.propose("a", "one")
			_, err := c.session("a").Propose(t.Context(), []byte("two"))
			require.NoError(t, err)
			file, err := os.Create(name)
			require.NoError(t, err)
			_, err = c.node("a").Backup(t.Context(), file)
			require.NoError(t, errors.Join(err, file.Close()))
		}
		file, err := os.Open(name)
		require.NoError(t, err)
		defer file.Close()
		c := restored(t, file, "b")
		require.Equal(t, []string{"one", "two"}, c.applied("b"))
		result, err := c.node("b").ProposeInSession(t.Context(), raft.SessionPlace{Session: 4, Sequence: 1, FirstAwaited: 1}, []byte("two"))
		require.NoError(t, err)
		require.EqualValues(t, 5, result.Index)
	})
}

// slowly is a writer that takes nothing until it may.
type slowly struct {
	begun, goOn chan struct{}
	bytes.Buffer
}

func (w *slowly) Write(p []byte) (int, error) {
	if w.Len() == 0 {
		close(w.begun)
	}
	n, err := w.Buffer.Write(p)
	if w.Len() > 1000 {
		<-w.goOn
	}
	return n, err
}

// Nobody waits for a writer that blocks: neither snapshots nor the end of the node.
func TestSlowBackupHoldsUpNothing(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{configure: often})
		for i := range 40 {
			c.propose("a", fmt.Sprint(i, strings.Repeat("x", 20_000)))
		}
		w := &slowly{begun: make(chan struct{}), goOn: make(chan struct{})}
		ended := make(chan error, 1)
		var at raft.Index
		node := c.node("a")
		go func() {
			var err error
			at, err = node.Backup(t.Context(), w)
			ended <- err
		}()
		<-w.begun
		time.Sleep(time.Second)
		progress := c.status("a").Backup
		require.NotNil(t, progress)
		require.Positive(t, progress.Index)
		c.proposeMany("a", 100, 100)
		_, err := node.TakeSnapshot(t.Context())
		require.NoError(t, err)
		began := time.Now()
		c.stop("a")
		require.Less(t, time.Since(began), time.Second)
		close(w.goOn)
		require.ErrorIs(t, <-ended, raft.ErrStopped)
		require.Zero(t, at)
	})
}

// A backup that is not whole changes nothing, and neither does one that finds data.
func TestBadBackupLeavesTheDirectoryAlone(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		c.propose("a", "x")
		var copied bytes.Buffer
		_, err := c.node("a").Backup(t.Context(), &copied)
		require.NoError(t, err)
		whole := copied.Bytes()

		root := tempDir(t)
		dir := filepath.Join(root, "new")
		restore := func(b []byte) error { return raft.RestoreBackup(bytes.NewReader(b), dir, newMember("b")) }
		for n := range whole {
			require.ErrorIs(t, restore(whole[:n]), raft.ErrCorrupt, "%d bytes", n)
		}
		later := slices.Clone(whole)
		later[11]++
		require.ErrorIs(t, restore(later), raft.ErrUnsupported)
		require.ErrorIs(t, raft.RestoreBackup(bytes.NewReader(whole), dir, raft.Member{ID: "b"}), raft.ErrInvalidChange)
		broken := errors.New("the network is down")
		require.ErrorIs(t, raft.RestoreBackup(io.MultiReader(bytes.NewReader(whole[:30]), iotest.ErrReader(broken)), dir, newMember("b")), broken)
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
		before := contents(t, dir)
		require.ErrorIs(t, restore(whole), fs.ErrExist)
		require.Equal(t, before, contents(t, dir))
	})
}

// A caller that stops waiting gets no backup.
func TestBackupEndsWithItsContext(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := c.node("a").Backup(ctx, io.Discard)
		require.ErrorIs(t, err, context.Canceled)
	})
}
