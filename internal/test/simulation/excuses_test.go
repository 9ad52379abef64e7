package simulation

import (
	"cmp"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// A check asks for what is promised, and looks for an excuse only after it has failed. This file has all excuses, and when each applies.

// excuse is a case in which a promise does not hold. docs/reference/guarantees.md lists the same ones.
type excuse struct {
	name    string
	ceiling shares
	why     string // no library could do better
}

var excuses []*excuse

func limit(name string, nodes, hosts percent, why string) *excuse {
	excuses = append(excuses, &excuse{name: name, ceiling: shares{nodes, hosts}, why: why})
	return excuses[len(excuses)-1]
}

// Limits of any library.
var (
	lostMajority    = limit("lost majority", 25, 35, "data that no majority has cannot be told from data that was never committed; the fault is left out")
	absentVoter     = limit("promotion beside a dead voter", 0.2, 0.1, "one more voter would raise the majority to all that are left")
	forgottenVote   = limit("forgotten first vote", 1, 4, "before the log names a disk, an empty one looks the same; the fault is left out")
	secondCluster   = limit("second cluster", 0.1, 0.1, "initial members that are all empty, and that nobody reaches, see what they saw at the first start")
	hiddenOlderCopy = limit("older copy without a proof", 0, 5, "it is a valid directory; the host is silenced, and wiped unless it notices")
	strayClock      = limit("clock beyond its bound", 0.1, 0.1, "a lease is a bet on the clocks")
	twinCluster     = limit("twin cluster", 0.2, 0, "nothing tells two clusters with the same ids and addresses apart before one has begun")
	movedMembers    = limit("all addresses changed", 3, 0.5, "a member cannot find peers that cannot find it")
	unseenFlip      = limit("damage after the last check", 1, 0.1, "a bit may flip between the check of a snapshot and the compaction behind it")
	tornLookalike   = limit("damage in the last write", 15, 0.1, "after a crash it looks like a write that was torn; the flip is undone")
	hopelessDamage  = limit("damage without a good copy", 28, 1.5, "a repair needs a majority and a good copy; the flip is undone")
	lastCopy        = limit("damaged last copy", 2, 0.5, "its holder cannot tell a slow successor from none, and must not give up early")
	divergedState   = limit("diverged state", 14, 3, "only an operator knows which state is right")
	lostDisk        = limit("disk that is not admitted", 3, 0.1, "only an operator knows whether the old disk is gone for good")
	unprovenState   = limit("state of another history", 0, 0.2, "the state may hold writes that its group lacks")
	unknownHolder   = limit("group on unknown hosts", 0, 0.1, "to a host that hears of no member, the group looks like one that has ended")
	ownReplica      = limit("replica of an operator", 0, 1.5, "one that an operator has created or stopped outside its group waits on purpose")
	shortage        = limit("no space", 9, 35, "what does not fit must be refused, or push out what was only kept for readers")
	emptyLog        = limit("log with nothing to compact", 0, 2, "it gets shorter only after a commit, and a commit needs further entries")
	fullWitness     = limit("full witness", 6, 8, "it must not forget what too few data members have")
	backlog         = limit("backlog", 3, 0.2, "a command waits for those before it, and for a slow member of its majority")
	slowVote        = limit("slow vote", 0.1, 0.1, "a vote must be durable before its candidate gives up")
	idleIllness     = limit("fault that only load shows", 0.1, 0.1, "only a write shows a slow disk, and only entries show a thin link")
	lateIllness     = limit("sick leader that still serves", 0.1, 0.1, "nothing is wrong for its callers until it fails")
	balancing       = limit("balancing", 0.1, 0.1, "the operator has asked for changes of the leader")
	flapping        = limit("flapping member", 0.1, 0.1, "in a good phase it looks like any other")
	newSender       = limit("new leader amid a catch-up", 0.1, 0.1, "it may have compacted its log before the catch-up began, or without knowing of it")
	unknownWitness  = limit("witness not yet known", 0.2, 0.2, "a member whose log ends before the addition of a witness cannot know that its leader is one")
)

func (e *excuse) event() string { return "excused: " + e.name }

// excuse counts an excuse that applies, and reports whether it does.
func (s *simulation) excuse(e *excuse, applies bool) bool {
	if applies {
		s.world.Count(e.event())
	}
	return applies
}

// grant is excuse for a check that gets more time.
func (s *simulation) grant(e *excuse, applies bool, more time.Duration) time.Duration {
	if !s.excuse(e, applies) {
		return 0
	}
	return more
}

// errExcused ends a check, and those that depend on it.
var errExcused = errors.New("there is an excuse")

// Safety.

func (r pendingRead) excusesStaleness() bool {
	hasStrayed := slices.ContainsFunc(r.nodes, func(n *node) bool { return n.clock.HasStrayed() })
	return r.excuse(strayClock, r.mayUseLease() && r.options.MinIndex < r.sees && hasStrayed)
}

// excusesTrustInSnapshot precedes a write, which may compact the log behind a snapshot with a flipped bit that the node has not found.
func (n *node) excusesTrustInSnapshot(batch proto.SaveBatch) bool {
	f := n.damage
	return n.excuse(unseenFlip, f != nil && isSnapshot(f.name) && batch.Compacted.Index > 0 && batch.Compacted.Index <= indexOf(f.name) && n.driver.Damage() == nil)
}

// excusesRotAmidCompaction precedes the flip of a bit in a snapshot, and leaves it out if such a write has begun already.
func (n *node) excusesRotAmidCompaction() bool { return n.excuse(unseenFlip, n.isCompacting()) }

// excusesTornLookalike precedes a crash.
func (n *node) excusesTornLookalike() bool {
	f := n.damage
	if !n.hasFlip() || isSnapshot(f.name) {
		return false
	}
	n.toggle()
	defer n.toggle()
	return n.excuse(tornLookalike, len(f.prefix) > testenv.DurableBytes(n.disk.Files()[f.name]))
}

func (n *node) excusesShownWitness(id proto.NodeID) bool {
	knows := id == n.id || slices.ContainsFunc(n.configurations(), func(one proto.Configuration) bool { return one.Witness() == id })
	return n.excuse(unknownWitness, !knows)
}

func (n *node) excusesLostRetention() bool { return n.excuse(shortage, n.wasShortOfSpace()) }

func (n *node) excusesFullDisk(err error) bool {
	if strings.Contains(err.Error(), "the witness") && n.excuse(fullWitness, n.settings.mayFillWitness()) {
		return true
	}
	return n.excuse(shortage, slices.ContainsFunc(n.nodes, (*node).wasShortOfSpace))
}

// excusesLongLog allows for what [node.noteExcess] and [node.pinnedBytes] have recorded.
func (m *hostMachine) excusesLongLog(excess int64) bool {
	for _, n := range m.replicas {
		excess -= n.excessBytes
	}
	return m.excuse(emptyLog, excess <= 0)
}

// Replicas that stop.

func (n *node) excusesKeptState(cause error) bool {
	return n.excuse(unprovenState, errors.Is(cause, proto.ErrOtherDisk) && strings.Contains(cause.Error(), proto.KeepState) && n.hasUnprovenState())
}

// hasUnprovenState reports whether nothing proves that the group has the state of a replica. A recovery or a restore may have left some of it
// behind. Or the group has removed the host, which has also lost its directory: that looks like a group that has begun anew.
func (n *node) hasUnprovenState() bool {
	isLeftBehind := func(end proto.Index) bool { return n.kept.Index < end }
	return n.kept != nil && (slices.ContainsFunc(n.members.recovered, isLeftBehind) || n.wasForgotten && !n.hasTombstone)
}

// excusesRefusedCreate holds if neither the Peers of a deleted replica nor the rosters of its host name a survivor of a recovery.
func (n *node) excusesRefusedCreate(err error) bool {
	isNamed := func(other *node) bool {
		return other != n && other.last > 0 && !other.lost && other.isMember() && n.tenant.Peers()[other.id] != ""
	}
	isRefused := errors.Is(err, proto.ErrOtherDisk) && n.hasTombstone && len(n.members.recovered) > 0
	return n.excuse(unknownHolder, isRefused && !slices.ContainsFunc(n.nodes, isNamed))
}

// excusesFailedRepair holds if no majority works without the node, no good copy is left, or the cluster of its state is unknown. It never
// does for a node that works, or that left with a leader's consent.
func (n *node) excusesFailedRepair() bool {
	isNameless := strings.Contains(n.refusal.Error(), "its state machine")
	return n.excuse(hopelessDamage, isNameless || n.isSilenced() && !n.mayBeRepaired(n))
}

// excusesUnendedRepair holds if the node has its new disk, and only lacks its vote.
func (n *node) excusesUnendedRepair() bool {
	return n.excuse(divergedState, !n.isDamaged() && n.driver != nil && n.isStateInDoubt())
}

// isStateInDoubt reports whether the node's state differs, or may differ while the others do not agree.
func (n *node) isStateInDoubt() bool {
	return n.driver.IsDiverged() || n.driver.WithholdsState() && n.hasDivergedMember()
}

// excusesStandstill holds if a group of hosts needs a replica that damage keeps from working, or the entries of a damaged witness.
// Cleaning makes it impossible to undo that.
func (s *simulation) excusesStandstill() bool {
	hasAll := func(n *node) bool { return !n.isWitness && !n.isUnsound() && n.last >= s.committed() }
	return s.excuse(hopelessDamage, slices.ContainsFunc(s.nodes, func(n *node) bool {
		isUseless := n.isSilenced() || n.isWitness && n.damage != nil && !slices.ContainsFunc(s.nodes, hasAll)
		return n.host != nil && isUseless && s.mayBelong(n) && !n.isSpare()
	}))
}

// Progress after the faults.

// lastCopyTime is how long a leader with the only copy of some data takes to give up. It tries to hand over for 20
// election timeouts, and then waits for another leader.
const lastCopyTime = (20 + 40) * electionTimeout

// graceOfDamage waits for a damaged member without which nobody can lead, or for the operator who undoes the damage of one that the majority needs.
func (s *simulation) graceOfDamage() time.Duration {
	isSound := func(n *node) bool { return n.driver != nil && n.last > 0 && !n.isUnsound() && !n.keptAway }
	isSuccessor := func(n *node) bool { return isSound(n) && !n.isWitness && n.driver.MayLead() && n.last >= s.committed() }
	isDamaged, isUndone := slices.ContainsFunc(s.nodes, (*node).isDamaged), s.undoneAt > 0 && s.world.Now() < s.undoneAt+recoveryTime
	if s.excuse(lastCopy, isDamaged && !slices.ContainsFunc(s.nodes, isSuccessor)) {
		return lastCopyTime
	}
	return s.grant(hopelessDamage, isUndone || isDamaged && !s.canElect(isSound), lastCopyTime)
}

// graceOfAddresses has an operator tell the members where the others have moved.
func (s *simulation) graceOfAddresses() time.Duration {
	if !s.excuse(movedMembers, s.hasUnknownAddress()) {
		return 0
	}
	s.keepCorrectingAddresses()
	return 2 * recoveryTime
}

// graceOfRestart does that by a restart, which a cluster without a leader needs.
func (s *simulation) graceOfRestart() time.Duration {
	if !s.excuse(movedMembers, s.leader() == nil && s.hasUnknownAddress()) {
		return 0
	}
	s.restartWithAddresses()
	return recoveryTime
}

// graceOfFlood gives each command of a flood that was done since a count its time.
func (s *simulation) graceOfFlood(doneBefore int) time.Duration {
	return s.grant(backlog, s.floodDone > doneBefore, time.Duration(s.floodDone-doneBefore)*floodCommandTime)
}

// graceOfLag lets a majority go on getting the committed entries that it lacked, if it has got 50 for each election timeout.
func (s *simulation) graceOfLag(before proto.Index) time.Duration {
	return s.grant(backlog, before >= s.lagOfMajority()+50*10, 10*electionTimeout)
}

// lagOfMajority returns how many committed entries the best majority of the members that are not kept away lacks.
func (s *simulation) lagOfMajority() proto.Index {
	has := s.members.committed.QuorumValue(func(id proto.NodeID) uint64 {
		i := slices.IndexFunc(s.nodes, func(n *node) bool { return n.id == id && !n.keptAway })
		if i < 0 {
			return 0
		}
		return uint64(s.nodes[i].last)
	})
	return s.committed() - min(s.committed(), proto.Index(has))
}

// graceOfRate lets a member that lags get the state and the whole log at SnapshotRate, and then its vote.
func (s *simulation) graceOfRate() time.Duration {
	const bytesPerEntry = 200 // at most, with the configurations of many members
	lags := func(n *node) bool {
		return n.driver != nil && s.mayBelong(n) && (n.last < s.committed() || s.ballast > 0 && s.members.committed.Slot(n.id).Intent.IsPending())
	}
	bytes := s.judge.Commitments()*bytesPerEntry + s.ballast
	return s.grant(backlog, slices.ContainsFunc(s.nodes, lags), time.Duration(bytes)*time.Second/time.Duration(s.settings.snapshotRate))
}

// graceOfFullWitness waits for the repair of a data member, without which the witness can forget nothing.
func (s *simulation) graceOfFullWitness() time.Duration {
	return s.grant(fullWitness, s.waitsForData(func(n *node) bool { return !n.isSilenced() }), 2*recoveryTime)
}

func (s *simulation) graceOfFlapping() time.Duration {
	return s.grant(flapping, slices.ContainsFunc(s.nodes, func(n *node) bool { return n.keptAway && n.replica != nil }), 2*recoveryTime)
}

// excusesFailedRestore holds if the backup does not fit, or a member has no disk on which it could say that it takes one.
func (s *simulation) excusesFailedRestore() bool {
	return s.excuse(shortage, errors.Is(s.restoreErr, proto.ErrDiskFull)) ||
		s.excuse(lostDisk, slices.ContainsFunc(s.nodes, (*node).awaitsItsDisk))
}

// excusesIntent holds for a member whose intent cannot be reached.
func (n *node) excusesIntent() bool {
	slot := n.simulation.leader().driver.Configuration().Slot(n.id)
	if slot.Incarnation != n.driver.Settings().Incarnation {
		return false
	}
	return n.excuse(divergedState, slot.Role == proto.Learner && n.isStateInDoubt()) || // it could not serve, so it gets no vote
		n.excuse(absentVoter, slot.Role == proto.Learner && proto.Votes(slot.Intent.Role) && n.waitsForAbsentVoter())
}

// waitsForAbsentVoter reports whether a voter is dead for good, and one more failure would stop the cluster even with the learner's vote. Or
// the learner is to take the dead one's place.
func (n *node) waitsForAbsentVoter() bool {
	next := n.simulation.leader().driver.Configuration()
	next.Incoming = append(slices.Clone(next.Incoming), n.id)
	works := func(other *node) bool { return other != n && !other.lost && !other.keptAway }
	return !n.mayVote(n) && (n.settings.removeDeadAfter > 0 || !n.isQuorum(next, works))
}

// excusesWakefulness holds if a member needs an operator.
func (s *simulation) excusesWakefulness() bool {
	isDamaged := func(n *node) bool { return n.isDamaged() && !n.mayBeRepaired(n) }
	return s.excuse(divergedState, s.hasDivergedMember()) || s.excuse(hopelessDamage, slices.ContainsFunc(s.healthyMembers(), isDamaged))
}

// The ward.

// excusesUnreadiness holds if the node, or its cluster, has something that does not pass by itself.
func (n *node) excusesUnreadiness() bool {
	return n.excuse(divergedState, n.hasDivergedMember()) ||
		n.excuse(lostDisk, slices.ContainsFunc(n.nodes, (*node).awaitsItsDisk)) ||
		n.excuse(ownReplica, n.isOutside() && (n.isCreated || n.driver == nil)) ||
		n.excuse(unknownHolder, n.isOutside() && !slices.ContainsFunc(n.nodes, n.knowsAsHolder)) ||
		n.excuse(unprovenState, n.isOutside() && n.last == 0 && n.hasUnprovenState()) ||
		n.excuse(twinCluster, n.twin != nil) ||
		n.excusesStandstill()
}

// awaitsItsDisk reports whether the group keeps a place for the machine, and has not admitted the disk that it has now.
func (n *node) awaitsItsDisk() bool {
	slot := n.members.committed.Slot(n.id)
	return slot.ID != "" && (slot.IsVacant || slot.Incarnation != n.durable.Incarnation || n.last == 0 || n.lost)
}

// isOutside reports whether a host has a replica that is no member, and has not stopped as removed.
func (n *node) isOutside() bool {
	return n.host != nil && !n.isMember() && (n.mayBelong(n) || !n.hasLeft())
}

// knowsAsHolder reports whether another machine has a member of the node's group, and its host has a way to know that one.
func (n *node) knowsAsHolder(other *node) bool {
	isShared := func(g *simulation) bool { return g.nodes[n.number].isMember() && g.nodes[other.number].isMember() }
	isLogged := n.driver != nil && n.driver.Configuration().Slot(other.id).IsMember()
	return other.isMember() && (n.host.sizes.hasPeers || isLogged || slices.ContainsFunc(n.host.groups, isShared))
}

// excusesUnrest holds if a group with a healthy majority does not serve, or changes its leader, for a reason that lasts.
func (w *ward) excusesUnrest(p *patient) bool {
	needs := func(is func(*node) bool) bool {
		return !p.isQuorum(p.members.committed, func(n *node) bool { return w.isHealthy(n) && (n.driver == nil || !is(n)) })
	}
	return w.excuse(fullWitness, w.world.Now() <= p.witnessFullAt+electionTimeout) || // its leader learns of room with a heartbeat
		w.excuse(balancing, w.hosts != nil && w.hosts.sizes.balances && p.isServed()) ||
		w.excuse(divergedState, needs(func(n *node) bool { return n.driver.IsDiverged() && n.wasShortOfSpace() })) // it keeps its log
}

// excusesLateRecovery holds if the time for a new leader counts from when a sick one has last done a command promptly. Or a healthy
// member has just taken over from one of lower priority, without a gap in the service. Or a sick one has tried that once, because
// nothing showed its illness while it followed.
func (w *ward) excusesLateRecovery(p *patient) bool {
	return w.excuse(lateIllness, w.world.Now() < p.servedSickAt+recoveryTime) ||
		w.excuse(balancing, p.preferredAt == w.world.Now() && p.isServed()) ||
		w.excuse(idleIllness, w.hasThinStreams && w.world.Now() < p.triedUntil && p.isServed())
}

// excusesOutage holds if all were ready, and the others do not serve without a member that was stopped.
func (w *ward) excusesOutage(p *patient, stopped int) bool {
	lacksQuorumOf := func(is func(*node) bool) bool {
		return !p.isQuorum(p.members.committed, func(n *node) bool { return n.number != stopped && is(n) })
	}
	return w.excuse(fullWitness, p.waitsForData(func(n *node) bool { return n.number != stopped })) ||
		w.excuse(shortage, !p.isQuorum(p.members.committed, func(n *node) bool { return !w.filled[n] })) || // it took no commands before either
		w.excuse(slowVote, lacksQuorumOf(func(n *node) bool { return n.slowDisk < 1 })) ||
		w.excuse(idleIllness, w.hasThinStreams && lacksQuorumOf(w.isHealthy))
}

// graceOfSlowMajority allows for steps of a slow machine, each of which may take 18 election timeouts, also for each command
// that waited already. It allows for bad phases too.
func (w *ward) graceOfSlowMajority(p *patient, stopped int) time.Duration {
	isFast := func(n *node) bool { return n.number != stopped && n.slowApply == 0 && n.slowDisk == 0 }
	isSteady := func(n *node) bool { return n.number != stopped && (w.isHealthy(n) || !w.alternates) }
	return cmp.Or(w.grant(backlog, !p.isQuorum(p.members.committed, isFast), 5*recoveryTime+time.Duration(p.queued)*18*electionTimeout),
		w.grant(flapping, !p.isQuorum(p.members.committed, isSteady), 5*recoveryTime))
}

// excusesSecondSnapshot holds if the sender of the first lacks space, or no longer leads.
func (n *node) excusesSecondSnapshot(sender *node) bool {
	return n.excuse(shortage, sender.wasShortOfSpace() && n.settings.volumeBytes > 0) ||
		n.excuse(newSender, sender.driver == nil || sender.driver.Term() != n.arrivedIn)
}

func TestPageOfGuaranteesListsTheExcuses(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/guarantees.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "## Where a promise ends\n")
	var listed, want []string
	for _, row := range regexp.MustCompile(`(?m)^\| \*\*(.+?)\*\* \|`).FindAllStringSubmatch(section, -1) {
		listed = append(listed, strings.ReplaceAll(row[1], "`", ""))
	}
	for _, e := range excuses {
		want = append(want, e.name)
	}
	require.Equal(t, want, listed)
}
