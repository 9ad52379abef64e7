package recovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// HostSurvivor describes the directory of a host that is not running. The root package documents its fields.
type HostSurvivor struct {
	Host     proto.NodeID      `json:"host"`
	Replicas []ReplicaSurvivor `json:"replicas"`
}

// ReplicaSurvivor is one replica in a HostSurvivor.
type ReplicaSurvivor struct {
	Group proto.GroupID `json:"group"`
	Survivor
	Cluster string `json:"cluster"`

	Problem string `json:"problem,omitempty"`
	Damaged bool   `json:"damaged,omitempty"`

	Incarnation     uint64 `json:"incarnation,string"`
	Configuration   []byte `json:"configuration"`
	IsJustRecovered bool   `json:"is_just_recovered,omitempty"`
}

// UnmarshalJSON refuses a description that leaves findings out, as those of version 0.4.0 do. A plan would take it for sound.
func (r *ReplicaSurvivor) UnmarshalJSON(data []byte) error {
	type fields ReplicaSurvivor
	stated := struct {
		*fields
		Diverged *bool `json:"diverged"`
	}{fields: (*fields)(r)}
	if err := json.Unmarshal(data, &stated); err != nil {
		return err
	}
	if stated.Diverged == nil {
		return fmt.Errorf("%w: the description does not say whether group %d has diverged: inspect that host again, with this release",
			proto.ErrInvalidChange, r.Group)
	}
	r.Diverged = *stated.Diverged
	return nil
}

// Thorough are the inspections that read every entry and every snapshot.
var Thorough = []Inspection{readAllEntries, verifySnapshots}

// IsHostDir reports whether a directory of the operating system is that of a host, even one that runs or is damaged.
func IsHostDir(hostDir string) bool {
	fs := vfs.OSForReading()
	dir, err := vfs.Resolve(hostDir)
	return err == nil && hasLogFiles(fs, dir) && (place{fs: fs, dir: dir}.isHostDir() || !isMissing(fs, host.GroupPath(dir, "")))
}

// InspectHost is InspectHostDir for a directory of the operating system.
func InspectHost(ctx context.Context, hostDir string, progress Progress, more ...Inspection) (s HostSurvivor, err error) {
	dir, err := existingDir(hostDir)
	if err == nil {
		s, err = InspectHostDir(ctx, vfs.OSForReading(), dir, progress, more...)
	}
	if err != nil {
		return HostSurvivor{}, inspectionError(hostDir, err)
	}
	return s, nil
}

// InspectHostDir describes all replicas of a host and runs further inspections, without changing any file.
func InspectHostDir(ctx context.Context, fs vfs.FS, dir string, progress Progress, more ...Inspection) (s HostSurvivor, err error) {
	h, err := openHost(fs, dir, wal.Options{ReadOnly: true})
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, h.Abandon()) }()
	replicas, err := h.Replicas()
	if err != nil {
		return s, err
	}
	s = HostSurvivor{Host: h.ID(), Replicas: make([]ReplicaSurvivor, len(replicas))}
	return s, Each(ctx, len(replicas), 1, progress, func(_ context.Context, i int) (err error) {
		s.Replicas[i], err = inspectReplica(fs, replicas[i], more)
		return groupError(replicas[i].Number(), err)
	})
}

// openHost opens the directory of a host that exists.
func openHost(fs vfs.FS, dir string, options wal.Options) (*host.OfflineHost, error) {
	options.MustExist = true
	h, err := host.OpenOfflineHost(fs, dir, options)
	if errors.Is(err, wal.ErrNotShared) {
		return nil, proto.WithSentinel(errors.New("it is the directory of a node: want that of a host"), proto.ErrInvalidChange)
	}
	return h, err
}

// inspectReplica returns an error only if it cannot tell what the replica has.
func inspectReplica(fs vfs.FS, o *host.Offline, more []Inspection) (ReplicaSurvivor, error) {
	r := ReplicaSurvivor{Group: o.Number(), ID: o.ID()}
	err := cmp.Or(o.CheckReplica(), o.Damage())
	if err == nil {
		err = r.read(o.Storage(), more)
	}
	if err == nil {
		r.OlderCopy, err = o.IsOutdated(), cmp.Or(r.checkRepair(fs, o.Dir()), o.CheckState())
	}
	r.Damaged = store.IsDamage(err)
	switch {
	case r.Damaged || errors.Is(err, proto.ErrNoData) || errors.Is(err, proto.ErrInvalidChange):
		r.Problem = proto.ErrorText(err)
	case err != nil:
		return r, err
	}
	return r, nil
}

func (r *ReplicaSurvivor) read(storage store.Storage, more []Inspection) (err error) {
	c, err := survivingCore(storage)
	if err != nil {
		return err
	}
	if r.Survivor, err = survivorOf(c, storage); err != nil {
		return err
	}
	r.Cluster, r.Incarnation, r.Configuration = fmt.Sprintf("%x", r.Fingerprint), c.Settings().Incarnation, c.Configuration().Data
	r.IsJustRecovered = !r.Witness && proto.HistoryOf(r.LastTerm) > 0 &&
		c.Log().LastTermStart() == r.ConfigurationIndex && r.LastIndex == r.ConfigurationIndex
	for _, inspect := range more {
		err = errors.Join(err, inspect(storage))
	}
	return err
}
