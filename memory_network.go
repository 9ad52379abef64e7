package raft

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/transport/faultnet"
	"github.com/raft/raft/internal/transport/memnet"
)

// MemoryNetwork connects the nodes of one process, for tests. It can fail like a real network: it
// loses, delays, duplicates and holds back messages on each link and in each direction, and it can
// be partitioned.
//
//	network := raft.NewMemoryNetwork()
//	for id := range peers {
//		config := raft.NewConfig(id, string(id), peers)
//		config.Storage = raft.NewMemoryStorage()
//		node, err := raft.NewNode(config, newStateMachine(), network.Transport(id))
//		// ... go node.Run(ctx)
//	}
//	network.Delay("", "", time.Millisecond, 20*time.Millisecond) // every link
//	network.Isolate("a")                                         // and "a" on its own
//	// ... the others elect a leader and go on ...
//	network.Heal()                                               // "a" catches up
//
// A link is one direction between two nodes. A request travels on the link from its sender to its
// receiver, and the response travels back on the opposite link as a separate message. In every
// method with from and to, an empty [NodeID] means every node, including later ones. If two
// settings apply to a link, the later one counts.
//
// Faults apply to a message in this order: the hook of [MemoryNetwork.Intercept]; Duplicate, after which the two
// copies are independent; Hold; Cut and Partition; Drop; Bandwidth and Delay. All settings may be changed at any
// time, from any goroutine.
//
// Losses are silent: if its request or response is lost, a call waits until its ctx ends. An append stream always
// keeps its order, so a late message delays those after it. Drop leaves a gap in a stream. A message that meets a
// Cut or a Partition breaks its stream. Requests that were sent before a stream ended may still arrive, as the
// last bytes of a closed connection do.
//
// Messages are passed on as they are and never copied. The network has no permanent goroutine and
// takes its time from package time, so it works in testing/synctest bubbles.
type MemoryNetwork struct {
	network memnet.Network
}

// Verdict is the decision of the hook of [MemoryNetwork.Intercept] about one message. With the zero
// Verdict, only the settings of the link apply.
type Verdict struct {
	Drop      bool          // lose it
	Hold      bool          // hold it back until Release, DeliverNext or DropNext
	Duplicate bool          // deliver it twice; only for requests other than a ForwardRequest
	Delay     time.Duration // deliver it this much later than the link alone would
}

// NewMemoryNetwork returns a network without nodes and without faults.
func NewMemoryNetwork() *MemoryNetwork { return new(MemoryNetwork) }

// Transport returns a new transport for the node id. Each start of a node needs a new one, because
// a closed transport stays closed. If a node has several transports, requests go to the one whose
// Serve was called last.
//
// The transport finds its peers by their ids and ignores their addresses. It is an
// [AppendStreamer]. Calls to a peer that is not serving fail with [ErrUnreachable].
func (n *MemoryNetwork) Transport(id NodeID) Transport {
	return memoryTransport{n.network.Transport(id)}
}

// memoryTransport gives a transport of package memnet the types of this one.
type memoryTransport struct{ *memnet.Transport }

var _ AppendStreamer = memoryTransport{}

func (t memoryTransport) Serve(local Local, handler Handler) error {
	return t.Transport.Serve(local.ID, handler)
}

func (t memoryTransport) OpenAppendStream(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) AppendStream {
	return t.OpenStream(peer, onResponse, onClosed)
}

// Seed restarts the random choices of all links from seed. Without it they start from a fixed seed.
// The choices of a link depend only on the seed and on the sequence of its messages, so they are as
// repeatable as the scheduling of goroutines.
func (n *MemoryNetwork) Seed(seed uint64) { n.network.Links.Seed(seed) }

// Drop makes the link lose messages with the given probability. An append stream does not notice a
// loss, and is left with a gap.
func (n *MemoryNetwork) Drop(from, to NodeID, probability float64) {
	mustBeProbability(probability)
	n.set("drop", from, to, func(f *faultnet.Faults) { f.Drop = probability })
}

// Duplicate makes the link deliver requests twice with the given probability. The response to the second copy is
// discarded. Responses are not duplicated, because a second response would be discarded too. A [ForwardRequest] is
// never duplicated, because its command would be in the log twice.
func (n *MemoryNetwork) Duplicate(from, to NodeID, probability float64) {
	mustBeProbability(probability)
	n.set("duplicate", from, to, func(f *faultnet.Faults) { f.Duplicate = probability })
}

// Delay makes each message of the link take a random time between min and max. Messages may
// overtake each other, except within an append stream.
func (n *MemoryNetwork) Delay(from, to NodeID, min, max time.Duration) {
	if min < 0 || max < min {
		panic(fmt.Sprintf("raft: a delay from %v to %v", min, max))
	}
	n.set("delay", from, to, func(f *faultnet.Faults) { f.MinDelay, f.MaxDelay = min, max })
}

// Bandwidth limits how many bytes of AppendEntries and InstallSnapshot the link carries per second.
// 0 means no limit. These messages queue in the order of sending. All others are control messages:
// they overtake the queue, and their size costs no time. A probe, by which a member measures its link,
// overtakes the queue too, and takes as long as its size would on an idle link.
func (n *MemoryNetwork) Bandwidth(from, to NodeID, bytesPerSecond int) {
	if bytesPerSecond < 0 {
		panic(fmt.Sprintf("raft: a bandwidth of %d", bytesPerSecond))
	}
	n.set("bandwidth", from, to, func(f *faultnet.Faults) { f.Bandwidth = bytesPerSecond })
}

// Cut makes the link lose everything until Mend, including what is under way. The opposite link
// continues to work. A message of an append stream that meets the cut breaks the stream. To
// simulate a dead connection that neither side notices, use Drop with probability 1.
func (n *MemoryNetwork) Cut(from, to NodeID) {
	n.set("cut", from, to, func(f *faultnet.Faults) { f.Cut = true })
}

// Mend undoes Cut.
func (n *MemoryNetwork) Mend(from, to NodeID) {
	n.set("cut", from, to, func(f *faultnet.Faults) { f.Cut = false })
}

// Partition cuts all links between nodes that have no group in common, as Cut does. All nodes that
// are in no group form one more group. A node in several groups is a bridge between them. Partition
// replaces the previous partition. Without groups it ends the partition.
func (n *MemoryNetwork) Partition(groups ...[]NodeID) {
	var names [][]string
	for _, group := range groups {
		names = append(names, nil)
		for _, id := range group {
			names[len(names)-1] = append(names[len(names)-1], string(id))
		}
	}
	n.network.Links.Partition(names...)
}

// Isolate is a Partition in which each of these nodes is alone.
func (n *MemoryNetwork) Isolate(ids ...NodeID) {
	groups := make([][]NodeID, len(ids))
	for i, id := range ids {
		groups[i] = []NodeID{id}
	}
	n.Partition(groups...)
}

// Hold makes the link hold back its messages, in order, until Release. No further fault applies to a held message.
// Held messages of an append stream still count towards the bound of that stream's queue.
func (n *MemoryNetwork) Hold(from, to NodeID) {
	n.set("hold", from, to, func(f *faultnet.Faults) { f.Hold = true })
}

// Release undoes Hold, and delivers what was held back, in order and at once. Calls are served
// concurrently. If the handler must finish one request before it sees the next, use DeliverNext.
func (n *MemoryNetwork) Release(from, to NodeID) { n.network.Links.Release(string(from), string(to)) }

// Held returns the messages that are held back, oldest first: requests and responses as in
// Intercept.
func (n *MemoryNetwork) Held(from, to NodeID) []any {
	return n.network.Links.Held(string(from), string(to))
}

// DeliverNext delivers the oldest message that is held back, even over a cut link. It returns false
// if there is none.
func (n *MemoryNetwork) DeliverNext(from, to NodeID) bool {
	return n.network.Links.DeliverNext(string(from), string(to))
}

// DropNext drops the oldest message that is held back. It returns false if there is none.
func (n *MemoryNetwork) DropNext(from, to NodeID) bool {
	return n.network.Links.DropNext(string(from), string(to))
}

// Heal ends all faults and the partition, and releases all messages that are held back. The hook of
// Intercept stays, and delayed messages keep their delay.
func (n *MemoryNetwork) Heal() { n.network.Links.Heal() }

// Intercept makes hook decide about each message before anything else happens to it. A nil hook ends the
// interception. The messages are the pointers that transports take and return, such as [*VoteRequest] and
// [*VoteResponse], or a [*RemoteError] instead of a response if the handler failed. The hook must not change them.
//
// The hook is called on the goroutine that sends the message, possibly on several at once, and must
// not block. It may call all methods of the network. It replaces the previous hook.
func (n *MemoryNetwork) Intercept(hook func(from, to NodeID, message any) Verdict) {
	if hook == nil {
		n.network.Intercept(nil)
		return
	}
	n.network.Intercept(func(from, to NodeID, message any) faultnet.Verdict { return faultnet.Verdict(hook(from, to, message)) })
}

func mustBeProbability(p float64) {
	if !(p >= 0 && p <= 1) {
		panic(fmt.Sprintf("raft: a probability of %v", p))
	}
}

func (n *MemoryNetwork) set(kind string, from, to NodeID, apply func(*faultnet.Faults)) {
	n.network.Links.Set(kind, string(from), string(to), apply)
}
