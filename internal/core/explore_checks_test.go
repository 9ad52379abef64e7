package core

import (
	"fmt"
	"hash/fnv"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// The properties that the exploration checks, one function for each. Properties of a step are checked when the
// step is made. Properties of the cluster are checked on a node whenever its state has changed, because the other
// nodes were checked after their own steps. The driver and the core also check their own invariants in each step,
// including Leader Append-Only (thesis §3.5).

// The names of the properties, for tests of the explorer that leave some out.
const (
	electionSafety   = "election safety"
	logMatching      = "log matching"
	leaderComplete   = "leader completeness"
	stateMachines    = "state machine safety"
	committedOnDisks = "what is committed is on a majority of disks"
	promises         = "nothing is promised before it is durable"
	nothingBack      = "term, vote and commit index do not go back"
	membersFollowLog = "the configurations are those of the log"
	whoStops         = "only a removed member stops"
	coreInvariant    = "the core's own invariants"
	nobodyHasToStop  = "no node has to stop"
)

// breach is a property that does not hold, and why.
type breach struct {
	property string
	why      string
}

func breachOf(property, format string, args ...any) *breach {
	return &breach{property, fmt.Sprintf(format, args...)}
}

// clusterProperties are checked in this order.
var clusterProperties = []struct {
	name  string
	check func(w *world, node int) *breach
}{
	{electionSafety, oneLeaderInATerm},
	{logMatching, logsMatch},
	{leaderComplete, leaderHasAllCommitted},
	{stateMachines, committedStays},
	{committedOnDisks, committedIsDurable},
	{membersFollowLog, configurationsFollowTheLog},
}

// oneLeaderInATerm is Election Safety (§3.4).
func oneLeaderInATerm(w *world, node int) *breach {
	c := w.members[node].core()
	if c.role != proto.Leader {
		return nil
	}
	if other := w.past.leader(c.currentTerm); other != nobody && other != w.members[node].who() {
		return breachOf(electionSafety, "%s leads term %d, which %s has led, maybe with another disk", exploredIDs[node], c.currentTerm, exploredIDs[other%3])
	}
	return nil
}

// logsMatch is Log Matching (§3.5): if two logs have entries of the same index
// and term, they are the same up to there.
func logsMatch(w *world, node int) *breach {
	log := w.members[node].log
	for other, m := range w.members {
		i := min(len(log), len(m.log)) - 1
		for i >= 0 && log[i].term != m.log[i].term {
			i--
		}
		if i >= 0 && !slices.Equal(log[:i+1], m.log[:i+1]) {
			return breachOf(logMatching, "the logs of %s and %s agree in the term of entry %d and differ up to there", exploredIDs[node], exploredIDs[other], i+1)
		}
	}
	return nil
}

// leaderHasAllCommitted is Leader Completeness (§3.6): a leader has what was
// committed in earlier terms.
func leaderHasAllCommitted(w *world, node int) *breach {
	m := w.members[node]
	c := m.core()
	if c.role != proto.Leader {
		return nil
	}
	for i, e := range w.past.committed {
		if e.in < c.currentTerm && (i >= len(m.log) || m.log[i] != e.entrySum) {
			return breachOf(leaderComplete, "%s leads term %d without entry %d@%d, which was committed in term %d", exploredIDs[node], c.currentTerm, i+1, e.term, e.in)
		}
	}
	return nil
}

// committedStays is State Machine Safety (§3.6.3): what is committed on one node
// is never another entry on another one, nor later on any.
func committedStays(w *world, node int) *breach {
	m := w.members[node]
	for i, e := range w.past.committed[:min(len(w.past.committed), int(m.core().commitIndex))] {
		if m.log[i] != e.entrySum {
			return breachOf(stateMachines, "%s commits entry %d@%d, where %d@%d was committed in term %d", exploredIDs[node], i+1, m.log[i].term, i+1, e.term, e.in)
		}
	}
	return nil
}

// committedIsDurable is what the other properties rest on (§3.6.2, §3.8): what is
// committed is, from then on, on the disks of a majority.
func committedIsDurable(w *world, node int) *breach {
	committed := w.members[node].log[:w.members[node].core().commitIndex]
	for i := range max(len(committed), len(w.past.committed)) {
		var e entrySum
		if i < len(w.past.committed) {
			e = w.past.committed[i].entrySum
		} else {
			e = committed[i]
		}
		disks := int(proto.BoolToUint(i < len(w.past.lost) && w.past.lost[i] == e))
		for _, m := range w.members {
			if i < len(m.disk) && m.disk[i] == e {
				disks++
			}
		}
		if disks < 2 && !slices.ContainsFunc(w.members[:], (*member).mayBeAlone) {
			return breachOf(committedOnDisks, "entry %d@%d is committed and on %d disks", i+1, e.term, disks)
		}
	}
	return nil
}

// mayBeAlone reports whether one voter was a majority at some time.
func (m *member) mayBeAlone() bool {
	c := m.core()
	return slices.ContainsFunc(append(slices.Clip(c.earlier), c.configuration), func(one proto.Configuration) bool { return len(one.Incoming) == 1 })
}

// configurationsFollowTheLog is the rule of §4.1: a configuration is in force from its entry on, committed or not,
// as long as that entry exists. A node knows the last committed one and all later ones.
func configurationsFollowTheLog(w *world, node int) *breach {
	m := w.members[node]
	known := m.core().configurationEntries()
	for i, e := range slices.Backward(m.log) {
		if !e.configures {
			continue
		}
		last := len(known) - 1
		if last < 0 || known[last].Index != proto.Index(i)+1 || whatOf(proto.EntryConfiguration, known[last].Data) != e.what {
			return breachOf(membersFollowLog, "%s does not know the configuration of entry %d", exploredIDs[node], i+1)
		}
		if known = known[:last]; len(known) == 0 && proto.Index(i) < m.core().commitIndex {
			return nil
		}
	}
	if len(known) > 0 {
		return breachOf(membersFollowLog, "%s takes a configuration for that of entry %d", exploredIDs[node], known[0].Index)
	}
	return nil
}

// onlyRemovedMembersStop checks a node that considers itself removed: a configuration without it must be committed
// (§4.2.2).
func onlyWhoIsOutStops(p *process) *breach {
	c := p.driver.core
	if _, member := c.configuration.Member(c.settings.ID); member || c.configuration.Index > c.commitIndex {
		return breachOf(whoStops, "%s stops, with the configuration of entry %d in force, %s, and commit index %d", c.settings.ID, c.configuration.Index, c.configuration, c.commitIndex)
	}
	return nil
}

// onlyDurablePromises is the rule of [promise] (§3.8), checked against the disk when a message leaves.
func onlyDurablePromises(p *process, l *letter) *breach {
	disk, self := p.storage.hardState, exploredIDs[l.from]
	has := func(index proto.Index, term proto.Term) bool {
		log := entrySums(p.storage.runs)
		return int(index) <= len(log) && (index == 0 || log[index-1].term == term)
	}
	var message any = l.request
	if l.answer != nil {
		message = l.answer
	}
	term := termIn(message)
	switch m := message.(type) {
	case *proto.VoteRequest:
		if m.PreVote {
			return nil
		}
		if disk.VotedFor != self || !has(m.LastLogIndex, m.LastLogTerm) {
			return breachOf(promises, "%s campaigns with a vote or a log that is not on its disk", self)
		}
	case *proto.VoteResponse:
		if m.VoteGranted && !m.PreVote && (disk.Term != m.Term || disk.VotedFor != exploredIDs[l.to]) {
			return breachOf(promises, "%s grants %s a vote in term %d that its disk does not know", self, exploredIDs[l.to], m.Term)
		}
	case *proto.Heartbeat, *proto.AppendEntries, *proto.TimeoutNow:
		if disk.VotedFor != self || disk.Term != term {
			return breachOf(promises, "%s leads term %d without its own vote on disk", self, term)
		}
	case *proto.AppendResponse:
		if have, _ := p.driver.core.log.term(m.Match); m.Success && !has(m.Match, have) {
			return breachOf(promises, "%s acknowledges entry %d@%d, which is not on its disk", self, m.Match, have)
		}
	}
	if term > disk.Term {
		return breachOf(promises, "%s speaks in term %d, which its disk does not know", self, term)
	}
	return nil
}

// nothingGoesBack compares a node before and after a step (§3.3, §3.4). It always checks the disk, and checks the
// memory unless the process has restarted.
func nothingGoesBack(before, after *member, restarted bool) *breach {
	was, is := before.storage.hardState, after.storage.hardState
	disk := is.Term > was.Term || is.Term == was.Term && (was.VotedFor == "" || is.VotedFor == was.VotedFor)
	if !disk || after.storage.commit < before.storage.commit {
		return breachOf(nothingBack, "the disk of %s", is.ID)
	}
	b, a := before.core(), after.core()
	memory := a.currentTerm > b.currentTerm || a.currentTerm == b.currentTerm && (b.votedFor == "" || a.votedFor == b.votedFor)
	if !restarted && (!memory || a.commitIndex < b.commitIndex) {
		return breachOf(nothingBack, "the memory of %s", is.ID)
	}
	return nil
}

// appliedInOrder checks that a state machine gets the next entries of the log, and only committed ones.
func appliedInOrder(p *process, task *ApplyTask) *breach {
	c := p.driver.core
	if task.First != p.applied+1 || task.Last < task.First || task.Last > c.commitIndex {
		return breachOf(stateMachines, "%s applies entries %d to %d after %d, committed up to %d", c.settings.ID, task.First, task.Last, p.applied, c.commitIndex)
	}
	for e := range task.Entries.All() {
		if !c.log.matches(e.Index, e.Term) {
			return breachOf(stateMachines, "%s applies entry %d@%d, which is not in its log", c.settings.ID, e.Index, e.Term)
		}
	}
	return nil
}

// The hashes of the exploration. They omit what cannot affect later steps: times and the random source, which the
// explorer overrides, the numbers of changes and rounds, waiting callers, and texts for operators. For a change of
// the hard state they only record whether it is durable, part of the write under way, or later.
//
// The algorithm treats all names alike, so a world is also hashed as it would be
// with its nodes renamed, in each of the six ways, and the least of these hashes
// stands for all six worlds.

// renamings are the permutations of the three nodes.
var renamings = [6][3]uint64{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}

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

func sumsOfLetter(l *letter) sums {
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
	case disk == proto.AnyFounder:
		return 1
	default:
		return 2 + (disk-1)/3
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
		return []uint64{4, proto.BoolToUint(request.(*proto.VoteRequest).PreVote), uint64(r.Term), proto.BoolToUint(r.VoteGranted), proto.BoolToUint(r.PreVote), diskWord(r.Incarnation)}
	case *proto.HeartbeatResponse:
		return []uint64{5, uint64(r.Term), diskWord(r.Incarnation)}
	case *proto.TimeoutNowResponse:
		return []uint64{8, uint64(r.Term), proto.BoolToUint(r.Started), diskWord(r.Incarnation)}
	default:
		a := r.(*proto.AppendResponse)
		return []uint64{6, uint64(a.Term), proto.BoolToUint(a.Success), uint64(a.Match), uint64(a.PrevLogIndex), uint64(a.ConflictIndex), uint64(a.ConflictTerm), diskWord(a.Incarnation)}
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
func (x *explorer) sumsOf(m *member) sums {
	var s sums
	self := numberWord(m.self())
	s.add(append([]uint64{self, 1}, m.processWords()...)...)
	s.add(append([]uint64{self, 2}, m.diskWords()...)...)
	c := m.core()
	for id, b := range c.ballots {
		if b.granted { // refusals only matter for the status
			s.add(self, 3, nameWord(id), diskWord(b.disk))
		}
	}
	for _, p := range c.peers {
		s.add(append([]uint64{self, 4, nameWord(p.id)}, p.words()...)...)
	}
	for _, r := range m.driver.requests {
		l := x.internLetter(letter{from: m.self(), to: numberOf(r.To), request: r.Message})
		s.addAround(l.sums, self, 5, m.whenDurable(r.promise.change), uint64(r.promise.index), uint64(r.role), uint64(r.Term))
	}
	for _, r := range m.driver.replies {
		x.addReply(&s, m, r, 6, 0)
	}
	for i, r := range m.driver.appendReplies { // these leave in their order
		x.addReply(&s, m, r, 7, i)
	}
	return s
}

func (x *explorer) addReply(s *sums, m *member, r reply, kind, place int) {
	if l := x.replied(r); l != nil {
		s.addAround(l.sums, numberWord(m.self()), uint64(kind), uint64(place), m.whenDurable(r.promise.change), uint64(r.promise.index), uint64(r.term))
	}
}

// whenDurable says of a change of the hard state when it is durable: now, with
// the write under way, or later.
func (m *member) whenDurable(change uint64) uint64 {
	return proto.BoolToUint(change > m.core().durableChange) + proto.BoolToUint(change > m.core().writingChange)
}

func (m *member) processWords() []uint64 {
	c := m.core()
	words := []uint64{
		diskWord(m.storage.hardState.Incarnation), m.whenDurable(c.founded),
		uint64(c.currentTerm), nameWord(c.votedFor), uint64(c.role), nameWord(c.leader), uint64(c.commitIndex),
		m.whenDurable(c.lastChange), uint64(m.driver.applied),
		uint64(c.log.end), uint64(c.log.durable), uint64(c.log.submitted),
		proto.BoolToUint(m.removed), proto.BoolToUint(c.belonged), proto.BoolToUint(c.joined), proto.BoolToUint(c.removed), proto.BoolToUint(c.ending != nil), m.whenDurable(c.endingAfter), proto.BoolToUint(c.departure > 0),
	}
	if c.votedFor != "" && c.votedFor != c.settings.ID {
		words = append(words, proto.BoolToUint(isSecond(c.votedDisk)))
	}
	if c.role == proto.Candidate {
		words = append(words, m.whenDurable(c.candidacy))
	}
	if c.isWriting {
		words = append(words, uint64(c.log.writing))
	}
	for _, start := range c.log.terms {
		words = append(words, uint64(start.First), uint64(start.Term))
	}
	return append(words, entryWords(c.log.runs)...)
}

func (m *member) diskWords() []uint64 {
	s := m.storage
	words := []uint64{uint64(s.hardState.Term), nameWord(s.hardState.VotedFor), proto.BoolToUint(s.hardState.Joined), proto.BoolToUint(s.hardState.Removed), proto.BoolToUint(isSecond(s.hardState.VotedDisk)), uint64(s.commit)}
	words = append(words, entryWords(s.runs)...)
	if b := m.saving; b != nil {
		words = append(words, uint64(b.Commit))
		words = append(words, entryWords(proto.RunsOf(b.Entries))...)
		if b.HardState != nil {
			words = append(words, uint64(b.HardState.Term), nameWord(b.HardState.VotedFor), proto.BoolToUint(b.HardState.Joined), proto.BoolToUint(b.HardState.Removed), proto.BoolToUint(isSecond(b.HardState.VotedDisk)))
		}
	}
	return words
}

func (p *progress) words() []uint64 {
	words := []uint64{uint64(p.match), uint64(p.next), uint64(p.sentCommit), proto.BoolToUint(p.probing), proto.BoolToUint(p.otherDisk), proto.BoolToUint(p.reading), proto.BoolToUint(p.removed), proto.BoolToUint(p.removalRound > 0), proto.BoolToUint(p.knowsRemoval), diskWord(p.disk)}
	for _, f := range p.inflight {
		words = append(words, uint64(f.prev), uint64(f.last), uint64(f.bytes))
	}
	return words
}
