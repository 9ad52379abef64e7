package raft

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/backup"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
	"github.com/raft/raft/internal/wire"
)

// Recovery from the permanent loss of a majority: a survivor, which must not be running, becomes
// the only member of its own cluster.

// termsPerRecovery separates the terms before a recovery from those after it: the log continues
// with the next multiple. The lost members may have reached terms that the survivor does not know,
// but not through that many elections. So no two entries ever have the same index and term, and
// what clients know about lost entries matches no entry of the recovered cluster.
const termsPerRecovery = 1 << 32

// maxRecoveries follows from the bits that the names of sessions have for recoveries. Terms stay
// far below maxTerm.
const maxRecoveries = 1<<(64-recoveryShift) - 1

// Survivor describes the data directory of a node that is not running.
type Survivor struct {
	ID          NodeID   `json:"id"`
	Fingerprint [16]byte `json:"-"`    // of its cluster
	Term        Term     `json:"term"` // the latest that it has seen

	// LastIndex is the end of the log. Later entries of the other members are lost with them. Of
	// two survivors, the one with the later LastTerm has more, and with equal terms the one with
	// the higher LastIndex.
	LastIndex Index `json:"last_index"`
	LastTerm  Term  `json:"last_term"`

	// CommitIndex is the last entry known to be committed. Later ones may also be committed and
	// acknowledged, which a survivor cannot tell.
	CommitIndex Index `json:"commit_index"`

	FirstIndex         Index    `json:"first_index"`         // where the log starts
	SnapshotIndex      Index    `json:"snapshot_index"`      // the last entry that the newest snapshot covers; 0 if there is none
	ConfigurationIndex Index    `json:"configuration_index"` // the last configuration in the log
	Members            []Member `json:"members"`             // the members in that configuration

	renounced bool // the log names another disk for this node
}

// String returns what an operator needs to know before a recovery.
func (s Survivor) String() string {
	snapshot := fmt.Sprintf("its newest snapshot covers entry %d", s.SnapshotIndex)
	if s.SnapshotIndex+1 < s.FirstIndex {
		snapshot = fmt.Sprintf("there is no snapshot of the entries before %d: only a state machine that keeps its own state has them", s.FirstIndex)
	}
	return fmt.Sprintf("node %s of cluster %x: its log ends at entry %d of term %d, and is known to be committed up to entry %d; %s; the members are %s",
		s.ID, s.Fingerprint, s.LastIndex, s.LastTerm, s.CommitIndex, snapshot, configuration{members: s.Members})
}

// InspectSurvivor reads and checks the data directory of a node that is not running. It changes
// nothing, so the directory may be on a read-only medium. Compare all survivors before you recover
// one. Errors are those of [RecoverCluster].
func InspectSurvivor(dataDir string) (Survivor, error) {
	return inspectDataDir(dataDir)
}

// VerifyDataDir is [InspectSurvivor], and also checks what a node can start without: it reads every entry
// and every snapshot. For damage the error is a [*CorruptError].
func VerifyDataDir(dataDir string) (Survivor, error) {
	return inspectDataDir(dataDir, visitLog(0, func(LogEntry) bool { return true }), verifySnapshots)
}

// InspectLog calls visit for each entry from the index first on that a data directory still has, until
// visit returns false. The last entries may be uncommitted. In all else it is like [InspectSurvivor].
func InspectLog(dataDir string, first Index, visit func(LogEntry) bool) error {
	_, err := inspectDataDir(dataDir, visitLog(first, visit))
	return err
}

// Summary returns the content of an entry as a line for people: the members of a configuration, the session,
// or the first 48 bytes of a command, quoted. Its words may change between releases.
func (e LogEntry) Summary() string {
	switch e.Kind {
	case EntryConfiguration, EntryWideConfiguration:
		if c, err := decodeConfiguration(e.Index, e.Data); err == nil {
			return c.String()
		}
	case EntryOpenSession:
		return fmt.Sprint("session ", EntryID{e.Index, e.Term}.session())
	case EntrySessionCommand:
		if c := new(sessionCommand); c.unmarshal(e.Data) == nil {
			return fmt.Sprintf("session %d, sequence %d: %s", c.Session, c.Sequence, quoteStart(c.command))
		}
	case EntryCloseSession:
		if c := new(sessionClosing); c.unmarshal(e.Data) == nil {
			return fmt.Sprint("session ", c.session)
		}
	}
	return quoteStart(e.Data)
}

func quoteStart(data []byte) string {
	const shown = 48
	if len(data) > shown {
		return fmt.Sprintf("%q...", data[:shown])
	}
	return fmt.Sprintf("%q", data)
}

// inspection reads more of a storage than a start does.
type inspection func(*diskStorage) error

func inspectDataDir(dataDir string, more ...inspection) (survivor Survivor, err error) {
	dir, err := vfs.Resolve(dataDir)
	if err == nil {
		survivor, err = inspectSurvivor(vfs.OSForReading(), dir, more...)
	}
	if err != nil {
		return Survivor{}, fmt.Errorf("raft: cannot inspect %s: %w", dataDir, err)
	}
	return survivor, nil
}

func visitLog(first Index, visit func(LogEntry) bool) inspection {
	return func(storage *diskStorage) error {
		state, err := storage.Load()
		if err != nil {
			return err
		}
		for next := max(first, state.Compacted.Index+1); next <= state.Last; {
			entries, err := storage.Entries(next, state.Last, 1<<20)
			if err != nil {
				return err
			}
			for entry := range entries.All() {
				if !visit(entry) {
					return nil
				}
			}
			next += Index(entries.Len())
		}
		return nil
	}
}

func verifySnapshots(storage *diskStorage) (damage error) {
	files := storage.snapshots.files
	for _, info := range files.List() {
		err := info.Err
		if err == nil {
			err = files.Verify(context.Background(), info.ID)
		}
		damage = errors.Join(damage, diskError(err))
	}
	return damage
}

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
// two survivors that were both recovered.
//
// member identifies the survivor, as a check that the directory is the right one. If its Address,
// Metadata or Priority is zero, the value in the log is kept. No other members can be given: the
// cluster must not wait for a lost member, and a new one is brought up to date before it counts.
//
// The change takes effect in one write, after all others. After a crash or a disk error the
// directory is either as before or recovered. The log gets a configuration as its last entry, in a
// term after all that it has seen. Snapshots are copied, so the disk needs room for the newest one
// again. Keep a copy of the old directory, and never run it.
//
// The log of a [DurableStateMachine] may start after entries that are in no snapshot. For any other
// state machine this means that the snapshots are lost, which [Survivor.String] reports. Bring them
// back before the recovery, because afterwards they belong to another cluster.
//
// The error matches [ErrDataDirInUse] if a node is running on the directory, [ErrNoData] if none
// ever did. It is a [*CorruptError] if the directory is damaged. It matches [ErrInvalidChange] if
// member is not the node of this directory, has a role other than [Voter] or zero, has a field that
// no member may have, does not belong to the cluster, or is its only voter and needs no recovery.
// After any of these errors no file was changed.
func RecoverCluster(dataDir string, member Member) (Survivor, error) {
	dir, err := vfs.Resolve(dataDir)
	if err != nil {
		return Survivor{}, fmt.Errorf("raft: cannot recover a cluster from %s: %w", dataDir, err)
	}
	survivor, err := recoverCluster(vfs.OS(), dir, member, drawNumber)
	if err != nil {
		return Survivor{}, fmt.Errorf("raft: cannot recover a cluster from %s: %w", dataDir, err)
	}
	return survivor, nil
}

func inspectSurvivor(fs vfs.FS, dir string, more ...inspection) (survivor Survivor, err error) {
	storage, err := openDiskStorage(fs, dir, wal.Options{ReadOnly: true})
	if err != nil {
		return Survivor{}, err
	}
	defer func() { err = errors.Join(err, storage.abandon()) }()
	c, err := survivingCore(storage)
	if err != nil {
		return Survivor{}, err
	}
	for _, inspect := range more {
		if err := inspect(storage); err != nil {
			return Survivor{}, err
		}
	}
	return c.survivor(), nil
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
	storage, err := openDiskStorage(fs, dir, wal.Options{SegmentBytes: 64 << 10, Inline: true, MustExist: true, Random: draw})
	if err != nil {
		return Survivor{}, err
	}
	if survivor, err = recoverStorage(storage, member, draw); err != nil {
		return Survivor{}, errors.Join(err, storage.abandon())
	}
	return survivor, storage.Close()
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
	if err := c.recoverAs(next); err != nil {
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

// survivingCore returns the core with which the node of a storage would start.
func survivingCore(storage *diskStorage) (*core, error) {
	state, err := storage.Load()
	if err != nil {
		return nil, err
	}
	if state.HardState.Incarnation == 0 {
		return nil, fmt.Errorf("%w: no node has ever run on it", ErrNoData)
	}
	hard := state.HardState
	c, err := newCore(coreSettings{id: hard.ID, fingerprint: hard.Fingerprint, incarnation: hard.Incarnation, electionTimeout: 1}, state, 0, 0)
	if err != nil {
		return nil, err
	}
	if err := storage.snapshots.open(hard.Fingerprint); err != nil {
		return nil, err
	}
	newest, _, err := storage.snapshots.newest(context.Background(), c.log.compacted.Index)
	if err == nil && newest != nil { // a DurableStateMachine needs none
		err = c.install(0, *newest)
	}
	return c, err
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

func (c *core) survivor() Survivor {
	return Survivor{
		ID: c.settings.id, Fingerprint: c.settings.fingerprint, Term: c.currentTerm,
		FirstIndex: c.log.firstKept(), LastIndex: c.log.last(), LastTerm: c.log.lastTerm(), CommitIndex: c.commitIndex, SnapshotIndex: c.snapshot.Index,
		ConfigurationIndex: c.configuration.index, Members: c.configuration.members,
		renounced: !c.counts(c.configuration),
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
	case known.Role == Voter && others == 0 && !s.renounced:
		return configuration{}, fmt.Errorf("%w: %s is the only voter already, and needs no recovery", ErrInvalidChange, s.ID)
	case s.Term/termsPerRecovery >= maxRecoveries:
		return configuration{}, fmt.Errorf("%w: %s is in term %d: no cluster can be recovered after term %d", ErrInvalidChange, s.ID, s.Term, Term(maxRecoveries*termsPerRecovery-1))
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

// recoverAs appends a configuration to the log and commits everything up to it. The entry has a new
// term, in which no other node can lead, because this node votes for itself. The recorded disks of
// other members are dropped, since none of them may return under its old identity.
func (c *core) recoverAs(alone configuration) error {
	alone.origins = map[NodeID]origin{c.settings.id: {disk: c.settings.incarnation}}
	alone.founding = c.configuration.founding // new members learn it from the log, and the fingerprint keeps others away
	next, err := decodeConfiguration(c.log.last()+1, alone.encode())
	if err != nil {
		return err
	}
	c.currentTerm = (c.currentTerm/termsPerRecovery + 1) * termsPerRecovery
	c.votedFor, c.votedDisk = c.settings.id, c.settings.incarnation
	c.log.appendRun(run{term: c.currentTerm, first: next.index, count: 1, body: appendEntry(nil, next.kind(), next.data)})
	c.adopt(next)
	c.commitIndex = next.index
	return nil
}

// Backups: the state of a node as a stream, and a new cluster from it.

// Backup writes a consistent copy of the state to w: everything that this node has applied when Backup is called,
// perhaps more, with the sessions of clients. It returns the last index that the copy has. It works on any member, also
// without a leader, and reads only from this one. [RestoreBackup] makes a new cluster of it.
// On a node that has applied nothing yet, it waits.
//
// A slow w holds up neither snapshots nor the node. What it has not taken yet is kept in memory, up to 16 MiB, and
// from then on in a file beside the snapshots, which needs at most as much space as the state. Status shows the progress.
//
// After an error what w has received is no backup, which RestoreBackup notices. If the node stops, the error
// matches [ErrStopped]. If the node restores the snapshot of a leader meanwhile, call Backup again.
func (n *Node) Backup(ctx context.Context, w io.Writer) (Index, error) {
	if ctx.Err() != nil {
		return 0, contextError(ctx)
	}
	state := backup.NewSpool(maxSpoolBytes, func() (backup.File, error) { return n.storage.Snapshots().files.Scratch() })
	job := &backupJob{begun: make(chan SnapshotMetadata, 1), state: state, done: func(_ Index, err error) { state.End(cmp.Or(err, io.EOF)) }}
	if !n.inbox.post(backupWanted{job}) {
		return 0, n.inbox.closedBecause()
	}
	stop := context.AfterFunc(ctx, func() { state.End(contextError(ctx)) })
	defer stop()
	index, err := n.copyBackup(ctx, w, job)
	if err = errors.Join(err, state.Close()); err != nil {
		return 0, fmt.Errorf("raft: node %s cannot write a backup: %w", n.config.ID, err)
	}
	return index, nil
}

// maxSpoolBytes bounds the memory of a backup.
const maxSpoolBytes = 16 << 20

// backupJob is a backup that wants the state.
type backupJob struct {
	begun chan SnapshotMetadata // receives what belongs to the state, before that
	state *backup.Spool
	done  // is called once the state is written, or cannot be
}

// copyBackup writes a backup as its state arrives.
func (n *Node) copyBackup(ctx context.Context, w io.Writer, job *backupJob) (Index, error) {
	piece := make([]byte, 256<<10)
	size, err := job.state.Read(piece) // waits for the state
	if err != nil && err != io.EOF {
		return 0, err
	}
	m := <-job.begun
	b, failed := backup.NewWriter(w, backupMetadata{m.EntryID, m.Sessions}.marshal())
	if failed != nil {
		return 0, failed
	}
	progress := &backupProgress{SnapshotTransfer: SnapshotTransfer{Index: m.Index}, began: time.Now()}
	n.backup.Store(progress)
	defer n.backup.CompareAndSwap(progress, nil)
	for ; err == nil; size, err = job.state.Read(piece) {
		if _, failed := b.Write(piece[:size]); failed != nil {
			return 0, failed
		}
		progress.done.Add(uint64(size))
		if stopped := n.inbox.closedBecause(); stopped != nil {
			return 0, stopped
		}
		if ctx.Err() != nil {
			return 0, contextError(ctx)
		}
	}
	if err != io.EOF {
		return 0, err
	}
	return m.Index, b.Close()
}

// backupProgress is how far a backup is.
type backupProgress struct {
	SnapshotTransfer
	began time.Time
	done  atomic.Uint64
}

// status returns it for Status; nil: no backup is being written.
func (p *backupProgress) status() *SnapshotTransfer {
	if p == nil {
		return nil
	}
	s := p.SnapshotTransfer
	s.Done = p.done.Load()
	s.BytesPerSecond = int64(float64(s.Done) / max(time.Since(p.began), time.Millisecond).Seconds())
	return &s
}

// backupMetadata is what a backup has beside the state.
type backupMetadata struct {
	EntryID
	sessions []byte
}

// marshal encodes it as [index, term, sessions].
func (m backupMetadata) marshal() []byte {
	b := wire.AppendUint(wire.AppendUint(wire.AppendArrayLen(nil, 3), uint64(m.Index)), uint64(m.Term))
	return wire.AppendBytes(b, m.sessions)
}

// unmarshal reads what marshal wrote, and ignores further fields.
func (m *backupMetadata) unmarshal(data []byte) error {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	m.Index, m.Term, m.sessions = Index(r.Uint()), Term(r.Uint()), r.Bytes()
	if r.Skip(fields - 3); r.Err() == nil && (m.Index == 0 || m.Term == 0 || m.Term > maxTerm) {
		r.Fail("not the place of an entry")
	}
	return r.Err()
}

// RestoreBackup makes dataDir the directory of a new cluster from what [Node.Backup] has written. member is its only
// member, and begins with the state of the backup. It has nothing of the old members: its ID may be any, and the cluster has
// a new fingerprint. Start the node with this directory, the same ID, and Peers that name just itself. It leads at once.
// Then add others, from empty directories and with Config.Join. Sessions of clients continue.
//
// dataDir must be missing or empty, and no mount point. The backup is read into a new directory beside it, which gets its name at the end.
// After an error dataDir is as before. The error matches [ErrCorrupt] if the backup is damaged or cut off,
// [ErrUnsupported] if a later version of this library wrote it, and [fs.ErrExist] if dataDir has files.
func RestoreBackup(r io.Reader, dataDir string, member Member) error {
	return backupError("restore a backup to "+dataDir, restoreBackup(r, dataDir, member))
}

// InspectBackup reads and checks a whole backup. It returns the last entry that the backup covers, and the
// size of its state. Errors are those of [RestoreBackup].
func InspectBackup(r io.Reader) (last EntryID, stateBytes int64, err error) {
	source, m, err := openBackup(r)
	if err == nil {
		stateBytes, err = io.Copy(io.Discard, source)
	}
	if err != nil {
		return EntryID{}, 0, backupError("read a backup", err)
	}
	return m.EntryID, stateBytes, nil
}

func openBackup(r io.Reader) (source *backup.Reader, m backupMetadata, err error) {
	if source, err = backup.NewReader(r); err != nil {
		return nil, m, err
	}
	if err := m.unmarshal(source.Metadata); err != nil {
		return nil, m, fmt.Errorf("%w: its metadata cannot be read: %w", backup.ErrDamaged, err)
	}
	return source, m, nil
}

// backupError converts an error of internal/backup to the error that users know.
func backupError(action string, err error) error {
	switch {
	case errors.Is(err, backup.ErrDamaged):
		return fmt.Errorf("%w: cannot %s: %w", ErrCorrupt, action, err)
	case errors.Is(err, backup.ErrNewer):
		return fmt.Errorf("%w: cannot %s: %w", ErrUnsupported, action, err)
	case err != nil:
		return fmt.Errorf("raft: cannot %s: %w", action, err)
	default:
		return nil
	}
}

func restoreBackup(r io.Reader, dataDir string, member Member) error {
	dir, err := vfs.Resolve(dataDir)
	if err != nil {
		return err
	}
	before, err := os.Stat(dir)
	if err == nil {
		if there, err := os.ReadDir(dir); err != nil || len(there) > 0 {
			return fmt.Errorf("%w: want an empty directory, or none", iofs.ErrExist)
		}
	}
	source, m, err := openBackup(r)
	if err != nil {
		return err
	}
	unfinished := fmt.Sprintf("%s.unfinished-%016x", dir, drawNumber())
	if before != nil { // the state may be secret
		err = os.Mkdir(unfinished, before.Mode().Perm())
	}
	if err == nil {
		err = writeRestored(source, m, unfinished, member)
	}
	if err == nil && before != nil {
		err = os.Remove(dir) // fails if it has files by now, or is a mount point
	}
	if err == nil {
		err = os.Rename(unfinished, dir)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(unfinished))
	}
	return vfs.OS().SyncDir(filepath.Dir(dir))
}

// writeRestored writes a data directory with the state of a backup.
func writeRestored(source io.Reader, m backupMetadata, dir string, member Member) error {
	member.Role = Voter
	disk := drawNumber()
	alone := configuration{
		members: []Member{member}, incoming: []NodeID{member.ID},
		origins: map[NodeID]origin{member.ID: {disk: disk}}, founding: drawNumber(),
	}
	if err := alone.checkMembers(); err != nil {
		return err
	}
	settled := ConfigurationEntry{m.Index, alone.encode()}
	state := &HardState{
		ID: member.ID, Term: (m.Term/termsPerRecovery + 1) * termsPerRecovery, VotedFor: member.ID, VotedDisk: disk,
		Incarnation: disk, Fingerprint: drawFingerprint(drawNumber), Configurations: []ConfigurationEntry{settled},
	}
	if state.Term/termsPerRecovery > maxRecoveries {
		return fmt.Errorf("%w: a log in term %d cannot begin anew once more", ErrInvalidChange, m.Term)
	}
	storage, err := openDiskStorage(vfs.OS(), dir, wal.Options{SegmentBytes: 64 << 10, Inline: true})
	if err != nil {
		return err
	}
	storage.snapshots.options.WriteBehind = true // no log waits for this disk
	err = storage.snapshots.copyFrom(source, state.Fingerprint, SnapshotMetadata{m.EntryID, settled, m.sessions})
	if err == nil {
		err = storage.Save(SaveBatch{HardState: state, Compacted: m.EntryID, Commit: m.Index})
	}
	return errors.Join(err, storage.Close())
}

// copyFrom writes a snapshot with a state that comes from elsewhere.
func (s *SnapshotStore) copyFrom(state io.Reader, fingerprint [16]byte, m SnapshotMetadata) error {
	if err := s.open(fingerprint); err != nil {
		return err
	}
	w, err := s.create(m)
	if err != nil {
		return diskError(err)
	}
	if _, err := io.Copy(w, state); err != nil {
		return errors.Join(err, w.Abort())
	}
	_, err = w.Commit()
	return diskError(err)
}
