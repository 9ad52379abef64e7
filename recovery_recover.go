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
	if err := c.saveAll(storage.Save); err != nil {
		return Survivor{}, err
	}
	survivor := survivorOf(c)
	next, err := survivor.alone(member)
	if err != nil {
		return Survivor{}, err
	}
	fingerprint := drawFingerprint(draw)
	if snapshot := c.lastSnapshot(); snapshot != (EntryID{}) {
		if err := storage.snapshots.copyFor(fingerprint, snapshot); err != nil {
			return Survivor{}, err
		}
	}
	if err := c.recoverAs(next, fingerprint, draw()); err != nil {
		return Survivor{}, err
	}
	if err := c.saveAll(storage.Save); err != nil {
		return Survivor{}, err
	}
	return survivor, storage.snapshots.open(fingerprint) // this puts the copy in place of the snapshot
}

func drawFingerprint(draw func() uint64) (f [16]byte) {
	binary.BigEndian.PutUint64(f[:], draw())
	binary.BigEndian.PutUint64(f[8:], draw())
	return f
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
	case historyOf(s.Term) >= lastHistory:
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
	return next, checkMembers(next)
}

// recoverDataDir is recoverCluster for a directory of the operating system.
func recoverDataDir(dataDir string, member Member, draw func() uint64) (survivor Survivor, err error) {
	dir, err := existingDir(dataDir)
	if err == nil {
		survivor, err = recoverCluster(vfs.OS(), dir, member, draw)
	}
	if err != nil {
		return Survivor{}, fmt.Errorf("raft: cannot recover a cluster from %s: %w", dataDir, err)
	}
	return survivor, nil
}
