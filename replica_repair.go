package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/raft/raft/internal/aside"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// What a replica does to its data directory for the procedures of a repair. Only jobs call what may block.

// beginUpkeep begins the procedures of a disk that is served.
func (r *replica) beginUpkeep() {
	if p := enrollment(&r.settings.procedures, r.ticket, r.isDescribed); p != nil {
		r.begin(r.jobs, p, func(_ Result, err error) { r.isDescribed = r.isDescribed || err == nil })
	}
	if r.hasStaleTicket {
		r.beginOwn(&oneAction{begin: func(*moment) action { return discardTicket{} }})
	}
	if !r.settings.core.repairs {
		return
	}
	if files := r.snapshots.files.List(); len(files) > 0 && files[0].Err != nil { // the start passed over it
		r.beginOwn(&oneAction{begin: func(m *moment) action { return checkFiles{m.electionTimeout} }})
	}
}

// renewKeepsake has the keepsake written once the cluster is known for good, and whenever it changes.
func (r *replica) renewKeepsake(v *view) {
	c, last := r.driver.core, r.recording
	if v.commit <= foundingIndex || last != nil && (!last.isOver || last.procedure.(*recording).divergence == c.divergence()) {
		return
	}
	r.recording = r.beginOwn(&recording{keepsake: keepsake{clusterID{v.header.Fingerprint, c.configurationAt(v.commit).founding}, c.divergence(), c.naming()}})
}

// offerDisk begins to give the disk up, unless that is under way.
func (r *replica) offerDisk() {
	if r.offer == nil || r.offer.isOver {
		r.offer = r.beginOwn(new(offering))
	}
}

// reportFinding takes the result of a pass over the files of the present disk. Any goroutine may call it.
func (r *replica) reportFinding(err error) {
	switch {
	case !r.settings.core.repairs:
	case isDamage(err):
		r.post(scrubbed{err})
	case err == nil || isOfOlderSnapshot(err):
		r.post(scrubbed{})
	}
}

// checkOwnCopy returns an error unless the files that the node needs are good.
func (r *replica) checkOwnCopy(ctx context.Context, maxAge time.Duration) error {
	if err := r.env.checkFiles(ctx, maxAge); !isOfOlderSnapshot(err) {
		return err
	}
	return nil
}

// unlessDamaged returns the result of a read for a follower. If the read has met damage that is to be
// repaired, it returns nil, and the node first tries to hand over.
func (r *replica) unlessDamaged(read driverEvent, err error) driverEvent {
	if !r.settings.core.repairs || !isDamage(err) {
		return read
	}
	r.beginOwn(&resigning{read: read})
	return nil
}

// beginReplacement begins the way from a damaged disk to a new one.
func (r *replica) beginReplacement(damage error) {
	r.replacement = r.begin(context.Background(), &replacing{damage: damage}, func(_ Result, err error) {
		switch r.replacement = nil; {
		case r.state == stateStopped:
		case err != nil:
			r.stop(err)
		default:
			r.serve()
		}
	})
}

// noteCall keeps a leader's call for the replacement. Calls from a copy of the cluster must not hide the others.
func (r *replica) noteCall(c call) {
	others := slices.DeleteFunc(r.callers, func(was call) bool { return was.Fingerprint == c.Fingerprint && was.Founding == c.Founding })
	r.callers = append(others[max(0, len(others)-maxEarly):], c)
}

func (r *replica) directoryJobKind() jobKind {
	if r.state == stateServing {
		return jobDirectory
	}
	return jobBetweenDisks
}

var errStateInterrupted = errors.New("the state machine was interrupted")

// directoryWork returns the work of an action on the data directory.
func (r *replica) directoryWork(ctx context.Context, a action) func() error {
	fs, dir := r.env.dataDir()
	return func() error {
		switch a := a.(type) {
		case checkMovable:
			return aside.Check(fs, dir)
		case closeDisk:
			if !r.env.closeDisk() {
				return errStateInterrupted
			}
			return nil
		case examineDisk:
			return r.examineDisk(fs, dir, a.found)
		case setAside:
			return r.setAside(fs, dir, a)
		case openDisk:
			return r.env.openDisk(ctx)
		case discardTicket:
			return aside.Finish(fs, dir)
		default:
			return saveKeepsake(a.(writeKeepsake).keepsake, fs, dir)
		}
	}
}

func saveKeepsake(k keepsake, fs vfs.FS, dir string) error {
	data, err := k.marshal()
	if err != nil {
		return err
	}
	return aside.Record(fs, dir, data)
}

// recall returns the keepsake, or the zero value if it is unreadable. If that says that the state differs,
// and the replica knows nothing else, the next disk inherits it.
func (r *replica) recall() (kept keepsake) {
	if data, err := aside.Recorded(r.env.dataDir()); err != nil || kept.unmarshal(data) != nil {
		return keepsake{}
	}
	if r.divergence == nil && kept.divergence.at > 0 {
		r.divergence = &kept.divergence
	}
	return kept
}

// resumeRepair completes a move of files that was interrupted. It returns the ticket if the node is
// returning with a new disk, and otherwise nil.
func resumeRepair(fs vfs.FS, dir string, id NodeID) (t *ticket, err error) {
	data, err := aside.Resume(fs, dir)
	if data != nil {
		t, err = decodeTicket(data, id)
	}
	return t, diskError(err)
}

// examineDisk finds out what can be known about a damaged disk, and leaves its directory locked.
func (r *replica) examineDisk(fs vfs.FS, dir string, found *remains) error {
	earlier, unreadable := resumeRepair(fs, dir, r.id())
	if unreadable != nil && !isDamage(unreadable) {
		return unreadable
	}
	if err := fs.MkdirAll(dir); err != nil { // the damage may be that it was deleted
		return err
	}
	lock, err := fs.Lock(dir)
	if err != nil {
		return diskError(err)
	}
	r.directoryLock = lock
	var was HardState
	if unmarshalHardState(&was, wal.Salvage(fs, dir)) == nil && was.ID != r.id() {
		return fmt.Errorf("this is the storage of node %s", was.ID)
	}
	*found = remains{disk: cmp.Or(r.lastDisk, was.Incarnation), applied: r.survived, ticket: earlier}
	if earlier != nil || unreadable != nil {
		found.disk = 0 // the leader may still call the disk before
	}
	if found.applied == 0 && r.machine.isDurable() {
		if found.applied, err = r.machine.appliedIndex(); err != nil {
			return err
		}
	}
	kept := r.recall()
	var known learned
	if known.unmarshal(was.Learned) == nil && known.parting.fingerprint == kept.cluster.fingerprint {
		kept.cluster = clusterID{} // it has left that cluster as a copy, and has not served since
	}
	found.cluster = cmp.Or(earlier.cluster(), r.lastCluster, kept.cluster, clusterOf(was))
	return r.env.listen()
}

func (r *replica) setAside(fs vfs.FS, dir string, a setAside) error {
	kept := keepsake{a.ticket.cluster(), *cmp.Or(r.divergence, new(divergence)), r.settings.core.naming()}
	err := saveKeepsake(kept, fs, dir) // until the first write to the new disk, nothing else says all this
	if err == nil {
		err = aside.Move(fs, dir, a.ticket.marshal(), a.reason)
	}
	if r.unlockDirectory(); err == nil {
		r.repairedAt.Store(int64(r.env.now()))
		r.repairs.Add(1)
	}
	return err
}

// unlockDirectory releases the lock of examineDisk, if it is held. No job between two disks may be under way.
func (r *replica) unlockDirectory() {
	if r.directoryLock != nil {
		_ = r.directoryLock.Close() // the next start reports it if the directory stays locked
		r.directoryLock = nil
	}
}

// repairState is what a replica knows about repairs.
type repairState struct {
	replacement   *task     // nil unless it is between two disks
	callers       []call    // see [moment]
	stopApplier   func()    // of the last disk
	directoryLock io.Closer // owned by the jobs between two disks
	lastDisk      uint64    // the incarnation by which leaders call this node; 0: not known
	lastCluster   clusterID
	isDescribed   bool // see [enrollment]
}
