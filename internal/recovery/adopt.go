package recovery

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/quarantine"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// An adoption moves the data of a node, the source, into a host. Both directories are locked, and each step is durable
// before the next begins:
//
//  1. The host records an inactive replica with a random token.
//  2. The data is copied into it, and read back.
//  3. The log of the source gets a notice with the token. From then on no release starts on it.
//  4. The replica becomes active.
//  5. The segments of the source are removed. So neither the loss of the notice nor damage before it brings the source back.
//
// A repetition begins at step 1 unless the replica is active, because the source may have run since. The notice is
// written once, and only the place with its token passes step 3. So at most one copy ever becomes active.
//
// A host that runs before the adoption may be given a replica by the leader. An empty one is replaced. One that has taken the
// place of the source, and has all its entries, stays: it gets the token in place of steps 1 and 2.

// AdoptDataDir is AdoptDir for directories of the operating system.
func AdoptDataDir(hostDir, nodeDir string, group proto.GroupID, draw func() uint64) error {
	to, err := canonicalName(hostDir)
	from, fromErr := existingDir(nodeDir)
	if hostDir == "" || nodeDir == "" {
		err = proto.WithSentinel(errors.New("a path is empty: want two directories"), proto.ErrConfig)
	}
	if err = cmp.Or(err, fromErr); err == nil {
		err = AdoptDir(vfs.OS(), to, from, group, draw)
	}
	if err != nil {
		return fmt.Errorf("raft: cannot adopt %s as group %d of the host in %s: %w", nodeDir, group, hostDir, err)
	}
	return nil
}

// AdoptDir makes the data in nodeDir the replica of a group in hostDir. All random numbers come from draw.
func AdoptDir(fs vfs.FS, hostDir, nodeDir string, group proto.GroupID, draw func() uint64) error {
	if err := checkAdoptionDirs(fs, hostDir, nodeDir); err != nil {
		return err
	}
	lock, err := fs.Lock(nodeDir)
	if err != nil {
		return store.DiskError(err)
	}
	defer lock.Close() // the outcome does not depend on it
	a := &adoption{fs: fs, hostDir: hostDir, nodeDir: nodeDir, group: group, draw: draw}
	var before vfs.FS
	if a.notice, before, err = wal.FindMoved(fs, nodeDir); err != nil {
		return err
	}
	a.source = place{fs: before, dir: nodeDir}.locked()
	if a.notice == nil {
		err = a.begin()
	} else {
		err = a.resume()
	}
	if err != nil {
		return store.WithDiskFull(err)
	}
	return wal.RemoveMoved(fs, nodeDir)
}

var errSourceIsHosted = proto.WithSentinel(errors.New("the data belongs to a host: want the directory of a node. "+
	"ReplaceMember moves a replica between hosts"), proto.ErrInvalidChange)

func checkAdoptionDirs(fs vfs.FS, hostDir, nodeDir string) error {
	if hostDir == nodeDir {
		return proto.WithSentinel(errors.New("both are the same directory: the host needs another one"), proto.ErrInvalidChange)
	}
	if p, err := locate(fs, nodeDir); (err != nil || p.isHosted) && !hasLogFiles(fs, nodeDir) {
		return errSourceIsHosted
	}
	if belongsToGroups(fs, hostDir) {
		return errPathOfGroup
	}
	return nil
}

// adoption is one attempt. The source is locked.
type adoption struct {
	fs               vfs.FS
	hostDir, nodeDir string
	group            proto.GroupID
	draw             func() uint64

	source place           // as it was before its notice
	notice *wal.MovedError // nil unless an earlier attempt has written it
}

// begin adopts a source without a notice. It checks the source before it creates the host's directory.
func (a *adoption) begin() error {
	return a.withSource(func(source *openStorage, survivor Survivor) error {
		return a.withTarget(hostLogOptions(a.draw), func(target *host.Offline) error { return a.move(source, survivor, target) })
	})
}

// resume continues the adoption that has written the notice, if that was for this place.
func (a *adoption) resume() error {
	elsewhere := proto.WithSentinel(fmt.Errorf("%w, and can be adopted only once", a.notice), proto.ErrInvalidChange)
	options := hostLogOptions(a.draw)
	options.MustExist = true
	err := a.withTarget(options, func(target *host.Offline) error {
		switch token, isActive := target.AdoptionToken(); {
		case token != a.notice.Token:
			return elsewhere
		case isActive:
			return nil
		}
		return a.withSource(func(source *openStorage, survivor Survivor) error { return a.move(source, survivor, target) })
	})
	if errors.Is(err, wal.ErrNoLog) {
		return elsewhere
	}
	return err
}

// withSource calls do with the source, if a node could start on it.
func (a *adoption) withSource(do func(*openStorage, Survivor) error) (err error) {
	switch ticket, isMoving, err := quarantine.Ticket(a.fs, a.nodeDir); {
	case err != nil:
		return store.DiskError(err)
	case ticket != nil || isMoving: // a start would continue the repair, and could set the notice aside
		return proto.WithSentinel(errors.New("the node is in the middle of a repair: run it until the repair has ended"), proto.ErrChangeInProgress)
	}
	source, err := a.source.openToRead()
	if errors.Is(err, wal.ErrShared) {
		return errSourceIsHosted
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.Abandon()) }()
	c, err := survivingCore(source)
	if err != nil {
		return err
	}
	survivor, err := survivorOf(c, source)
	if err != nil {
		return err
	}
	return do(source, survivor)
}

// withTarget calls do with the group's place on the host, and closes the host's log if that succeeds.
func (a *adoption) withTarget(options wal.Options, do func(*host.Offline) error) error {
	target, err := host.OpenOffline(a.fs, a.hostDir, a.group, options)
	if errors.Is(err, wal.ErrNotShared) {
		return nodeDirError(a.hostDir)
	} else if err != nil {
		return err
	}
	if err := do(target); err != nil {
		return errors.Join(err, target.Abandon())
	}
	return target.Close()
}

// move takes steps 1 to 4.
func (a *adoption) move(source *openStorage, survivor Survivor, target *host.Offline) error {
	state, err := source.Load()
	if err != nil {
		return err
	}
	token := a.draw() | 1 // never that of the place, which may be in the notice of another source
	if a.notice != nil {
		token = a.notice.Token
	}
	isSuperseded, err := target.Supersede(state, token)
	if err == nil && !isSuperseded {
		err = a.copy(source, state, survivor, target, token)
	}
	if err != nil {
		return err
	}
	if a.notice == nil {
		err = wal.MarkMoved(a.fs, a.nodeDir, wal.MovedError{Token: token, Destination: fmt.Sprintf("group %d of the host in %s", a.group, a.hostDir)})
	} else {
		err = a.fs.SyncDir(a.nodeDir) // the earlier attempt may have ended before that
	}
	if err != nil {
		return err
	}
	return target.Activate()
}

// copy takes steps 1 and 2.
func (a *adoption) copy(source *openStorage, state proto.StorageState, survivor Survivor, target *host.Offline, token uint64) error {
	if err := target.BeginAdoption(state, token); err != nil {
		return err
	}
	if err := copyLog(source, state, target, a.group); err != nil {
		return err
	}
	if err := copyFiles(a.fs, a.nodeDir, target.Dir()); err != nil {
		return err
	}
	return checkCopy(target.Storage(), survivor)
}
