package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// OfflineHost is the directory of a host that does not run. One goroutine at a time writes to its log.
type OfflineHost struct {
	fs      vfs.FS
	dir     string
	options wal.Options
	log     *wal.Shared
}

// Offline is the place of one group in such a directory.
type Offline struct {
	*OfflineHost
	group   proto.GroupID
	label   label
	encoder store.BatchEncoder
}

// OpenOfflineHost opens the directory of a host, and locks it until Close or Abandon.
func OpenOfflineHost(fs vfs.FS, dir string, options wal.Options) (*OfflineHost, error) {
	log, err := openLog(Settings{FS: fs, Dir: dir, Log: options})
	if err != nil {
		return nil, err
	}
	return &OfflineHost{fs: fs, dir: dir, options: options, log: log}, nil
}

// OpenOffline is OpenOfflineHost for the sake of one group.
func OpenOffline(fs vfs.FS, dir string, group proto.GroupID, options wal.Options) (*Offline, error) {
	h, err := OpenOfflineHost(fs, dir, options)
	if err != nil {
		return nil, err
	}
	o, err := h.Group(group)
	if err != nil {
		return nil, errors.Join(err, h.Abandon())
	}
	return o, nil
}

// ID returns that of the host, or "" if the directory is new.
func (h *OfflineHost) ID() proto.NodeID { return proto.NodeID(h.log.Owner()) }

// Group returns the place of a group, which need not have a replica.
func (h *OfflineHost) Group(group proto.GroupID) (*Offline, error) {
	l, err := readLabel(h.log, h.dir, group)
	return &Offline{OfflineHost: h, group: group, label: l}, err
}

// Replicas returns the places that have data, in the order of their groups.
func (h *OfflineHost) Replicas() (replicas []*Offline, err error) {
	for _, key := range h.log.Keys() {
		o, err := h.Group(proto.GroupID(key))
		if err != nil {
			return nil, err
		}
		if o.label.hasReplica() {
			replicas = append(replicas, o)
		}
	}
	return replicas, nil
}

// Number returns that of the group.
func (o *Offline) Number() proto.GroupID { return o.group }

// Discard deletes the replicas that a plan gives up, with one write.
func (h *OfflineHost) Discard(replicas []*Offline, states map[proto.GroupID]proto.GivenUp) error {
	if err := h.relabel(replicas, func(o *Offline) label { return o.label.discard(states[o.group]) }); err != nil {
		return err
	}
	return h.removeFiles(replicas)
}

// relabel replaces the labels of replicas, and discards their logs.
func (h *OfflineHost) relabel(replicas []*Offline, next func(*Offline) label) error {
	changes := make([]wal.Change, len(replicas))
	for i, o := range replicas {
		o.label = next(o)
		changes[i] = wal.Change{Key: uint64(o.group), Clear: true, Label: o.label.encode()}
	}
	return store.DiskError(h.writeAll(changes))
}

func (h *OfflineHost) removeFiles(replicas []*Offline) error {
	for _, o := range replicas {
		if err := vfs.RemoveAll(h.fs, o.Dir()); err != nil {
			return err
		}
	}
	return nil
}

// CheckReplica returns an error that matches ErrNoData unless the group has a replica that a start would run.
func (o *Offline) CheckReplica() error {
	var err error
	switch o.label.state {
	case labelLive:
		return nil
	case labelAdopting:
		err = o.label.unfinishedError(o.ID(), o.group)
	case labelDeleted:
		err = fmt.Errorf("host %s has deleted its replica of group %d", o.log.Owner(), o.group)
	default:
		err = fmt.Errorf("host %s has no replica of group %d", o.log.Owner(), o.group)
	}
	return proto.WithSentinel(err, proto.ErrNoData)
}

// Damage returns an error if entries of the replica are damaged.
func (o *Offline) Damage() error { return store.DiskError(o.log.Damage(uint64(o.group))) }

// IsOutdated reports whether the host has given the replica up, because its directory is an older copy.
func (o *Offline) IsOutdated() bool {
	var s proto.HardState
	return proto.UnmarshalHardState(&s, o.log.Contents(uint64(o.group)).State) == nil && o.label.outdated.covers(s)
}

// Dir returns the directory with the replica's files other than the log. It may be missing.
func (o *Offline) Dir() string { return o.dir + groupsDir + "/" + dirName(o.group, o.label.generation) }

// Storage returns the storage of the replica.
func (o *Offline) Storage() *store.HostedStorage {
	return store.NewHostedStorage(o.log, o.group, o, vfs.Lazy(o.fs, o.dir), o.Dir(), o.options)
}

// Save implements [store.LogWriter].
func (o *Offline) Save(batch proto.SaveBatch) error {
	encoded, err := o.encoder.Encode(batch)
	if err != nil {
		return err
	}
	return o.encoder.End(batch, o.write(wal.Change{Batch: encoded}))
}

// ShrinkLog does nothing, because no replica runs.
func (*Offline) ShrinkLog() {}

// EraseLog implements [store.LogWriter].
func (o *Offline) EraseLog(ctx context.Context) error {
	return o.log.Erase(ctx, wal.Unguarded, store.BlankEntries, uint64(o.group))
}

// MeasureLog implements [store.LogWriter].
func (o *Offline) MeasureLog(release bool) wal.Room { return o.log.MeasureSpace(release) }

// write makes a change to the group's log durable.
func (o *Offline) write(change wal.Change) error {
	change.Key = uint64(o.group)
	return o.writeAll([]wal.Change{change})
}

// writeAll makes changes durable. If some find no space, cleaning may free it.
func (h *OfflineHost) writeAll(changes []wal.Change) error {
	isWritten := func(c wal.Change) bool { return c.Err == nil }
	err := h.log.Append(changes)
	if changes = slices.DeleteFunc(changes, isWritten); err == nil && len(changes) > 0 && errors.Is(changes[0].Err, wal.ErrNoSpace) {
		for err == nil && h.log.NeedsCleaning() {
			err = h.log.Append(nil)
		}
		if err == nil {
			err = h.log.Append(changes)
		}
	}
	for _, c := range changes {
		err = cmp.Or(err, c.Err)
	}
	return err
}

// Close marks the log as complete and releases the directory.
func (h *OfflineHost) Close() error { return store.DiskError(h.log.Close()) }

// Abandon releases the directory and leaves the files as they are.
func (h *OfflineHost) Abandon() error { return store.DiskError(h.log.Abandon()) }

// GroupPath returns the path by which offline tools name a group of a host. No file has that path.
func GroupPath(hostDir, group string) string { return path.Join(hostDir, groupsDir, group) }

// SplitGroupPath reads what GroupPath wrote. It also accepts the path of a replica's directory, and then sets
// hasGeneration. It reports false for other paths.
func SplitGroupPath(name string) (hostDir string, group proto.GroupID, hasGeneration, ok bool) {
	parent, last := path.Split(name)
	hostDir, groups := path.Split(parent[:max(0, len(parent)-1)])
	if "/"+groups != groupsDir {
		return "", 0, false, false
	}
	if len(hostDir) > 1 {
		hostDir = hostDir[:len(hostDir)-1]
	} else if hostDir == "" {
		hostDir = "."
	}
	if group, _, ok := parseDirName(last); ok {
		return hostDir, group, true, true
	}
	number, err := strconv.ParseUint(last, 10, 64)
	return hostDir, proto.GroupID(number), false, err == nil
}

// LatestDir returns the directory of the last replica of a group that has one, or "". It does not read the log.
func LatestDir(fs vfs.FS, hostDir string, group proto.GroupID) (dir string, err error) {
	names, err := groupDirs(fs, hostDir)
	var latest uint64
	for _, name := range names {
		if of, generation, _ := parseDirName(name); of == group && generation > latest {
			dir, latest = hostDir+groupsDir+"/"+name, generation
		}
	}
	return dir, err
}
