package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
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
	s.excuseLoss() // the operator also deletes what the plan has left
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

// followPlan does the part of the node's host, and repeats it if the machine crashes meanwhile.
func (n *node) followPlan(descriptions []recovery.HostSurvivor, isDiscarded bool) {
	m, before := n.host, n.disk.Files()
	attempt := func() error {
		return recovery.HostRecovery{Survivors: descriptions, Draw: n.history.draw(n)}.InDir(context.Background(), m.disk, hostDir)
	}
	if n.random.IntN(3) == 0 {
		m.disk.FailAfter(m.disk.Operations() + 1 + n.random.IntN(30))
	}
	err := attempt()
	isCutShort := m.disk.Crashed()
	m.setDisk(m.disk.CrashClone(n.drawCrashMode(), n.random.Uint64()))
	if isCutShort {
		n.world.Count("plans cut short")
		err = attempt()
		m.setDisk(m.disk.CrashClone(vfs.CrashKeep, 0)) // as in [node.recoverDir]
	}
	if err != nil {
		n.judge.Failf("recovery", "%s cannot follow the plan: %v", n.id, err)
	}
	m.noteOfflineFiles(before)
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

func (m *hostMachine) noteOfflineFiles(before map[string][]byte) {
	isOld := func(name string) bool { return before[name] != nil }
	m.offlineFiles = append(m.offlineFiles, slices.DeleteFunc(segmentsIn(m.disk.Files()), isOld)...)
}

// succeedOthers deletes the other replicas, and starts this one, which was recovered.
func (n *node) succeedOthers() {
	for _, other := range n.nodes {
		if other != n {
			other.discardReplica()
		}
		other.lost = false
	}
	n.world.Poll(func() bool { // after the callers that these stops have answered, whose results belong to the old history
		n.startRecovered()
		return true
	})
}
