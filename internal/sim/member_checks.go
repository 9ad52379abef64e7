package sim

import "slices"

// Configuration holds the numbers of the voters from an entry of the log on.
type Configuration struct {
	Index    uint64
	Voters   []int
	Outgoing []int // the previous voters, during a joint phase
	Begins   bool  // it begins a new history after a recovery, so it needs no majority
}

// LogEnd is the last entry of a log.
type LogEnd struct{ Index, Term uint64 }

// Forget records that a machine has a new disk, so its earlier observations do not bind it.
func (j *Judge) Forget(node int) { delete(j.nodes, node) }

// Exclude sets whether a node is left out of majorities, because it has lost its disk.
func (j *Judge) Exclude(node int, is bool) { j.excluded[node] = is }

// Lose records a recovery from one node with this log, which continues in another term. It returns the index up to
// which that log has the entries committed before.
func (j *Judge) Lose(last uint64, term func(index uint64) uint64) uint64 {
	j.noteRestored(func(id entryID) bool { return term(id.index) == id.term })
	n, _ := j.position(last + 1)
	for n > 0 && j.committed[n-1].term != term(j.committed[n-1].index) {
		n--
	}
	committed, verdict := j.committed[:n], j.verdict
	*j = *NewJudge()
	j.committed, j.verdict = committed, verdict
	return j.Committed()
}

// checkOneChangeAtATime checks that a configuration differs from the previous one by one voter, or begins or ends
// a joint phase. A log has at most one uncommitted change (§4.1, §4.3). A configuration that only names disks is
// not a change.
func (j *Judge) checkOneChangeAtATime(o Observation) {
	open := 0
	for i, c := range o.Members {
		if i > 0 && !c.follows(o.Members[i-1]) {
			j.Failf("one change at a time", "on node %d configuration %v follows %v", o.Node, c, o.Members[i-1])
		}
		if c.Index > j.Committed() && (i == 0 || !c.hasVotersOf(o.Members[i-1])) {
			open++
		}
	}
	if open > 1 {
		j.Failf("one change at a time",
			"node %d has %d configurations beyond %d, the last entry that was ever seen committed: %v", o.Node, open, j.Committed(), o.Members)
	}
}

func (c Configuration) hasVotersOf(before Configuration) bool {
	return slices.Equal(c.Voters, before.Voters) && slices.Equal(c.Outgoing, before.Outgoing)
}

// follows reports whether c may come next after another configuration.
func (c Configuration) follows(before Configuration) bool {
	switch {
	case c.Begins || c.hasVotersOf(before):
		return true
	case len(before.Outgoing) > 0:
		return len(c.Outgoing) == 0 && slices.Equal(c.Voters, before.Voters)
	case len(c.Outgoing) > 0:
		return slices.Equal(c.Outgoing, before.Voters)
	}
	differ := 0
	for _, v := range slices.Concat(c.Voters, before.Voters) {
		if !slices.Contains(c.Voters, v) || !slices.Contains(before.Voters, v) {
			differ++
		}
	}
	return differ <= 1
}

// IsQuorum reports whether the nodes that satisfy is are a majority of the voters, and of the outgoing voters if
// any.
func (c Configuration) IsQuorum(is func(node int) bool) bool {
	return isMajority(c.Voters, is) && (len(c.Outgoing) == 0 || isMajority(c.Outgoing, is))
}

func isMajority(voters []int, is func(node int) bool) bool {
	n := 0
	for _, v := range voters {
		if is(v) {
			n++
		}
	}
	return 2*n > len(voters)
}

// Written records what a disk holds now, even if it is lost later. It ignores excluded nodes.
func (j *Judge) Written(node int, vote Ballot, log LogEnd) {
	if j.excluded[node] {
		return
	}
	j.logEnds[node] = log
	if vote.Vote == 0 {
		return
	}
	if j.votes[vote] == nil {
		j.votes[vote] = map[int]bool{}
	}
	j.votes[vote][node] = true
}

// Holds reports whether a disk has a committed entry, or a snapshot that covers it. A log that ends in a later term has it,
// unless it is too short.
func (j *Judge) Holds(node int, index uint64) bool {
	at, isKnown := j.position(index)
	end := j.logEnds[node]
	return index == 0 || isKnown && end.Index >= index && end.Term >= j.committed[at].term
}

// checkElectionQuorum checks that a leader has the durable votes of a quorum (§3.4, §4.3).
func (j *Judge) checkElectionQuorum(o Observation, k *nodeRecord) {
	if !o.Leads || k.last.Leads && k.last.Term == o.Term && k.last.Epoch == o.Epoch {
		return
	}
	votes := j.votes[Ballot{o.Term, o.Vote}]
	j.requireQuorum("voters elect", o, k, func(node int) bool { return votes[node] })
}

// checkCommitQuorum checks that an entry which a leader commits by counting is on the disks of a quorum (§3.6.2).
// Non-voters do not count, even the leader itself, and neither do nodes that have lost their disk.
func (j *Judge) checkCommitQuorum(o Observation, k *nodeRecord) {
	if !o.Leads || o.Commit <= k.last.Commit || k.last.Epoch != o.Epoch || o.Commit < o.First {
		return
	}
	if term, _ := o.Entry(o.Commit); term != o.Term {
		return // it learned this as a follower
	}
	j.requireQuorum("voters commit", o, k, func(node int) bool {
		end := j.logEnds[node]
		return end.Index >= o.Commit && end.Term >= o.Term // with a later term it may hold the same and more
	})
}

// requireQuorum fails unless the nodes that satisfy is are a quorum of a configuration that was in force on the
// node since its last observation.
func (j *Judge) requireQuorum(invariant string, o Observation, k *nodeRecord, is func(node int) bool) {
	if len(o.Members) == 0 {
		return // the observation has no members
	}
	since := uint64(0)
	if n := len(k.last.Members); n > 0 && k.last.Epoch == o.Epoch {
		since = k.last.Members[n-1].Index
	}
	for i, c := range o.Members {
		if (c.Index >= since || i == len(o.Members)-1) && c.IsQuorum(is) {
			return
		}
	}
	j.Failf(invariant, "node %d leads term %d with commit index %d, without a quorum of %v; the disks have %v",
		o.Node, o.Term, o.Commit, o.Members, j.logEnds)
}
