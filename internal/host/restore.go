package host

import (
	"fmt"
	iofs "io/fs"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/wal"
)

// A restore is an adoption without a source. One write makes all its groups inactive replicas, so a host that is started too
// early bootstraps none of them. Their snapshots follow, and a second write activates them. The application may have an earlier state
// of a group, which the first start has it discard.

func (l label) isRestoring() bool { return l.state == labelAdopting && l.adoption.token == 0 }

// CheckRestore returns an error if the place has data, other than an earlier restore of a backup that ends with this entry. That
// must not have run since, and is made anew, because the entry does not prove that it was the same backup.
func (o *Offline) CheckRestore(last proto.EntryID) error {
	if !o.label.hasReplica() || o.label.isRestoring() {
		return nil
	}
	state, err := o.Storage().Load()
	isUnused := err == nil && state.Compacted == proto.EntryID{Index: last.Index + proto.GapIndexes, Term: state.HardState.Term} && state.Last == state.Compacted.Index
	if isUnused && isLone(state.HardState) && o.label.adoption.token == 0 {
		return nil
	}
	return proto.WithSentinel(fmt.Errorf("host %s has a replica of group %d: delete that, or leave the group out", o.ID(), o.group), iofs.ErrExist)
}

// BeginRestore makes places that have passed CheckRestore empty, inactive replicas.
func (h *OfflineHost) BeginRestore(id proto.NodeID, replicas []*Offline) error {
	if err := h.claim(id); err != nil {
		return err
	}
	err := h.relabel(replicas, func(o *Offline) label {
		next := o.label.successor()
		next.state, next.exists, next.hasOldState = labelAdopting, true, true
		next.guarded = proto.PartialState // the first start compares any state with the backup
		return next
	})
	if err != nil {
		return err
	}
	return h.removeFiles(replicas)
}

// EndRestore saves the first batch of each replica, and makes it start with the host.
func (h *OfflineHost) EndRestore(replicas []*Offline, batches []proto.SaveBatch) error {
	changes := make([]wal.Change, len(replicas))
	for i, o := range replicas {
		encoded, err := o.encoder.Encode(batches[i])
		if err != nil {
			return err
		}
		o.label.state = labelLive
		changes[i] = wal.Change{Key: uint64(o.group), Label: o.label.encode(), Batch: encoded}
	}
	return store.DiskError(h.writeAll(changes))
}
