package store

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// HostedStorage is the [Storage] of one group on a host: a part of the shared log, and a directory for the snapshots.
type HostedStorage struct {
	LogWriter
	log       hostedLog
	dir       string
	snapshots *SnapshotStore
}

// LogWriter is what a host does for the storage of a group, because only it writes to the shared log.
type LogWriter interface {
	Save(proto.SaveBatch) error
	MeasureLog(release bool) wal.Room
	ShrinkLog()
	EraseLog(context.Context) error
}

// NewHostedStorage returns the storage of a group. Of the options, which are those of the log, the snapshots follow
// Random, ReadOnly and KeepsReserve.
func NewHostedStorage(log *wal.Shared, group proto.GroupID, writer LogWriter, fs vfs.FS, dir string, options wal.Options) *HostedStorage {
	snapshots := &SnapshotStore{Snapshots{FS: fs, Dir: dir + SnapshotsDir, Options: snapshot.Options{Random: options.Random, ReadOnly: options.ReadOnly}}}
	if options.KeepsReserve {
		snapshots.snapshots.FS, snapshots.snapshots.log = vfs.LeavingFree(fs, dir, log.SmallestSegment), log
	}
	return &HostedStorage{LogWriter: writer, log: hostedLog{log, uint64(group)}, dir: dir, snapshots: snapshots}
}

// Snapshots returns the store in the group's directory.
func (s *HostedStorage) Snapshots() *SnapshotStore { return s.snapshots }

// Load returns what is durable.
func (s *HostedStorage) Load() (proto.StorageState, error) {
	return stateOf(s.log.Contents(s.log.key), s.dir)
}

// Entries implements [Storage].
func (s *HostedStorage) Entries(first, last proto.Index, maxBytes int) (proto.Entries, error) {
	return readEntries(s.log.read, s.dir, first, last, maxBytes)
}

func (s *HostedStorage) files() LogFiles { return s.log }

func (s *HostedStorage) measureLog(release bool) wal.Room { return s.MeasureLog(release) }

func (s *HostedStorage) shrinkLog() { s.ShrinkLog() }

func (s *HostedStorage) eraseLog(ctx context.Context) error { return s.EraseLog(ctx) }

// hostedLog is one group's part of a shared log.
type hostedLog struct {
	*wal.Shared
	key uint64
}

func (l hostedLog) read(first, last uint64, maxBytes int) ([]wal.Run, error) {
	return l.Read(l.key, first, last, maxBytes)
}

// CancelWaits does nothing, because the write under way is that of other groups too.
func (hostedLog) CancelWaits() {}

func (l hostedLog) Scrub(pace vfs.Pace) error { return l.Verify(l.key, pace) }
