package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/rescue"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/quarantine"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// What a replica does to its data directory for the procedures of a repair. Only jobs call what may block.

// beginMaintenance begins the procedures of a disk that is served.
func (r *Replica) beginMaintenance() {
	r.hasBegunEmpty = r.core.IsNew()
	if p := procedure.ForStartup(&r.settings.Procedures, r.ticket, r.hasPublishedMetadata); p != nil {
		r.Begin(r.jobs, p, func(_ proto.Result, err error) { r.hasPublishedMetadata = r.hasPublishedMetadata || err == nil })
	}
	if r.settings.Procedures.MayHaveLostDisk && r.ticket == nil {
		r.beginOwn(new(procedure.HealIfMissed))
	}
	if r.hasStaleTicket {
		r.beginOwn(&procedure.OneAction{Begin: func(*procedure.StepContext) procedure.Action { return procedure.DiscardTicket{} }})
	}
	if !r.settings.Core.Repairs {
		return
	}
	if files := r.snapshots.Files.List(); len(files) > 0 && files[0].Err != nil { // the start skipped it
		r.checkFiles(r.settings.Core.ElectionTimeout)
	}
}

func (r *Replica) committedCluster(v *driver.View) proto.ClusterID {
	return proto.ClusterID{Fingerprint: v.Header.Fingerprint, Founding: r.core.ConfigurationAt(v.Commit).Founding}
}

// reportCluster tells the host once which cluster this disk serves.
func (r *Replica) reportCluster(v *driver.View) {
	if !r.isClusterReported && v.Commit > core.BootstrapIndex && r.settings.ReportCluster != nil {
		r.isClusterReported = true
		r.settings.ReportCluster(r.committedCluster(v))
	}
}

// renewClusterRecord writes the cluster record once the bootstrap is committed, and whenever it changes.
func (r *Replica) renewClusterRecord(v *driver.View) {
	c, last := r.core, r.recording
	if v.Commit <= core.BootstrapIndex || last != nil && last.procedure.(*procedure.SaveRecord).Divergence == c.Divergence() {
		return
	}
	switch record := (proto.ClusterRecord{Cluster: r.committedCluster(v), Divergence: c.Divergence(), LastUse: c.NameAndAddress()}); {
	case last == nil && r.hasBegunEmpty && record.Divergence.At == 0 && r.share != nil: // its directory and syncs cost more than its bootstrap
		pace := &r.share.records
		r.recording = r.beginOwn(&procedure.SaveRecord{ClusterRecord: record, Pace: pace, NotBefore: pace.Join(r.env.Now(), r.settings.Core.ElectionTimeout)})
	case last == nil || last.isOver || last.procedure.(*procedure.SaveRecord).Withdraw():
		r.recording = r.beginOwn(&procedure.SaveRecord{ClusterRecord: record})
	}
}

// requestRepair begins a [procedure.RequestRepair], unless one is under way.
func (r *Replica) requestRepair() {
	if r.repairRequest == nil || r.repairRequest.isOver {
		r.repairRequest = r.beginOwn(new(procedure.RequestRepair))
	}
}

// Scrub reads the log, if it is in a data directory, and the snapshots. Any goroutine may call
// it while the replica has a disk.
func (r *Replica) Scrub(pace vfs.Pace) error {
	if err := r.files.Scrub(pace); err != nil {
		return store.DiskError(err)
	}
	return r.ScrubSnapshots(pace)
}

// ScrubSnapshots is Scrub without the log, which a host reads once for all its replicas.
func (r *Replica) ScrubSnapshots(pace vfs.Pace) error { return r.snapshots.Scrub(pace) }

// ReportFinding reports the result of a scrub of the present disk. Any goroutine may call it.
func (r *Replica) ReportFinding(err error) {
	switch {
	case store.IsDamage(err):
		r.Post(rescue.ScrubDone{Damage: err})
	case err == nil || store.IsOfOlderSnapshot(err):
		r.Post(rescue.ScrubDone{})
	}
}

// checkOwnCopy returns an error unless the files that the node needs are good.
func (r *Replica) checkOwnCopy(ctx context.Context, maxAge time.Duration) error {
	if err := r.env.CheckFiles(ctx, maxAge); !store.IsOfOlderSnapshot(err) {
		return err
	}
	return nil
}

// readResult returns the event for a read for a follower.
func readResult(read core.Event, err error) core.Event {
	if store.IsDamage(err) {
		return rescue.ReadDamaged{Read: read}
	}
	return read
}

// checkFiles has a scrub find the damage that a read has met, unless one has ended within maxAge.
func (r *Replica) checkFiles(maxAge time.Duration) {
	r.beginOwn(&procedure.OneAction{Begin: func(*procedure.StepContext) procedure.Action { return procedure.CheckFiles{MaxAge: maxAge} }})
}

// beginReplacement begins the way from a damaged disk to a new one.
func (r *Replica) beginReplacement(damage error) {
	r.replacement = r.Begin(context.Background(), &procedure.ReplaceDisk{Damage: damage}, func(_ proto.Result, err error) {
		r.replacement = nil
		switch {
		case r.state == stateStopped:
		case err != nil:
			r.Stop(err)
		default:
			r.Serve()
		}
	})
}

// noteLeaderContact keeps a leader's request for the replacement. Those from a copy of the cluster must not hide the others.
func (r *Replica) noteLeaderContact(c procedure.LeaderContact) {
	others := slices.DeleteFunc(r.leaderContacts, func(was procedure.LeaderContact) bool {
		return was.Fingerprint == c.Fingerprint && was.Founding == c.Founding
	})
	r.leaderContacts = append(others[max(0, len(others)-membership.MaxQueuedChanges):], c)
}

func (r *Replica) directoryJobKind() JobKind {
	if r.state == stateServing {
		return jobDirectory
	}
	return JobBetweenDisks
}

var errStateInterrupted = errors.New("the state machine was interrupted")

// directoryWork returns the work of an action on the data directory.
func (r *Replica) directoryWork(ctx context.Context, a procedure.Action) func() error {
	d := r.env.DataDir()
	fs, dir := d.FS, d.Path
	return func() error {
		switch a := a.(type) {
		case procedure.CheckMovable:
			return quarantine.Check(fs, dir)
		case procedure.CloseDisk:
			if !r.env.CloseDisk() {
				return errStateInterrupted
			}
			return nil
		case procedure.ExamineDisk:
			return r.examineDisk(ctx, d, a.Found)
		case procedure.QuarantineFiles:
			return r.quarantineFiles(d, a)
		case procedure.OpenDisk:
			return r.env.OpenDisk(ctx)
		case procedure.DiscardTicket:
			return quarantine.Finish(fs, dir)
		default:
			return saveClusterRecord(a.(procedure.WriteRecord).ClusterRecord, fs, dir)
		}
	}
}

func saveClusterRecord(k proto.ClusterRecord, fs vfs.FS, dir string) error {
	data, err := k.Marshal()
	if err != nil {
		return err
	}
	return quarantine.Record(fs, dir, data)
}

// loadClusterRecord returns the cluster record, or the zero value if it is unreadable. If that says that the state differs,
// and the replica knows nothing else, the next disk inherits it.
func (r *Replica) loadClusterRecord() (kept proto.ClusterRecord) {
	d := r.env.DataDir()
	if data, err := quarantine.Recorded(d.FS, d.Path); err != nil || kept.Unmarshal(data) != nil {
		return proto.ClusterRecord{}
	}
	if r.divergence == nil && kept.Divergence.At > 0 {
		r.divergence = &kept.Divergence
	}
	return kept
}

// ResumeRepair completes a move of files that was interrupted. It returns the ticket if the node is
// returning with a new disk, and otherwise nil.
func ResumeRepair(d Directory, id proto.NodeID) (t *proto.Ticket, err error) {
	data, err := quarantine.Resume(d.FS, d.Path, d.DiscardLog)
	if data != nil {
		t, err = proto.DecodeTicket(data, id)
	}
	return t, store.DiskError(err)
}

// Open opens the data directory of a node without a host. It also returns what [ResumeRepair] does.
func (d Directory) Open(id proto.NodeID, options wal.Options) (storage *store.DiskStorage, returning *proto.Ticket, err error) {
	if returning, err = ResumeRepair(d, id); err == nil {
		options.MustExist = options.MustExist && returning == nil
		storage, err = store.OpenDiskStorage(d.FS, d.Path, options)
	}
	return storage, returning, err
}

// HasTicket reports whether a repair has begun to move files, and has not ended. It leaves errors to [ResumeRepair].
func (d Directory) HasTicket() bool {
	ticket, isMoving, _ := quarantine.Ticket(d.FS, d.Path)
	return ticket != nil || isMoving
}

// examineDisk finds out what can be known about a damaged disk, and leaves its directory locked.
func (r *Replica) examineDisk(ctx context.Context, d Directory, found *procedure.DamagedDisk) error {
	fs, dir := d.FS, d.Path
	earlier, unreadable := ResumeRepair(d, r.ID())
	if unreadable != nil && !store.IsDamage(unreadable) {
		return store.WithDiskFull(unreadable)
	}
	if err := fs.MkdirAll(dir); err != nil { // the damage may be that it was deleted
		return err
	}
	lock, err := fs.Lock(dir)
	if err != nil {
		return store.DiskError(err)
	}
	r.directoryLock = lock
	var was proto.HardState
	if proto.UnmarshalHardState(&was, d.salvageState()) == nil && was.ID != r.ID() {
		return fmt.Errorf("this is the storage of node %s", was.ID)
	}
	*found = procedure.DamagedDisk{Incarnation: cmp.Or(r.lastIncarnation, was.Incarnation), Applied: r.survived, Ticket: earlier}
	if earlier != nil || unreadable != nil {
		found.Incarnation = 0 // the leader may still address the previous incarnation
	}
	if found.Applied == 0 && r.machine.isDurable() {
		if err := r.undoTrial(ctx, fs, dir+store.SnapshotsDir); err != nil {
			return err
		}
		if found.Applied, _, err = r.machine.keptState(fs, dir+store.SnapshotsDir); err != nil {
			return err
		}
	}
	kept := r.loadClusterRecord()
	var known proto.Learned
	if known.Unmarshal(was.Learned) == nil && known.FormerCluster.Fingerprint == kept.Cluster.Fingerprint {
		kept.Cluster = proto.ClusterID{} // it has left that cluster as a copy, and has not served since
	}
	found.Cluster = cmp.Or(earlier.Cluster(), r.lastCluster, kept.Cluster, proto.ClusterOf(was))
	return r.env.Listen()
}

// salvageState returns the last readable hard state of a damaged log, or nil.
func (d Directory) salvageState() []byte {
	if d.LastState != nil {
		return d.LastState()
	}
	return wal.Salvage(d.FS, d.Path)
}

func (r *Replica) quarantineFiles(d Directory, a procedure.QuarantineFiles) error {
	kept := proto.ClusterRecord{Cluster: a.Ticket.Cluster(), Divergence: *cmp.Or(r.divergence, new(proto.Divergence)),
		LastUse: r.settings.Core.NameAndAddress()}
	err := saveClusterRecord(kept, d.FS, d.Path) // until the first write to the new disk, nothing else says all this
	if err == nil {
		err = quarantine.Move(d.FS, d.Path, a.Ticket.Marshal(), a.Reason, d.DiscardLog)
	}
	r.UnlockDirectory()
	if err == nil {
		r.repairedAt.Store(int64(r.env.Now()))
		r.repairs.Add(1)
	}
	return store.WithDiskFull(err)
}

// UnlockDirectory releases the lock of examineDisk, if it is held. No job between two disks may be under way.
func (r *Replica) UnlockDirectory() {
	if r.directoryLock != nil {
		_ = r.directoryLock.Close() // the next start reports it if the directory stays locked
		r.directoryLock = nil
	}
}

// repairState is what a replica knows about repairs.
type repairState struct {
	replacement          *Task                     // nil unless it is between two disks
	leaderContacts       []procedure.LeaderContact // see [procedure.StepContext]
	stopApplier          func()                    // of the last disk
	savesState           bool                      // when that disk is released, see [Replica.mustSaveState]
	savesReplies         bool                      // likewise, see [Replica.saveReplies]
	directoryLock        io.Closer                 // owned by the jobs between two disks
	lastIncarnation      uint64                    // the incarnation by which leaders address this node; 0: not known
	lastCluster          proto.ClusterID
	hasBegunEmpty        bool // the present disk had no cluster when this process began to serve it
	hasPublishedMetadata bool // see [procedure.ForStartup]
}
