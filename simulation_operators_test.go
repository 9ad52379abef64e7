package raft

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raft/raft/internal/sim"
)

// What operators ask of a simulated cluster.

// simOperator is somebody who has gone to whoever seems to lead.
type simOperator struct {
	*simulation
	leader *simNode
	random *rand.Rand
}

// Operate has an operator do something.
func (m simMachines) Operate(f sim.Fault) {
	o := simOperator{m.simulation, m.leader(), rand.New(rand.NewPCG(f.Seed, 2))}
	if o.over || o.leader == nil {
		return
	}
	switch f.Kind {
	case sim.AddLearner:
		o.add(ForwardAddLearner, "learners added")
	case sim.AddVoter:
		o.add(ForwardAddVoter, "voters added")
	case sim.Ensure:
		o.ensure()
	case sim.Promote:
		o.update(Learner, Voter, "learners promoted")
	case sim.Demote:
		o.update(Voter, Learner, "voters demoted")
	case sim.Remove:
		if m, ok := o.pick(Voter, Learner); ok {
			o.remove("members taken out", m.ID)
		}
	case sim.RemoveLeader:
		o.remove("leaders taken out", o.leader.id)
	case sim.Joint:
		o.joint()
	case sim.ReplaceAll:
		o.replaceAll()
	case sim.LeaveOne:
		o.leaveOne()
	case sim.Race:
		o.race()
	case sim.Transfer:
		o.transfer()
	}
}

func (o simOperator) configuration() configuration { return o.leader.driver.configuration() }

func remove(id NodeID) MemberChange {
	return MemberChange{Kind: ChangeRemove, Member: Member{ID: id}}
}

// as returns a member with a role, now and then preferred as a leader.
func (o simOperator) as(id NodeID, role MemberRole) Member {
	m := Member{ID: id, Address: o.directory[id], Role: role}
	if o.random.IntN(4) == 0 {
		m.Priority = uint8(o.random.IntN(3))
	}
	return m
}

// pick draws a member of one of these roles.
func (o simOperator) pick(roles ...MemberRole) (Member, bool) {
	members := slices.DeleteFunc(slices.Clone(o.configuration().members), func(m Member) bool { return !slices.Contains(roles, m.Role) })
	if len(members) == 0 {
		return Member{}, false
	}
	return members[o.random.IntN(len(members))], true
}

// newcomers returns machines that are no members, with a process that waits to be
// added: a new one, or one that was a member, with the disk that it had or an empty
// one.
func (o simOperator) newcomers(most int) (ids []NodeID) {
	for _, i := range o.random.Perm(len(o.nodes)) {
		n := o.nodes[i]
		if _, member := o.configuration().member(n.id); member || len(ids) == most || o.mayBelong(n) {
			continue
		}
		founds := n.emptied && !n.joins // started without Join, which no leader adds
		if n.employed && (founds || o.random.IntN(3) > 0) && !o.changing() && o.mayForget(n, true) {
			n.empty()
			o.world.Count("ids that came back with an empty disk")
			n.joins = n.number >= o.settings.nodes || o.settings.nodes == 1 || !o.mayFoundAgain(n) || o.random.IntN(3) > 0
			if !n.joins {
				o.world.Count("removed founders that came back with their old Peers")
			}
		} else if founds {
			continue
		}
		if o.settings.turnover && !o.changing() {
			n.rename()
		}
		n.employed, n.retired = true, false
		n.start()
		ids = append(ids, n.id)
	}
	return ids
}

// mayFoundAgain reports whether an empty founder finds nobody to found a second cluster with.
func (o simOperator) mayFoundAgain(n *simNode) bool {
	isNameless := func(other *simNode) bool {
		return other != n && (n.isNamelessAt(other) || !other.joins && other.last <= foundingIndex)
	}
	return !o.settings.alike && o.twin == nil && len(o.members.recovered) == 0 && !slices.ContainsFunc(o.nodes, isNameless)
}

// dares reports whether changes would not be the end of the cluster, whichever learners are promoted after them.
func (o simOperator) dares(changes ...MemberChange) bool {
	next, err := applyChanges(o.configuration(), changes, nil)
	if err == nil && slices.ContainsFunc(withPromotions(next), func(one configuration) bool { return !o.sane(one) }) {
		o.world.Count("changes that nobody dares")
		return false
	}
	return true
}

// change asks the leader for a change, as ChangeMembers does, if it would not be the end
// of the cluster. What it leads to is counted under a name; then goes on.
func (o simOperator) change(name string, then func(), changes ...MemberChange) {
	if o.over || o.leader.driver == nil {
		return
	}
	if !o.dares(changes...) {
		return
	}
	expected := o.configuration().index
	if !o.changing() && o.random.IntN(2) == 0 {
		expected = 0
	}
	o.ask(expected, changes, func(index Index, err error) {
		if err != nil {
			return
		}
		o.world.Count(name)
		c := o.leader.replica.probe().driver()
		if at := c.configurationAt(index); index > c.commit() || at.index == index && at.isJoint() {
			o.judge.Accuse("changes are committed", "%s says so of entry %d, its commit index is %d, and there is %v", o.leader.id, index, c.commit(), at)
		}
		if then != nil {
			then()
		}
	})
}

// ask leaves a change with the leader.
func (o simOperator) ask(expected Index, changes []MemberChange, done func(Index, error)) {
	o.call(o.leader, procedureFor(ForwardChangeMembers, memberCall{expected: expected, changes: changes}), changes, done)
}

// call has a node run a procedure that may make these changes. Most callers give up after a while.
func (o simOperator) call(n *simNode, p procedure, changes []MemberChange, done func(Index, error)) {
	began, before, m := o.world.Now(), o.configuration(), &o.members
	histories := len(m.recovered)
	permit := func(count int, until time.Duration) {
		for _, change := range changes {
			if id := change.Member.ID; change.Kind == ChangeAdd || change.Kind == ChangeUpdate && change.Member.Role != Learner {
				m.permitting[id] += count
				m.permit(id, until, nil)
			}
		}
	}
	permit(1, began)
	patience := 1 + time.Duration(o.simulation.random.ExpFloat64()*float64([]time.Duration{simHeartbeat / 10, simPatience, 2 * simPatience}[o.simulation.random.IntN(3)]))
	_, isEndless := p.(*repeating)
	if !isEndless && o.settings.removeDeadAfter == 0 && o.simulation.random.IntN(2) == 0 {
		patience = 0
	}
	m.changes = append(m.changes, n.carryOut(p, patience, func(result Result, err error) {
		outcome, until := outcomeOf(err), o.world.Now()
		if o.world.Count("changes " + outcome); outcome == "of another kind" {
			o.judge.Accuse("documented errors", "a change of members ends with %v", err)
		}
		if outcome == "of unknown outcome" {
			until += time.Hour
		}
		if isEndless && err != nil { // its last attempt may have gone to another leader
			m.unknownUntil = o.world.Now() + 4*simElectionTimeout
		}
		permit(-1, until)
		for _, change := range changes {
			switch order := (simOrder{index: max(result.Index, m.settled)}); {
			case err != nil || histories != len(m.recovered):
			case change.Kind == ChangeRemove:
				order.is = ErrRemoved
				o.noteOrder(change.Member.ID, began, order)
			case change.Kind == ChangeUpdate && change.Member.Role == Learner && o.wasDemoted(n, change.Member.ID, before):
				o.noteOrder(change.Member.ID, began, order)
			}
		}
		done(result.Index, err)
	}))
	if n != o.leader {
		m.unknownUntil = began + 4*simElectionTimeout
	}
}

// wasDemoted reports whether a member that was a voter is a learner by a caller's word.
func (o simOperator) wasDemoted(n *simNode, id NodeID, before configuration) bool {
	return before.seat(id).Role == Voter && n.driver != nil && n.driver.configuration().seat(id).added == before.seat(id).added
}

// someone returns the node that an operator goes to: the leader, or any member if those forward.
func (o simOperator) someone(forwards bool) *simNode {
	if m, ok := o.pick(Voter, Learner); ok && forwards && o.random.IntN(2) == 0 {
		if n := o.nodes[o.leader.numberOf(m.ID)]; n.replica != nil {
			return n
		}
	}
	return o.leader
}

func (o simOperator) counting(name string) func(Index, error) {
	return func(_ Index, err error) {
		if err == nil {
			o.world.Count(name)
		} else if errors.Is(err, ErrCannotFollow) {
			o.world.Count("newcomers that could not follow")
		}
	}
}

// remove does what RemoveMember does.
func (o simOperator) remove(name string, id NodeID) {
	if n := o.someone(o.settings.forwards); o.dares(remove(id)) && !o.changing() {
		o.call(n, newRemoving(id, 0), []MemberChange{remove(id)}, o.counting(name))
	}
}

// outcomeOf says what an operator is told.
func outcomeOf(err error) string {
	var mismatch *ConfigurationMismatchError
	refusals := []error{ErrNotLeader, ErrChangeInProgress, ErrMemberExists, ErrUnknownMember, ErrInvalidChange, ErrCannotFollow, ErrOtherDisk, ErrNotAccepted, context.Canceled, context.DeadlineExceeded}
	switch {
	case errors.As(err, &mismatch):
		return "refused"
	case err == nil:
		return "made"
	case errors.Is(err, ErrOutcomeUnknown):
		return "of unknown outcome"
	case slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }):
		return "refused"
	default:
		return "of another kind"
	}
}

// add adds a machine, or now and then names a member. A learner may be started only later.
func (o simOperator) add(kind ForwardKind, name string) {
	ids := o.newcomers(1)
	if m, ok := o.pick(Voter, Learner, Learner); ok && o.random.IntN(3) == 0 {
		ids = []NodeID{m.ID}
	} else if len(ids) > 0 && o.random.IntN(4) == 0 {
		n := o.nodes[o.leader.numberOf(ids[0])]
		n.kill()
		o.world.After(o.leader.takes(4*simElectionTimeout), n.start)
		o.world.Count("nodes that were added before they ran")
	}
	for _, id := range ids {
		if o.leader.driver == nil { // it was the newcomer
			return
		}
		m := o.as(id, Voter)
		if n := o.someone(o.settings.forwards); kind == ForwardAddLearner || !o.nodes[n.numberOf(id)].isDamaged() {
			var deadline time.Duration
			if o.random.IntN(4) == 0 {
				deadline = n.clock.Now() + n.takes(simPatience)
			}
			o.call(n, newCalling(kind, callAbout(m), deadline), []MemberChange{{Kind: ChangeAdd, Member: m}}, o.counting(name))
		}
	}
}

// ensure calls EnsureMember for a member that has lost its disk, for any other, or for a newcomer. Now and then
// the address is wrong.
func (o simOperator) ensure() {
	ids := []NodeID{o.leader.id}
	if m, ok := o.pick(Voter, Learner); ok && o.random.IntN(4) > 0 {
		ids[0] = m.ID
	} else if o.random.IntN(2) == 0 {
		ids = o.newcomers(1)
	}
	for _, n := range o.nodes {
		if n.lost && o.configuration().seat(n.id).ID != "" && o.random.IntN(4) > 0 {
			ids = []NodeID{n.id}
		}
	}
	for _, id := range ids {
		o.ensureMember(o.as(id, []MemberRole{0, 0, Voter, Learner}[o.random.IntN(4)]))
	}
}

func (o simOperator) ensureMember(m Member) {
	change := MemberChange{Kind: ChangeUpdate, Member: m}
	if o.leader.driver == nil || m.Role == Learner && (!o.dares(change) || o.changing()) {
		return
	}
	changes := []MemberChange{change}
	if !o.configuration().seat(m.ID).isMember() {
		changes[0].Kind = ChangeAdd
	}
	switch o.random.IntN(16) {
	case 0:
		m.Address = "nowhere"
	case 1, 2, 3, 4, 5, 6:
		m.Address = o.moveNewDisk(m.ID)
	}
	n := o.someone(true)
	o.call(n, newRepeating(m, 0), changes, o.counting("members ensured"))
}

// moveNewDisk moves a machine that waits to be added, and returns its address.
func (o simOperator) moveNewDisk(id NodeID) string {
	n := o.nodes[o.leader.numberOf(id)]
	if n.driver == nil || !n.driver.isNew() || !o.isFounded() {
		return n.address
	}
	n.kill()
	n.move()
	n.start()
	o.world.Count("new disks at new addresses")
	return n.address
}

// update has a member of one role take another.
func (o simOperator) update(from, to MemberRole, name string) {
	if m, ok := o.pick(from); ok {
		o.change(name, nil, MemberChange{Kind: ChangeUpdate, Member: o.as(m.ID, to)})
	}
}

// joint makes several changes at once.
func (o simOperator) joint() {
	var changes []MemberChange
	for _, id := range o.newcomers(o.random.IntN(3)) {
		changes = append(changes, MemberChange{Kind: ChangeAdd, Member: o.as(id, Voter)})
	}
	for _, m := range o.configuration().members {
		switch p := o.random.IntN(6); {
		case p == 0:
			changes = append(changes, remove(m.ID))
		case p == 1:
			changes = append(changes, MemberChange{Kind: ChangeUpdate, Member: o.as(m.ID, Voter+Learner-min(m.Role, Learner))})
		}
	}
	name := "changes of one voter at most"
	if next, err := applyChanges(o.configuration(), changes, nil); err == nil && next.isJoint() {
		name = "joint changes"
	}
	o.change(name, nil, changes...)
}

// replaceAll has other machines take the place of all members.
func (o simOperator) replaceAll() {
	var changes []MemberChange
	for _, id := range o.newcomers(len(o.configuration().incoming)) {
		changes = append(changes, MemberChange{Kind: ChangeAdd, Member: o.as(id, Voter)})
	}
	for _, m := range o.configuration().members {
		changes = append(changes, remove(m.ID))
	}
	o.change("members that were all replaced", nil, changes...)
}

// leaveOne takes out all voters but one, also the leader, or makes learners of them.
func (o simOperator) leaveOne() {
	voters := slices.DeleteFunc(slices.Clone(o.configuration().members), func(m Member) bool { return m.Role != Voter })
	one := voters[o.random.IntN(len(voters))].ID
	if one == o.leader.id {
		return
	}
	var changes []MemberChange
	for _, m := range voters {
		switch {
		case m.ID == one:
		case o.random.IntN(2) == 0:
			changes = append(changes, remove(m.ID))
		default:
			changes = append(changes, MemberChange{Kind: ChangeUpdate, Member: o.as(m.ID, Learner)})
		}
	}
	n := o.nodes[o.leader.numberOf(one)]
	n.left = o.leader
	o.change("changes that leave one voter", func() { n.left = nil }, changes...)
}

// isLeftAlone reports whether a write says that the node is the only voter that is left.
func (n *simNode) isLeftAlone(batch SaveBatch) bool {
	if n.left == nil || n.over || batch.HardState == nil || len(batch.HardState.Configurations) == 0 {
		return false
	}
	all := batch.HardState.Configurations
	last, err := decodeConfiguration(0, all[len(all)-1].Data)
	return err == nil && !last.isJoint() && len(last.incoming) == 1 && last.incoming[0] == n.id
}

// restartAlone has the only voter that is left restart soon. Until then the leader before hears
// from it, but not that it has the change, and may answer reads by its clock for a while.
func (n *simNode) restartAlone() {
	n.mute = true
	life := n.life
	n.world.After(simHeartbeat+n.takes(2*simHeartbeat), func() {
		before := n.left
		n.left, n.mute = nil, false
		if before == nil || n.over || n.life != life || n.driver == nil {
			return
		}
		n.world.Count("changes that left one voter, which restarted at once")
		cut := sim.Fault{For: 2 * simElectionTimeout, Kind: sim.Sever, Node: n.number, Peer: before.number}
		n.world.Inflict(sim.Plan{cut}, n.network, simMachines{n.simulation})
		n.kill()
		n.start()
	})
}

// race has two operators ask for something else, both of the same configuration: one of
// them at most gets it.
func (o simOperator) race() {
	m, _ := o.pick(Voter, Learner)
	made := 0
	expected := o.configuration().index
	for _, role := range []MemberRole{Voter, Learner} {
		changes := []MemberChange{{Kind: ChangeUpdate, Member: o.as(m.ID, role)}}
		if !o.dares(changes...) {
			continue
		}
		o.ask(expected, changes, func(_ Index, err error) {
			if err == nil {
				made++
			}
			if made == 2 {
				o.judge.Accuse("changes of one configuration", "two that expect entry %d were made", expected)
			}
		})
	}
}

// transfer has leadership handed over, to a member or to whoever is most up-to-date.
func (o simOperator) transfer() {
	to := NodeID("")
	if m, ok := o.pick(Voter, Voter, Learner); ok && o.random.IntN(3) > 0 {
		to = m.ID
	}
	count := func(_ Index, err error) { o.leader.count(err, "leadership handed over", "leadership not handed over") }
	if to == "" && o.random.IntN(2) == 0 {
		o.leader.replica.handOver(count)
	} else {
		o.someone(o.settings.forwards).carryOut(newCalling(ForwardTransfer, callAbout(Member{ID: to}), 0), o.leader.takes(simPatience), func(_ Result, err error) { count(0, err) })
	}
}
