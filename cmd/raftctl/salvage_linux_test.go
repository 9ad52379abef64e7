package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSalvageWritesNothingIntoTheSurvivor(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		s.run("snapshot", 0, "covers entry")
		files, _ := filepath.Glob("a/snapshots/*.snap")
		require.NoError(t, a.Stop(t.Context()))
		const log = "a/0000000000000001.wal"
		require.NoError(t, errors.Join(os.Symlink("a", "dir"), os.Symlink(log, "link"), os.Symlink("../outside", "a/exit")))
		for _, args := range []string{"a " + log, "a " + files[0], "a a/new", "a link", "a dir/new", "dir a/new", "a a/exit"} {
			s.run("salvage "+args, exitFailed, "name a file elsewhere")
		}
		require.NoError(t, errors.Join(os.Rename("a/snapshots", "disk"), os.Symlink("../disk", "a/snapshots")))
		s.run("salvage a "+files[0], exitFailed, "name a file elsewhere")
		s.run("verify a", 0, "no damage")
		s.run("salvage a a/../a.backup", 0, "covers entry")
		t.Chdir("a")
		s.run("salvage . new", exitFailed, "name a file elsewhere")
		s.run("salvage . -", 0, "^raft.bak")
	})
}

func TestInterruptedSalvageLeavesNoFile(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		s.run("snapshot", 0, "covers entry")
		require.NoError(t, a.Stop(t.Context()))
		signalled := func(ctx context.Context) (context.Context, context.CancelFunc) { return context.WithTimeout(ctx, 0) }
		tool := &tool{stdout: io.Discard, stderr: io.Discard, untilSignal: signalled}
		require.Equal(t, exitFailed, tool.main(t.Context(), []string{"salvage", "a", "file"}))
		files, _ := filepath.Glob("file*")
		require.Empty(t, files)
	})
}
