package driver

import (
	"fmt"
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
	onlyRemovedStop  = "only a removed member stops"
	coreInvariant    = "the core's own invariants"
	noNodeFails      = "no node has to stop"
	majorityElects   = "a connected majority can elect"
)

// violation is a property that does not hold, and why.
type violation struct {
	property string
	why      string
}

func violationOf(property, format string, args ...any) *violation {
	return &violation{property, fmt.Sprintf(format, args...)}
}

// clusterProperties are checked in this order.
var clusterProperties = []struct {
	name  string
	check func(w *world, node int) *violation
}{
	{electionSafety, oneLeaderInATerm},
	{logMatching, logsMatch},
	{leaderComplete, leaderHasAllCommitted},
	{stateMachines, committedStays},
	{committedOnDisks, committedIsDurable},
	{membersFollowLog, configurationsFollowTheLog},
}

// oneLeaderInATerm is Election Safety (§3.4).
func oneLeaderInATerm(w *world, node int) *violation {
	c := w.members[node].core()
	if c.Role() != proto.Leader {
		return nil
	}
	if other := w.past.leader(c.Term()); other != noLeader && other != w.members[node].diskNumber() {
		return violationOf(electionSafety, "%s leads term %d, which %s has led, maybe with another disk", exploredIDs[node], c.Term(),
			exploredIDs[other%exploredNodes])
	}
	return nil
}

// logsMatch is Log Matching (§3.5): if two logs have entries of the same index
// and term, they are the same up to there.
func logsMatch(w *world, node int) *violation {
	log := w.members[node].log
	for other, m := range w.members {
		i := min(len(log), len(m.log)) - 1
		for i >= 0 && log[i].term != m.log[i].term {
			i--
		}
		if i >= 0 && !slices.Equal(log[:i+1], m.log[:i+1]) {
			return violationOf(logMatching, "the logs of %s and %s agree in the term of entry %d and differ up to there", exploredIDs[node],
				exploredIDs[other], i+1)
		}
	}
	return nil
}

// leaderHasAllCommitted is Leader Completeness (§3.6): a leader has what was
// committed in earlier terms.
func leaderHasAllCommitted(w *world, node int) *violation {
	m := w.members[node]
	c := m.core()
	if c.Role() != proto.Leader {
		return nil
	}
	for i, e := range w.past.committed {
		if e.in < c.Term() && (i >= len(m.log) || m.log[i] != e.entrySum) {
			return violationOf(leaderComplete, "%s leads term %d without entry %d@%d, which was committed in term %d", exploredIDs[node],
				c.Term(), i+1, e.term, e.in)
		}
	}
	return nil
}

// committedStays is State Machine Safety (§3.6.3): what is committed on one node
// is never another entry on another one, nor later on any.
func committedStays(w *world, node int) *violation {
	m := w.members[node]
	for i, e := range w.past.committed[:min(len(w.past.committed), int(m.core().Commit()))] {
		if m.log[i] != e.entrySum {
			return violationOf(stateMachines, "%s commits entry %d@%d, where %d@%d was committed in term %d", exploredIDs[node], i+1,
				m.log[i].term, i+1, e.term, e.in)
		}
	}
	return nil
}

// committedIsDurable is what the other properties rest on (§3.6.2, §3.8): what is
// committed is, from then on, on the disks of a majority.
func committedIsDurable(w *world, node int) *violation {
	committed := w.members[node].log[:w.members[node].core().Commit()]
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
		if disks < 2 && !slices.ContainsFunc(w.members[:], (*exploredNode).mayBeAlone) {
			return violationOf(committedOnDisks, "entry %d@%d is committed and on %d disks", i+1, e.term, disks)
		}
	}
	return nil
}

// mayBeAlone reports whether one voter was a majority at some time.
func (m *exploredNode) mayBeAlone() bool {
	c := m.core()
	return slices.ContainsFunc(append(slices.Clip(earlier(c)), c.Configuration()), func(one proto.Configuration) bool { return len(one.Incoming) == 1 })
}

// configurationsFollowTheLog is the rule of §4.1: a configuration is in force from its entry on, committed or not,
// as long as that entry exists. A node knows the last committed one and all later ones.
func configurationsFollowTheLog(w *world, node int) *violation {
	m := w.members[node]
	if m.followsLog {
		return nil
	}
	b := m.checkConfigurations()
	m.followsLog = b == nil
	return b
}

func (m *exploredNode) checkConfigurations() *violation {
	node, known := m.self(), configurationEntries(m.core())
	for i, e := range slices.Backward(m.log) {
		if !e.configures {
			continue
		}
		last := len(known) - 1
		if last < 0 || known[last].Index != proto.Index(i)+1 || entryDigest(proto.EntryConfiguration, known[last].Data) != e.digest {
			return violationOf(membersFollowLog, "%s does not know the configuration of entry %d", exploredIDs[node], i+1)
		}
		if known = known[:last]; len(known) == 0 && proto.Index(i) < m.core().Commit() {
			return nil
		}
	}
	if len(known) > 0 {
		return violationOf(membersFollowLog, "%s takes a configuration for that of entry %d", exploredIDs[node], known[0].Index)
	}
	return nil
}

// onlyRemovedMembersStop checks a node that considers itself removed: a configuration without it must be committed
// (§4.2.2).
func onlyRemovedMembersStop(p *process) *violation {
	c := p.driver.core
	if _, member := c.Configuration().Member(c.ID()); member || c.Configuration().Index > c.Commit() {
		return violationOf(onlyRemovedStop, "%s stops, with the configuration of entry %d in force, %s, and commit index %d", c.ID(),
			c.Configuration().Index, c.Configuration(), c.Commit())
	}
	return nil
}

// onlyDurablePromises is the rule of the core's outbox (§3.8), checked against the disk when a message leaves.
func onlyDurablePromises(p *process, l *envelope) *violation {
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
			return violationOf(promises, "%s campaigns with a vote or a log that is not on its disk", self)
		}
	case *proto.VoteResponse:
		if m.VoteGranted && !m.PreVote && (disk.Term != m.Term || disk.VotedFor != exploredIDs[l.to]) {
			return violationOf(promises, "%s grants %s a vote in term %d that its disk does not know", self, exploredIDs[l.to], m.Term)
		}
	case *proto.Heartbeat, *proto.AppendEntries, *proto.TimeoutNow:
		if disk.VotedFor != self || disk.Term != term {
			return violationOf(promises, "%s leads term %d without its own vote on disk", self, term)
		}
	case *proto.AppendResponse:
		if have, _ := p.driver.core.Log().Term(m.Match); m.Success && !has(m.Match, have) {
			return violationOf(promises, "%s acknowledges entry %d@%d, which is not on its disk", self, m.Match, have)
		}
	}
	if term > disk.Term {
		return violationOf(promises, "%s speaks in term %d, which its disk does not know", self, term)
	}
	return nil
}

// nothingGoesBack compares a node before and after a step (§3.3, §3.4). It always checks the disk, and checks the
// memory unless the process has restarted.
func nothingGoesBack(before, after *exploredNode, restarted bool) *violation {
	was, is := before.storage.hardState, after.storage.hardState
	disk := is.Term > was.Term || is.Term == was.Term && (was.VotedFor == "" || is.VotedFor == was.VotedFor)
	if !disk || after.storage.commit < before.storage.commit {
		return violationOf(nothingBack, "the disk of %s", is.ID)
	}
	b, a := before.core(), after.core()
	memory := a.Term() > b.Term() || a.Term() == b.Term() && (b.VotedFor() == "" || a.VotedFor() == b.VotedFor())
	if !restarted && (!memory || a.Commit() < b.Commit()) {
		return violationOf(nothingBack, "the memory of %s", is.ID)
	}
	return nil
}

// appliedInOrder checks that a state machine gets the next entries of the log, and only committed ones.
func appliedInOrder(p *process, task *ApplyTask) *violation {
	c := p.driver.core
	if task.First != p.applied+1 || task.Last < task.First || task.Last > c.Commit() {
		return violationOf(stateMachines, "%s applies entries %d to %d after %d, committed up to %d", c.ID(), task.First, task.Last,
			p.applied, c.Commit())
	}
	for e := range task.Entries.All() {
		if !c.Log().Matches(e.Index, e.Term) {
			return violationOf(stateMachines, "%s applies entry %d@%d, which is not in its log", c.ID(), e.Index, e.Term)
		}
	}
	return nil
}
