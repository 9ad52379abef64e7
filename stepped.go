package raft

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/stepped"
	"github.com/raft/raft/internal/wal"
)

func init() { stepped.Start = startStepped }

// steppedNode is the event loop for rafttest.Simulate. It gives its host the work that [loop] gives to
// goroutines. It sends entries as over a transport without streams, and serves no forwarded commands.
type steppedNode struct {
	host     stepped.Host
	driver   *driver
	inbox    *inbox
	storage  *diskStorage
	applier  *applier
	receiver snapshotReceiver
	appends  map[NodeID]*AppendEntries // under way, and not given up
}

func startStepped(config Config, machine StateMachine, host stepped.Host) (stepped.Node[Status, Result, MemberChange], error) {
	config = config.withDefaults()
	storage, err := openDiskStorage(host.Disk(), "data", wal.Options{SegmentBytes: int64(config.SegmentBytes), Inline: true, Random: host.Random})
	if err != nil {
		return nil, err
	}
	node := &Node{config: config, machine: funcsOf(machine)}
	d, err := node.startOn(context.Background(), storage, host.Now, func() uint64 { return host.Random() | 1 })
	if err != nil {
		return nil, err
	}
	n := &steppedNode{
		host: host, driver: d, storage: storage, inbox: newInbox(config.MaxPendingBytes, config.MaxBatchBytes),
		receiver: snapshotReceiver{store: storage.Snapshots()}, appends: map[NodeID]*AppendEntries{},
	}
	n.applier = newApplier(context.Background(), node.machine, node.sessions, storage, d.settings.maxApplyBytes, n.post, new(atomic.Bool))
	return n, nil
}

func (n *steppedNode) post(event any) {
	n.inbox.post(event)
	n.host.Wake()
}

func (n *steppedNode) Receive(request any, respond func(any, error)) {
	n.post(arrived{request.(peerRequest), respond})
}

func (n *steppedNode) Propose(command []byte, done func(Result, error)) {
	if err := n.inbox.enqueue(EntryCommand, command, callback(done)); err != nil {
		done(Result{}, err)
	}
	n.host.Wake()
}

func (n *steppedNode) Status() Status      { return n.driver.status(n.host.Now()) }
func (n *steppedNode) TakeSnapshot()       { n.post(snapshotWanted{func(Index, error) {}}) }
func (n *steppedNode) TransferLeadership() { n.post(transferWanted{"", func(Index, error) {}}) }

func (n *steppedNode) ChangeMembers(expected uint64, change MemberChange) {
	n.post(changeWanted{Index(expected), []MemberChange{change}, func(Index, error) {}})
}

func (n *steppedNode) Turn() (time.Duration, error) {
	in := n.inbox.dequeue(nil, n.driver.proposalRoom(), n.driver.wantsReads())
	fingerprint := n.driver.core.settings.fingerprint
	w := in.advance(n.driver, n.host.Now())
	if w.failure != nil {
		return 0, w.failure
	}
	if joined := n.driver.core.settings.fingerprint; joined != fingerprint {
		n.storage.Snapshots().join(joined)
	}
	for _, id := range w.resets {
		delete(n.appends, id)
	}
	for _, r := range w.requests {
		n.send(r)
	}
	n.useDisk(w)
	sendReplies(w.replies)
	if w.apply != nil {
		n.applier.accept(w.apply)
		n.host.Later(stepped.Apply, func() {
			if err := n.applier.run(w.apply); err != nil {
				n.post(failed{err})
			}
		})
	}
	failAll(w.failed, func(c caller, err error) { c.complete(Result{}, err) })
	if in.hasMoreFor(n.driver) {
		n.host.Wake()
	}
	return n.driver.deadline(), nil
}

func (n *steppedNode) send(r request) {
	entries, isAppend := r.message.(*AppendEntries)
	if isAppend {
		n.appends[r.to] = entries
	}
	n.host.Call(string(r.to), r.message, cmp.Or(r.timeout, n.driver.core.settings.electionTimeout), func(response any, err error) {
		switch {
		case !isAppend:
			n.post(answered{r.to, r.term, r.message, response, err})
		case n.appends[r.to] != entries:
		case err != nil:
			n.post(appendLost{r.to, entries.Term, err})
		default:
			n.post(answered{from: r.to, term: entries.Term, response: response})
		}
	})
}

func (n *steppedNode) useDisk(w work) {
	ctx, snapshots := context.Background(), n.storage.Snapshots()
	if w.save != nil {
		n.host.Later(stepped.Save, func() {
			if err := n.storage.Save(*w.save); err != nil {
				n.post(failed{err})
			} else {
				n.post(written{})
			}
		})
	}
	for _, r := range w.reads {
		n.host.Later(stepped.Files, func() {
			entries, err := n.storage.Entries(r.first, r.last, r.maxBytes)
			n.post(entriesRead{r, entries, err})
		})
	}
	if w.snapshot != nil {
		n.host.Later(stepped.Files, func() { n.post(snapshots.write(ctx, *w.snapshot)) })
	}
	for _, peer := range w.closes {
		if raw := snapshots.detach(peer); raw != nil {
			_ = raw.Close() // it was only read
		}
	}
	for _, r := range w.snapshotReads {
		n.host.Later(stepped.Files, func() { n.post(snapshots.read(ctx, r)) })
	}
	if w.needless > 0 {
		_ = n.receiver.giveUp(w.needless) // a failing disk keeps the file
	}
	for _, chunk := range w.chunks {
		n.host.Later(stepped.Files, func() { n.post(n.receiver.take(chunk)) })
	}
}
