package main

import (
	"encoding/binary"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// etcdReading holds the reads of the current ReadIndex round. Meanwhile later reads collect in the inbox.
// Only the loop uses it.
type etcdReading struct {
	waiting []*etcdWaiter
	round   uint64
	ticks   int // since it was asked
}

// etcdConfirmed holds reads whose index is known, but may not be applied yet.
type etcdConfirmed struct {
	index   uint64
	waiting []*etcdWaiter
}

// deliver adds messages to the inbox.
func (n *etcdNode) deliver(messages ...*raftpb.Message) {
	n.inbox.Lock()
	n.inbox.messages = append(n.inbox.messages, messages...)
	n.inbox.Unlock()
	signalOnce(n.wake)
}

func (n *etcdNode) loop() {
	ticker := time.NewTicker(n.tick)
	defer ticker.Stop()
	var turn etcdTurn
	for {
		select {
		case <-n.wake:
		case <-ticker.C:
			n.raw.Tick()
			n.retryReadRound()
		case <-n.stop:
			return
		}
		for more := true; more; {
			more = n.dequeue(&turn)
			for i, m := range turn.messages {
				_ = n.raw.Step(m)
				turn.messages[i] = nil
			}
			n.step(turn.proposals)
			n.startReadRound(turn.reads)
			if n.raw.HasReady() {
				n.ready()
				more = true
			}
		}
	}
}

// etcdTurn is what the loop takes out of the inbox at once.
type etcdTurn struct {
	messages  []*raftpb.Message
	proposals []*etcdWaiter
	reads     []*etcdWaiter
}

// dequeue empties the inbox, but takes at most 4 MiB of proposals, because a larger write would delay
// heartbeats. It reports whether any are left.
func (n *etcdNode) dequeue(t *etcdTurn) (more bool) {
	n.inbox.Lock()
	defer n.inbox.Unlock()
	t.messages, n.inbox.messages = n.inbox.messages, t.messages[:0]
	taken, bytes := 0, 0
	for taken < len(n.inbox.proposals) && bytes < 4<<20 {
		bytes += len(n.inbox.proposals[taken].data)
		taken++
	}
	if more = taken < len(n.inbox.proposals); more {
		t.proposals = append(t.proposals[:0], n.inbox.proposals[:taken]...)
		n.inbox.proposals = n.inbox.proposals[taken:]
	} else {
		t.proposals, n.inbox.proposals = n.inbox.proposals, t.proposals[:0]
	}
	t.reads = t.reads[:0]
	if n.reading.waiting == nil {
		t.reads, n.inbox.reads = n.inbox.reads, t.reads
	}
	return more
}

// step gives the node proposals, all in one message.
func (n *etcdNode) step(proposals []*etcdWaiter) {
	if len(proposals) == 0 {
		return
	}
	defer clear(proposals)
	if !n.forwards && !n.leads.Load() {
		refuse(proposals)
		return
	}
	n.pending.add(n.id, proposals)
	entries := make([]*raftpb.Entry, len(proposals))
	storage := make([]raftpb.Entry, len(proposals))
	for i, w := range proposals {
		storage[i].Data = w.data
		entries[i] = &storage[i]
	}
	if n.raw.Step(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(n.id), Entries: entries}) != nil {
		n.pending.drop(len(proposals))
		refuse(proposals)
	}
}

// startReadRound requests a read index, which a follower gets from its leader. The request includes the
// node's id, because the leader holds the requests of all nodes.
func (n *etcdNode) startReadRound(reads []*etcdWaiter) {
	if len(reads) == 0 {
		return
	}
	n.reading.waiting = slices.Clone(reads)
	clear(reads)
	n.reading.round++
	n.sendReadRequest()
}

func (n *etcdNode) sendReadRequest() {
	n.reading.ticks = 0
	n.raw.ReadIndex(binary.LittleEndian.AppendUint64(nil, n.id<<56|n.reading.round))
}

// retryReadRound repeats a request that was lost.
func (n *etcdNode) retryReadRound() {
	if n.reading.waiting == nil {
		return
	}
	if n.reading.ticks++; n.reading.ticks > 10 {
		n.sendReadRequest()
	}
}

// confirmReads completes the reads whose index is known, or passes them to the goroutine that applies.
func (n *etcdNode) confirmReads(states []raft.ReadState) {
	for _, s := range states {
		if len(s.RequestCtx) != 8 || n.reading.waiting == nil ||
			binary.LittleEndian.Uint64(s.RequestCtx) != n.id<<56|n.reading.round {
			continue
		}
		c := etcdConfirmed{s.Index, n.reading.waiting}
		n.reading.waiting = nil
		if n.applied.Load() >= c.index {
			c.complete()
		} else {
			n.confirmed <- c
			signalOnce(n.toApply.wake)
		}
		signalOnce(n.wake) // for the reads that have arrived meanwhile
	}
}

func (c etcdConfirmed) complete() {
	for _, w := range c.waiting {
		w.done <- nil
	}
}

// ready handles one Ready of the node.
func (n *etcdNode) ready() {
	rd := n.raw.Ready()
	if rd.SoftState != nil {
		leads := rd.RaftState == raft.StateLeader
		if n.leads.Swap(leads) && !leads || n.forwards && rd.Lead == raft.None {
			n.pending.fail()
		}
	}
	n.confirmReads(rd.ReadStates)
	if n.async {
		n.distribute(rd.Messages)
		return
	}
	if len(rd.CommittedEntries) > 0 {
		n.toApply.put(&raftpb.Message{Entries: rd.CommittedEntries})
	}
	leads := n.leads.Load()
	if leads { // it may send before it has written
		n.send(rd.Messages...)
	}
	n.save(rd.HardState, rd.Entries, rd.Snapshot)
	if !leads {
		n.send(rd.Messages...)
	}
	n.raw.Advance(rd)
	n.compact()
}

// distribute sends messages to nodes, and to the goroutines of asynchronous writes.
func (n *etcdNode) distribute(messages []*raftpb.Message) {
	for _, m := range messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			n.toWrite.put(m)
		case raft.LocalApplyThread:
			n.toApply.put(m)
		default:
			n.send(m)
		}
	}
}
