package simulation

import (
	"hash/fnv"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/wire"
)

// recordDisk passes what the disk holds to the judge.
func (n *node) recordDisk() {
	var last proto.EntryID
	if n.host != nil {
		last = n.host.lastEntry(n.group)
	} else {
		last = n.storage.(*store.DiskStorage).LastEntry()
	}
	n.last = last.Index
	n.recordFounding()
	n.judge.Written(n.number, n.ballot(), sim.LogEnd{Index: uint64(last.Index), Term: uint64(last.Term)})
}

// ballot is the vote on the disk.
func (n *node) ballot() sim.Ballot {
	return sim.Ballot{Term: uint64(n.durable.Term), Vote: voteNumber(n.durable.VotedFor)}
}

// observe passes the node's state to the judge.
func (n *node) observe() {
	c := n.driver
	n.compacted = c.Compacted().Index
	if c.Role() == proto.Leader {
		n.checkCurrent(c.Role())
	}
	n.recordMembers()
	n.noteReplacement()
	n.judge.Observe(sim.Observation{
		Node: n.number, Epoch: n.epoch, Term: uint64(c.Term()), Vote: voteNumber(c.VotedFor()), Leads: c.Role() == proto.Leader,
		OnDisk: n.ballot(), Survived: uint64(n.replica.Probe().Survived()),
		Commit: uint64(c.Commit()), Applied: uint64(n.driver.Applied()), First: uint64(c.Compacted().Index + 1), Last: uint64(c.Last()),
		CompactedTerm: uint64(c.Compacted().Term),
		Held:          n.memoryUse(), Entry: n.entry,
		Members: n.known,
	})
	if n.recordCommit() && n.settings.leases {
		n.tryReplacedLeaders()
	}
}

// memoryUse lists what the node keeps in memory. A bound may be exceeded by one batch.
func (n *node) memoryUse() []sim.Held {
	batch := dequeueBytes / wire.EntrySize(len("1.1 get k0")) * replica.ProposalSize(len("1.1 get k0"))
	queue := n.settings.pending + n.openingBytes() // all of it may be one batch
	cached, most := n.driver.CachedBytes()
	held := append(n.held[:0], []sim.Held{
		{What: "commands in the queue", Bytes: n.replica.Probe().PendingBytes(), Most: queue},
		{What: "commands that are not applied", Bytes: n.driver.UnfinishedBytes(),
			Most: n.settings.unapplied + min(max(batch, n.settings.largestProposal()), queue)},
		{What: "entries that are on its disk", Bytes: cached, Most: most},
		{What: "configurations that are over", Bytes: n.driver.OutdatedConfigurations(), Most: 100},
		{What: "replies in sessions", Bytes: int(n.replica.Probe().Sessions().ReplyBytes()), Most: n.settings.sessionBytes},
		{What: "entries under way", Bytes: n.driver.MostInflightBytes(),
			Most: inflightBytes + max(n.settings.batchBytes, n.settings.largestProposal(), n.members.largest)},
	}...)
	n.held = held
	return held
}

// voteNumber encodes a vote for the judge.
func voteNumber(votedFor proto.NodeID) (mark uint64) {
	for _, b := range []byte(votedFor) {
		mark = mark<<8 | uint64(b)
	}
	return mark
}

// cachedDigest is the digest of the entry that the judge asked for last.
type cachedDigest struct {
	id     proto.EntryID
	epoch  int
	digest uint64
}

// entry returns the term and a digest of an entry, from memory or disk.
func (n *node) entry(index uint64) (term, digest uint64) {
	i, log := proto.Index(index), n.driver
	t := log.TermAt(i)
	if i == core.BootstrapIndex && !n.settings.waits && n.settings.cluster == "" { // without hosts it may be blank, or be lost with its only disk; checkFounding compares it
		return uint64(t), 1
	}
	if n.lastDigest.id == (proto.EntryID{Index: i, Term: t}) && n.lastDigest.epoch == n.epoch { // the judge asks for the last entry in each turn
		return uint64(t), n.lastDigest.digest
	}
	defer func() { n.lastDigest = cachedDigest{proto.EntryID{Index: i, Term: t}, n.epoch, digest} }()
	var e proto.Entries
	if i >= log.CachedFrom() {
		e = log.Cached(i)
	} else {
		if first := n.chunk.First(); first == 0 || i < first || i > proto.LastIndex(n.chunk) || n.chunkTerm(i) != t {
			var err error
			if n.chunk, err = n.readUncorrupted(i, log.CachedFrom()-1); err != nil {
				n.judge.Failf("reading back", "node %s cannot read entry %d: %v", n.id, i, err)
				return uint64(t), 0
			}
		}
		e = proto.EntriesFrom(n.chunk, i, 1)
	}
	for one := range e.All() {
		h := fnv.New64a()
		h.Write([]byte{byte(one.Kind)})
		h.Write(one.Data)
		return uint64(one.Term), h.Sum64()
	}
	return uint64(t), 0
}

func (n *node) chunkTerm(i proto.Index) proto.Term { return proto.TermAt(n.chunk, i) }

// checkRequest checks what a request promises against the disk. A candidate or leader has voted for itself. A
// pre-vote and a forwarded call promise nothing.
func (n *node) checkRequest(r core.Request) {
	lastLogIndex := uint64(0)
	switch m := r.Message.(type) {
	case *proto.VoteRequest:
		if m.PreVote {
			return
		}
		lastLogIndex = uint64(m.LastLogIndex)
	case *proto.InstallSnapshot:
		n.checkStub(m)
		if !proto.IsStub(m) {
			n.checkChunk(m)
		}
	case *proto.ForwardRequest:
		return
	}
	n.checkCurrent(r.Message)
	n.judge.CheckDurable(n.number, "a request", uint64(r.Term), uint64(n.durable.Term), lastLogIndex, uint64(n.last))
	if n.durable.VotedFor != n.id {
		n.judge.Failf("nothing is promised before it is durable",
			"%s sends a request in term %d and its disk says that it voted for %q", n.id, r.Term, n.durable.VotedFor)
	}
}

// checkAnswer checks what an answer promises against the disk.
func (n *node) checkAnswer(to proto.NodeID, response proto.PeerResponse) {
	if _, isForward := response.(*proto.ForwardResponse); !isForward {
		n.checkCurrent(response)
	}
	switch m := response.(type) {
	case *proto.VoteResponse:
		n.judge.CheckDurable(n.number, "a vote", uint64(m.Term), uint64(n.durable.Term), 0, 0)
		if m.VoteGranted && !m.PreVote && n.durable.VotedFor != to {
			n.judge.Failf("nothing is promised before it is durable",
				"%s votes for %s in term %d and its disk says %q", n.id, to, m.Term, n.durable.VotedFor)
		}
	case *proto.TimeoutNowResponse:
		n.judge.CheckDurable(n.number, "a successor's answer", uint64(m.Term), uint64(n.durable.Term), 0, 0)
	case *proto.HeartbeatResponse:
		n.judge.CheckDurable(n.number, "a heartbeat's answer", uint64(m.Term), uint64(n.durable.Term), 0, 0)
	case *proto.SnapshotResponse:
		n.judge.CheckDurable(n.number, "a snapshot's acknowledgement", uint64(m.Term), uint64(n.durable.Term), uint64(m.Match), uint64(n.last))
	case *proto.AppendResponse:
		n.judge.CheckDurable(n.number, "an acknowledgement", uint64(m.Term), uint64(n.durable.Term), uint64(m.Match), uint64(n.last))
	}
}
