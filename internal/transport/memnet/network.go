// Package memnet is the inside of raft.MemoryNetwork: calls and streams over the faulty links of package faultnet.
package memnet

import (
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport/faultnet"
)

// Network connects the nodes of one process. Its zero value has no nodes and no faults.
type Network struct {
	Links faultnet.Network // its lock guards serving, and the state of transports, streams and calls

	hook    atomic.Pointer[func(from, to proto.NodeID, message any) faultnet.Verdict]
	serving map[proto.NodeID]*Transport
}

// Intercept has hook decide about each message. A nil hook ends that.
func (n *Network) Intercept(hook func(from, to proto.NodeID, message any) faultnet.Verdict) {
	if hook == nil {
		n.hook.Store(nil)
		return
	}
	n.hook.Store(&hook)
}

func (n *Network) intercept(from, to proto.NodeID, message any) faultnet.Verdict {
	if hook := n.hook.Load(); hook != nil {
		return (*hook)(from, to, message)
	}
	return faultnet.Verdict{}
}

// envelope is a message on its way.
type envelope struct {
	faultnet.Packet
	copied bool // a duplicate; its response is discarded
	answer bool // the response of a call
	owner  envelopeOwner

	// The following fields are for append streams, see lane.
	finished bool // arrived or lost
	arrived  bool
	answered bool // a response was sent, so no second one is
}

// envelopeOwner is notified of what happens to its envelopes. Its methods are called with the network's
// lock held.
type envelopeOwner interface {
	arrive(p *envelope)
	// lose reports that p was lost. cut says that it met a cut, which breaks a stream.
	lose(p *envelope, cut bool)
}

func (p *envelope) Arrive() { p.owner.arrive(p) }

func (p *envelope) Lose(cut bool) { p.owner.lose(p, cut) }

// depart sends p.
func (n *Network) depart(p *envelope, verdict faultnet.Verdict) {
	p.Owner = p
	n.Links.Depart(&p.Packet, verdict)
}

// withdraw removes the envelopes of an owner that have not left yet.
func (n *Network) withdraw(l *faultnet.Link, owner envelopeOwner) {
	n.Links.Withdraw(l, func(p faultnet.Owner) bool { return p.(*envelope).owner == owner })
}

// duplicates decides whether a request is sent twice. A ForwardRequest never is: no transport sends
// one twice, and nodes rely on that.
func duplicates(l *faultnet.Link, verdict faultnet.Verdict, request any) bool {
	_, isForwarded := request.(*proto.ForwardRequest)
	return !isForwarded && l.Duplicates(verdict)
}

// envelopeOverhead is what a bulk message counts in addition to its payload, so that empty messages
// are not free.
const envelopeOverhead = 64

// bulkSize returns the size of a bulk message, and 0 for a control message.
func bulkSize(message any) int {
	switch m := message.(type) {
	case *proto.AppendEntries:
		return envelopeOverhead + m.Entries.Size()
	case *proto.InstallSnapshot:
		return envelopeOverhead + len(m.Data)
	}
	return 0
}
