package host

import (
	"fmt"
	iofs "io/fs"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// The host's side of an adoption, whose steps package recovery lists.

// adoption is the part of a label that says where a replica has come from. One that began on the host keeps the
// incarnation of the last adopted one, if any, so that no older copy of that is ever adopted.
type adoption struct {
	// token is also in the notice that retires the source. So only this place can activate a copy of that source.
	// A tombstone keeps it if the copy was never active.
	token       uint64
	incarnation uint64 // the incarnation of the source
}

// tombstone returns the label that follows the deletion of a replica.
func (l label) tombstone() label {
	if l.state != labelAdopting {
		l.adoption.token = 0
	}
	return label{generation: l.generation, state: labelDeleted, exists: true, adoption: l.adoption}
}

// CheckActive returns an error if the tenant is the copy of an unfinished adoption, which must not start.
func (t *Tenant) CheckActive() error {
	if t.label.state == labelAdopting {
		return t.label.unfinishedError(t.host.settings.ID, t.Group)
	}
	return nil
}

func (l label) unfinishedError(id proto.NodeID, group proto.GroupID) error {
	if l.isRestoring() {
		return proto.WithSentinel(fmt.Errorf("raft: the restore of group %d on host %s is unfinished: stop the host and repeat it, "+
			"or delete the replica", group, id), proto.ErrChangeInProgress)
	}
	return proto.WithSentinel(fmt.Errorf("raft: the adoption of group %d by host %s is unfinished: stop the host and repeat AdoptDataDir, "+
		"or discard the copy with Host.Delete", group, id), proto.ErrChangeInProgress)
}

// AdoptionToken returns the token of the adoption that this place has begun or completed, or 0.
func (o *Offline) AdoptionToken() (token uint64, isActive bool) {
	return o.label.adoption.token, o.label.state == labelLive
}

// BeginAdoption makes the place an empty, inactive replica for the data of a node with this state.
func (o *Offline) BeginAdoption(source proto.StorageState, token uint64) error {
	id, incarnation := source.HardState.ID, source.HardState.Incarnation
	if err := o.checkAdoption(source); err != nil {
		return err
	}
	if err := o.claim(id); err != nil {
		return err
	}
	next := label{generation: o.label.successor().generation, state: labelAdopting, exists: true, adoption: adoption{token, incarnation}}
	if err := o.writeLabel(next, true); err != nil { // before any file, which a later replica would otherwise inherit
		return err
	}
	if err := vfs.RemoveAll(o.fs, o.Dir()); err != nil {
		return err
	}
	return o.fs.MkdirAll(o.Dir() + store.SnapshotsDir)
}

// claim makes a new directory that of a host.
func (h *OfflineHost) claim(id proto.NodeID) error {
	if h.ID() != "" {
		return nil
	}
	return store.DiskError(h.log.SetOwner([]byte(id)))
}

func (o *Offline) checkAdoption(source proto.StorageState) error {
	id, incarnation := source.HardState.ID, source.HardState.Incarnation
	switch owner, l := o.log.Owner(), o.label; {
	case owner != nil && proto.NodeID(owner) != id:
		return proto.WithSentinel(fmt.Errorf("the data belongs to node %s, and the directory to host %s: want the same ID", id, owner), proto.ErrInvalidChange)
	case l.state == labelLive && l.replacesLostDisk && !o.isUnused():
		return proto.WithSentinel(fmt.Errorf("host %s has a replica of group %d that its leader has opened: if that is the node's cluster, "+
			"run the host until the group is healthy, and repeat this", id, o.group), iofs.ErrExist)
	case l.state == labelLive && !o.isUnused():
		return proto.WithSentinel(fmt.Errorf("host %s has a replica of group %d: use another group number, or delete that replica", id, o.group), iofs.ErrExist)
	case l.state == labelAdopting && l.adoption.incarnation != incarnation:
		return proto.WithSentinel(fmt.Errorf("host %s has begun to adopt another directory as group %d: "+
			"repeat that adoption, or discard its copy with Host.Delete", id, o.group), iofs.ErrExist)
	case l.state == labelDeleted && l.adoption == adoption{incarnation: incarnation}:
		return proto.WithSentinel(fmt.Errorf("host %s has already run and deleted this incarnation in group %d: "+
			"the directory is an older copy, which may have forgotten votes and entries", id, o.group), proto.ErrOtherDisk)
	case l.state == labelDeleted && l.adoption.incarnation != incarnation && !source.HardState.Joined && !replica.HasBeenMember(source):
		return proto.WithSentinel(fmt.Errorf("host %s has deleted a replica of group %d, and the node is an initial member whose incarnation is not in its log: "+
			"it could repeat a vote of that replica, so use another group number", id, o.group), proto.ErrOtherDisk)
	}
	return nil
}

// isUnused reports whether the place has only an empty replica that a leader has opened, because it missed the node. That has
// never been a member, so nothing counts on it.
func (o *Offline) isUnused() bool {
	var s proto.HardState
	contents := o.log.Contents(uint64(o.group))
	isIntact := o.Damage() == nil && proto.UnmarshalHardState(&s, contents.State) == nil
	return o.label.replacesLostDisk && isIntact && contents.Last.Index == 0 && s.VotedFor == "" && s.Fingerprint == [16]byte{}
}

// Supersede completes an adoption that has nothing left to do, and reports whether this is one. The cluster of the source has then
// replaced it by a replica in this place, which has all its entries.
func (o *Offline) Supersede(source proto.StorageState, token uint64) (bool, error) {
	if o.label.state != labelLive || o.Damage() != nil || o.IsOutdated() {
		return false, nil
	}
	own, err := o.Storage().Load()
	if err != nil {
		return false, err
	}
	is, was := own.HardState, source.HardState
	isSuccessor := is.ID == was.ID && is.Fingerprint == was.Fingerprint && is.Incarnation != was.Incarnation && !is.Removed &&
		proto.IsOfWitness(&is) == proto.IsOfWitness(&was) && foundingOf(is) == foundingOf(was)
	if !isSuccessor || !o.label.replacesLostDisk || !replica.HasBeenMember(own) || own.Commit < source.Last {
		return false, nil
	}
	next := o.label
	next.adoption = adoption{token, was.Incarnation}
	return true, o.writeLabel(next, false)
}

func foundingOf(s proto.HardState) uint64 { return lastConfiguration(s).Founding }

// Activate ends an adoption. From then on the replica starts with the host.
func (o *Offline) Activate() error {
	active := o.label
	active.state = labelLive
	return o.writeLabel(active, false)
}

func (o *Offline) writeLabel(l label, discardsLog bool) error {
	if err := o.write(wal.Change{Clear: discardsLog, Label: l.encode()}); err != nil {
		return store.DiskError(err)
	}
	o.label = l
	return nil
}
