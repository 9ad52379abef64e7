package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/recovery"
)

func (t *tool) salvage(ctx context.Context) error {
	dir, name := t.args[0], t.args[1]
	if whole := wholeDir(dir); name != "-" && resolvesInto(name, whole) {
		return fmt.Errorf("%s is inside %s, which must stay as it is: name a file elsewhere", name, whole)
	}
	var last raft.EntryID
	write := func(w io.Writer) (err error) {
		ctx, stop := t.untilSignal(ctx) // to remove the unfinished file
		defer stop()
		if last, err = recovery.Salvage(dir, interruptible{ctx, w}, t.diverged); err == nil {
			t.warnf(`the backup lacks every command after entry %d, acknowledged ones too. `+
				`"%s" shows those that can still be read.`, last.Index, suggest("log", []string{dir}, "-from", fmt.Sprint(last.Index+1)))
		}
		return err
	}
	if isStdout, err := t.writeBackup(name, write); err != nil || isStdout {
		return err
	}
	return t.printf(object{"index": last.Index, "term": last.Term},
		`The backup covers entry %d of term %d. "raftctl restore" starts a new cluster from it.`, last.Index, last.Term)
}

// wholeDir returns the directory of the host if dir names one of its groups, and otherwise dir.
func wholeDir(dir string) string {
	groups := filepath.Dir(filepath.Clean(dir))
	if _, err := os.Stat(dir); err != nil && filepath.Base(groups) == "groups" {
		return filepath.Dir(groups)
	}
	return dir
}

// resolvesInto reports whether a name, or the file that it links to, is inside a data directory.
// The snapshots are checked separately, because they may be a link to another disk.
func resolvesInto(name, dataDir string) bool {
	target, err := followLinks(name)
	if err != nil {
		return false // writeBackup reports it
	}
	return isBelow(name, dataDir) || isBelow(target, dataDir) || isBelow(target, dataDir+"/snapshots")
}

// isBelow compares directories and not their names, because links and mounts give a directory several names.
func isBelow(name, dir string) bool {
	want, _ := os.Stat(dir) // nil matches no file
	parent, _ := filepath.Split(name)
	var previous os.FileInfo
	for parent += "."; ; parent += "/.." {
		info, err := os.Stat(parent)
		if err != nil || os.SameFile(info, previous) { // the root is its own parent
			return false
		}
		if os.SameFile(info, want) {
			return true
		}
		previous = info
	}
}

// interruptible is a writer that fails once its context has ended.
type interruptible struct {
	ctx context.Context
	w   io.Writer
}

func (i interruptible) Write(p []byte) (int, error) {
	if err := context.Cause(i.ctx); err != nil {
		return 0, err
	}
	return i.w.Write(p)
}
