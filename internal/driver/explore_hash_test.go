package driver

import (
	"hash/fnv"
	"reflect"
	"slices"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// The hashes of the exploration. That of a node has three parts: what it shows, the flags and indexes that its core holds,
// and what it writes and sends if its disk goes on. The last stands for all that waits for a write. The hashes omit what
// cannot affect later steps: times, which all but stand still, counters of changes and rounds, waiting callers, and texts for
// operators. TestExploredNodesOfEqualHashActAlike checks that.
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
	facts{sums: &s, self: self}.addAll(reflect.ValueOf(m.core()).Elem(), 3)
	for _, p := range m.core().Peers() {
		s.add(self, 4, nameWord(p.ID()), diskWord(p.Incarnation()))
		facts{sums: &s, self: self, peer: nameWord(p.ID())}.addAll(reflect.ValueOf(p).Elem(), 5)
	}
	if m.saving != nil && !m.removed {
		x.addWrites(&s, m)
	}
	return s
}

// addWrites adds what a node does as its writes end, one after the other.
func (x *explorer) addWrites(s *sums, m *exploredNode) {
	p, self := m.resume(), numberWord(m.self())
	for n := uint64(0); p.saving != nil; n++ {
		s.add(append([]uint64{self, 6, n}, batchWords(p.saving)...)...)
		p.save()
		p.sent = nil
		x.advance(p, []core.Event{core.SaveDone{}}, nil)
		s.add(self, 7, n, uint64(p.driver.core.Role()), uint64(p.applied), proto.BoolToUint(p.removed))
		for _, l := range p.sent {
			s.addAround(l.sums, self, 8, n)
		}
	}
}

// facts adds what a value holds to the hashes of a node. It goes by types, so a new field needs no change here.
type facts struct {
	*sums
	self, peer uint64 // whose they are, and whom they are about, if anyone
}

// addAll adds each flag that is set and each index above 0. place stands for the way to the value.
func (f facts) addAll(v reflect.Value, place uint64) {
	within := func(step int) uint64 { return mix(place+uint64(step)) &^ nameBit }
	switch t := v.Type(); {
	case isOfProto(t), slices.Contains(hashedOtherwise, t), v.IsZero():
	case t.Kind() == reflect.Bool:
		f.add(f.self, f.peer, place)
	case t == reflect.TypeFor[proto.Index]():
		f.add(f.self, f.peer, place, v.Uint())
	case t.Kind() == reflect.Pointer:
		f.add(f.self, f.peer, place)
		f.addAll(v.Elem(), within(0))
	case t.Kind() == reflect.Struct:
		for i := range v.NumField() {
			f.addAll(v.Field(i), within(i))
		}
	case t.Kind() == reflect.Slice:
		for i := range v.Len() {
			f.addAll(v.Index(i), within(i))
		}
	case t.Kind() == reflect.Map && t.Key() == reflect.TypeFor[proto.NodeID]():
		for id, value := range v.Seq2() {
			f.peer = nameWord(proto.NodeID(id.String()))
			f.addAll(value, within(0))
		}
	}
}

// hashedOtherwise are the types that [facts] leaves out. Messages show once they leave, and the driver renews its
// preferences before each step.
var hashedOtherwise = []reflect.Type{
	reflect.TypeFor[*core.Progress](), reflect.TypeFor[core.Request](), reflect.TypeFor[core.Reply](),
	reflect.TypeFor[core.Conditions](), reflect.TypeFor[core.Limit](),
}

func (m *exploredNode) processWords() []uint64 {
	c := m.core()
	words := []uint64{
		diskWord(m.storage.hardState.Incarnation), uint64(c.Term()), nameWord(c.VotedFor()), uint64(c.Role()), nameWord(c.Leader()),
		uint64(m.applied), proto.BoolToUint(m.removed), proto.BoolToUint(c.Departure() > 0), digest([]byte(c.HandoverEnd().Reason)),
	}
	if h := c.Handover(); h != nil {
		words = append(words, nameWord(h.To()))
	}
	for _, start := range c.Log().Terms() {
		words = append(words, uint64(start.First), uint64(start.Term))
	}
	return append(words, entryWords(proto.RunsOf(c.Log().Cached()))...)
}

func (m *exploredNode) diskWords() []uint64 {
	s := m.storage
	return batchWords(&proto.SaveBatch{HardState: &s.hardState, Entries: proto.EntriesOfRuns(s.runs), Commit: s.commit})
}

func batchWords(b *proto.SaveBatch) []uint64 {
	words := append([]uint64{uint64(b.Commit)}, entryWords(proto.RunsOf(b.Entries))...)
	if s := b.HardState; s != nil {
		words = append(words, uint64(s.Term), nameWord(s.VotedFor), proto.BoolToUint(s.Joined), proto.BoolToUint(s.Removed),
			proto.BoolToUint(isSecond(s.VotedDisk)))
	}
	return words
}
