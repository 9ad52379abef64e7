package simulation

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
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
		o.add(proto.ForwardAddLearner, "learners added")
	case sim.AddVoter:
		o.add(proto.ForwardAddVoter, "voters added")
	case sim.Ensure:
		o.ensure()
	case sim.Promote:
		o.update(proto.Learner, proto.Voter, "learners promoted")
	case sim.Demote:
		o.update(proto.Voter, proto.Learner, "voters demoted")
	case sim.Remove:
		if m, ok := o.pick(proto.Voter, proto.Learner); ok {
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

func (o simOperator) configuration() proto.Configuration { return o.leader.driver.Configuration() }

func remove(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeRemove, Member: proto.Member{ID: id}}
}

// as returns a member with a role, now and then preferred as a leader.
func (o simOperator) as(id proto.NodeID, role proto.MemberRole) proto.Member {
	m := proto.Member{ID: id, Address: o.directory[id], Role: role}
	if o.random.IntN(4) == 0 {
		m.Priority = uint8(o.random.IntN(3))
	}
	return m
}

// pick draws a member of one of these roles.
func (o simOperator) pick(roles ...proto.MemberRole) (proto.Member, bool) {
	members := slices.DeleteFunc(slices.Clone(o.configuration().Members), func(m proto.Member) bool { return !slices.Contains(roles, m.Role) })
	if len(members) == 0 {
		return proto.Member{}, false
	}
	return members[o.random.IntN(len(members))], true
}

// newcomers returns machines that are no members, with a process that waits to be
// added: a new one, or one that was a member, with the disk that it had or an empty
// one.
func (o simOperator) newcomers(most int) (ids []proto.NodeID) {
	for _, i := range o.random.Perm(len(o.nodes)) {
		n := o.nodes[i]
		if _, member := o.configuration().Member(n.id); member || len(ids) == most || o.mayBelong(n) {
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
		return other != n && (n.isNamelessAt(other) || !other.joins && other.last <= core.FoundingIndex)
	}
	return !o.settings.alike && o.twin == nil && len(o.members.recovered) == 0 && !slices.ContainsFunc(o.nodes, isNameless)
}

// dares reports whether changes would not be the end of the cluster, whichever learners are promoted after them.
func (o simOperator) dares(changes ...proto.MemberChange) bool {
	next, err := core.ApplyChanges(o.configuration(), changes, nil)
	if err == nil && slices.ContainsFunc(withPromotions(next), func(one proto.Configuration) bool { return !o.sane(one) }) {
		o.world.Count("changes that nobody dares")
		return false
	}
	return true
}

// change asks the leader for a change, as ChangeMembers does, if it would not be the end
// of the cluster. What it leads to is counted under a name; then goes on.
func (o simOperator) change(name string, then func(), changes ...proto.MemberChange) {
	if o.over || o.leader.driver == nil {
		return
	}
	if !o.dares(changes...) {
		return
	}
	expected := o.configuration().Index
	if !o.changing() && o.random.IntN(2) == 0 {
		expected = 0
	}
	o.ask(expected, changes, func(index proto.Index, err error) {
		if err != nil {
			return
		}
		o.world.Count(name)
		c := o.leader.replica.Probe().Driver()
		if at := c.ConfigurationAt(index); index > c.Commit() || at.Index == index && at.IsJoint() {
			o.judge.Accuse("changes are committed", "%s says so of entry %d, its commit index is %d, and there is %v", o.leader.id, index, c.Commit(), at)
		}
		if then != nil {
			then()
		}
	})
}

// ask leaves a change with the leader.
func (o simOperator) ask(expected proto.Index, changes []proto.MemberChange, done func(proto.Index, error)) {
	o.call(o.leader, procedure.ForMemberCall(proto.ForwardChangeMembers, proto.MemberCall{Expected: expected, Changes: changes}), changes, done)
}

// call has a node run a procedure that may make these changes. Most callers give up after a while.
func (o simOperator) call(n *simNode, p procedure.Procedure, changes []proto.MemberChange, done func(proto.Index, error)) {
	began, before, m := o.world.Now(), o.configuration(), &o.members
	histories := len(m.recovered)
	permit := func(count int, until time.Duration) {
		for _, change := range changes {
			if id := change.Member.ID; change.Kind == proto.ChangeAdd || change.Kind == proto.ChangeUpdate && change.Member.Role != proto.Learner {
				m.permitting[id] += count
				m.permit(id, until, nil)
			}
		}
	}
	permit(1, began)
	patience := 1 + time.Duration(o.simulation.random.ExpFloat64()*float64([]time.Duration{simHeartbeat / 10, simPatience, 2 * simPatience}[o.simulation.random.IntN(3)]))
	isEndless := procedure.IsEnsureMember(p)
	if !isEndless && o.settings.removeDeadAfter == 0 && o.simulation.random.IntN(2) == 0 {
		patience = 0
	}
	m.changes = append(m.changes, n.runProcedure(p, patience, func(result proto.Result, err error) {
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
			case change.Kind == proto.ChangeRemove:
				order.is = proto.ErrRemoved
				o.noteOrder(change.Member.ID, began, order)
			case change.Kind == proto.ChangeUpdate && change.Member.Role == proto.Learner && o.wasDemoted(n, change.Member.ID, before):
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
func (o simOperator) wasDemoted(n *simNode, id proto.NodeID, before proto.Configuration) bool {
	return before.Slot(id).Role == proto.Voter && n.driver != nil && n.driver.Configuration().Slot(id).Added == before.Slot(id).Added
}

// someone returns the node that an operator goes to: the leader, or any member if those forward.
func (o simOperator) someone(forwards bool) *simNode {
	if m, ok := o.pick(proto.Voter, proto.Learner); ok && forwards && o.random.IntN(2) == 0 {
		if n := o.nodes[o.leader.numberOf(m.ID)]; n.replica != nil {
			return n
		}
	}
	return o.leader
}

func (o simOperator) counting(name string) func(proto.Index, error) {
	return func(_ proto.Index, err error) {
		if err == nil {
			o.world.Count(name)
		} else if errors.Is(err, proto.ErrCannotFollow) {
			o.world.Count("newcomers that could not follow")
		}
	}
}

// remove does what RemoveMember does.
func (o simOperator) remove(name string, id proto.NodeID) {
	if n := o.someone(o.settings.forwards); o.dares(remove(id)) && !o.changing() {
		o.call(n, procedure.NewRemoveMember(id, 0), []proto.MemberChange{remove(id)}, o.counting(name))
	}
}

// outcomeOf says what an operator is told.
func outcomeOf(err error) string {
	var mismatch *proto.ConfigurationMismatchError
	refusals := []error{proto.ErrNotLeader, proto.ErrChangeInProgress, proto.ErrMemberExists, proto.ErrUnknownMember, proto.ErrInvalidChange, proto.ErrCannotFollow, proto.ErrOtherDisk, proto.ErrNotAccepted, context.Canceled, context.DeadlineExceeded}
	switch {
	case errors.As(err, &mismatch):
		return "refused"
	case err == nil:
		return "made"
	case errors.Is(err, proto.ErrOutcomeUnknown):
		return "of unknown outcome"
	case slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }):
		return "refused"
	default:
		return "of another kind"
	}
}

// add adds a machine, or now and then names a member. A learner may be started only later.
func (o simOperator) add(kind proto.ForwardKind, name string) {
	ids := o.newcomers(1)
	if m, ok := o.pick(proto.Voter, proto.Learner, proto.Learner); ok && o.random.IntN(3) == 0 {
		ids = []proto.NodeID{m.ID}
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
		m := o.as(id, proto.Voter)
		if n := o.someone(o.settings.forwards); kind == proto.ForwardAddLearner || !o.nodes[n.numberOf(id)].isDamaged() {
			var deadline time.Duration
			if o.random.IntN(4) == 0 {
				deadline = n.clock.Now() + n.takes(simPatience)
			}
			o.call(n, procedure.NewLeaderCall(kind, proto.NewMemberCall(m), deadline), []proto.MemberChange{{Kind: proto.ChangeAdd, Member: m}}, o.counting(name))
		}
	}
}

// ensure calls EnsureMember for a member that has lost its disk, for any other, or for a newcomer. Now and then
// the address is wrong.
func (o simOperator) ensure() {
	ids := []proto.NodeID{o.leader.id}
	if m, ok := o.pick(proto.Voter, proto.Learner); ok && o.random.IntN(4) > 0 {
		ids[0] = m.ID
	} else if o.random.IntN(2) == 0 {
		ids = o.newcomers(1)
	}
	for _, n := range o.nodes {
		if n.lost && o.configuration().Slot(n.id).ID != "" && o.random.IntN(4) > 0 {
			ids = []proto.NodeID{n.id}
		}
	}
	for _, id := range ids {
		o.ensureMember(o.as(id, []proto.MemberRole{0, 0, proto.Voter, proto.Learner}[o.random.IntN(4)]))
	}
}

func (o simOperator) ensureMember(m proto.Member) {
	change := proto.MemberChange{Kind: proto.ChangeUpdate, Member: m}
	if o.leader.driver == nil || m.Role == proto.Learner && (!o.dares(change) || o.changing()) {
		return
	}
	changes := []proto.MemberChange{change}
	if !o.configuration().Slot(m.ID).IsMember() {
		changes[0].Kind = proto.ChangeAdd
	}
	switch o.random.IntN(16) {
	case 0:
		m.Address = "nowhere"
	case 1, 2, 3, 4, 5, 6:
		m.Address = o.moveNewDisk(m.ID)
	}
	n := o.someone(true)
	o.call(n, procedure.NewEnsureMember(m, 0), changes, o.counting("members ensured"))
}

// moveNewDisk moves a machine that waits to be added, and returns its address.
func (o simOperator) moveNewDisk(id proto.NodeID) string {
	n := o.nodes[o.leader.numberOf(id)]
	if n.driver == nil || !n.driver.IsNew() || !o.isFounded() {
		return n.address
	}
	n.kill()
	n.move()
	n.start()
	o.world.Count("new disks at new addresses")
	return n.address
}

// update has a member of one role take another.
func (o simOperator) update(from, to proto.MemberRole, name string) {
	if m, ok := o.pick(from); ok {
		o.change(name, nil, proto.MemberChange{Kind: proto.ChangeUpdate, Member: o.as(m.ID, to)})
	}
}

// joint makes several changes at once.
func (o simOperator) joint() {
	var changes []proto.MemberChange
	for _, id := range o.newcomers(o.random.IntN(3)) {
		changes = append(changes, proto.MemberChange{Kind: proto.ChangeAdd, Member: o.as(id, proto.Voter)})
	}
	for _, m := range o.configuration().Members {
		switch p := o.random.IntN(6); {
		case p == 0:
			changes = append(changes, remove(m.ID))
		case p == 1:
			changes = append(changes, proto.MemberChange{Kind: proto.ChangeUpdate, Member: o.as(m.ID, proto.Voter+proto.Learner-min(m.Role, proto.Learner))})
		}
	}
	name := "changes of one voter at most"
	if next, err := core.ApplyChanges(o.configuration(), changes, nil); err == nil && next.IsJoint() {
		name = "joint changes"
	}
	o.change(name, nil, changes...)
}

// replaceAll has other machines take the place of all members.
func (o simOperator) replaceAll() {
	var changes []proto.MemberChange
	for _, id := range o.newcomers(len(o.configuration().Incoming)) {
		changes = append(changes, proto.MemberChange{Kind: proto.ChangeAdd, Member: o.as(id, proto.Voter)})
	}
	for _, m := range o.configuration().Members {
		changes = append(changes, remove(m.ID))
	}
	o.change("members that were all replaced", nil, changes...)
}

// leaveOne takes out all voters but one, also the leader, or makes learners of them.
func (o simOperator) leaveOne() {
	voters := slices.DeleteFunc(slices.Clone(o.configuration().Members), func(m proto.Member) bool { return m.Role != proto.Voter })
	one := voters[o.random.IntN(len(voters))].ID
	if one == o.leader.id {
		return
	}
	var changes []proto.MemberChange
	for _, m := range voters {
		switch {
		case m.ID == one:
		case o.random.IntN(2) == 0:
			changes = append(changes, remove(m.ID))
		default:
			changes = append(changes, proto.MemberChange{Kind: proto.ChangeUpdate, Member: o.as(m.ID, proto.Learner)})
		}
	}
	n := o.nodes[o.leader.numberOf(one)]
	n.left = o.leader
	o.change("changes that leave one voter", func() { n.left = nil }, changes...)
}

// isLeftAlone reports whether a write says that the node is the only voter that is left.
func (n *simNode) isLeftAlone(batch proto.SaveBatch) bool {
	if n.left == nil || n.over || batch.HardState == nil || len(batch.HardState.Configurations) == 0 {
		return false
	}
	all := batch.HardState.Configurations
	last, err := proto.DecodeConfiguration(0, all[len(all)-1].Data)
	return err == nil && !last.IsJoint() && len(last.Incoming) == 1 && last.Incoming[0] == n.id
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
	m, _ := o.pick(proto.Voter, proto.Learner)
	made := 0
	expected := o.configuration().Index
	for _, role := range []proto.MemberRole{proto.Voter, proto.Learner} {
		changes := []proto.MemberChange{{Kind: proto.ChangeUpdate, Member: o.as(m.ID, role)}}
		if !o.dares(changes...) {
			continue
		}
		o.ask(expected, changes, func(_ proto.Index, err error) {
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
	to := proto.NodeID("")
	if m, ok := o.pick(proto.Voter, proto.Voter, proto.Learner); ok && o.random.IntN(3) > 0 {
		to = m.ID
	}
	count := func(_ proto.Index, err error) {
		o.leader.count(err, "leadership handed over", "leadership not handed over")
	}
	if to == "" && o.random.IntN(2) == 0 {
		o.leader.replica.HandOver(count)
	} else {
		o.someone(o.settings.forwards).runProcedure(procedure.NewLeaderCall(proto.ForwardTransfer, proto.NewMemberCall(proto.Member{ID: to}), 0), o.leader.takes(simPatience), func(_ proto.Result, err error) { count(0, err) })
	}
}
