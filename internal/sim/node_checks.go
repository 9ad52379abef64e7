package sim

import (
	"cmp"
	"fmt"
	"slices"
)

// Observation is the state of a node, as a judge sees it.
type Observation struct {
	Node          int
	Epoch         int // counts its starts
	Term          uint64
	Vote          uint64 // its vote in Term, as any number unique to the candidate; 0: none
	OnDisk        Ballot // the durable term and vote
	Leads         bool
	Commit        uint64
	Applied       uint64
	Survived      uint64 // what its state machine had applied when a repair replaced the log; 0: none did
	First         uint64 // of the log, after compaction
	Last          uint64
	CompactedTerm uint64 // the term of the entry before First; 0: nothing was compacted
	Held          []Held // what it keeps in memory

	// Members are the configurations that it knows, in order: the last is in force.
	Members []Configuration

	// Entry returns the term of an entry, and a digest of it with its term.
	Entry func(index uint64) (term, digest uint64)
}

// Held is the memory that a node uses for one purpose, and its bound. One bound for all purposes would hide a leak
// in most of them.
type Held struct {
	What        string
	Bytes, Most int
}

// Ballot is a term, and a node's vote in it.
type Ballot struct{ Term, Vote uint64 }

// Judge checks the invariants of Raft against all observations of a cluster. Each invariant has its own function.
type Judge struct {
	leaders   map[uint64]int          // by term
	entries   map[entryID]entryRecord // of every log that was seen
	committed []commitment            // by index, from 1 on; only a restore skips indexes
	decided   []entryID               // the snapshots of restores that were seen committed
	nodes     map[int]*nodeRecord
	votes     map[Ballot]map[int]bool // the nodes that had each vote on their disk
	logEnds   map[int]LogEnd          // the end of the log on each disk
	excluded  map[int]bool            // nodes that do not count, because they have lost their disk
	verdict   error
}

// entryID identifies an entry. All entries with the same one are equal.
type entryID struct{ index, term uint64 }

// entryRecord is the digest of an entry, and the term of the entry before it.
type entryRecord struct{ digest, before uint64 }

// commitment is the entry that was committed at an index, and the term in which it first was.
type commitment struct{ index, term, digest, in uint64 }

// nodeRecord is what was seen of a node before.
type nodeRecord struct {
	last    Observation
	checked uint64 // its log was checked up to here
	term    uint64 // of the entry there
}

// NewJudge returns a judge without observations.
func NewJudge() *Judge {
	return &Judge{
		leaders: map[uint64]int{}, entries: map[entryID]entryRecord{}, nodes: map[int]*nodeRecord{},
		votes: map[Ballot]map[int]bool{}, logEnds: map[int]LogEnd{}, excluded: map[int]bool{},
	}
}

// Err returns the first broken invariant, or nil.
func (j *Judge) Err() error { return j.verdict }

// Failf records that an invariant was broken.
func (j *Judge) Failf(invariant, format string, args ...any) {
	if j.verdict == nil {
		j.verdict = fmt.Errorf("%s: %s", invariant, fmt.Sprintf(format, args...))
	}
}

// Committed returns the last entry that was ever seen committed.
func (j *Judge) Committed() uint64 {
	if len(j.committed) == 0 {
		return 0
	}
	return j.committed[len(j.committed)-1].index
}

// Commitments returns how many entries were ever seen committed.
func (j *Judge) Commitments() int { return len(j.committed) }

// position returns where an entry is among the committed ones, or would be, and whether it is there.
func (j *Judge) position(index uint64) (int, bool) {
	return slices.BinarySearchFunc(j.committed, index, func(c commitment, index uint64) int { return cmp.Compare(c.index, index) })
}

// Decide records that a committed entry has decided on a restore, so that a snapshot of this entry may replace logs.
func (j *Judge) Decide(index, term uint64) {
	if id := (entryID{index, term}); !slices.Contains(j.decided, id) {
		j.decided = append(j.decided, id)
	}
}

// noteRestored counts the snapshot of a restore as a committed entry, if a log begins with it.
func (j *Judge) noteRestored(begins func(entryID) bool) {
	for _, id := range j.decided {
		if id.index > j.Committed() && begins(id) {
			j.committed = append(j.committed, commitment{index: id.index, term: id.term, in: id.term})
		}
	}
}

// Observe checks a node. Call it after each event of the node.
func (j *Judge) Observe(o Observation) {
	k := j.nodes[o.Node]
	if k == nil {
		k = &nodeRecord{}
		j.nodes[o.Node] = k
	}
	j.noteRestored(func(id entryID) bool { return id == entryID{o.First - 1, o.CompactedTerm} })
	j.checkMonotonic(o, k)
	j.checkElectionSafety(o)
	j.checkLogMatching(o, k)
	j.checkCommitsStay(o, k)
	j.checkCompaction(o)
	j.checkLeaderCompleteness(o, k)
	j.checkMemory(o)
	j.checkOneChangeAtATime(o)
	j.checkElectionQuorum(o, k)
	j.checkCommitQuorum(o, k)
	k.last = o
	k.last.Entry, k.last.Held = nil, nil
}

// checkMonotonic checks that the term and the vote within a term never go back. Neither do the commit index and
// the applied index within a process (figure 3.1). After a restart only the durable values count.
func (j *Judge) checkMonotonic(o Observation, k *nodeRecord) {
	was, before := k.last, Ballot{k.last.Term, k.last.Vote}
	if o.Epoch != was.Epoch {
		before = was.OnDisk
	}
	switch {
	case o.Term < before.Term:
		j.Failf("monotone term", "node %d goes from term %d to %d", o.Node, before.Term, o.Term)
	case o.Term == before.Term && before.Vote != 0 && o.Vote != before.Vote:
		j.Failf("one vote a term", "node %d votes for %d and for %d in term %d", o.Node, before.Vote, o.Vote, o.Term)
	case o.Epoch == was.Epoch && (o.Commit < was.Commit || o.Applied < was.Applied):
		j.Failf("monotone commit", "node %d goes from commit index %d to %d, applied %d to %d", o.Node, was.Commit, o.Commit, was.Applied, o.Applied)
	case o.Applied > max(o.Commit, o.Survived) || o.Survived > j.Committed() || o.Commit > o.Last:
		j.Failf("order of indexes", "node %d has applied %d, committed %d, last %d", o.Node, o.Applied, o.Commit, o.Last)
	}
}

// checkElectionSafety checks that a term has at most one leader (figure 3.2).
func (j *Judge) checkElectionSafety(o Observation) {
	if !o.Leads {
		return
	}
	if other, ok := j.leaders[o.Term]; ok && other != o.Node {
		j.Failf("election safety", "nodes %d and %d lead term %d", other, o.Node, o.Term)
	}
	j.leaders[o.Term] = o.Node
}

// checkLogMatching checks that entries of equal index and term are equal, and follow entries of equal term. By
// induction, the logs are then equal up to there (figure 3.2).
func (j *Judge) checkLogMatching(o Observation, k *nodeRecord) {
	from := max(o.First, 1)
	if k.checked >= from && k.last.Epoch == o.Epoch && k.checked <= o.Last {
		if term, _ := o.Entry(k.checked); term == k.term {
			from = k.checked + 1 // the entries before were checked, and have not changed
		}
	}
	before := o.CompactedTerm
	if from > max(o.First, 1) {
		before = k.term
	}
	for i := from; i <= o.Last; i++ {
		term, digest := o.Entry(i)
		at := entryID{i, term}
		if seen, ok := j.entries[at]; ok && (seen.digest != digest || i > max(o.First, 1) && seen.before != before) {
			j.Failf("log matching", "entry %d of term %d on node %d differs from what another node had there", i, term, o.Node)
		} else if !ok {
			j.entries[at] = entryRecord{digest, before}
		}
		before = term
	}
	k.checked, k.term = o.Last, o.CompactedTerm
	if o.Last >= o.First && o.Last > 0 {
		k.term, _ = o.Entry(o.Last)
	}
}

// checkCommitsStay checks that the entry committed at an index is the same on all nodes, forever (State Machine
// Safety, figure 3.2).
func (j *Judge) checkCommitsStay(o Observation, k *nodeRecord) {
	from := max(o.First, 1)
	if k.last.Epoch == o.Epoch {
		from = max(from, k.last.Commit+1)
	}
	for i := from; i <= min(o.Commit, o.Last); i++ {
		term, digest := o.Entry(i)
		at, isKnown := j.position(i)
		if isKnown {
			if c := j.committed[at]; c.term != term || c.digest != digest {
				j.Failf("committed entries stay", "entry %d was committed with term %d, and with term %d on node %d", i, c.term, term, o.Node)
			}
			continue
		}
		if i > 1 && (at == 0 || j.committed[at-1].index != i-1) {
			j.Failf("committed entries stay", "node %d commits entry %d, and the one before was never seen", o.Node, i)
			return
		}
		j.committed = slices.Insert(j.committed, at, commitment{i, term, digest, o.Term})
	}
}

// checkCompaction checks that a log compacts only entries that were committed (§5.1).
func (j *Judge) checkCompaction(o Observation) {
	if o.First <= 1 {
		return
	}
	if at, isKnown := j.position(o.First - 1); !isKnown || j.committed[at].term != o.CompactedTerm {
		j.Failf("only committed entries are compacted",
			"node %d has compacted entry %d of term %d, of %d that were ever seen committed", o.Node, o.First-1, o.CompactedTerm, j.Committed())
	}
}

// checkLeaderCompleteness checks that a leader has every entry committed in an earlier term (figure 3.2).
func (j *Judge) checkLeaderCompleteness(o Observation, k *nodeRecord) {
	if !o.Leads || k.last.Leads && k.last.Term == o.Term && k.last.Epoch == o.Epoch {
		return
	}
	for _, c := range slices.Backward(j.committed) {
		i := c.index
		if i < o.First {
			return
		}
		if c.in >= o.Term {
			continue
		}
		if i > o.Last {
			j.Failf("leader completeness", "node %d leads term %d and lacks entry %d, committed in term %d", o.Node, o.Term, i, c.in)
		} else if term, _ := o.Entry(i); term != c.term {
			j.Failf("leader completeness", "node %d leads term %d with entry %d of term %d, committed with term %d", o.Node, o.Term, i, term, c.term)
		}
		return // with log matching this holds for all before
	}
}

// checkMemory checks each use of memory against its bound.
func (j *Judge) checkMemory(o Observation) {
	for _, h := range o.Held {
		if h.Bytes > h.Most {
			j.Failf("bounded memory", "node %d holds %d bytes of %s, more than %d", o.Node, h.Bytes, h.What, h.Most)
		}
	}
}

// CheckDurable checks the term and index that an outgoing message promises against those on the disk, onTerm and
// onIndex. A server must not forget what it has told others (§3.8).
func (j *Judge) CheckDurable(node int, what string, term, onTerm, index, onIndex uint64) {
	if term > onTerm || index > onIndex {
		j.Failf("nothing is promised before it is durable",
			"node %d sends %s of term %d and index %d, its disk has term %d and index %d", node, what, term, index, onTerm, onIndex)
	}
}
