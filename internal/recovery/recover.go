package recovery

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/quarantine"
	"github.com/raft/raft/internal/store/vfs"
)

// RecoverDir first checks the directory without changing it, and opens it for writing only if
// it can be recovered. All random numbers come from draw.
func RecoverDir(fs vfs.FS, dir string, member proto.Member, draw func() uint64) (Survivor, error) {
	p, err := locate(fs, dir)
	if err != nil {
		return Survivor{}, err
	}
	survivor, files, err := p.inspect()
	if err != nil {
		return Survivor{}, err
	}
	if _, err := survivor.soleMemberConfiguration(member); err != nil {
		return Survivor{}, err
	}
	if err := survivor.checkRepair(fs, files); err != nil {
		return Survivor{}, err
	}
	storage, err := p.openToWrite(draw)
	if err != nil {
		return Survivor{}, err
	}
	if survivor, err = recoverStorage(storage, member, draw); err != nil {
		return Survivor{}, errors.Join(err, storage.Abandon())
	}
	survivor.OlderCopy = storage.isOlderCopy
	return survivor, storage.Close()
}

// checkRepair returns an error if the survivor is in a repair, and has not caught up with the log that it gave up.
// A durable state machine would be ahead of its log, and skip the commands of the new history.
func (s Survivor) checkRepair(fs vfs.FS, dir string) error {
	data, isBehind, err := quarantine.Ticket(fs, dir)
	if data != nil {
		var t *proto.Ticket
		if t, err = proto.DecodeTicket(data, s.ID); err == nil {
			isBehind = s.LastIndex < t.Slot(s.ID).Generation
		}
	}
	if isBehind {
		return fmt.Errorf("%w: %s is in the middle of a repair, and lacks entries that it had before: recover another survivor, "+
			"or salvage a backup from %s", proto.ErrInvalidChange, s.ID, filepath.Join(dir, quarantine.Name))
	}
	return store.DiskError(err)
}

// recoverStorage makes the change. It takes effect with the last Save: what is written before that
// has no effect on its own. That Save appends a configuration, in a random term above any that the node has seen. The
// survivor is its only member, because the cluster must not wait for a lost member, and a new one must catch up before it counts.
//
// If a durable state machine has neither its checkpoint nor a snapshot, all sessions end. The node then refuses to start while
// the state machine lacks a command of a session, because only the sessions tell whether that was executed.
func recoverStorage(storage store.Storage, member proto.Member, draw func() uint64) (Survivor, error) {
	c, err := survivingCore(storage)
	if err != nil {
		return Survivor{}, err
	}
	if err := c.SaveAll(storage.Save); err != nil {
		return Survivor{}, err
	}
	survivor, err := survivorOf(c, storage)
	if err != nil {
		return Survivor{}, err
	}
	next, err := survivor.soleMemberConfiguration(member)
	if err != nil {
		return Survivor{}, err
	}
	fingerprint := proto.RecoveredFingerprint(drawFingerprint(draw), c.Settings().Incarnation)
	if snapshot := c.Snapshot(); snapshot != (proto.EntryID{}) {
		if err := store.SnapshotsOf(storage).CopyFor(fingerprint, snapshot); err != nil {
			return Survivor{}, err
		}
	}
	if err := c.RecoverAs(next, fingerprint, survivor.CheckpointIndex, draw()); err != nil {
		return Survivor{}, err
	}
	if err := c.SaveAll(storage.Save); err != nil {
		return Survivor{}, err
	}
	return survivor, store.SnapshotsOf(storage).Open(fingerprint) // this puts the copy in place of the snapshot
}

func drawFingerprint(draw func() uint64) (f [16]byte) {
	binary.BigEndian.PutUint64(f[:], draw())
	binary.BigEndian.PutUint64(f[8:], draw())
	return f
}

// soleMemberConfiguration returns the configuration in which the survivor is the only member.
func (s Survivor) soleMemberConfiguration(member proto.Member) (proto.Configuration, error) {
	known, belongs := proto.Configuration{Members: s.Members}.Member(s.ID)
	if s.Departing != nil {
		known, belongs = *s.Departing, true
	}
	switch {
	case member.ID != s.ID:
		return proto.Configuration{}, fmt.Errorf("%w: this is the directory of node %q, not of %q", proto.ErrInvalidChange, s.ID, member.ID)
	case s.Witness:
		return proto.Configuration{}, fmt.Errorf("%w: %s is one: recover a data member, or restore a backup", proto.ErrWitness, s.ID)
	case member.Role != proto.Voter && member.Role != 0:
		return proto.Configuration{}, fmt.Errorf("%w: the role of %s is %s: want a voter, because it must lead", proto.ErrInvalidChange, s.ID, member.Role)
	case !belongs:
		return proto.Configuration{}, fmt.Errorf("%w: %s is not a member of the cluster: the members in entry %d are %s",
			proto.ErrInvalidChange, s.ID, s.ConfigurationIndex, proto.Configuration{Members: s.Members})
	case s.Term > proto.MaxContinuedTerm:
		return proto.Configuration{}, fmt.Errorf("%w: %s is in term %d: no cluster can be recovered after term %d",
			proto.ErrInvalidChange, s.ID, s.Term, proto.MaxContinuedTerm)
	}
	if err := proto.CheckRoomForGap(s.LastIndex); err != nil {
		return proto.Configuration{}, err
	}
	alone := proto.Member{
		ID: s.ID, Role: proto.Voter, Address: cmp.Or(member.Address, known.Address),
		Priority: cmp.Or(member.Priority, known.Priority), Metadata: bytes.Clone(member.Metadata),
	}
	if len(alone.Metadata) == 0 {
		alone.Metadata = known.Metadata
	}
	next := proto.Configuration{Members: []proto.Member{alone}, Incoming: []proto.NodeID{alone.ID}}
	return next, core.CheckMembers(next)
}

// RecoverDataDir is RecoverDir for a directory of the operating system.
func RecoverDataDir(dataDir string, member proto.Member, draw func() uint64) (survivor Survivor, err error) {
	dir, err := existingDir(dataDir)
	if err == nil {
		survivor, err = RecoverDir(vfs.OS(), dir, member, draw)
	}
	if err != nil {
		return Survivor{}, fmt.Errorf("raft: cannot recover a cluster from %s: %w", dataDir, err)
	}
	return survivor, nil
}

// offlineSegmentBytes is the size of the files that a recovery or restore adds to a log. A larger one could take so much
// of the smallest volume that the node would refuse the commands which fill it, and so could never remove it.
const offlineSegmentBytes = 16 << 10
