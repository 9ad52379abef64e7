package simulation

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// A founding run has five nodes that wait, with differing timeouts. Callers of Found compete under the faults of a
// plan, and under more that are aimed at their calls. All lists share node c, so at most one may succeed.

// foundingLists are the lists of the callers. The node with the wrong name takes part in none.
var foundingLists = []string{"abc", "abc", "acd", "bcd", "c" + string(wrongName)}

const wrongName = 'e'

// foundingFaults are the faults that a node can meet before it has a cluster. The others need members, a state, or
// addresses that no list names.
var foundingFaults = []sim.FaultKind{
	sim.Isolate, sim.Split, sim.OneWay, sim.Sever, sim.Flap, sim.BadLink, sim.BadNetwork, sim.Clog,
	sim.Kill, sim.PowerCut, sim.Blackout, sim.Pause, sim.Freeze, sim.Drift, sim.Leap,
	sim.SlowDisk, sim.HungDisk, sim.BadDisk, sim.SlowApply, sim.Corrupt,
	sim.BadMachine, sim.NoFiles, sim.FullStreams, sim.BadStart,
}

// foundingRun is the state of the callers.
type foundingRun struct {
	*simulation
	winner   string // the list that has succeeded
	hasWiped bool
}

func newFoundingRun(seed uint64) *foundingRun {
	w := sim.NewWorld(seed)
	drawn := drawSettings(w.Random("settings"))
	drawn.nodes, drawn.waits, drawn.leases = 5, true, true
	drawn.allJoin, drawn.twins, drawn.turnover, drawn.labels, drawn.disturbs, drawn.targetStep = false, false, false, false, false, ""
	s := newCluster(w, "", drawn)
	s.seed = seed
	return &foundingRun{simulation: s}
}

// varyWaitingNode gives some nodes of a founding run other settings.
func (n *node) varyWaitingNode(s *replica.Settings) {
	switch n.id {
	case "a":
		s.Core.ElectionTimeout -= electionTimeout / 10
	case "b":
		s.Core.HeartbeatInterval *= 2
	case proto.NodeID(wrongName):
		s.Core.Cluster = "other"
	}
}

func (f *foundingRun) run() error {
	const faultPhase = 8 * electionTimeout // nodes consent two election timeouts after their start
	defer endCallers(f.simulation)
	stop := func() bool { return f.judge.Err() != nil }
	for _, n := range f.nodes[:f.settings.nodes] {
		n.joins = true
		n.start()
	}
	f.refuseWrongLists()
	plan := slices.DeleteFunc(sim.DrawPlan(f.world.Random("plan"), f.settings.nodes, faultPhase), func(fault sim.Fault) bool {
		return !slices.Contains(foundingFaults, fault.Kind)
	})
	if f.random.IntN(3) == 0 { // a call has few messages, which short faults seldom hit
		plan = append(plan, sim.Fault{Kind: sim.BadNetwork, For: faultPhase, Level: f.random.Float64()})
	}
	f.world.Inject(plan, f.network, injector{f.simulation})
	for range 1 + f.random.IntN(6) {
		at, list := f.nodes[0].upTo(faultPhase), foundingLists[f.random.IntN(len(foundingLists))]
		f.world.After(at, func() { f.call(list, f.nodes[list[f.random.IntN(len(list))]-'a']) })
		for range f.random.IntN(4) { // a call takes a few milliseconds
			f.world.After(at+f.nodes[0].upTo(15*time.Millisecond), f.disturb)
			f.world.After(at+f.nodes[0].upTo(15*time.Millisecond), f.injectAny)
		}
	}
	f.world.RunUntil(faultPhase+4*electionTimeout, stop)
	f.faultsOver = true
	f.network.Heal()
	for _, n := range f.nodes {
		n.heal()
		if n.hasFlip() && (f.leader() == nil || !f.mayBelong(n)) { // only a leader can repair it
			n.undoFlip()
		}
		n.start()
	}
	f.undoHopelessDamage()
	for _, list := range foundingLists[1:4] {
		for _, id := range list {
			f.call(list, f.nodes[id-'a'])
		}
		f.world.RunUntil(f.world.Now()+12*electionTimeout, stop)
	}
	if err := errors.Join(f.awaitCalls(stop), f.judge.Err()); err != nil || f.hasWiped {
		return err
	}
	leader := f.leader()
	if f.winner == "" || leader == nil {
		return fmt.Errorf("liveness: repeated calls have founded no working cluster: %s", f.simulation)
	}
	leader.replica.Tune(replica.Tuning{SnapshotEntries: 1, SnapshotBytes: 1, TrailingEntries: 1, SnapshotRate: 1 << 20})
	_, err := f.awaitFreshCommand(stop)
	return errors.Join(err, f.judge.Err(), f.oracle.Check())
}

func membersOf(list string) (members []proto.Member) {
	for _, id := range list {
		members = append(members, proto.Member{ID: proto.NodeID(id), Address: addressOf(proto.NodeID(id))})
	}
	return members
}

// call calls Found on a node, if it runs.
func (f *foundingRun) call(list string, n *node) {
	if n.driver == nil {
		return
	}
	var timeout time.Duration
	if !f.faultsOver && f.random.IntN(2) == 0 {
		timeout = time.Millisecond << f.random.IntN(12)
	}
	members := membersOf(list)
	for i, m := range members {
		if listed := f.nodes[m.ID[0]-'a']; listed.host != nil { // a host may have moved before the group began
			members[i].Address = listed.address
		}
	}
	n.runProcedure(procedure.NewFound(members, timeout > 0), timeout, func(_ proto.Result, err error) {
		n.count(err, "calls of Found that succeeded", "calls of Found that failed")
		switch isFinal := errors.Is(err, proto.ErrWrongCluster) || errors.Is(err, proto.ErrOtherDisk); {
		case err == nil && (f.winner != "" && f.winner != list || slices.Contains([]rune(list), wrongName)):
			f.judge.Failf("one of overlapping lists founds", "%s succeeds after %q", list, f.winner)
		case err == nil && f.winner == "":
			f.winner = list
			f.countFaults()
		case err == nil:
		case isFinal && f.winner == list && !f.hasWiped:
			f.judge.Failf("equal lists all found", "%s fails on %s: %v", list, n.id, err)
		}
	})
}

func (f *foundingRun) refuseWrongLists() {
	leaving := membersOf("ab")
	leaving[1].Role = proto.Leaving
	for _, members := range [][]proto.Member{membersOf("bc"), membersOf("aab"), leaving} {
		f.nodes[0].runProcedure(procedure.NewFound(members, false), 0, func(_ proto.Result, err error) {
			if !errors.Is(err, proto.ErrInvalidChange) && !errors.Is(err, proto.ErrStopped) {
				f.judge.Failf("a wrong list is refused", "%v: %v", members, err)
			}
		})
	}
}

// injectAny injects one of foundingFaults.
func (f *foundingRun) injectAny() {
	n := f.nodes[f.random.IntN(4)]
	f.world.Inject(sim.Plan{{
		Kind: foundingFaults[f.random.IntN(len(foundingFaults))], For: n.upTo(3 * electionTimeout),
		Node: n.number, Peer: (n.number + 1 + f.random.IntN(3)) % 4, Level: f.random.Float64(), Seed: f.random.Uint64(),
	}}, f.network, injector{f.simulation})
}

// countFaults counts whether faults of the disks and of the network have taken effect before the founding.
func (f *foundingRun) countFaults() {
	counts := f.world.Counts()
	if counts["writes cut short"]+counts["writes that hung"]+counts["nodes that stopped by themselves"]+counts["logs corrupted"] > 0 {
		f.world.Count("foundings after faults of a disk")
	}
	if counts["messages lost"]+counts["messages doubled"] > 0 {
		f.world.Count("foundings over a bad network")
	}
}

// disturb injects one fault. Only a node without a log is wiped, because the judge knows a single first entry.
func (f *foundingRun) disturb() {
	faults, n := injector{f.simulation}, f.nodes[f.random.IntN(4)]
	lasts := n.upTo(3 * electionTimeout)
	switch kind := f.random.IntN(6); {
	case kind == 0:
		faults.Freeze(n.number, true)
	case kind <= 2:
		cut := sim.Fault{For: lasts, Kind: sim.OneWay, Node: n.number, Peer: (n.number + 1 + f.random.IntN(3)) % 4, Seed: f.random.Uint64()}
		f.world.Inject(sim.Plan{cut}, f.network, faults)
	case kind == 3:
		faults.Kill(n.number)
	case kind == 4 || n.driver == nil || n.driver.Last() > 0:
		faults.PowerCut(n.number, f.random.Uint64())
	default:
		f.hasWiped = true
		n.eraseDisk()
		n.inUse, n.retired, n.joins = true, false, true
		f.world.Count("waiting nodes wiped")
	}
	f.world.After(lasts, func() { faults.Freeze(n.number, false); faults.Start(n.number) })
}
