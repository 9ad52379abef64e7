package fromhashicorp

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	hashicorp "github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"
)

// OpenCopy copies the files of a stopped server, and opens the copies. It only reads the old files. The copies
// lie in [os.TempDir] until [Source.Close].
//
// log is the file of raft-boltdb, in version 1 or 2, or the directory of raft-wal. snapshots is the directory
// that was passed to NewFileSnapshotStore, which has a subdirectory "snapshots".
//
// OpenCopy checks the log for damage that its store would hide. If the log may have lost its last entries,
// [Import] warns of that, and does not count the server towards a majority. A torn last write does not count as
// such a loss.
//
// The error matches [raft.ErrDataDirInUse] if the server runs on this machine, and [raft.ErrCorrupt] if the log
// cannot be opened or the metadata of a snapshot cannot be read.
func OpenCopy(id hashicorp.ServerID, log, snapshots string) (Source, error) {
	c := &copied{source: Source{ID: id}}
	err := c.open(log, snapshots)
	if err != nil {
		return Source{}, fmt.Errorf("fromhashicorp: cannot open a copy of server %s: %w", id, errors.Join(err, c.remove()))
	}
	c.source.release = sync.OnceValue(c.remove)
	return c.source, nil
}

// copied is a temporary directory with the stores that are open in it.
type copied struct {
	dir    string
	source Source
	stores []io.Closer
}

func (c *copied) open(log, snapshots string) error {
	info, err := os.Stat(log)
	if err != nil {
		return err
	}
	database, openLog := log, c.openBolt
	if info.IsDir() {
		database, openLog = filepath.Join(log, metadb.FileName), c.openWAL
	}
	lock, err := c.lock(database)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := guard(func() error { return c.checkBolt(lock) }); err != nil {
		return err
	}
	if err := c.remember(database); err != nil {
		return err
	}
	if c.dir, err = os.MkdirTemp("", "fromhashicorp-"); err != nil {
		return err
	}
	if err := openLog(log); err != nil {
		return err
	}
	return c.openSnapshots(snapshots)
}

// doubtf records a sign that the log has lost its last entries.
func (c *copied) doubtf(format string, args ...any) {
	c.source.doubts = append(c.source.doubts, fmt.Sprintf(format, args...))
}

type logStore interface {
	hashicorp.LogStore
	io.Closer
}

func (c *copied) openLog(original string, open func() (logStore, error)) error {
	var store logStore
	if err := guard(func() (err error) { store, err = open(); return err }); err != nil {
		return c.source.damaged("%s: %w", original, err)
	}
	c.source.Log, c.stores = store, append(c.stores, store)
	return nil
}

func (c *copied) remove() (err error) {
	for _, store := range c.stores {
		err = errors.Join(err, store.Close())
	}
	return errors.Join(err, os.RemoveAll(c.dir))
}

// copyFiles copies files into dir. It follows symbolic links, through which a store would change the old files.
func copyFiles(dir string, files ...string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, file := range files {
		from, err := os.Open(file)
		if err != nil {
			return err
		}
		to, err := os.OpenFile(filepath.Join(dir, filepath.Base(file)), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
		if err == nil {
			_, err = io.Copy(to, from)
			err = errors.Join(err, to.Close())
		}
		if err := errors.Join(err, from.Close()); err != nil {
			return err
		}
	}
	return nil
}
