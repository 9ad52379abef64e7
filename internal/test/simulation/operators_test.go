package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// operator changes the cluster through the node that seems to lead.
type operator struct {
	*simulation
	leader *node
	random *rand.Rand
}

// Operate has an operator do something.
func (m injector) Operate(f sim.Fault) {
	o := operator{m.simulation, m.leader(), rand.New(rand.NewPCG(f.Seed, 2))}
	if o.faultsOver || o.leader == nil {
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
			o.remove("members removed", m.ID)
		}
	case sim.RemoveLeader:
		o.remove("leaders removed", o.leader.id)
	case sim.Joint:
		if o.random.IntN(3) == 0 {
			o.replace()
		} else {
			o.joint()
		}
	case sim.ReplaceAll:
		o.replaceAll()
	case sim.LeaveOne:
		o.leaveOne()
	case sim.Race:
		o.race()
	case sim.Transfer:
		o.transfer()
	case sim.Restore:
		o.restore()
	}
}

func (o operator) configuration() proto.Configuration { return o.leader.driver.Configuration() }

func remove(id proto.NodeID) proto.MemberChange {
	return proto.MemberChange{Kind: proto.ChangeRemove, Member: proto.Member{ID: id}}
}

// member returns a member with a role, and sometimes with a priority.
func (o operator) member(id proto.NodeID, role proto.MemberRole) proto.Member {
	m := proto.Member{ID: id, Address: o.directory[id], Role: role}
	if o.random.IntN(4) == 0 {
		m.Priority = uint8(o.random.IntN(3))
	}
	return m
}

// pick draws a member of one of these roles.
func (o operator) pick(roles ...proto.MemberRole) (proto.Member, bool) {
	members := slices.DeleteFunc(slices.Clone(o.configuration().Members), func(m proto.Member) bool { return !slices.Contains(roles, m.Role) })
	if len(members) == 0 {
		return proto.Member{}, false
	}
	return members[o.random.IntN(len(members))], true
}

// newcomers starts up to most machines that are not members, and wait to be added. Each is new, or a former member
// with its old disk or an empty one.
func (o operator) newcomers(most int) (ids []proto.NodeID) {
	for _, i := range o.random.Perm(len(o.nodes)) {
		n := o.nodes[i]
		if _, member := o.configuration().Member(n.id); member || len(ids) == most || o.mayBelong(n) {
			continue
		}
		founds := n.emptied && !n.joins // started without Join, which no leader adds
		if n.inUse && n.host == nil && (founds || o.random.IntN(3) > 0) && !o.changing() && o.mayForget(n, true) {
			n.eraseDisk()
			n.mayConvert(o.random)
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
		n.inUse, n.retired = true, false
		n.start()
		ids = append(ids, n.id)
	}
	return ids
}

// mayFoundAgain reports whether an empty founder may restart with its old Peers, because no node would found a
// second cluster with it.
func (o operator) mayFoundAgain(n *node) bool {
	isNameless := func(other *node) bool {
		return other != n && (n.isNamelessAt(other) || !other.joins && other.last <= core.BootstrapIndex)
	}
	return !o.settings.allJoin && o.twin == nil && len(o.members.recovered) == 0 && !slices.ContainsFunc(o.nodes, isNameless)
}

// isSafe reports whether the cluster survives the changes, whichever learners are promoted after them.
func (o operator) isSafe(changes ...proto.MemberChange) bool {
	next, err := core.ApplyChanges(o.configuration(), changes, nil)
	if err == nil && slices.ContainsFunc(withPromotions(next), func(one proto.Configuration) bool { return !o.isViable(one) }) {
		return !o.excuse(lostMajority, true)
	}
	return true
}

// change asks the leader for a change, as ChangeMembers does, if the cluster survives it. On success it counts
// name, and calls then.
func (o operator) change(name string, then func(), changes ...proto.MemberChange) {
	if o.faultsOver || o.leader.driver == nil {
		return
	}
	if !o.isSafe(changes...) {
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
			o.judge.Failf("changes are committed",
				"%s acknowledges entry %d, its commit index is %d, and there is %v", o.leader.id, index, c.Commit(), at)
		}
		if then != nil {
			then()
		}
	})
}

// ask submits a change to the leader.
func (o operator) ask(expected proto.Index, changes []proto.MemberChange, done func(proto.Index, error)) {
	o.call(o.leader, procedure.ForMemberCall(proto.ForwardChangeMembers, proto.MemberCall{Expected: expected, Changes: changes}), changes, done)
}

// call has a node run a procedure that may make these changes. Most callers give up after a while.
func (o operator) call(n *node, p procedure.Procedure, changes []proto.MemberChange, done func(proto.Index, error)) {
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
	mean := []time.Duration{heartbeatInterval / 10, clientTimeout, 2 * clientTimeout}
	timeout := 1 + time.Duration(o.simulation.random.ExpFloat64()*float64(mean[o.simulation.random.IntN(3)]))
	isEndless := procedure.IsEnsureMember(p)
	if !isEndless && o.settings.removeDeadAfter == 0 && o.simulation.random.IntN(2) == 0 {
		timeout = 0
	}
	m.changes = append(m.changes, n.runProcedure(p, timeout, func(result proto.Result, err error) {
		outcome, until := outcomeOf(err), o.world.Now()
		o.world.Count("changes " + outcome)
		if outcome == "of another kind" {
			o.judge.Failf("documented errors", "a change of members ends with %v", err)
		}
		if outcome == "of unknown outcome" {
			until += time.Hour
		}
		if isEndless && err != nil { // its last attempt may have gone to another leader
			m.unknownUntil = o.world.Now() + 4*electionTimeout
		}
		permit(-1, until)
		for _, change := range changes {
			// The configuration of a restore repeats that of the entry which decides it.
			switch ack := (ackedChange{index: max(result.Index, m.committedIndex, m.committed.Restore.To.Index)}); {
			case err != nil || histories != len(m.recovered):
			case change.Kind == proto.ChangeRemove:
				ack.is = proto.ErrRemoved
				o.recordAcked(change.Member.ID, began, ack)
			case change.Kind == proto.ChangeUpdate && change.Member.Role == proto.Learner && o.wasDemoted(n, change.Member.ID, before):
				o.recordAcked(change.Member.ID, began, ack)
			}
		}
		done(result.Index, err)
	}))
	if n != o.leader {
		m.unknownUntil = began + 4*electionTimeout
	}
}

// wasDemoted reports whether a member was a voter before a call, and still has the same slot.
func (o operator) wasDemoted(n *node, id proto.NodeID, before proto.Configuration) bool {
	return before.Slot(id).Role == proto.Voter && n.driver != nil && n.driver.Configuration().Slot(id).Added == before.Slot(id).Added
}

// pickNode returns the node that an operator calls: the leader, or any member if members forward.
func (o operator) pickNode(forwards bool) *node {
	if m, ok := o.pick(proto.Voter, proto.Learner); ok && forwards && o.random.IntN(2) == 0 {
		if n := o.nodes[o.leader.numberOf(m.ID)]; n.replica != nil {
			return n
		}
	}
	return o.leader
}

func (o operator) counting(name string) func(proto.Index, error) {
	return func(_ proto.Index, err error) {
		if err == nil {
			o.world.Count(name)
		} else if errors.Is(err, proto.ErrCannotFollow) {
			o.world.Count("newcomers that could not follow")
		}
	}
}

// remove does what RemoveMember does.
func (o operator) remove(name string, id proto.NodeID) {
	if n := o.pickNode(o.settings.forwards); o.isSafe(remove(id)) && !o.changing() {
		o.call(n, procedure.NewRemoveMember(id, 0), []proto.MemberChange{remove(id)}, o.counting(name))
	}
}

// outcomeOf classifies the result of a change.
func outcomeOf(err error) string {
	var mismatch *proto.ConfigurationMismatchError
	refusals := []error{
		proto.ErrNotLeader, proto.ErrChangeInProgress, proto.ErrMemberExists, proto.ErrUnknownMember, proto.ErrInvalidChange,
		proto.ErrCannotFollow, proto.ErrOtherDisk, proto.ErrNotAccepted, context.Canceled, context.DeadlineExceeded,
	}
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
func (o operator) add(kind proto.ForwardKind, name string) {
	ids := o.newcomers(1)
	if m, ok := o.pick(proto.Voter, proto.Learner, proto.Learner); ok && o.random.IntN(3) == 0 {
		ids = []proto.NodeID{m.ID}
	} else if len(ids) > 0 && o.random.IntN(4) == 0 {
		n := o.nodes[o.leader.numberOf(ids[0])]
		n.kill()
		o.world.After(o.leader.upTo(4*electionTimeout), n.start)
		o.world.Count("nodes that were added before they ran")
	}
	for _, id := range ids {
		if o.leader.driver == nil { // it was the newcomer
			return
		}
		m := o.member(id, proto.Voter)
		if n := o.pickNode(o.settings.forwards); kind == proto.ForwardAddLearner || !o.nodes[n.numberOf(id)].isDamaged() {
			var deadline time.Duration
			if o.random.IntN(4) == 0 {
				deadline = n.clock.Now() + n.upTo(clientTimeout)
			}
			p := procedure.NewLeaderCall(kind, proto.NewMemberCall(m), deadline)
			o.call(n, p, []proto.MemberChange{{Kind: proto.ChangeAdd, Member: m}}, o.counting(name))
		}
	}
}

// replace calls ReplaceMember, with a newcomer or a learner.
func (o operator) replace() {
	old, _ := o.pick(proto.Voter, proto.Voter, proto.Learner)
	ids := o.newcomers(1)
	if m, ok := o.pick(proto.Learner); ok && o.random.IntN(3) == 0 {
		ids = []proto.NodeID{m.ID}
	}
	for _, id := range ids {
		if o.leader.driver == nil || o.changing() || o.nodes[o.leader.numberOf(id)].isDamaged() {
			return
		}
		m := o.member(id, proto.Voter)
		changes := []proto.MemberChange{{Kind: proto.ChangeAdd, Member: m}, remove(old.ID)}
		if o.isSafe(changes...) {
			o.call(o.pickNode(true), procedure.NewReplaceMember(old.ID, m, 0), changes, o.counting("members replaced"))
		}
	}
}

// ensure calls EnsureMember for a member that has lost its disk, for any other, or for a newcomer. Now and then
// the address is wrong.
func (o operator) ensure() {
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
		o.ensureMember(o.member(id, []proto.MemberRole{0, 0, proto.Voter, proto.Learner}[o.random.IntN(4)]))
	}
}

func (o operator) ensureMember(m proto.Member) {
	change := proto.MemberChange{Kind: proto.ChangeUpdate, Member: m}
	if o.leader.driver == nil || m.Role == proto.Learner && (!o.isSafe(change) || o.changing()) {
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
	n := o.pickNode(true)
	o.call(n, procedure.NewEnsureMember(m, 0), changes, o.counting("members ensured"))
}

// moveNewDisk moves a machine that waits to be added, and returns its address.
func (o operator) moveNewDisk(id proto.NodeID) string {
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

// update changes the role of a member.
func (o operator) update(from, to proto.MemberRole, name string) {
	if m, ok := o.pick(from); ok {
		o.change(name, nil, proto.MemberChange{Kind: proto.ChangeUpdate, Member: o.member(m.ID, to)})
	}
}

// joint makes several changes at once.
func (o operator) joint() {
	var changes []proto.MemberChange
	for _, id := range o.newcomers(o.random.IntN(3)) {
		changes = append(changes, proto.MemberChange{Kind: proto.ChangeAdd, Member: o.member(id, proto.Voter)})
	}
	for _, m := range o.configuration().Members {
		switch p := o.random.IntN(6); {
		case p == 0:
			changes = append(changes, remove(m.ID))
		case p == 1:
			role := proto.Voter + proto.Learner - min(m.Role, proto.Learner)
			changes = append(changes, proto.MemberChange{Kind: proto.ChangeUpdate, Member: o.member(m.ID, role)})
		}
	}
	name := "changes of one voter at most"
	if next, err := core.ApplyChanges(o.configuration(), changes, nil); err == nil && next.IsJoint() {
		name = "joint changes"
	}
	o.change(name, nil, changes...)
}

// replaceAll replaces all members in one change.
func (o operator) replaceAll() {
	var changes []proto.MemberChange
	for _, id := range o.newcomers(len(o.configuration().Incoming)) {
		changes = append(changes, proto.MemberChange{Kind: proto.ChangeAdd, Member: o.member(id, proto.Voter)})
	}
	for _, m := range o.configuration().Members {
		changes = append(changes, remove(m.ID))
	}
	o.change("members that were all replaced", nil, changes...)
}

// leaveOne removes or demotes all voters but one, including the leader.
func (o operator) leaveOne() {
	voters := slices.DeleteFunc(slices.Clone(o.configuration().Members), func(m proto.Member) bool { return m.Role != proto.Voter })
	others := slices.DeleteFunc(slices.Clone(voters), func(m proto.Member) bool { return m.ID == o.leader.id })
	if len(others) == 0 {
		return
	}
	one := others[o.random.IntN(len(others))].ID
	var changes []proto.MemberChange
	for _, m := range voters {
		switch {
		case m.ID == one:
		case o.random.IntN(2) == 0:
			changes = append(changes, remove(m.ID))
		default:
			changes = append(changes, proto.MemberChange{Kind: proto.ChangeUpdate, Member: o.member(m.ID, proto.Learner)})
		}
	}
	n := o.nodes[o.leader.numberOf(one)]
	n.oldLeader = o.leader
	o.change("changes that leave one voter", func() { n.oldLeader = nil }, changes...)
}

// isLeftAlone reports whether a write says that the node is the only voter that is left.
func (n *node) isLeftAlone(batch proto.SaveBatch) bool {
	if n.oldLeader == nil || n.faultsOver || batch.HardState == nil || len(batch.HardState.Configurations) == 0 {
		return false
	}
	all := batch.HardState.Configurations
	last, err := proto.DecodeConfiguration(0, all[len(all)-1].Data)
	return err == nil && !last.IsJoint() && len(last.Incoming) == 1 && last.Incoming[0] == n.id
}

// restartAlone restarts the only remaining voter soon. Until then it answers heartbeats but does not acknowledge
// the change, so the old leader may still answer reads by its lease.
func (n *node) restartAlone() {
	n.mute = true
	epoch := n.epoch
	n.world.After(heartbeatInterval+n.upTo(2*heartbeatInterval), func() {
		before := n.oldLeader
		n.oldLeader, n.mute = nil, false
		if before == nil || n.faultsOver || n.epoch != epoch || n.driver == nil {
			return
		}
		n.world.Count("changes that left one voter, which restarted at once")
		cut := sim.Fault{For: 2 * electionTimeout, Kind: sim.Sever, Node: n.number, Peer: before.number}
		n.world.Inject(sim.Plan{cut}, n.network, injector{n.simulation})
		n.kill()
		n.start()
	})
}

// race has two operators request different changes of the same configuration. At most one may succeed.
func (o operator) race() {
	m, _ := o.pick(proto.Voter, proto.Learner)
	made := 0
	expected := o.configuration().Index
	for _, role := range []proto.MemberRole{proto.Voter, proto.Learner} {
		changes := []proto.MemberChange{{Kind: proto.ChangeUpdate, Member: o.member(m.ID, role)}}
		if !o.isSafe(changes...) {
			continue
		}
		o.ask(expected, changes, func(_ proto.Index, err error) {
			if err == nil {
				made++
			}
			if made == 2 {
				o.judge.Failf("changes of one configuration", "two that expect entry %d were made", expected)
			}
		})
	}
}

// transfer hands leadership to a given member, or to the most up-to-date one.
func (o operator) transfer() {
	to := proto.NodeID("")
	if m, ok := o.pick(proto.Voter, proto.Voter, proto.Learner); ok && o.random.IntN(3) > 0 {
		to = m.ID
	}
	count := func(_ proto.Index, err error) {
		o.leader.count(err, "leadership handed over", "leadership not handed over")
	}
	if to == "" && o.random.IntN(2) == 0 {
		o.leader.call(0, func(ctx context.Context, r *replica.Replica) { count(0, r.HandOver(ctx)) })
	} else {
		p := procedure.NewLeaderCall(proto.ForwardTransfer, proto.NewMemberCall(proto.Member{ID: to}), 0)
		o.pickNode(o.settings.forwards).runProcedure(p, o.leader.upTo(clientTimeout), func(_ proto.Result, err error) { count(0, err) })
	}
}

// replaceMembers adds and removes hundreds of members, as in a deployment where each start has a new id. What the
// others keep about them must not pile up.
func (s *simulation) replaceMembers() {
	random := s.world.Random("turnover")
	kinds := []sim.FaultKind{sim.AddLearner, sim.AddLearner, sim.AddVoter, sim.Remove, sim.Remove, sim.Remove, sim.Joint}
	var act func()
	act = func() {
		if s.faultsOver {
			return
		}
		injector{s}.Operate(sim.Fault{Kind: kinds[random.IntN(len(kinds))], Seed: random.Uint64()})
		s.world.After(time.Duration(random.Int64N(int64(20*time.Millisecond))), act)
	}
	s.world.After(time.Second, act)
}

// rename gives a machine an empty disk and an id that was never used.
func (n *node) rename() {
	n.eraseDisk()
	delete(n.listeners, n.address)
	n.names++
	n.id = proto.NodeID(fmt.Sprintf("%c%d", n.id[0], n.names))
	n.address = addressOf(n.id)
	n.listeners[n.address], n.directory[n.id] = n, n.address
	n.world.Count("members with a new id")
}
