package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/aside"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// Finding damage, and repairing it through the cluster. docs/repair.md has the steps, and why they
// are safe. A damaged disk becomes a lost disk, which join.go replaces.

// repairState is how far a node is with a repair. It belongs to the goroutine of Run.
type repairState struct {
	ticket  *ticket  // nil unless the node is returning with a new disk
	standIn *standIn // nil while the event loop turns the replica
}

// watchFiles ends the event loop once a pass has found damage and the leader can do without this
// node. Until then the node works on, since most of what it has is good.
func (l *loop) watchFiles(next <-chan struct{}) {
	n, timeout := l.node, l.node.config.ElectionTimeout
	if files := n.replica.snapshots.files.List(); len(files) > 0 && files[0].Err != nil { // the start passed over it
		_, _ = n.scrubber.Fresh(l.ctx, timeout)
	}
	for attempt := 0; ; {
		select {
		case <-next:
		case <-l.ctx.Done():
			return
		}
		pass, later := n.scrubber.Last()
		if !isDamage(pass.Err) {
			next, attempt = later, 0
			n.joining.note("")
			continue
		}
		err := n.offerToLeave(l.ctx, attempt)
		if pass, _ = n.scrubber.Last(); !isDamage(pass.Err) {
			continue // compaction has removed the file meanwhile
		}
		if err == nil {
			n.replica.inbox.post(failed{pass.Err})
			return
		}
		n.joining.note("its repair has to wait: " + wordsOf(err))
		pause := timeout // the leader's check of its files is good for ten of these
		if !errors.Is(err, ErrOverloaded) {
			attempt++
			pause <<= min(attempt/2, 7)
		}
		if !n.pause(l.ctx, pause) {
			return
		}
	}
}

// offerToLeave asks whether the leader would agree to a repair. A leader first hands over, at each
// attempt to another voter, because that one may be damaged too.
func (n *Node) offerToLeave(ctx context.Context, attempt int) error {
	if err := aside.Check(vfs.OS(), n.config.DataDir); err != nil {
		return err
	}
	if s := n.Status(); s.Role == Leader {
		others := slices.DeleteFunc(s.Members, func(m Member) bool { return m.ID == s.ID || m.Role != Voter })
		if len(others) < 2 {
			return errors.New("the other voters are no majority")
		}
		if err := n.transferLeadership(ctx, others[attempt%len(others)].ID); err != nil {
			return err
		}
	}
	_, err := n.askForTicket(ctx, *n.replica.identity.Load())
	return err
}

// resignsOver reports whether this node has given up leading because the result of a job is a read for
// a follower that met damage. It then works on until it is repaired. If it fell silent at once, the
// others might be no majority, because that follower may be returning from a repair itself.
func (l *loop) resignsOver(result any) bool {
	var err error
	switch read := result.(type) {
	case entriesRead:
		err = read.err
	case chunkRead:
		err = read.err
	}
	n, timeout := l.node, l.node.config.ElectionTimeout
	if !n.config.Repair || !isDamage(err) {
		return false
	}
	for attempt := 0; attempt < 10 && n.pause(l.ctx, timeout); attempt++ {
		if err := n.transferLeadership(l.ctx, ""); err == nil || errors.Is(err, ErrNotLeader) {
			_, _ = n.scrubber.Fresh(l.ctx, timeout/2) // for watchFiles
			return true
		}
	}
	return false
}

// askForTicket asks the leader that header names.
func (n *Node) askForTicket(ctx context.Context, header Header) (*ticket, error) {
	if header.To == "" {
		return nil, errors.New("no leader is known")
	}
	ctx, cancel := context.WithTimeout(ctx, 10*n.config.ElectionTimeout)
	defer cancel()
	result, err := n.ask(ctx, header, ForwardRepair)
	if err != nil {
		return nil, err
	}
	return ticketIn(result.Response, n.config.ID)
}

// grantTicket decides on the leader whether a member may give its disk up. The application must take it
// back, a majority without it must have the log, and the leader's own copy must be good. The error
// matches ErrOverloaded while that copy is being read.
func (n *Node) grantTicket(ctx context.Context, id NodeID) (Result, error) {
	current, err := n.lookUp(ctx, id)
	if err != nil {
		return Result{}, err
	}
	if current.Role != Voter && current.Role != Learner {
		return Result{}, fmt.Errorf("%w: %q", ErrUnknownMember, id)
	}
	if err := n.admit(ctx, JoinRequest{Member: current.Member, Current: &current.Member, NewDisk: true}); err != nil {
		return Result{}, err
	}
	if err := n.awaitMember(ctx, id, dispensable); err != nil { // before all files are read for nothing
		return Result{}, err
	}
	reading, cancel := context.WithTimeout(ctx, 4*n.config.ElectionTimeout)
	defer cancel()
	switch pass, err := n.scrubber.Fresh(reading, 10*n.config.ElectionTimeout); {
	case err != nil:
		return Result{}, fmt.Errorf("%w: %s is still checking its own files", ErrOverloaded, n.config.ID)
	case pass.Err != nil && !errors.As(pass.Err, new(*vfs.CorruptError)): // that is of an older snapshot
		return Result{}, fmt.Errorf("%w: the leader's own copy is not known to be good: %s", ErrNotAccepted, wordsOf(pass.Err))
	}
	return Result{Response: current.ticket.marshal()}, n.awaitMember(ctx, id, dispensable)
}

// standIn is the goroutine that turns the replica between two disks, while that of Run moves and
// reads files.
type standIn struct {
	ctx       context.Context // ends when the node is to stop
	dismissed chan struct{}
}

func (n *Node) callStandIn(ctx context.Context) *standIn {
	ctx, stop := context.WithCancel(ctx)
	s := &standIn{ctx: ctx, dismissed: make(chan struct{})}
	n.repair.standIn = s
	go func() {
		defer stop()
		for {
			if n.toStop.Load() {
				stop()
			}
			_, _ = n.replica.turn() // without a disk it has no alarm and cannot fail
			select {
			case <-n.loop.woken:
			case <-s.dismissed:
				return
			}
		}
	}()
	return s
}

// dismissStandIn takes the replica back, if a stand-in has it.
func (n *Node) dismissStandIn() {
	if s := n.repair.standIn; s != nil {
		s.dismissed <- struct{}{}
		n.repair.standIn = nil
	}
}

// setAside moves the damaged files away once a leader has agreed. Without that they stay as they are.
func (n *Node) setAside(damage error) error {
	fs, dir := vfs.OS(), n.config.DataDir
	unreadable := n.resumeRepair()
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
	defer lock.Close() // the next step reports it if the directory stays locked
	var was HardState
	if was.unmarshal(wal.Salvage(fs, dir)) == nil && was.ID != n.config.ID {
		return fmt.Errorf("this is the storage of node %s", was.ID)
	}
	if err := n.listen(Local{}); err != nil {
		return err
	}
	disk := cmp.Or(n.replica.lastDisk, was.Incarnation)
	if n.repair.ticket != nil || unreadable != nil {
		disk = 0 // the leader may still call the disk before
	}
	granted, err := n.awaitTicket(disk)
	if err != nil {
		return err
	}
	granted = cmp.Or(n.repair.ticket, granted) // during its return a voter is a learner
	if err := aside.Move(fs, dir, granted.marshal(), wordsOf(damage)); err != nil {
		return err
	}
	now := time.Now()
	n.repairedAt.Store(&now)
	n.repairs.Add(1)
	n.log.Warn("set damaged data aside", zap.String("directory", dir+"/"+aside.Name), zap.String("because", "the leader has a good copy, and takes this node back"))
	return nil
}

// awaitTicket asks the leaders that call a disk, or any if disk is 0. It gives up after 20 election
// timeouts, without counting the time in which a leader checks its files.
func (n *Node) awaitTicket(disk uint64) (*ticket, error) {
	s := n.repair.standIn
	err := errors.New("no leader has called, so this may be the last copy of something")
	for since := time.Now(); time.Since(since) < 20*n.config.ElectionTimeout && n.pause(s.ctx, n.config.HeartbeatInterval); {
		beat := n.replica.heard.Swap(nil)
		switch {
		case beat == nil:
		case disk > 0 && beat.Disk != disk && beat.Disk != anyFounder && beat.Disk > 0:
			err = fmt.Errorf("the cluster of %s knows this node with another disk", beat.From)
		default:
			n.transport.UpdatePeers(map[NodeID]string{beat.From: beat.LeaderAddress})
			header := Header{Fingerprint: beat.Fingerprint, From: beat.To, To: beat.From, Disk: beat.Incarnation, Founding: beat.Founding}
			var granted *ticket
			if granted, err = n.askForTicket(s.ctx, header); err == nil {
				return granted, nil
			}
			if errors.Is(err, ErrOverloaded) {
				since = time.Now()
			}
			n.pause(s.ctx, n.config.ElectionTimeout)
		}
	}
	return nil, err
}

// resumeRepair finds out whether the node is returning with a new disk.
func (n *Node) resumeRepair() error {
	n.repair.ticket = nil
	data, err := aside.Resume(vfs.OS(), n.config.DataDir)
	if data != nil {
		n.repair.ticket, err = ticketIn(data, n.config.ID)
	}
	return diskError(err)
}

// comeBack has the new disk taken in, as the member that the node was. It returns false if the event
// loop ends first.
func (n *Node) comeBack(ctx context.Context, t *ticket) bool {
	own, _ := t.member(n.config.ID)
	own.Address = n.config.Address
	others := sortedKeys(t.peersOf(own.ID, n.config.Peers))
	if !n.join(ctx, own, &founders{self: Header{Founding: t.founding}, others: others}) {
		return false
	}
	for added := n.Status().ConfigurationIndex; n.Status().DurableIndex < added; {
		if !n.pause(ctx, n.config.HeartbeatInterval) {
			return false
		}
	}
	if err := aside.Finish(vfs.OS(), n.config.DataDir); err != nil {
		n.log.Warn("could not remove the ticket of a repair", zap.Error(err))
	}
	n.log.Info("storage repaired", zap.String("because", "the node is a member with its new disk"))
	return true
}
