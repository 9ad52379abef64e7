package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// HostRestore makes backups the groups of a host, each with that host as its only member.
type HostRestore struct {
	Member   proto.Member
	Backups  []GroupBackup
	From     vfs.FS        // has the backups; nil: the operating system
	Draw     func() uint64 // all random numbers; several goroutines call it
	Progress Progress
}

// Into restores into a directory of the operating system.
func (r HostRestore) Into(ctx context.Context, hostDir string) error {
	dir, err := canonicalName(hostDir)
	if hostDir == "" {
		err = proto.WithSentinel(errors.New("the path is empty: want a directory"), proto.ErrConfig)
	}
	if err == nil {
		err = r.IntoDir(ctx, vfs.OS(), dir)
	}
	return backupError("restore backups to the host in "+hostDir, store.WithDiskFull(err))
}

// IntoDir checks the beginning of each backup before it changes anything.
func (r HostRestore) IntoDir(ctx context.Context, fs vfs.FS, dir string) error {
	r.Backups, r.From = slices.Clone(r.Backups), cmp.Or(r.From, vfs.OSForBackups())
	lasts, err := r.check(ctx)
	if err != nil {
		return err
	}
	if belongsToGroups(fs, dir) {
		return errPathOfGroup
	}
	h, err := host.OpenOfflineHost(fs, dir, hostLogOptions(r.Draw))
	if errors.Is(err, wal.ErrNotShared) {
		return nodeDirError(dir)
	} else if err != nil {
		return err
	}
	if err := r.fill(ctx, h, lasts); err != nil {
		return errors.Join(err, h.Abandon())
	}
	return h.Close()
}

var errPathOfGroup = proto.WithSentinel(errors.New("that is the path of a group: want the directory of the host itself"), proto.ErrInvalidChange)

func nodeDirError(dir string) error {
	return proto.WithSentinel(fmt.Errorf("%s is the directory of a node: want that of a host, or an empty one", dir), iofs.ErrExist)
}

var errEnough = errors.New("the beginning is enough")

// check sorts the backups, and returns the last entry of each.
func (r HostRestore) check(ctx context.Context) ([]proto.EntryID, error) {
	if len(r.Backups) == 0 {
		return nil, proto.WithSentinel(errors.New("there is no backup"), proto.ErrNoData)
	}
	if err := errors.Join(core.CheckMember(r.Member), sortByGroup(r.Backups)); err != nil {
		return nil, err
	}
	lasts, clusters := make([]proto.EntryID, len(r.Backups)), make([]string, len(r.Backups))
	err := Each(ctx, len(lasts), parallelFiles, nil, func(_ context.Context, i int) error {
		_, err := r.Backups[i].read(r.From, func(_ io.Reader, m proto.BackupMetadata) error {
			lasts[i], clusters[i] = m.EntryID, m.Origin.Cluster
			return errEnough
		})
		if errors.Is(err, errEnough) {
			return nil
		}
		return groupError(r.Backups[i].Group, err)
	})
	slices.Sort(clusters)
	if names := slices.DeleteFunc(slices.Compact(clusters), func(name string) bool { return name == "" }); err == nil && len(names) > 1 {
		err = proto.WithSentinel(fmt.Errorf("the backups are of the clusters %q: want those of one", names), proto.ErrInvalidChange)
	}
	return lasts, err
}

func (r HostRestore) fill(ctx context.Context, h *host.OfflineHost, lasts []proto.EntryID) error {
	if id := h.ID(); id != "" && id != r.Member.ID {
		return proto.WithSentinel(fmt.Errorf("it is the directory of host %s, and not of %s", id, r.Member.ID), proto.ErrInvalidChange)
	}
	var replicas []*host.Offline
	for i, b := range r.Backups {
		replica, err := h.Group(b.Group)
		if err == nil {
			err = replica.CheckRestore(lasts[i])
		}
		if err != nil {
			return err
		}
		replicas = append(replicas, replica)
	}
	if err := h.BeginRestore(r.Member.ID, replicas); err != nil {
		return err
	}
	batches := make([]proto.SaveBatch, len(replicas))
	err := Each(ctx, len(replicas), parallelFiles, r.Progress, func(ctx context.Context, i int) error {
		_, err := r.Backups[i].read(r.From, func(state io.Reader, m proto.BackupMetadata) (err error) {
			if batches[i], err = restoredBatch(m, r.Member, r.Draw); err != nil {
				return err
			}
			return writeSnapshot(replicas[i].Storage(), interruptible{ctx, state}, m, batches[i])
		})
		return groupError(r.Backups[i].Group, err)
	})
	if err != nil {
		return fmt.Errorf("%w; none of these groups starts until the restore is repeated", err)
	}
	return h.EndRestore(replicas, batches)
}

// interruptible is a reader that fails once its context has ended.
type interruptible struct {
	ctx context.Context
	io.Reader
}

func (r interruptible) Read(p []byte) (int, error) {
	if err := context.Cause(r.ctx); err != nil {
		return 0, err
	}
	return r.Reader.Read(p)
}
