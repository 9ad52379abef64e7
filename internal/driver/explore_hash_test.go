package driver

import (
	"hash/fnv"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/inside"
)

// The hashes of the exploration. They omit what cannot affect later steps: times and the random source, which the
// explorer overrides, the numbers of changes and rounds, waiting callers, and texts for operators. For a change of
// the hard state they only record whether it is durable, part of the write under way, or later.
//
// The algorithm treats all names alike, so a world is also hashed as it would be
// with its nodes renamed, in each of the six ways, and the least of these hashes
// stands for all six worlds.

// renamings are the permutations of the three nodes that may be founders.
var renamings = [6][exploredNodes]uint64{{0, 1, 2, 3}, {0, 2, 1, 3}, {1, 0, 2, 3}, {1, 2, 0, 3}, {2, 0, 1, 3}, {2, 1, 0, 3}}

// sums are the hashes of a part of a world, one for each renaming. Those of a
// whole are the sums of those of its parts, so that the order of the parts does
// not matter, and a step changes a few of them only.
type sums [6]uint64

// nameBit marks a word that is the number of a node.
const nameBit = 1 << 63

func nameWord(id proto.NodeID) uint64 {
	if id == "" {
		return 0
	}
	return nameBit | uint64(numberOf(id))
}

func numberWord(node int) uint64 { return nameBit | uint64(node) }

// add adds a part: a sequence of numbers and names.
func (s *sums) add(words ...uint64) { s.addAround(sums{}, words...) }

// addAround adds a part that has another one in it.
func (s *sums) addAround(inner sums, words ...uint64) {
	for i, renamed := range renamings {
		h := inner[i] ^ uint64(len(words))
		for _, word := range words {
			if word&nameBit != 0 {
				word = nameBit | renamed[word&3]
			}
			h = mix(h ^ word)
		}
		s[i] += mix(h)
	}
}

// mix spreads every bit of a word over the whole of it.
func mix(h uint64) uint64 {
	h += 0x9e3779b97f4a7c15
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

// replace takes one part out and puts another one in.
func (s *sums) replace(old, by *sums) {
	for i := range s {
		s[i] += by[i] - old[i]
	}
}

// least is the hash that stands for all renamings.
func (s *sums) least() uint64 { return min(s[0], s[1], s[2], s[3], s[4], s[5]) }

func digest(data []byte) uint64 {
	h := fnv.New64a()
	h.Write(data)
	return mix(h.Sum64()) &^ nameBit
}

func sumsOfMessage(l *envelope) sums {
	h := headerIn(l.request)
	words := []uint64{numberWord(l.from), numberWord(l.to), uint64(termIn(l.request)), diskWord(h.Incarnation), diskWord(h.Disk), h.Founding}
	if l.answer == nil {
		words = append(words, requestWords(l.request)...)
	} else {
		words = append(words, answerWords(l.request, l.answer)...)
	}
	var s sums
	s.add(words...)
	return s
}

// diskWord says which of its disks a node has. The first disks add nothing to the names of the nodes.
func diskWord(disk uint64) uint64 {
	switch {
	case disk == 0:
		return 0
	case disk == proto.AnyInitialMember:
		return 1
	default:
		return 2 + (disk-1)/exploredNodes
	}
}

func requestWords(request proto.PeerRequest) []uint64 {
	switch r := request.(type) {
	case *proto.VoteRequest:
		return []uint64{1, uint64(r.LastLogIndex), uint64(r.LastLogTerm), proto.BoolToUint(r.PreVote), proto.BoolToUint(r.Transfer)}
	case *proto.Heartbeat:
		return []uint64{2, uint64(r.Commit), uint64(r.Configuration)}
	case *proto.TimeoutNow:
		return []uint64{7}
	default:
		a := r.(*proto.AppendEntries)
		words := []uint64{3, uint64(a.PrevLogIndex), uint64(a.PrevLogTerm), uint64(a.LeaderCommit)}
		return append(words, entryWords(proto.RunsOf(a.Entries))...)
	}
}

// answerWords includes only the parts of the request that reach the core with the answer.
func answerWords(request proto.PeerRequest, answer proto.PeerResponse) []uint64 {
	switch r := answer.(type) {
	case *proto.VoteResponse:
		return []uint64{4, proto.BoolToUint(request.(*proto.VoteRequest).PreVote), uint64(r.Term), proto.BoolToUint(r.VoteGranted),
			proto.BoolToUint(r.PreVote), diskWord(r.Incarnation)}
	case *proto.HeartbeatResponse:
		return []uint64{5, uint64(r.Term), diskWord(r.Incarnation)}
	case *proto.TimeoutNowResponse:
		return []uint64{8, uint64(r.Term), proto.BoolToUint(r.Started), diskWord(r.Incarnation)}
	default:
		a := r.(*proto.AppendResponse)
		return []uint64{6, uint64(a.Term), proto.BoolToUint(a.Success), uint64(a.Match), uint64(a.PrevLogIndex), uint64(a.ConflictIndex),
			uint64(a.ConflictTerm), diskWord(a.Incarnation)}
	}
}

// entryWords has the batches too: they are sent as they are.
func entryWords(runs []proto.EntryRun) []uint64 {
	words := []uint64{uint64(len(runs))}
	for _, r := range runs {
		words = append(words, uint64(r.Term), uint64(r.First), uint64(r.Count), digest(r.Body))
	}
	return words
}

// sumsOf returns the hashes of a node. Its peers have no fixed order, so the state for each is a separate part.
func (x *explorer) sumsOf(m *exploredNode) sums {
	var s sums
	self := numberWord(m.self())
	s.add(append([]uint64{self, 1}, m.processWords()...)...)
	s.add(append([]uint64{self, 2}, m.diskWords()...)...)
	c := m.core()
	for id, b := range inside.Elements(c, "ballots") {
		if *inside.Field[bool](b, "granted") { // refusals only matter for the status
			s.add(self, 3, nameWord(id.(proto.NodeID)), diskWord(*inside.Field[uint64](b, "incarnation")))
		}
	}
	for _, p := range c.Peers() {
		s.add(append([]uint64{self, 4, nameWord(p.ID())}, progressWords(p)...)...)
	}
	for _, r := range *inside.Field[[]core.Request](m.driver.core, "held.requests") {
		l := x.internMessage(envelope{from: m.self(), to: numberOf(r.To), request: r.Message})
		s.addAround(l.sums, self, 5, m.whenDurable(*inside.Field[uint64](&r, "promise.change")), uint64(*inside.Field[proto.Index](&r, "promise.index")), uint64(*inside.Field[proto.Role](&r, "role")), uint64(r.Term))
	}
	for _, r := range *inside.Field[[]core.Reply](m.driver.core, "held.replies") {
		x.addReply(&s, m, r, 6, 0)
	}
	for i, r := range *inside.Field[[]core.Reply](m.driver.core, "held.appendReplies") { // these leave in their order
		x.addReply(&s, m, r, 7, i)
	}
	return s
}

func (x *explorer) addReply(s *sums, m *exploredNode, r core.Reply, kind, place int) {
	if l := x.replied(r); l != nil {
		s.addAround(l.sums, numberWord(m.self()), uint64(kind), uint64(place), m.whenDurable(*inside.Field[uint64](&r, "promise.change")), uint64(*inside.Field[proto.Index](&r, "promise.index")), uint64(*inside.Field[proto.Term](&r, "term")))
	}
}

// whenDurable says of a change of the hard state when it is durable: now, with
// the write under way, or later.
func (m *exploredNode) whenDurable(change uint64) uint64 {
	return proto.BoolToUint(change > m.core().DurableChange()) + proto.BoolToUint(change > *inside.Field[uint64](m.core(), "writingChange"))
}

func (m *exploredNode) processWords() []uint64 {
	c := m.core()
	words := []uint64{
		diskWord(m.storage.hardState.Incarnation), m.whenDurable(*inside.Field[uint64](c, "bootstrapped")),
		uint64(c.Term()), nameWord(c.VotedFor()), uint64(c.Role()), nameWord(c.Leader()), uint64(c.Commit()),
		m.whenDurable(c.LastChange()), uint64(m.driver.applied),
		uint64(c.Log().Last()), uint64(c.Log().Durable()), uint64(c.Log().Submitted()),
		proto.BoolToUint(m.removed), proto.BoolToUint(c.HasBelonged()), proto.BoolToUint(*inside.Field[bool](c, "joined")), proto.BoolToUint(c.IsRemoved()),
		proto.BoolToUint(c.Ending() != nil), m.whenDurable(*inside.Field[uint64](c, "endingAfter")), proto.BoolToUint(c.Departure() > 0), proto.BoolToUint(*inside.Field[bool](c, "isUndecided")),
		uint64(len(m.driver.attempts)),
	}
	if c.VotedFor() != "" && c.VotedFor() != c.ID() {
		words = append(words, proto.BoolToUint(isSecond(*inside.Field[uint64](c, "votedIncarnation"))))
	}
	if c.Role() == proto.Candidate {
		words = append(words, m.whenDurable(*inside.Field[uint64](c, "candidacy")))
	}
	if c.IsWriting() {
		words = append(words, uint64(c.Log().Writing()))
	}
	for _, start := range c.Log().Terms() {
		words = append(words, uint64(start.First), uint64(start.Term))
	}
	return append(words, entryWords(proto.RunsOf(c.Log().Cached()))...)
}

func (m *exploredNode) diskWords() []uint64 {
	s := m.storage
	words := []uint64{uint64(s.hardState.Term), nameWord(s.hardState.VotedFor), proto.BoolToUint(s.hardState.Joined),
		proto.BoolToUint(s.hardState.Removed), proto.BoolToUint(isSecond(s.hardState.VotedDisk)), uint64(s.commit)}
	words = append(words, entryWords(s.runs)...)
	if b := m.saving; b != nil {
		words = append(words, uint64(b.Commit))
		words = append(words, entryWords(proto.RunsOf(b.Entries))...)
		if b.HardState != nil {
			words = append(words, uint64(b.HardState.Term), nameWord(b.HardState.VotedFor), proto.BoolToUint(b.HardState.Joined),
				proto.BoolToUint(b.HardState.Removed), proto.BoolToUint(isSecond(b.HardState.VotedDisk)))
		}
	}
	return words
}

func progressWords(p *core.Progress) []uint64 {
	words := []uint64{uint64(p.Match()), uint64(p.Next()), uint64(*inside.Field[proto.Index](p, "sentCommit")), proto.BoolToUint(p.IsProbing()), proto.BoolToUint(p.HasOtherIncarnation()),
		proto.BoolToUint(p.IsReading()), proto.BoolToUint(p.IsRemoved()), proto.BoolToUint(*inside.Field[uint64](p, "removalRound") > 0), proto.BoolToUint(*inside.Field[bool](p, "knowsRemoval")),
		diskWord(p.Incarnation())}
	for _, f := range inside.Elements(p, "inflight") {
		words = append(words, uint64(*inside.Field[proto.Index](f, "prev")), uint64(*inside.Field[proto.Index](f, "last")), uint64(*inside.Field[int](f, "bytes")))
	}
	return words
}
