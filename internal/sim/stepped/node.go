package stepped

import (
	"context"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/wal"
)

// Node is one process of a member: a replica and its [replica.Env]. It gives its host the work that a
// raft.Node gives to goroutines. It sends entries as over a transport without streams. To end the process,
// the host calls End, and then no more of its functions.
type Node struct {
	replica.RepairEnv // nil, because its nodes repair nothing
	replica.CallerEnv // nil, because no call blocks
	host              Host
	replica           *replica.Replica
	storage           *store.DiskStorage
	appends           map[proto.NodeID]*proto.AppendEntries // under way, and not given up
}

// Start opens the storage on the disk of the host, and starts a replica on it.
func Start(settings Settings, host Host) (*Node, error) {
	storage, err := store.OpenDiskStorage(host.Disk(), "data", wal.Options{SegmentBytes: settings.SegmentBytes, Inline: true, Random: host.Random})
	if err != nil {
		return nil, err
	}
	n := &Node{host: host, storage: storage, appends: map[proto.NodeID]*proto.AppendEntries{}}
	settings.Replica.Procedures.Begins = proto.AsMember // the host adds the members
	n.replica = replica.New(settings.Replica, settings.Machine, n)
	if err := n.replica.Start(context.Background(), storage, nil); err != nil {
		return nil, err
	}
	n.replica.Serve()
	return n, nil
}

// What the host calls. The next Turn is due at its deadline, or after Host.Wake. An error of Turn ends the
// process. Only Status shows the outcome of a snapshot, a transfer or a change of the members.

func (n *Node) Turn() (time.Duration, error) { return n.replica.Turn() }
func (n *Node) Status() proto.Status         { return n.replica.Status(n.Now()) }

func (n *Node) Receive(request proto.PeerRequest, respond func(proto.PeerResponse, error)) {
	n.replica.Receive(request, func(response proto.PeerResponse, err error) {
		call, _ := request.(*proto.ForwardRequest)
		if accepted, ok := response.(*proto.ForwardResponse); ok && call.Kind == proto.ForwardJoin {
			n.replica.Begin(context.Background(), procedure.ForRequest(call, accepted), func(result proto.Result, err error) {
				respond(proto.NewForwardResponse(result, err), nil)
			})
			return
		}
		respond(response, err)
	})
}

func (n *Node) Propose(command []byte, done func(proto.Result, error)) {
	n.replica.ProposeAsync(command, replica.Callback(done))
}

// End closes a view that is being streamed, because its goroutine would outlive the process.
func (n *Node) End() error { return store.SnapshotsOf(n.storage).Close() }

func (n *Node) TakeSnapshot() {
	n.replica.Post(state.SnapshotRequested{Done: func(proto.Index, error) {}})
}

func (n *Node) TransferLeadership() {
	n.replica.Post(leading.TransferRequested{Done: func(proto.Index, error) {}})
}

func (n *Node) ChangeMembers(expected proto.Index, change proto.MemberChange) {
	n.replica.Post(membership.ChangeRequested{Expected: expected, Changes: []proto.MemberChange{change}, Done: func(proto.Index, error) {}})
}

// What the replica calls.

func (n *Node) Now() time.Duration { return n.host.Now() }
func (n *Node) Wake()              { n.host.Wake() }
func (n *Node) Random() uint64     { return n.host.Random() | 1 }

func (n *Node) Send(r core.Request) {
	entries, isAppend := r.Message.(*proto.AppendEntries)
	if isAppend {
		n.appends[r.To] = entries
	}
	n.host.Call(r.To, r.Message, r.Timeout, func(response proto.PeerResponse, err error) {
		switch {
		case !isAppend:
			n.replica.Answered(r, response, err)
		case n.appends[r.To] != entries:
		case err != nil:
			n.replica.AppendLost(r.To, entries.Term, err)
		default:
			n.replica.AppendAnswered(r.To, entries.Term, response.(*proto.AppendResponse))
		}
	})
}

func (n *Node) Call(_ context.Context, a procedure.AskPeer, done func(*proto.ForwardResponse, error)) {
	n.host.Call(a.Request.To, a.Request, a.Timeout, func(answer proto.PeerResponse, err error) {
		response, _ := answer.(*proto.ForwardResponse)
		done(response, err)
	})
}

func (n *Node) BeginDisk() {}

func (n *Node) CloseStream(peer proto.NodeID) { delete(n.appends, peer) }
func (n *Node) CloseStreams()                 { clear(n.appends) }

func (n *Node) Save(batch proto.SaveBatch) {
	n.host.Later(Save, func() { n.replica.Saved(n.storage.Save(batch)) })
}

func (n *Node) Apply(task driver.ApplyTask) {
	n.host.Later(Apply, func() { n.replica.Apply(task) })
}

func (n *Node) Run(j replica.Job) {
	n.host.Later(Files, func() { n.replica.Post(j.Do()) })
}

func (n *Node) CallBack(done replica.Caller, result proto.Result, err error) {
	done.Complete(result, err)
}

// The host finds peers by their IDs, sees no process end, and keeps no log.

func (n *Node) NamePeers(map[proto.NodeID]proto.Candidates)  {}
func (n *Node) UpdatePeers(map[proto.NodeID]string)          {}
func (n *Node) WatchLeader(proto.Term, proto.NodeID, uint64) {}
func (n *Node) Log(core.LogLine, error)                      {}
func (n *Node) Warn(string, error)                           {}
func (n *Node) PublishLeadership(replica.Leadership)         {}
