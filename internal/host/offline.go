package host

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"strconv"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// Offline is the place of one group in the directory of a host that does not run. It is used by one goroutine.
type Offline struct {
	fs      vfs.FS
	dir     string
	options wal.Options
	log     *wal.Shared
	group   proto.GroupID
	label   label
	encoder store.BatchEncoder
}

// OpenOffline opens the directory of a host for the sake of one group, and locks it until Close or Abandon.
func OpenOffline(fs vfs.FS, dir string, group proto.GroupID, options wal.Options) (*Offline, error) {
	log, err := openLog(Settings{FS: fs, Dir: dir, Log: options})
	if err != nil {
		return nil, err
	}
	l, err := readLabel(log, dir, group)
	if err != nil {
		return nil, errors.Join(err, log.Abandon())
	}
	return &Offline{fs: fs, dir: dir, options: options, log: log, group: group, label: l}, nil
}

// CheckReplica returns an error that matches ErrNoData unless the group has a replica that a start would run.
func (o *Offline) CheckReplica() error {
	var err error
	switch o.label.state {
	case labelLive:
		return nil
	case labelAdopting:
		err = unfinishedAdoptionError(proto.NodeID(o.log.Owner()), o.group)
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

// MeasureLog implements [store.LogWriter].
func (o *Offline) MeasureLog(release bool) (wal.Room, proto.LogShare) {
	return o.log.MeasureSpace(release), proto.LogShare{}
}

// write makes a change to the group's log durable. If it finds no space, cleaning may free some.
func (o *Offline) write(change wal.Change) error {
	change.Key = uint64(o.group)
	changes := []wal.Change{change}
	err := o.log.Append(changes)
	if err == nil && errors.Is(changes[0].Err, wal.ErrNoSpace) {
		for err == nil && o.log.NeedsCleaning() {
			err = o.log.Append(nil)
		}
		if err == nil {
			err = o.log.Append(changes)
		}
	}
	return cmp.Or(err, changes[0].Err)
}

// Close marks the log as complete and releases the directory.
func (o *Offline) Close() error { return store.DiskError(o.log.Close()) }

// Abandon releases the directory and leaves the files as they are.
func (o *Offline) Abandon() error { return store.DiskError(o.log.Abandon()) }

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
