package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/compare"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store/vfs"
)

// A group loses some of its replicas, and the operator leaves it to the shipped plan which of the others is recovered, and which are
// deleted. The descriptions list only that group, so that the others go on.

// recoverByPlan has the group lose all replicas but these. It reports false, and loses none, if the plan would recover none.
func (s *simulation) recoverByPlan(survivors []*node) bool {
	isUnfit := func(n *node) bool { // the plan cannot see that, or the judge could not follow
		return n.isUnsound() || n.ticket != nil || n.last <= core.BootstrapIndex || n.hasOldState() || n.isDeleting || n.host.mendBit != nil || n.host.olderCopy != nil
	}
	survivors = slices.DeleteFunc(survivors, isUnfit)
	descriptions := s.describeSurvivors(survivors)
	plan, err := recovery.Plan(descriptions)
	if err != nil {
		s.judge.Failf("recovery", "there is no plan: %v", err)
	}
	if len(descriptions) < len(survivors) || len(plan.Groups) == 0 || plan.Groups[0].Survivor == "" {
		for _, n := range survivors {
			n.host.start()
		}
		s.world.Count("plans that recovered nothing")
		return false
	}
	s.loseAllBut(survivors)
	for _, n := range survivors {
		n.followPlan(descriptions, slices.Contains(plan.Groups[0].Discards, n.id))
	}
	s.auditPlan(plan.Groups[0])
	s.world.Count("recoveries by a plan")
	s.nodes[survivors[0].numberOf(plan.Groups[0].Survivor)].succeedOthers()
	return true
}

// describeSurvivors stops the hosts of these replicas, and describes those whose logs can be read.
func (s *simulation) describeSurvivors(survivors []*node) (descriptions []recovery.HostSurvivor) {
	for _, n := range survivors {
		n.host.crash(vfs.CrashKill, 0)
		n.freeDisk()
		if d, err := recovery.InspectHostDir(context.Background(), n.disk, hostDir, nil); err == nil {
			d.Replicas = slices.DeleteFunc(d.Replicas, func(r recovery.ReplicaSurvivor) bool { return r.Group != n.group })
			descriptions = append(descriptions, d)
		}
	}
	return descriptions
}

// loseAllBut is the fault. Survivors that have recorded that their states differ are no good copies from then on.
func (s *simulation) loseAllBut(survivors []*node) {
	s.excuseLoss()
	for _, n := range s.nodes {
		if !slices.Contains(survivors, n) {
			n.discardReplica()
			n.kept, n.formerDisks = nil, nil
		} else if f := n.finding(); f.differs && f.isDurable {
			s.copies.shunned = append(s.copies.shunned, n)
			s.world.Count("diverged replicas among the survivors")
		}
	}
	s.audit("a fault")
}

// followPlan does the part of the node's host.
func (n *node) followPlan(descriptions []recovery.HostSurvivor, isDiscarded bool) {
	plan := recovery.HostRecovery{Survivors: descriptions, Draw: n.history.draw(n)}
	if err := n.host.runTool("plans cut short", func() error { return plan.InDir(context.Background(), n.disk, hostDir) }); err != nil {
		n.judge.Failf("recovery", "%s cannot follow the plan: %v", n.id, err)
	}
	n.isDeleting, n.wasCounted, n.lastWriteUnknown = isDiscarded, false, true
}

// auditPlan does not count the states of deleted replicas, because the recovered group has them discarded when it adds their hosts.
func (s *simulation) auditPlan(plan recovery.GroupRecovery) {
	for _, n := range s.nodes {
		if kept := n.kept; slices.Contains(plan.Discards, n.id) {
			n.kept = nil
			defer func() { n.kept = kept }()
			s.world.Count("replicas that a plan deleted")
		}
	}
	s.audit("the plan of a recovery")
	s.copies.shunned = nil
}

// planRecovery has some runs lose a part of one group amid the faults.
func (r *hostRun) planRecovery() {
	random := r.world.Random("plan of a recovery")
	if random.IntN(6) > 0 {
		return
	}
	g := pick(random, r.groups[1:]...) // group 0 may have plain nodes
	var lose func()
	lose = func() {
		members := g.healthyMembers()
		if len(members) > 1 && !r.faultsOver {
			random.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
			g.recoverByPlan(members[:1+random.IntN(len(members)-1)])
		} else if !r.faultsOver {
			r.world.After(heartbeatInterval, lose)
		}
	}
	r.world.After(foundingTime+time.Duration(random.Int64N(int64(r.settings.faultPhase-foundingTime))), lose)
}

// recoverBesideDiverged ends some runs. A group grows to all hosts, and finds that the state of one member differs. Then only
// that member and one other survive. The recovered group must commit, and take the hosts of the others.
func (r *hostRun) recoverBesideDiverged() error {
	at := slices.IndexFunc(r.groups[1:], func(g *simulation) bool { return g.settings.checksums != compare.NoChecksums }) // group 0 may have plain nodes
	if at < 0 || len(r.machines) < 4 {
		return nil
	}
	g := r.groups[1+at]
	g.addAll(r)
	members := g.healthyDataMembers()
	if len(members) < 4 || r.hasFailed() {
		return nil
	}
	pick(r.random, members...).diverge()
	g.commitsSoon(r.hasFailed) // a sleeping group compares only after an entry
	knows := func(n *node) bool { return n.driver != nil && n.finding().differs && n.finding().isDurable }
	if !r.within(6, func() bool { return slices.ContainsFunc(members, knows) }) || r.hasFailed() {
		return nil
	}
	at = slices.IndexFunc(members, knows)
	if !g.recoverByPlan([]*node{members[at], members[(at+1)%len(members)]}) {
		return nil
	}
	r.within(1, func() bool { return false })
	if _, err := g.awaitFreshCommand(r.hasFailed); err != nil {
		return err
	}
	g.addAll(r)
	return g.awaitHealth(r.hasFailed)
}

// addAll makes voters of the hosts that are no members, one after another.
func (s *simulation) addAll(r *hostRun) {
	for range s.nodes {
		isAdded := false
		if leader := s.leader(); leader == nil || s.changing() || !(operator{s, leader, s.random}).addReplica(func() { isAdded = true }) {
			return
		}
		r.within(6, func() bool { return isAdded })
	}
}
