package simulation

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/compare"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
)

const compareInterval = electionTimeout

// divergenceState is what the checks of comparisons know.
type divergenceState struct {
	hasBegun     bool
	deadEndSince time.Duration                  // see [simulation.watchDeadEnds]; 0: there is none
	isStaged     bool                           // see [simulation.leaveToDiverged]
	wrong        map[proto.Index][]proto.NodeID // by index, the nodes that computed the checksum of a wrong state
	named        map[proto.NodeID]bool          // the nodes that were ever found to differ
	nodes        map[*node]*divergenceFinding
}

// divergenceFinding is what a machine has learned about its state, whatever its disk says, and what its operator
// has done about it.
type divergenceFinding struct {
	differs  bool
	since    time.Duration
	agreedAt proto.Index

	// The process, disk and state machine that have this knowledge.
	epoch       int
	change      uint64 // the change of the hard state that records it
	isDurable   bool
	disk        uint64
	fingerprint [16]byte
	machine     *stateMachine

	stopped      bool // by StopOnDivergence, and the operator has changed nothing since
	tolerated    bool // it runs without StopOnDivergence
	isUncompared bool // it runs under another version, without comparisons
}

func (n *node) finding() *divergenceFinding {
	v := &n.divergence
	if v.nodes == nil {
		v.wrong, v.named, v.nodes = map[proto.Index][]proto.NodeID{}, map[proto.NodeID]bool{}, map[*node]*divergenceFinding{}
	}
	if v.nodes[n] == nil {
		v.nodes[n] = new(divergenceFinding)
	}
	return v.nodes[n]
}

// Diverge makes the state of a machine wrong, in a part that clients do not see. Like the rest of
// the state, that part is in snapshots, and is lost if the state is rebuilt from the log.
func (m injector) Diverge(i int) {
	n := m.node(i)
	if leader := m.leader(); leader != nil && m.random.IntN(2) == 0 {
		n = leader
	}
	if !m.faultsOver {
		n.diverge()
	}
}

// diverge works once in a run.
func (n *node) diverge() {
	if n.settings.checksums == compare.NoChecksums || n.divergence.hasBegun || n.driver == nil || n.isWitness {
		return
	}
	n.divergence.hasBegun, n.machine.wrong = true, true
	n.world.Count("states that diverged")
	n.watchDeadEnds()
	n.changeMembersWhileWithheld()
}

// changeMembersWhileWithheld has an operator change the members now and then under a leader that gives no snapshots. That
// hands over as soon as it can, so the first change comes at once.
func (s *simulation) changeMembersWhileWithheld() {
	s.world.Poll(func() bool {
		leader := s.leader()
		if s.faultsOver || leader == nil || !leader.driver.WithholdsState() {
			return s.faultsOver
		}
		injector{s}.Operate(sim.Fault{Kind: pick(s.random, sim.AddVoter, sim.Remove, sim.Joint), Seed: s.random.Uint64()})
		s.world.After(electionTimeout/2, s.changeMembersWhileWithheld)
		return true
	})
}

func (m *stateMachine) sum() uint64 {
	n, h := m.node, fnv.New64a()
	m.checkUsable("computes a checksum")
	if at := n.replica.Probe().Reached(); m.wrong {
		n.finding()
		n.divergence.wrong[at] = append(n.divergence.wrong[at], n.id)
	}
	fmt.Fprint(h, m.n, m.store.Values(), m.wrong)
	return h.Sum64()
}

func (n *node) stopsOnDivergence() bool { return n.seed%3 == 0 && !n.finding().tolerated }

func (n *node) checksums() compare.Source {
	if n.finding().isUncompared || n.isWitness {
		return compare.NoChecksums
	}
	return (&stateMachine{node: n}).Funcs().ChecksumSource()
}

func (n *node) version() string {
	switch {
	case n.finding().isUncompared:
		return "uncompared"
	case n.settings.updates && !n.awaitsUpdate:
		return "updated"
	}
	return ""
}

// failOverDivergence has a supervisor start a node again that has stopped over divergence. That start must be refused.
// An operator then starts it without StopOnDivergence.
func (n *node) failOverDivergence() {
	if f := n.finding(); n.driver != nil {
		f.stopped = true
		n.world.Count("nodes that stopped over divergence")
	} else {
		f.stopped, f.tolerated = false, true
		n.world.Count("starts refused over divergence")
	}
	n.world.After(heartbeatInterval, n.start)
}

// deadEndTime is how long an operator waits for a leader's state to agree again.
const deadEndTime = 4 * electionTimeout

// watchDeadEnds has an operator recover the cluster from its leader once the faults are over, if that withholds its state, and
// no voter that works can take over. Its log has all committed entries.
func (s *simulation) watchDeadEnds() {
	s.world.After(heartbeatInterval, s.watchDeadEnds)
	leader, v := s.leader(), &s.divergence
	canTakeOver := func(n *node) bool {
		return n.driver != nil && leader.driver.MayHandOverTo(n.id) && !n.driver.WithholdsState()
	}
	switch {
	case !s.faultsOver || v.isStaged || leader == nil || !leader.driver.WithholdsState() || slices.ContainsFunc(s.healthyMembers(), canTakeOver):
		v.deadEndSince = 0
	case v.deadEndSince == 0:
		v.deadEndSince = s.world.Now()
	case s.world.Now() >= v.deadEndSince+deadEndTime:
		v.deadEndSince = 0
		leader.acceptState()
	}
}

func (n *node) acceptState() {
	n.world.Count("wrong states that an operator accepted")
	n.excuse(divergedState, true)
	n.recoverAlone()
}

// restartUncompared restarts a node under another version and without comparisons. That must not make its state right.
func (n *node) restartUncompared() {
	f := n.finding()
	n.kill()
	f.tolerated, f.isUncompared = true, true
	n.world.Count("diverged members restarted without comparisons")
	n.start()
}

// checkAnswered requires that a node answers no call that has begun since it knows that its state differs.
func (n *node) checkAnswered(op *sim.Operation, err error) {
	if f := n.finding(); err == nil && f.differs && f.epoch == n.epoch && op.Call > f.since {
		n.judge.Failf("a diverged member answers nothing", "%s answers %q", n.id, op.Command)
	}
	if errors.Is(err, proto.ErrDiverged) {
		n.world.Count("calls that a diverged member refused")
	}
}

// updateFinding updates the judge's copy of a node's knowledge. A process must know what the previous one had on
// its disk. A new disk must know about a state machine that outlived the old disk.
func (n *node) updateFinding() *divergenceFinding {
	f, c := n.finding(), n.driver
	if f.epoch != n.epoch {
		isKept := f.machine == n.machine && n.replica.Probe().Survived() > 0 || f.disk == c.Settings().Incarnation && (f.isDurable || f.stopped)
		switch {
		case !isKept || f.fingerprint != c.Settings().Fingerprint:
			f.differs, f.agreedAt = false, 0
		case f.stopped:
			n.judge.Failf("a node that stopped over divergence stays stopped", "%s runs again", n.id)
		case f.differs && !c.WithholdsState():
			n.judge.Failf("a node remembers that its state differs", "%s has forgotten it", n.id)
		}
		f.epoch, f.change, f.machine, f.stopped = n.epoch, 0, n.machine, false
	}
	lastChange, durableChange := c.Changes()
	f.disk, f.fingerprint = c.Settings().Incarnation, c.Settings().Fingerprint
	switch {
	case c.IsDiverged() && !f.differs:
		f.differs, f.since, f.change = true, n.world.Now(), lastChange
	case !c.WithholdsState() && f.differs:
		f.differs, f.change, f.agreedAt = false, lastChange, n.driver.Comparison().Index
		if wrong := n.divergence.wrong[f.agreedAt]; n.machine.wrong && slices.Equal(wrong, []proto.NodeID{n.id}) {
			n.judge.Failf("a wrong state does not clear itself", "%s does at entry %d", n.id, f.agreedAt)
		}
		n.world.Count("states that agreed again")
	}
	f.isDurable = f.change <= durableChange
	return f
}

// checkChunk requires that a chunk has no state that its sender knows to differ, or to have differed.
func (n *node) checkChunk(chunk *proto.InstallSnapshot) {
	isOfBackup := chunk.LastIndex == n.driver.Configuration().Restore.To.Index
	if f := n.updateFinding(); !isOfBackup && (f.differs || chunk.LastIndex < f.agreedAt) {
		n.judge.Failf("a diverged member sends no snapshot", "%s sends its snapshot of entry %d to %s", n.id, chunk.LastIndex, chunk.To)
	}
}

// Funcs returns the machine with its extensions. Its checksum, if any, comes from the machine or from its views.
func (m *stateMachine) Funcs() replica.MachineFuncs {
	f := replica.NewMachineFuncs(nil, m.Snapshot, m.Restore)
	f.AppliedIndex, f.Sync = m.AppliedIndex, m.Sync
	switch m.node.settings.checksums {
	case compare.NoChecksums:
		return f
	case compare.MachineChecksum:
		f.Checksum = func() (uint64, error) { return m.sum(), nil }
		return f
	}
	f.HasViews = true
	f.Capture = func() (proto.SnapshotView, error) {
		state, err := m.Snapshot()
		return checksumView{state, m.sum()}, err
	}
	f.Restore = func(_ context.Context, r io.Reader, _ int64) error {
		state, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		return m.Restore(state)
	}
	return f
}

// checksumView is a view that has a checksum.
type checksumView struct {
	store.StateView
	sum uint64
}

func (v checksumView) Checksum(context.Context) (uint64, error) { return v.sum, nil }

// checkComparison requires that a new result names no sound member. The exception is a wrong state that a majority
// had before each of them was found. A member that was named earlier must be cleared once all agree.
func (n *node) checkComparison(before proto.Comparison) {
	n.updateFinding()
	c, v := n.driver, &n.divergence
	r, members := c.Comparison(), n.withoutWitness(c.ComparedAmong())
	wrong := v.wrong[r.Index]
	if c.OwesState() {
		n.world.Count("turns in which a snapshot was withheld")
	}
	if r.Index == before.Index && r.Split == before.Split && slices.Equal(r.Differing, before.Differing) {
		return
	}
	isWrong := func(id proto.NodeID) bool { return slices.Contains(wrong, id) }
	isWrongMajority := func(one proto.Configuration) bool {
		agreeing := slices.DeleteFunc(slices.Clone(r.Compared), func(id proto.NodeID) bool { return !isWrong(id) || !one.Votes(id) })
		return 2*len(agreeing) > one.Voters() && slices.ContainsFunc(agreeing, func(id proto.NodeID) bool { return !c.HasDiffered(id) })
	}
	hasSoundVoter := slices.ContainsFunc(r.Compared, func(id proto.NodeID) bool {
		return members.Votes(id) && !c.HasDiffered(id) && !slices.Contains(before.Differing, id) && (id != n.id || !c.IsDiverged())
	})
	allAgree := len(wrong) == 0 && hasSoundVoter && r.Index != before.Index && len(r.Compared) == len(members.Members)
	for _, id := range r.Differing {
		switch isFound := c.FoundAt(id) == r.Index; {
		case !isFound && v.named[id] && !allAgree: // checked when it was named
		case isFound && isWrong(id):
			n.world.Count("diverged members named")
		case isFound && (isWrongMajority(members) || r.Index == before.Index && slices.Contains(before.Differing, id)):
			n.world.Count("comparisons without a sound majority")
		default:
			n.judge.Failf("no sound member is named", "%s finds that %s, and %q have diverged", n.id, compare.Describe(r), wrong)
		}
		v.named[id] = true
	}
	switch {
	case compare.Describe(r) == "":
		n.world.Count("comparisons that agreed")
	case r.Split && !slices.ContainsFunc(r.Compared, isWrong):
		n.judge.Failf("no sound member is named", "%s finds that %s, and %q have diverged", n.id, compare.Describe(r), wrong)
	}
}

// awaitNaming requires that all members name those with a wrong state, and that none of these leads,
// if a sound majority works.
func (s *simulation) awaitNaming(stop func() bool) error {
	isWrong := func(n *node) bool { return n.machine != nil && n.machine.wrong }
	isSound := func(n *node) bool {
		return !isWrong(n) && !n.lost && !n.keptAway && !s.divergence.named[n.id]
	}
	isUncompared := func(n *node) bool { return n.finding().isUncompared }
	isOwed := func() bool {
		leader := s.leader()
		return leader == nil || slices.ContainsFunc(s.healthyMembers(), isWrong) && s.isQuorum(s.withoutWitness(leader.driver.Configuration()), isSound)
	}
	namesAll := func(n *node) bool {
		return n.driver != nil && !slices.ContainsFunc(s.healthyMembers(), func(other *node) bool {
			return isWrong(other) && !slices.Contains(n.driver.Differing(), other.id)
		})
	}
	if healthy := s.healthyDataMembers(); len(healthy) > 2 && s.twin == nil && s.random.IntN(2) == 0 { // few faults last long enough
		n := healthy[s.random.IntN(len(healthy))]
		n.diverge()
		if n.host != nil && isWrong(n) {
			s.commitsSoon(stop) // a sleeping group compares only after an entry
		}
	}
	if !s.divergence.hasBegun || !isOwed() || slices.ContainsFunc(s.nodes, isUncompared) {
		return nil
	}
	isNamed := func() bool {
		return !isOwed() || s.leader() != nil && !isWrong(s.leader()) && !slices.ContainsFunc(s.healthyDataMembers(), not(namesAll))
	}
	if !s.await(recoveryTime, stop, isNamed, s.graceOfAddresses) {
		return fmt.Errorf("liveness: a member with a wrong state leads, or not all members name it: %s", s)
	}
	if !isOwed() {
		return nil // a restart, a snapshot or a change that was under way has ended it
	}
	s.world.Count("diverged members that all had to name")
	return s.leaveToDiverged(stop)
}

// leaveToDiverged makes a voter with a wrong state the only one that can be elected. The other running voters need
// entries that it may have compacted. Afterwards all nodes return.
func (s *simulation) leaveToDiverged(stop func() bool) error {
	leader, wait := s.leader(), func(d time.Duration) { s.world.RunUntil(s.world.Now()+d, stop) }
	if stop() || !s.isStable() {
		return nil
	}
	members := leader.driver.Configuration()
	voters := slices.DeleteFunc(s.healthyMembers(), func(n *node) bool { return !members.Votes(n.id) || n.driver == nil })
	at := slices.IndexFunc(voters, func(n *node) bool { return n.machine.wrong })
	if at < 0 || len(voters) < 3 || len(voters) != members.Voters() || len(voters)%2 == 0 || !slices.Contains(voters, leader) {
		return nil
	}
	wrong := voters[at]
	others := slices.DeleteFunc(voters, func(n *node) bool { return n == wrong || n == leader })
	behind, ahead := others[len(others)/2:], append(slices.Clip(others[:len(others)/2]), leader)
	s.divergence.isStaged = true
	for _, n := range behind {
		n.kill()
	}
	var done string
	for i := 0; i < 12 && leader.replica != nil; i++ {
		command := fmt.Sprintf("fresh-ahead%d put ahead %d", i, i)
		op := s.oracle.Begin(-1, leader.number, s.world.Now(), command)
		leader.propose(op, func() {
			if op.Outcome == sim.Done {
				done = command
			}
		})
		wait(heartbeatInterval / 10)
	}
	wrong.takeSnapshot(func(proto.Index, error) {})
	wait(heartbeatInterval)
	if s.random.IntN(3) == 0 && members.Witness() == "" && leader == s.leader() {
		return s.leaveOnlyVote(wrong, behind, stop)
	}
	if s.random.IntN(2) == 0 {
		wrong.kill()
		wrong.start()
	}
	for _, n := range ahead {
		n.kill()
	}
	for _, n := range behind {
		n.start()
	}
	wait(8 * electionTimeout)
	if wrong == s.leader() && wrong.driver.OwesState() && s.random.IntN(2) == 0 { // the others do not return
		s.divergence.isStaged = false
		wrong.acceptState()
		wait(8 * electionTimeout)
		return nil
	}
	if wrong == s.leader() && s.random.IntN(2) == 0 {
		wrong.restartUncompared()
		wait(8 * electionTimeout)
	}
	for _, n := range ahead {
		n.start()
	}
	wait(4 * electionTimeout)
	s.divergence.isStaged = false
	s.world.Count("clusters that were left to a wrong state")
	if done == "" {
		return nil
	}
	return s.awaitConvergence(done, stop)
}

// leaveOnlyVote has an operator insist that a member with a wrong state is the only voter. It must give no vote to a learner that needs
// its snapshot, because nothing would be committed any more. The other learners get their votes back, and one of them takes over.
func (s *simulation) leaveOnlyVote(wrong *node, behind []*node, stop func() bool) error {
	wait := func(d time.Duration) { s.world.RunUntil(s.world.Now()+d, stop) }
	setRole := func(role proto.MemberRole, isChosen func(*node) bool) {
		o := operator{s, s.leader(), s.random}
		if o.leader == nil {
			return
		}
		var changes []proto.MemberChange
		for _, m := range o.configuration().Members {
			if m.Role != role && isChosen(s.nodes[wrong.numberOf(m.ID)]) {
				m.Role = role
				changes = append(changes, proto.MemberChange{Kind: proto.ChangeUpdate, Member: m, Force: role == proto.Learner})
			}
		}
		o.ask(0, changes, o.counting("changes around a diverged only voter"))
		wait(4 * electionTimeout)
	}
	isBehind := func(n *node) bool { return slices.Contains(behind, n) }
	setRole(proto.Learner, func(n *node) bool { return n != wrong })
	for _, n := range behind {
		n.start()
	}
	wait(pick(s.random, 2*heartbeatInterval, 2*electionTimeout))          // the leader may not know their logs yet
	s.await(recoveryTime, stop, func() bool { return s.leader() != nil }) // a diverged voter lets others campaign first
	setRole(proto.Voter, isBehind)
	if !stop() && wrong.driver != nil && !s.isStable() {
		return fmt.Errorf("liveness: a change waits for the snapshot of a diverged leader: %s", s)
	}
	setRole(proto.Voter, func(n *node) bool { return !isBehind(n) && slices.Contains(s.healthyDataMembers(), n) })
	s.divergence.isStaged = false
	fresh, err := s.awaitFreshCommand(stop)
	if err != nil {
		return err
	}
	return s.awaitConvergence(fresh, stop)
}
