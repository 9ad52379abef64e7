package raft

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/transport/faultnet"
	"github.com/raft/raft/internal/transport/memnet"
)

// MemoryNetwork connects the nodes of one process, for tests, and can fail like a real network. It works in
// testing/synctest bubbles. Its methods may be called at any time, from any goroutine.
//
// A link is one direction between two nodes, and a response travels on the opposite link. An empty from or to means
// every node, and the later of two settings counts. Faults apply in this order: Intercept, Duplicate, Hold, Cut and
// Partition, Drop, Bandwidth and Delay. A call whose message is lost waits until its ctx ends. An append stream always
// keeps its order.
type MemoryNetwork struct {
	network memnet.Network
}

// Verdict is what the hook of [MemoryNetwork.Intercept] decides about a message, besides the faults of its link.
type Verdict struct {
	Drop      bool          // lose it
	Hold      bool          // hold it back until Release, DeliverNext or DropNext
	Duplicate bool          // deliver it twice; only for requests other than a ForwardRequest
	Delay     time.Duration // deliver it this much later than the link alone would
}

// NewMemoryNetwork returns a network without nodes and without faults.
func NewMemoryNetwork() *MemoryNetwork { return new(MemoryNetwork) }

// Transport returns a new transport for the node id, which each start of a node needs. It finds peers by ID, and
// ignores addresses. Calls to a peer that is not serving fail with [ErrUnreachable].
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
func (n *MemoryNetwork) Seed(seed uint64) { n.network.Links.Seed(seed) }

// Drop makes the link lose messages with the given probability. An append stream does not notice, and is left with a
// gap.
func (n *MemoryNetwork) Drop(from, to NodeID, probability float64) {
	mustBeProbability(probability)
	n.set("drop", from, to, func(f *faultnet.Faults) { f.Drop = probability })
}

// Duplicate makes the link deliver requests twice with the given probability, except for a [ForwardRequest].
func (n *MemoryNetwork) Duplicate(from, to NodeID, probability float64) {
	// A second ForwardRequest would put its command into the log twice, and a second response would be discarded.
	mustBeProbability(probability)
	n.set("duplicate", from, to, func(f *faultnet.Faults) { f.Duplicate = probability })
}

// Delay makes each message of the link take a random time between min and max, so messages may overtake each other.
func (n *MemoryNetwork) Delay(from, to NodeID, min, max time.Duration) {
	if min < 0 || max < min {
		panic(fmt.Sprintf("raft: a delay from %v to %v", min, max))
	}
	n.set("delay", from, to, func(f *faultnet.Faults) { f.MinDelay, f.MaxDelay = min, max })
}

// Bandwidth limits the bytes of entries and snapshots that the link carries per second. Other messages overtake them. 0
// means no limit.
func (n *MemoryNetwork) Bandwidth(from, to NodeID, bytesPerSecond int) {
	if bytesPerSecond < 0 {
		panic(fmt.Sprintf("raft: a bandwidth of %d", bytesPerSecond))
	}
	n.set("bandwidth", from, to, func(f *faultnet.Faults) { f.Bandwidth = bytesPerSecond })
}

// Cut makes the link lose everything until Mend, including what is under way, and breaks its append streams. The
// opposite link still works.
func (n *MemoryNetwork) Cut(from, to NodeID) {
	n.set("cut", from, to, func(f *faultnet.Faults) { f.Cut = true })
}

// Mend undoes Cut.
func (n *MemoryNetwork) Mend(from, to NodeID) {
	n.set("cut", from, to, func(f *faultnet.Faults) { f.Cut = false })
}

// Partition cuts all links between nodes that have no group in common. The unlisted nodes form one more group. It
// replaces the previous partition, and without groups ends it.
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

// Hold makes the link hold back its messages, in order, until Release. No further fault applies to them.
func (n *MemoryNetwork) Hold(from, to NodeID) {
	n.set("hold", from, to, func(f *faultnet.Faults) { f.Hold = true })
}

// Release undoes Hold, and delivers what was held back. Calls are served concurrently, so use DeliverNext for one at a
// time.
func (n *MemoryNetwork) Release(from, to NodeID) { n.network.Links.Release(string(from), string(to)) }

// Held returns the messages that are held back, oldest first.
func (n *MemoryNetwork) Held(from, to NodeID) []any {
	return n.network.Links.Held(string(from), string(to))
}

// DeliverNext delivers the oldest held message, even over a cut link, and reports whether there was one.
func (n *MemoryNetwork) DeliverNext(from, to NodeID) bool {
	return n.network.Links.DeliverNext(string(from), string(to))
}

// DropNext drops the oldest held message, and reports whether there was one.
func (n *MemoryNetwork) DropNext(from, to NodeID) bool {
	return n.network.Links.DropNext(string(from), string(to))
}

// Heal ends all faults and releases all held messages. The hook of Intercept and running delays stay.
func (n *MemoryNetwork) Heal() { n.network.Links.Heal() }

// Intercept makes hook decide about each message, until another hook or nil replaces it. A message is a pointer such as
// [*VoteRequest], or a [*RemoteError] in place of a response. The hook may run concurrently and call the network. It
// must not block or change the message.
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
