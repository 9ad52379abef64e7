package raft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/sim"
)

// The procedures of a simulation: who calls them, what disturbs them, and what they must achieve.

// simCall is a procedure that a process runs for a caller.
type simCall struct {
	node    *simNode
	process int
	what    string
	ended   bool
}

func (c *simCall) isLost() bool { return c.node.process != c.process || c.node.replica == nil }

// carryOut has the process run a procedure. The caller stops waiting after patience, or never if that is 0.
func (n *simNode) carryOut(p procedure, patience time.Duration, done func(Result, error)) *simCall {
	r, call := n.replica, &simCall{node: n, process: n.process, what: fmt.Sprintf("%T", p)}
	ctx, cancel := context.WithCancel(context.Background())
	end := func(result Result, err error) {
		if cancel(); call.ended {
			n.judge.Accuse("every call ends once", "%s on %s ends again, with %v", call.what, n.id, err)
		}
		call.ended = true
		done(result, err)
	}
	n.calls = append(slices.DeleteFunc(n.calls, func(c *simCall) bool { return c.ended || c.isLost() }), call)
	t := r.begin(ctx, p, end)
	if patience > 0 {
		n.world.After(patience, func() {
			if cancel(); !call.ended && !call.isLost() && !r.interrupt(t) {
				end(Result{}, leftQueue(ctx))
			}
		})
	}
	return call
}

// awaitCalls requires that every call ends. A member that answers and receives nothing takes longest.
func (s *simulation) awaitCalls(stop func() bool) error {
	calls := slices.Clone(s.calls) // a node that is kept away makes new ones for ever
	for began := s.world.Now(); !stop(); s.world.RunUntil(s.world.Now()+simElectionTimeout, stop) {
		i := slices.IndexFunc(calls, func(c *simCall) bool { return !c.ended && !c.isLost() })
		if i < 0 {
			break
		}
		if s.world.Now() > began+120*simElectionTimeout {
			return fmt.Errorf("every call ends: %s on %s does not: %s", calls[i].what, calls[i].node.id, s)
		}
	}
	return nil
}

// checkSimAddress refuses what no machine of a simulation could listen at.
func checkSimAddress(address string, _ []string) error {
	if !strings.Contains(address, ":") {
		return fmt.Errorf("nobody can dial address %q", address)
	}
	return nil
}

// admit is Config.Admit. It refuses now and then while there are faults, and in some lives every stranger.
func (n *simNode) admit(_ context.Context, r JoinRequest) error {
	if !n.over && n.random.IntN(5) == 0 || r.Current == nil && n.settings.onlyMembers {
		n.world.Count("requests that Admit refused")
		return errors.New("not in the inventory")
	}
	if r.Current == nil {
		n.members.permit(r.Member.ID, n.world.Now(), ErrRemoved)
	}
	n.world.Count("requests that Admit granted")
	return nil
}

// Acknowledged changes hold.

// simOrder is a removal or a demotion that a caller was told is made.
type simOrder struct {
	index Index // by which it was committed
	is    error // ErrRemoved for a removal, otherwise nil
}

// permit records that something may give an id a seat or a vote until a time. If only is not nil, it undoes
// only such orders.
func (m *simMembers) permit(id NodeID, until time.Duration, only error) {
	if only == nil || m.orders[id].is == only {
		delete(m.orders, id)
	}
	m.permitted[id] = max(m.permitted[id], until)
}

// noteOrder records an acknowledged order, unless something that may undo it has overlapped with its call.
func (s *simulation) noteOrder(id NodeID, began time.Duration, order simOrder) {
	if s.members.permitted[id] < began && s.members.permitting[id] == 0 {
		s.members.orders[id] = order
	}
}

// judgeOrders checks a committed configuration against the orders.
func (s *simulation) judgeOrders(one configuration) {
	for _, id := range sortedKeys(s.members.orders) {
		switch order, seat := s.members.orders[id], one.seat(id); {
		case one.index <= order.index:
		case order.is == ErrRemoved && seat.ID != "", order.is == nil && seat.meant().Role == Voter:
			s.judge.Accuse("an acknowledged change holds", "entry %d has %s as a %s, and entry %d has undone that", one.index, id, seat.meant().Role, order.index)
		case order.is == nil && seat.ID == "": // it may return as a stranger
			delete(s.members.orders, id)
		}
	}
}

// Every intent is reached.

// mayVote reports whether nothing but itself keeps a member from its vote: no other voter is dead for good.
func (s *simulation) mayVote(member *simNode) bool {
	leader := s.leader()
	return leader != nil && !slices.ContainsFunc(s.nodes, func(n *simNode) bool {
		return n != member && (n.lost || n.keptAway) && leader.driver.core.configuration.seat(n.id).holdsVote()
	})
}

// unreached returns a member that runs and is not what it is meant to be, or nil.
func (s *simulation) unreached() *simNode {
	leader := s.leader()
	if leader == nil {
		return s.nodes[0]
	}
	for _, n := range s.nodes {
		seat := leader.driver.core.configuration.seat(n.id)
		if seat.ID == "" || n.keptAway || n.driver == nil || n.isDamaged() {
			continue
		}
		disk := n.driver.core.settings.incarnation
		switch {
		case seat.disk == awaitedDisk && !n.driver.core.standsAlone(), seat.isVacant && seat.intent.disk == disk && seat.Address == n.address:
			return n
		case seat.intent.stage == stageExcused && n.driver.core.isDiverged(): // it cannot say that it keeps its disk
		case seat.disk == disk && seat.intent.isPending() && s.mayVote(n):
			return n
		case s.settings.alike && seat.disk != disk && n.driver.core.isNew(): // it heals by itself
			return n
		}
	}
	return nil
}

// awaitIntents requires that the log comes to say what was intended.
func (s *simulation) awaitIntents(stop func() bool) error {
	for began := s.world.Now(); !stop() && s.unreached() != nil; {
		if s.world.Now() > began+100*simElectionTimeout {
			return fmt.Errorf("every intent is reached: that of %s is not: %s", s.unreached().id, s)
		}
		s.correctAddresses()
		s.world.RunUntil(s.world.Now()+simHeartbeat, stop)
	}
	return nil
}

// A crash or a change of the leader at each step.

// stepOf names the step at which a procedure waits.
func stepOf(p procedure) string {
	switch p := p.(type) {
	case *sequence:
		return stepOf(p.rest[0])
	case *calling:
		return stepOf(p.chosen)
	case *servingCall:
		return stepOf(p.chosen)
	case *adding:
		return fmt.Sprint("adding ", p.state)
	case *ensuring:
		return fmt.Sprint("ensuring ", p.state)
	case *forwarding:
		return fmt.Sprint("forwarding ", p.state)
	case *excusing:
		return fmt.Sprint("excusing ", p.state)
	case *offering:
		return fmt.Sprint("offering ", p.state)
	case *resigning:
		return fmt.Sprint("resigning ", p.state)
	case *replacing:
		return fmt.Sprint("replacing ", p.state)
	case *returning:
		return fmt.Sprint("returning ", p.state)
	case *joining:
		return fmt.Sprint("joining ", boolToUint(p.asked != ""))
	case *admitting:
		if _, ok := p.rest.(*ensuring); ok {
			return stepOf(p.rest)
		}
		return fmt.Sprint("admitting ", p.state)
	case *repeating:
		if p.attempt != nil {
			return stepOf(p.attempt)
		}
	}
	return ""
}

// simSteps are the steps at which procedures wait.
func simSteps() (steps []string) {
	add := func(name string, first, last uint8, except ...uint8) {
		for state := first; state <= last; state++ {
			if !slices.Contains(except, state) {
				steps = append(steps, fmt.Sprint(name, " ", state))
			}
		}
	}
	add("adding", uint8(addingAdds), uint8(addingWithdraws))
	add("ensuring", uint8(ensuringAdds), uint8(ensuringAwaits))
	add("forwarding", uint8(forwardingCalls), uint8(forwardingAwaits))
	add("admitting", uint8(admittingRelays), uint8(admittingEnsures))
	add("joining", 0, 1)
	add("excusing", uint8(excusingConsults), uint8(excusingEnters))
	add("offering", uint8(offeringPauses), uint8(offeringAsks))
	add("resigning", uint8(resigningPauses), uint8(resigningReads))
	add("replacing", uint8(replacingCloses), uint8(replacingOpens))
	add("returning", uint8(returningAsks), uint8(returningDiscards))
	return steps
}

// The two ways in which a step is disturbed.
const (
	simCrashAt  = "a crash at "
	simChangeAt = "a change of the leader at "
)

// disturbSteps crashes the process or ends a leadership, now and then when a procedure has just taken a step.
// It reports whether the process has ended.
func (n *simNode) disturbSteps() bool {
	if n.over || !n.settings.disturbs {
		return false
	}
	for _, t := range n.replica.tasks.running {
		if t.isOver || n.stepsSeen[t] == t.serial {
			continue
		}
		n.stepsSeen[t] = t.serial
		step, leader := stepOf(t.procedure), n.leader()
		kind := fmt.Sprint(step, leader == nil)
		n.stepCounts[kind]++
		odds := 2 + 2*n.stepCounts[kind]*n.stepCounts[kind] // frequent steps get no more than rare ones
		if drill := n.settings.drill; drill != "" {
			odds = n.stepCounts[kind] * int(boolToUint(step == drill))
		}
		if step == "" || odds == 0 || n.random.IntN(odds) > 0 {
			continue
		}
		if leader != nil && n.random.IntN(2) == 0 {
			n.world.Count(simChangeAt + step)
			n.unseat(leader)
			return n.replica == nil
		}
		n.world.Count(simCrashAt + step)
		machines := simMachines{n.simulation}
		machines.PowerCut(n.number, n.random.Uint64())
		n.world.After(n.takes(2*simElectionTimeout), func() { machines.Start(n.number) })
		return true
	}
	return false
}

// unseat has a leader hand over, or cuts it off.
func (s *simulation) unseat(leader *simNode) {
	if s.random.IntN(2) == 0 {
		leader.post(transferWanted{"", func(Index, error) {}})
		return
	}
	s.world.Inflict(sim.Plan{{For: 3 * simElectionTimeout, Kind: sim.Isolate, Node: leader.number}}, s.network, simMachines{s})
}

// loseFounders ends a life in which all nodes are started alike. All of Peers lose their disks, and hear from a
// member that has not. Then that one is stopped, as for a recovery. They must found no other cluster.
func (s *simulation) loseFounders(stop func() bool) {
	founders, leader := s.nodes[:s.settings.nodes], s.leader()
	if !s.settings.alike || s.random.IntN(2) == 0 || stop() || !s.isSettled() || slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.keptAway || n.isUnsound() }) {
		return
	}
	if spare := s.nodes[len(s.nodes)-1]; !spare.employed && spare.last == 0 {
		spare.employed = true
		spare.start()
		s.members.permit(spare.id, s.world.Now(), nil)
		leader.carryOut(&adding{member: Member{ID: spare.id, Address: spare.address, Role: Voter}}, 0, func(Result, error) {})
		s.world.RunUntil(s.world.Now()+simElectionTimeout, stop)
	}
	if leader != s.leader() {
		return
	}
	members := leader.driver.core.configuration
	isSurvivor := func(n *simNode) bool {
		return !slices.Contains(founders, n) && members.isVoter(n.id) && n.driver != nil
	}
	if !slices.ContainsFunc(s.nodes, isSurvivor) || slices.ContainsFunc(founders, func(n *simNode) bool { return n.moves > 0 }) {
		return
	}
	for _, n := range founders {
		n.lose()
		n.empty()
		n.employed, n.retired = true, false
		n.start()
	}
	s.members.hasMet = map[*simNode]bool{}
	s.world.RunUntil(s.world.Now()+3*simElectionTimeout, stop)
	for _, n := range s.nodes {
		n.retired = !slices.Contains(founders, n)
		if n.retired || s.random.IntN(2) == 0 {
			n.kill()
			n.start()
		}
	}
	s.world.RunUntil(s.world.Now()+25*simElectionTimeout, stop)
	if len(s.members.hasMet) > 0 {
		s.world.Count("founders that lost their disks and met a survivor")
	}
}

// judgeFounding is called when a node begins a cluster.
func (n *simNode) judgeFounding() {
	if n.lost && len(n.members.named[n.id]) == 0 { // the disk that it has lost never counted
		n.lost = false
		n.judge.SetAside(n.number, false)
	}
	if n.members.hasMet[n] {
		n.judge.Accuse("a node that has met its cluster founds no other", "%s does", n.id)
	}
	if n.members.hasMet != nil || n.committed() > foundingIndex && len(n.members.recovered) > 0 { // it could not know
		n.members.divided = true
	}
}
