package raft

import (
	"context"
	"time"

	"github.com/raft/raft/internal/stepped"
	"github.com/raft/raft/internal/wal"
)

func init() { stepped.Start = startStepped }

// steppedNode is a replica for rafttest.Simulate, and its [env]. It gives its host the work that
// [loop] gives to goroutines. It sends entries as over a transport without streams.
type steppedNode struct {
	premises // nil, because its nodes repair nothing
	host     stepped.Host
	replica  *replica
	storage  *diskStorage
	appends  map[NodeID]*AppendEntries // under way, and not given up
}

func startStepped(config Config, sm StateMachine, host stepped.Host) (stepped.Node[Status, Result, MemberChange], error) {
	config = config.withDefaults()
	storage, err := openDiskStorage(host.Disk(), "data", wal.Options{SegmentBytes: int64(config.SegmentBytes), Inline: true, Random: host.Random})
	if err != nil {
		return nil, err
	}
	n, machine := &steppedNode{host: host, storage: storage, appends: map[NodeID]*AppendEntries{}}, funcsOf(sm)
	settings := config.replicaSettings(machine, false)
	settings.procedures.join = false // the host adds the members
	n.replica = newReplica(settings, machine, n)
	if _, err := n.replica.start(context.Background(), storage, nil); err != nil {
		return nil, err
	}
	n.replica.serve()
	return n, nil
}

// What the host calls.

func (n *steppedNode) Turn() (time.Duration, error) { return n.replica.turn() }
func (n *steppedNode) Status() Status               { return n.replica.status(n.now()) }

func (n *steppedNode) Receive(request any, respond func(any, error)) {
	n.replica.receive(request.(peerRequest), func(response peerResponse, err error) { respond(response, err) })
}

func (n *steppedNode) Propose(command []byte, done func(Result, error)) {
	if err := n.replica.inbox.enqueue(EntryCommand, command, callback(done)); err != nil {
		done(Result{}, err)
	}
}

func (n *steppedNode) TakeSnapshot()       { n.replica.takeSnapshot(func(Index, error) {}) }
func (n *steppedNode) TransferLeadership() { n.replica.post(transferWanted{"", func(Index, error) {}}) }

func (n *steppedNode) ChangeMembers(expected uint64, change MemberChange) {
	n.replica.post(changeWanted{expected: Index(expected), changes: []MemberChange{change}, done: func(Index, error) {}})
}

// What the replica calls.

func (n *steppedNode) now() time.Duration { return n.host.Now() }
func (n *steppedNode) wake()              { n.host.Wake() }
func (n *steppedNode) random() uint64     { return n.host.Random() | 1 }

func (n *steppedNode) send(r request) {
	entries, isAppend := r.message.(*AppendEntries)
	if isAppend {
		n.appends[r.to] = entries
	}
	n.host.Call(string(r.to), r.message, r.timeout, func(answer any, err error) {
		response, _ := answer.(peerResponse)
		switch {
		case !isAppend:
			n.replica.answered(r, response, err)
		case n.appends[r.to] != entries:
		case err != nil:
			n.replica.appendLost(r.to, entries.Term, err)
		default:
			n.replica.appendAnswered(r.to, entries.Term, response.(*AppendResponse))
		}
	})
}

func (n *steppedNode) call(_ context.Context, a askPeer, done func(*ForwardResponse, error)) {
	n.host.Call(string(a.request.To), a.request, a.timeout, func(answer any, err error) {
		response, _ := answer.(*ForwardResponse)
		done(response, err)
	})
}

func (n *steppedNode) beginDisk() {}

func (n *steppedNode) closeStream(peer NodeID) { delete(n.appends, peer) }
func (n *steppedNode) closeStreams()           { clear(n.appends) }

func (n *steppedNode) save(batch *SaveBatch) {
	n.host.Later(stepped.Save, func() { n.replica.saved(n.storage.Save(*batch)) })
}

func (n *steppedNode) apply(task *applyTask) {
	n.host.Later(stepped.Apply, func() { n.replica.apply(task) })
}

func (n *steppedNode) run(j job) {
	n.host.Later(stepped.Files, func() { n.replica.post(j.do()) })
}

func (n *steppedNode) callBack(done callback, err error) { done(Result{}, err) }

// The host finds peers by their IDs, sees no process end, and keeps no log.

func (n *steppedNode) updatePeers(map[NodeID]string)    {}
func (n *steppedNode) watchLeader(Term, NodeID, uint64) {}
func (n *steppedNode) note(note, error)                 {}
func (n *steppedNode) warn(string, error)               {}
func (n *steppedNode) showLeadership(Leadership)        {}
