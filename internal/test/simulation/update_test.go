package simulation

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// checkUpdate is a rolling update that trusts readiness. A machine is restarted, or loses its disk or a replica. As soon as all say
// ready again, the next one is stopped, and the rest must serve.
func (w *ward) checkUpdate() error {
	n := pick(w.random, pick(w.random, w.groups...).membersOnRecord()...)
	if err := w.disturb(n); err != nil {
		return err
	}
	if err := w.awaitReadiness(); err != nil {
		return err
	}
	if err := w.checkWithoutOne(); err != nil {
		return err
	}
	w.cure()
	return w.awaitReadiness()
}

func (w *ward) disturb(n *node) error {
	switch p := w.random.IntN(4); {
	case p == 0 && n.host != nil && n.healsAlone():
		return w.checkMissingReplica(n)
	case p < 3 && n.host != nil && n.host.count(not((*node).healsAlone)) == 0:
		n.host.wipe()
		n.watchReturn()
		w.world.Count("disks lost in a rolling update")
	case p < 3 && n.host == nil && w.hosts == nil && n.healsAlone():
		n.markLost()
		n.eraseDisk()
		n.watchReturn()
		w.world.Count("disks lost in a rolling update")
	default:
		w.eachOn(n.number, (*node).kill)
	}
	w.pass(pick(w.random, 0, heartbeatInterval, 2*electionTimeout))
	w.cure()
	return nil
}

// watchReturn follows the loss of a disk. A voter must not say ready before it votes with its new one. Its promotion takes only a
// moment, so this asks after each event.
func (n *node) watchReturn() {
	if !n.members.committed.Votes(n.id) {
		return
	}
	n.world.Poll(func() bool {
		if n.driver == nil || !n.driver.Configuration().Slot(n.id).IsMember() {
			return false
		}
		own := n.driver.Configuration()
		votes := own.Votes(n.id) && own.Incarnation(n.id) == n.driver.Settings().Incarnation
		if !votes && n.replica.Status(n.clock.Now()).Readiness(proto.ReadyOptions{}).Err() == nil {
			n.judge.Failf("ready is true", "%s says so, and does not vote with its new disk: %v", n.id, own)
		}
		return votes
	})
}

// healsAlone reports whether the group can spare the node's data, and admits it again without an operator.
func (n *node) healsAlone() bool {
	return n.settings.allJoin && n.isSpare() && n.mayForget(n, true) && !n.isDamaged()
}

// checkMissingReplica deletes the replica of a member. Its host must say so until the operator creates another.
func (w *ward) checkMissingReplica(n *node) error {
	n.keptAway = true
	n.giveUp()
	n.discardReplica()
	w.pass(recoveryTime)
	n.keptAway = false
	if w.stop() || !n.isMember() || n.tenant != nil {
		return nil
	}
	w.world.Count("hosts that had to miss a replica")
	if w.overviewOf(n.host).Readiness.Err() == nil {
		return fmt.Errorf("ready is true: host %s says so without its replica: %s", n.id, n.simulation)
	}
	return nil
}

// checkWithoutOne stops any member. Each group that can spare it must serve.
func (w *ward) checkWithoutOne() error {
	stopped := pick(w.random, pick(w.random, w.groups...).membersOnRecord()...).number
	w.world.Log(sim.Line{Kind: "stop after all were ready", Node: stopped, Peer: -1})
	spare := slices.DeleteFunc(slices.Clone(w.groups), func(g *simulation) bool {
		return !g.isQuorum(g.members.committed, func(n *node) bool { return n.number != stopped })
	})
	w.eachOn(stopped, (*node).kill)
	isOver := false
	defer func() { isOver = true }()
	var patients []*patient
	for _, g := range spare {
		open := slices.DeleteFunc(slices.Clone(g.oracle.Operations), func(op *sim.Operation) bool { return op.Call < w.began || op.Outcome != sim.Pending })
		patients = append(patients, &patient{simulation: g, queued: len(open)})
		w.load(patients[len(patients)-1], func() bool { return isOver })
	}
	for _, p := range patients {
		isServed := w.await(recoveryTime, w.stop, func() bool { return p.hasDone }, func() time.Duration { return w.graceOfSlowMajority(p, stopped) })
		if !isServed && !w.excusesOutage(p, stopped) {
			return fmt.Errorf("ready is true: no service without machine %d, beside the sick %v: %s", stopped, w.sick, p.simulation)
		}
		w.world.Count("members stopped after all were ready")
		if w.isIll {
			w.world.Count("members stopped beside sick ones")
		}
	}
	return nil
}
