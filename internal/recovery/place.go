package recovery

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// place is where the data of a replica is: the directory of a node, or one group in the directory of a host.
type place struct {
	fs       vfs.FS
	dir      string // has the log and the lock
	isHosted bool
	group    proto.GroupID
}

// existingDir returns the canonical name of a directory that must exist, or of a group in that of a host.
func existingDir(dataDir string) (string, error) {
	dir, err := canonicalName(dataDir)
	if err != nil {
		return "", err
	}
	info, err := os.Stat(dir)
	switch {
	case errors.Is(err, iofs.ErrNotExist):
		if p, _ := locate(vfs.OSForReading(), dir); p.isHosted {
			return dir, nil
		}
		return "", proto.WithSentinel(errors.New("no such directory"), errors.Join(proto.ErrNoData, err))
	case err == nil && !info.IsDir():
		return "", proto.WithSentinel(errors.New("it is a file: want the data directory of a node"), syscall.ENOTDIR)
	}
	return dir, err
}

// canonicalName is vfs.Resolve, but keeps the end of a group's path, because the host's groups may be a link to another disk.
func canonicalName(dataDir string) (string, error) {
	hostDir, group, _, ok := host.SplitGroupPath(strings.TrimRight(filepath.ToSlash(dataDir), "/"))
	if _, err := os.Lstat(dataDir); !ok || !errors.Is(err, iofs.ErrNotExist) {
		return vfs.Resolve(dataDir)
	}
	hostDir, err := vfs.Resolve(hostDir)
	return host.GroupPath(hostDir, fmt.Sprint(group)), err
}

// locate returns the place that a path names. A directory that exists outside a host is a node's, even if its path
// looks like that of a group.
func locate(fs vfs.FS, dir string) (place, error) {
	own := place{fs: fs, dir: dir}
	hostDir, group, hasGeneration, ok := host.SplitGroupPath(dir)
	if !ok {
		return own, nil
	}
	hosted := place{fs: fs, dir: hostDir, isHosted: true, group: group}
	switch {
	case hasGeneration && hasLogFiles(fs, hostDir):
		return own, fmt.Errorf("it has only a part of a host's replica: name the group as %s", host.GroupPath(hostDir, fmt.Sprint(group)))
	case hasGeneration:
		return own, nil
	case isMissing(fs, dir):
		if files, _ := host.LatestDir(fs, hostDir, group); files == "" && !hasLogFiles(fs, hostDir) {
			return own, nil
		}
	case !(place{fs: fs, dir: hostDir}).isHostDir():
		return own, nil
	case host.HasOwnLog(fs, dir):
		return own, host.NodeDirError(dir)
	}
	return hosted, nil
}

func hasLogFiles(fs vfs.FS, dir string) bool {
	names, _ := fs.List(dir) // the open reports errors
	return slices.ContainsFunc(names, wal.Owns)
}

func isMissing(fs vfs.FS, dir string) bool {
	_, err := fs.List(dir)
	return errors.Is(err, iofs.ErrNotExist)
}

// belongsToGroups reports whether a directory lies among the groups of a host, which would never read a log there.
// The missing path of a group does so even before its host exists.
func belongsToGroups(fs vfs.FS, dir string) bool {
	if _, _, _, isGroup := host.SplitGroupPath(dir); isGroup && isMissing(fs, dir) {
		return true
	}
	for level := dir; path.Dir(level) != level; level = path.Dir(level) {
		if above := path.Dir(level); level == host.GroupPath(above, "") && (place{fs: fs, dir: above}).isHostDir() {
			return true
		}
	}
	return false
}

// openStorage is the storage in a place, which is locked until Close or Abandon.
type openStorage struct {
	store.Storage
	closer
	dir    string // has the files other than the log
	damage error  // of its entries; a node's log does not open with any

	isOlderCopy bool // as its host has found
}

type closer interface {
	Close() error
	Abandon() error
}

// openToRead opens the storage without changing a file.
func (p place) openToRead() (*openStorage, error) { return p.open(wal.Options{ReadOnly: true}) }

// openToWrite opens a storage that exists. All random numbers come from draw.
func (p place) openToWrite(draw func() uint64) (*openStorage, error) {
	options := wal.Options{SegmentBytes: offlineSegmentBytes, Inline: true, Random: draw}
	if p.isHosted {
		options = hostLogOptions(draw)
	}
	options.MustExist = true
	return p.open(options)
}

// hostLogOptions leave the size of files to the volume. Small ones would make cleaning rewrite the logs of other groups.
func hostLogOptions(draw func() uint64) wal.Options {
	return wal.Options{Inline: true, KeepsReserve: true, Random: draw}
}

func (p place) open(options wal.Options) (*openStorage, error) {
	if !p.isHosted {
		storage, err := store.OpenDiskStorage(p.fs, p.dir, options)
		if errors.Is(err, wal.ErrShared) {
			return nil, hostDirError(p.dir)
		} else if err != nil {
			return nil, err
		}
		return &openStorage{Storage: storage, closer: storage, dir: p.dir}, nil
	}
	replica, err := host.OpenOffline(p.fs, p.dir, p.group, options)
	if err != nil {
		return nil, err
	}
	if err := replica.CheckReplica(); err != nil {
		return nil, errors.Join(err, replica.Abandon())
	}
	return &openStorage{Storage: replica.Storage(), closer: replica, dir: replica.Dir(), damage: replica.Damage(), isOlderCopy: replica.IsOutdated()}, nil
}

func hostDirError(dir string) error {
	return proto.WithSentinel(fmt.Errorf("it is the directory of a host: name one of its groups, as %s", host.GroupPath(dir, "<number>")), wal.ErrShared)
}

// isHostDir reports whether a place is the directory of a host, and names no group. It takes no lock.
func (p place) isHostDir() bool {
	storage, err := p.locked().openToRead()
	if err == nil {
		_ = storage.Abandon() // it was only read
	}
	return errors.Is(err, wal.ErrShared)
}

// filesDir returns the directory with the snapshots, even if the log is damaged or lost. The caller holds the lock.
func (p place) filesDir() (string, error) {
	if !p.isHosted {
		return p.dir, nil
	}
	storage, err := p.locked().openToRead()
	if err == nil {
		return storage.dir, storage.Abandon()
	}
	if store.IsDamage(err) || errors.Is(err, vfs.ErrIO) {
		if dir, _ := host.LatestDir(p.fs, p.dir, p.group); dir != "" {
			return dir, nil
		}
	}
	return "", err
}

// locked returns the place for a caller that holds its lock.
func (p place) locked() place {
	p.fs = lockedFS{p.fs}
	return p
}

// lockedFS is a file system for a caller that holds the lock already.
type lockedFS struct{ vfs.FS }

func (lockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
