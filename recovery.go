package raft

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/raft/raft/internal/aside"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// Recovery from the permanent loss of a majority: a survivor, which must not be running, becomes
// the only member of its own cluster.

// RecoverCluster makes a node the only member of its cluster, permanently. Use it when a majority
// of the voters is lost for good, so that nothing can be committed any more. The node must not be
// running. RecoverCluster works in its data directory and returns what was there before. When the
// node is started again with the same Config, it leads, with everything that its log holds. Add
// other nodes with [Node.AddVoter], from empty directories and with Config.Join. They may have the
// ids of lost members.
//
// This is the only call that can lose acknowledged commands: what is not in this log is lost.
// Entries after the commit index are kept, because they may have been acknowledged, and count as
// committed from then on. So recover only one survivor, the one with the longest log (see
// [Survivor]), and only when the others are really lost. A majority that comes back would continue
// without this node, with another history. To keep the two apart, the recovered cluster gets a new
// fingerprint. Its nodes and those from before refuse each other with [ErrWrongCluster], and so do
// two survivors that were both recovered. Sessions that the log holds continue, and others get
// [ErrSessionExpired].
//
// The survivor's state becomes the cluster's, even if a comparison has found that it differs.
// [Survivor.String] reports that. Such a node may be recovered although it is the only voter.
//
// member identifies the survivor, as a check that the directory is the right one. If its Address,
// Metadata or Priority is zero, the value in the log is kept. No other members can be given: the
// cluster must not wait for a lost member, and a new one is brought up to date before it counts.
//
// The change takes effect in one write, after all others. After a crash or a disk error the
// directory is either as before or recovered. The log gets a configuration as its last entry, in a
// random term after all that it has seen. Snapshots are copied, so the disk needs room for the newest
// one again. Keep a copy of the old directory, and never run it.
//
// The log of a [DurableStateMachine] may start after entries that are in no snapshot. For any other
// state machine this means that the snapshots are lost, which [Survivor.String] reports. Bring them
// back before the recovery, because afterwards they belong to another cluster. If a durable state
// machine is recovered without them, even as the only voter, the sessions in them end. Commands of
// those sessions that it had not made durable are then lost.
//
// The error matches [ErrDataDirInUse] if a node is running on the directory, [ErrNoData] if none
// ever did. It is a [*CorruptError] if the directory is damaged. It matches [ErrInvalidChange] if
// member is not the node of this directory, has a role other than [Voter] or zero, has a field that
// no member may have, does not belong to the cluster, is its only voter and needs no recovery, or has
// not got its log back after a repair.
// After any of these errors no file was changed. If every survivor is damaged, see [SalvageBackup].
func RecoverCluster(dataDir string, member Member) (Survivor, error) {
	dir, err := existingDir(dataDir)
	if err != nil {
		return Survivor{}, fmt.Errorf("raft: cannot recover a cluster from %s: %w", dataDir, err)
	}
	survivor, err := recoverCluster(vfs.OS(), dir, member, drawNumber)
	if err != nil {
		return Survivor{}, fmt.Errorf("raft: cannot recover a cluster from %s: %w", dataDir, err)
	}
	return survivor, nil
}

// recoverCluster first checks the directory without changing it, and opens it for writing only if
// it can be recovered. All random numbers come from draw.
func recoverCluster(fs vfs.FS, dir string, member Member, draw func() uint64) (Survivor, error) {
	survivor, err := inspectSurvivor(fs, dir)
	if err != nil {
		return Survivor{}, err
	}
	if _, err := survivor.alone(member); err != nil {
		return Survivor{}, err
	}
	if err := survivor.checkRepair(fs, dir); err != nil {
		return Survivor{}, err
	}
	storage, err := openDiskStorage(fs, dir, wal.Options{SegmentBytes: 64 << 10, Inline: true, MustExist: true, Random: draw})
	if err != nil {
		return Survivor{}, err
	}
	if survivor, err = recoverStorage(storage, member, draw); err != nil {
		return Survivor{}, errors.Join(err, storage.abandon())
	}
	return survivor, storage.Close()
}

// checkRepair returns an error if the survivor has given up more for a repair than it has got back. A
// durable state machine would be ahead of its log, and skip the commands of the new history.
func (s Survivor) checkRepair(fs vfs.FS, dir string) error {
	data, isBehind, err := aside.Ticket(fs, dir)
	if data != nil {
		var t *ticket
		if t, err = decodeTicket(data, s.ID); err == nil {
			isBehind = s.LastIndex < t.seat(s.ID).generation
		}
	}
	if isBehind {
		return fmt.Errorf("%w: %s is in the middle of a repair, and lacks entries that it had before: recover another survivor, or salvage a backup from %s", ErrInvalidChange, s.ID, filepath.Join(dir, aside.Name))
	}
	return diskError(err)
}

// recoverStorage makes the change. It takes effect with the last Save: what is written before that
// has no effect on its own.
func recoverStorage(storage *diskStorage, member Member, draw func() uint64) (Survivor, error) {
	c, err := survivingCore(storage)
	if err != nil {
		return Survivor{}, err
	}
	if err := saveAll(storage, c); err != nil {
		return Survivor{}, err
	}
	survivor := c.survivor()
	next, err := survivor.alone(member)
	if err != nil {
		return Survivor{}, err
	}
	c.settings.fingerprint = drawFingerprint(draw)
	if c.snapshot != (EntryID{}) {
		if err := storage.snapshots.files.CopyFor(c.settings.fingerprint, c.snapshot.file()); err != nil {
			return Survivor{}, diskError(err)
		}
	}
	if err := c.recoverAs(next, draw()); err != nil {
		return Survivor{}, err
	}
	if err := saveAll(storage, c); err != nil {
		return Survivor{}, err
	}
	return survivor, storage.snapshots.open(c.settings.fingerprint) // this puts the copy in place of the snapshot
}

func drawFingerprint(draw func() uint64) (f [16]byte) {
	binary.BigEndian.PutUint64(f[:], draw())
	binary.BigEndian.PutUint64(f[8:], draw())
	return f
}

// saveAll saves what the core has and the storage lacks.
func saveAll(storage Storage, c *core) error {
	for {
		batch, more := c.nextWrite(0)
		if !more {
			return nil
		}
		if err := storage.Save(batch); err != nil {
			return err
		}
		c.step(0, written{})
	}
}

// alone returns the configuration in which the survivor is the only member.
func (s Survivor) alone(member Member) (configuration, error) {
	known, belongs := configuration{members: s.Members}.member(s.ID)
	others := 0
	for _, m := range s.Members {
		if m.ID != s.ID && m.Role != Learner {
			others++
		}
	}
	switch {
	case member.ID != s.ID:
		return configuration{}, fmt.Errorf("%w: this is the directory of node %q, not of %q", ErrInvalidChange, s.ID, member.ID)
	case member.Role != Voter && member.Role != 0:
		return configuration{}, fmt.Errorf("%w: the role of %s is %s: want a voter, because it must lead", ErrInvalidChange, s.ID, member.Role)
	case !belongs:
		return configuration{}, fmt.Errorf("%w: %s is not a member of the cluster: the members in entry %d are %s", ErrInvalidChange, s.ID, s.ConfigurationIndex, configuration{members: s.Members})
	case known.Role == Voter && others == 0 && !s.renounced && !s.diverged && !s.lacksSessions:
		return configuration{}, fmt.Errorf("%w: %s is the only voter already, and needs no recovery", ErrInvalidChange, s.ID)
	case s.Term.history() >= lastHistory:
		return configuration{}, fmt.Errorf("%w: %s is in term %d: no cluster can be recovered after term %d", ErrInvalidChange, s.ID, s.Term, Term(lastHistory*termsPerHistory-1))
	}
	alone := Member{
		ID: s.ID, Role: Voter, Address: cmp.Or(member.Address, known.Address),
		Priority: cmp.Or(member.Priority, known.Priority), Metadata: bytes.Clone(member.Metadata),
	}
	if len(alone.Metadata) == 0 {
		alone.Metadata = known.Metadata
	}
	next := configuration{members: []Member{alone}, incoming: []NodeID{alone.ID}}
	return next, next.checkMembers()
}
