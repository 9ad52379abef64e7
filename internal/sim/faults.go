package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// FaultKind says what goes wrong.
type FaultKind int

// The kinds of faults. Each run has a random subset.
const (
	Isolate      FaultKind = iota // a node is cut off from all others
	Split                         // the nodes fall apart into two groups
	OneWay                        // a link is cut in one direction
	Sever                         // a link is cut in both directions, while others see both ends
	Flap                          // a link is cut and mended again and again
	BadLink                       // a link loses, doubles and delays
	BadNetwork                    // all links do
	Clog                          // a link holds back what is sent, and lets it all go at once
	Kill                          // a process ends, and comes back later
	PowerCut                      // a machine loses power, and what its disk has not synced
	Blackout                      // all machines lose power at the same instant
	Pause                         // a process stands still, and its clock with it unless that has a bound
	Freeze                        // a process stands still while its clock goes on
	Drift                         // a clock runs fast or slow
	Leap                          // a clock leaps forward
	SlowDisk                      // writes take long
	HungDisk                      // a write does not end
	BadDisk                       // a sync fails
	SlowApply                     // the state machine takes long
	Wipe                          // a machine loses its disk, and comes back with an empty one
	LoseMajority                  // all machines but one are lost, and the survivor is recovered
	Move                          // a machine moves to another address
	MoveAll                       // all do, at the same instant
	Misdirect                     // the address of a node leads to that of another cluster
	Corrupt                       // a bit of the log or the newest snapshot flips
	Diverge                       // a state machine comes to differ from the others
	Backup                        // a backup is taken of a node, in whatever condition

	// Faults of what a node depends on.

	BadMachine  // a method of the state machine fails
	NoFiles     // a process cannot open more files
	FullStreams // a transport has no room for entries
	BadStart    // a process is started with the wrong data or settings, and later with the right ones

	// Actions of an operator, at the current leader.

	AddLearner   // a machine joins
	AddVoter     // a machine joins, and is promoted once it has caught up
	Ensure       // a machine is made a member, whatever it was before
	Promote      // a learner becomes a voter
	Demote       // a voter becomes a learner
	Remove       // a member is removed
	RemoveLeader // the leader is removed
	Joint        // several changes are made in one
	ReplaceAll   // other machines take the place of all members
	LeaveOne     // one voter is left, and restarts at the same moment
	Race         // another operator wants something else at the same moment
	Transfer     // leadership is handed over
	Restore      // a backup replaces the state of the running cluster
	FaultKinds   // how many a cluster of plain nodes has
)

// Further kinds, for machines that host many groups. [Machines.Operate] begins and ends them.
const (
	CrashAtOperation FaultKind = FaultKinds + iota // a machine crashes at one of its next file operations
	BadWrite                                       // a write fails
	FullDisk                                       // another program fills the disk
	CorruptRecords                                 // a bit flips that concerns all groups
	RefuseOpen                                     // the application opens no replica
	BlockApply                                     // the state machine of a group does not return
	Flood                                          // a group gets more commands than it can take
	Create                                         // an operator creates a replica, whether or not it exists
	StopReplica                                    // an operator stops one
	Recreate                                       // an operator stops one, deletes it, and creates it again
	MoveReplica                                    // an operator moves one to another machine
	Adopt                                          // an operator moves a plain node into a host
	Drain                                          // an operator drains a host for a while
	SlowOpen                                       // the application takes long to open replicas
	Unmount                                        // a host starts without its directory, and gets it back later
	OlderCopy                                      // a host starts from an older copy of its directory
	HostFaultKinds                                 // how many kinds there are with these
)

var faultNames = [HostFaultKinds]string{
	"isolate", "split", "one-way", "sever", "flap", "bad link", "bad network", "clog", "kill", "power cut", "blackout",
	"pause", "freeze", "drift", "leap", "slow disk", "hung disk", "bad disk", "slow apply", "wipe", "ruin", "move", "move all", "misdirect",
	"rot", "diverge", "backup",
	"bad machine", "no files", "full streams", "false start",
	"add learner", "add voter", "ensure", "promote", "demote", "remove", "remove leader",
	"joint change", "replace all", "leave one", "race", "transfer", "restore",
	"crash at an operation", "bad write", "full disk", "rot in records", "refuse to open", "block apply", "flood",
	"create", "stop replica", "recreate", "move replica", "adopt", "drain", "slow open", "unmount", "older copy",
}

func (k FaultKind) String() string { return faultNames[k] }

// byOperator reports whether faults of the kind go to [Machines.Operate].
func (k FaultKind) byOperator() bool { return k >= AddLearner }

// scope returns what faults of a kind hit. trace.js depends on the numbers.
func (k FaultKind) scope() scope {
	if k.byOperator() && k < FaultKinds {
		return allNodes
	}
	switch k {
	case Split, BadNetwork, Blackout, MoveAll:
		return allNodes
	case OneWay, Sever, Flap, BadLink, Clog:
		return oneLink
	default:
		return oneNode
	}
}

type scope int

const (
	allNodes scope = iota
	oneLink        // from Fault.Node to Fault.Peer; severed and flapping ones are both ways
	oneNode        // Fault.Node
)

// Fault is something that goes wrong for a time.
type Fault struct {
	Number  int // in the plan that was drawn, from 1 on
	At, For time.Duration
	Kind    FaultKind
	Node    int // with Peer, the nodes that it hits, depending on its scope
	Peer    int
	Leader  bool    // it hits the current leader, if there is one, in place of Node
	Level   float64 // how hard, from 0 to 1
	Seed    uint64  // for its random choices
}

func (f Fault) String() string {
	s := fmt.Sprintf("%v %v", f.At, f.Kind)
	switch f.Kind.scope() {
	case oneLink:
		s += fmt.Sprintf(" %d-%d", f.Node, f.Peer)
	case oneNode:
		s += fmt.Sprintf(" %d", f.Node)
	}
	if f.Leader {
		s += " or whoever leads" // part of the digest of a run
	}
	return fmt.Sprintf("%s for %v, level %.2f", s, f.For, f.Level)
}

// Plan lists the faults of a run, and the actions of its operators.
type Plan []Fault

func (p Plan) String() string {
	var b strings.Builder
	for _, f := range p {
		fmt.Fprintf(&b, "%4d  %v\n", f.Number, f)
	}
	return b.String()
}

// profiles holds the mean duration of each kind of fault, and its rate per minute at full strength.
var profiles = [HostFaultKinds]struct {
	lasts  time.Duration
	perMin float64
}{
	Isolate: {1500 * time.Millisecond, 50}, Split: {1500 * time.Millisecond, 40}, OneWay: {1500 * time.Millisecond, 60},
	Sever: {3 * time.Second, 30}, Flap: {1500 * time.Millisecond, 40}, BadLink: {2 * time.Second, 60}, BadNetwork: {2 * time.Second, 20},
	Clog: {500 * time.Millisecond, 60}, Kill: {1500 * time.Millisecond, 50}, PowerCut: {1500 * time.Millisecond, 50},
	Blackout: {500 * time.Millisecond, 15}, Pause: {time.Second, 40}, Freeze: {time.Second, 40},
	Drift: {5 * time.Second, 30}, Leap: {0, 40}, SlowDisk: {2 * time.Second, 40},
	HungDisk: {time.Second, 40}, BadDisk: {time.Second, 25}, SlowApply: {2 * time.Second, 40},
	Wipe: {500 * time.Millisecond, 60}, LoseMajority: {1500 * time.Millisecond, 20},
	Move: {500 * time.Millisecond, 20}, MoveAll: {500 * time.Millisecond, 10}, Misdirect: {time.Second, 120},
	Corrupt: {0, 80}, Diverge: {0, 30}, Backup: {0, 60},
	BadMachine: {time.Second, 30}, NoFiles: {1500 * time.Millisecond, 40},
	FullStreams: {500 * time.Millisecond, 15}, BadStart: {300 * time.Millisecond, 15},
	AddLearner: {0, 60}, AddVoter: {0, 120}, Ensure: {0, 120}, Promote: {0, 60}, Demote: {0, 30}, Remove: {0, 60}, RemoveLeader: {0, 40},
	Joint: {0, 100}, ReplaceAll: {0, 40}, LeaveOne: {0, 50}, Race: {0, 40}, Transfer: {0, 80}, Restore: {0, 100},
	CrashAtOperation: {500 * time.Millisecond, 100}, BadWrite: {0, 25}, FullDisk: {1500 * time.Millisecond, 120}, CorruptRecords: {0, 60},
	RefuseOpen: {1500 * time.Millisecond, 60}, BlockApply: {2 * time.Second, 60}, Flood: {300 * time.Millisecond, 60},
	Create: {0, 150}, StopReplica: {0, 60}, Recreate: {500 * time.Millisecond, 120}, MoveReplica: {0, 200}, Adopt: {0, 300},
	Drain: {time.Second, 40}, SlowOpen: {1500 * time.Millisecond, 40},
	Unmount: {time.Second, 80}, OlderCopy: {300 * time.Millisecond, 120},
}

// DrawPlan draws the faults of n nodes until a time. Each run has only some kinds, each at a random strength. This
// also finds bugs that show only without a certain fault, or only with many of one kind.
func DrawPlan(random *rand.Rand, n int, until time.Duration) Plan {
	var kinds []FaultKind
	for kind := range FaultKinds {
		kinds = append(kinds, kind)
	}
	return DrawPlanOf(kinds, random, n, until)
}

// DrawPlanOf is DrawPlan for a choice of kinds.
func DrawPlanOf(kinds []FaultKind, random *rand.Rand, n int, until time.Duration) Plan {
	var plan Plan
	often := 2 * random.Float64()
	for _, kind := range kinds {
		if random.IntN(3) == 0 {
			continue
		}
		strength := random.Float64()
		rate := often * profiles[kind].perMin * strength * strength * float64(until) / float64(time.Minute)
		for range int(rate + random.Float64()) {
			f := Fault{
				Kind:  kind,
				At:    time.Duration(random.Int64N(int64(until))),
				For:   time.Duration(random.ExpFloat64() * float64(profiles[kind].lasts)),
				Level: random.Float64(),
				Seed:  random.Uint64(),
			}
			f.aim(random.IntN(n), 1+random.IntN(max(1, n-1)), n)
			f.Leader = random.IntN(3) == 0
			plan = append(plan, f)
		}
	}
	slices.SortStableFunc(plan, func(a, b Fault) int { return int(a.At - b.At) })
	for i := range plan {
		plan[i].Number = i + 1
	}
	return plan
}

// aim aims the fault at a node, and at the peer at an offset from it.
func (f *Fault) aim(node, behind, n int) { f.Node, f.Peer = node, (node+behind)%n }

// Machines applies faults to processes and disks, which this package does not know. Nodes have numbers.
type Machines interface {
	Kill(node int)                  // the process ends
	PowerCut(node int, seed uint64) // the process ends, and unsynced bytes are lost
	Start(node int)                 // it comes back; nothing if it runs
	Freeze(node int, frozen bool)   // it stands still
	SlowDisk(node int, by float64)  // 0: as usual
	HangDisk(node int, hung bool)   // a write does not end
	FailSync(node int, seed uint64) // the next sync fails
	SlowApply(node int, by float64) // 0: as usual
	Clock(node int) *Clock          // of its machine
	Leader() int                    // -1: none
	Wipe(node int, seed uint64)     // it ends and its disk is erased, unless that would lose too many
	LoseMajority(node int)          // all other nodes lose their disks, and this one continues alone
	Move(node int)                  // it ends, and is at another address from then on
	MoveAll()                       // all do
	Misdirect(node int, is bool)    // its address leads to a node of another cluster, if there is one
	Corrupt(node int, seed uint64)  // a bit of its files flips
	Diverge(node int)               // its state differs from then on
	Backup(node int)                // it writes a backup
	Operate(f Fault)                // an operator does something

	// FailDependency begins a fault of something that a node depends on. It returns the function that ends it, or nil.
	FailDependency(f Fault) (end func())

	// InWrite calls happen in the middle of the node's next write.
	InWrite(node int, happen func())
}

// Inject schedules the faults of a plan.
func (w *World) Inject(plan Plan, net *Network, machines Machines) {
	n := len(net.links)
	for _, f := range plan {
		w.After(f.At, func() {
			if f.Leader {
				if leader := machines.Leader(); leader >= 0 {
					f.aim(leader, f.Peer-f.Node+n, n)
					if f.Kind.scope() == oneLink && f.Seed%2 == 0 { // the incoming direction
						f.Node, f.Peer = f.Peer, f.Node
					}
				}
			}
			w.Count(f.Kind.String())
			w.Log(Line{Kind: "fault", Node: f.Node, Peer: f.Peer, Text: f.String()})
			net.trace.fault(f)
			if end := begin(w, f, n, net, machines); end != nil {
				w.After(f.For, func() {
					w.Log(Line{Kind: "fault ends", Node: f.Node, Peer: f.Peer, Text: f.Kind.String()})
					end()
				})
			}
		})
	}
}

// begin begins a fault and returns what ends it.
func begin(w *World, f Fault, n int, net *Network, machines Machines) (end func()) {
	random := rand.New(rand.NewPCG(f.Seed, 0))
	switch f.Kind {
	case Isolate:
		return cutBetween(net, n, func(i int) bool { return i == f.Node })
	case Split:
		side := make([]bool, n)
		for i := range side {
			side[i] = random.IntN(2) == 0
		}
		return cutBetween(net, n, func(i int) bool { return side[i] })
	case OneWay:
		return net.Cut(f.Node, f.Peer)
	case Sever:
		return sever(net, f)
	case Flap:
		return flap(w, f, net, random)
	case BadLink:
		return net.Worsen(f.Node, f.Peer, badQuality(f.Level))
	case BadNetwork:
		return worsenAll(net, n, badQuality(f.Level/2))
	case Clog:
		net.Clog(f.Node, f.Peer, w.now+f.For)
		return nil
	case Blackout:
		return blackout(w, f, n, machines)
	case LoseMajority:
		machines.Kill(f.Node) // what the others do meanwhile will be lost
		return func() {
			machines.LoseMajority(f.Node)
			startAll(w, f, n, machines)()
		}
	case MoveAll:
		machines.MoveAll()
		return startAll(w, f, n, machines)
	default:
		return beginAt(f, machines)
	}
}

// beginAt begins a fault of one machine, or what an operator does, and returns what ends it.
func beginAt(f Fault, machines Machines) (end func()) {
	if f.Kind.byOperator() {
		machines.Operate(f)
		return nil
	}
	switch f.Kind {
	case Kill:
		machines.Kill(f.Node)
		return func() { machines.Start(f.Node) }
	case PowerCut:
		cutPower(f, machines, func() { machines.PowerCut(f.Node, f.Seed) })
		return func() { machines.Start(f.Node) }
	case Pause:
		machines.Clock(f.Node).pause(true)
		machines.Freeze(f.Node, true)
		return func() {
			machines.Clock(f.Node).pause(false)
			machines.Freeze(f.Node, false)
		}
	case Freeze:
		machines.Freeze(f.Node, true)
		return func() { machines.Freeze(f.Node, false) }
	case Drift:
		machines.Clock(f.Node).drift(f.Level)
		return func() { machines.Clock(f.Node).SetRate(1) }
	case Leap:
		machines.Clock(f.Node).leap(f.Level)
		return nil
	case SlowDisk:
		machines.SlowDisk(f.Node, f.Level)
		return func() { machines.SlowDisk(f.Node, 0) }
	case HungDisk:
		machines.HangDisk(f.Node, true)
		return func() { machines.HangDisk(f.Node, false) }
	case BadDisk:
		machines.FailSync(f.Node, f.Seed)
		return func() { machines.Start(f.Node) } // such a node stops by itself
	case SlowApply:
		machines.SlowApply(f.Node, f.Level)
		return func() { machines.SlowApply(f.Node, 0) }
	case Wipe:
		machines.Wipe(f.Node, f.Seed)
		return func() { machines.Start(f.Node) }
	case Move:
		machines.Move(f.Node)
		return func() { machines.Start(f.Node) }
	case Misdirect:
		machines.Misdirect(f.Node, true)
		return func() { machines.Misdirect(f.Node, false) }
	case Corrupt:
		machines.Corrupt(f.Node, f.Seed)
		return nil
	case Diverge:
		machines.Diverge(f.Node)
		return nil
	case Backup:
		machines.Backup(f.Node)
		return nil
	case BadMachine, NoFiles, FullStreams, BadStart:
		return machines.FailDependency(f)
	default:
		panic(fmt.Sprintf("sim: cannot inject %v", f.Kind))
	}
}

// cutPower cuts the power at once, or in the middle of a write if one comes before the fault ends. Between writes
// there is almost nothing to lose.
func cutPower(f Fault, machines Machines, happen func()) {
	if f.Seed%3 == 0 {
		happen()
	} else {
		machines.InWrite(f.Node, happen)
	}
}

// cutBetween cuts all links between those inside and the others.
func cutBetween(net *Network, n int, inside func(int) bool) (mend func()) {
	var mends []func()
	for from := range n {
		for to := range n {
			if inside(from) != inside(to) {
				mends = append(mends, net.Cut(from, to))
			}
		}
	}
	return combine(mends)
}

// sever cuts a link in both directions.
func sever(net *Network, f Fault) (mend func()) {
	return combine([]func(){net.Cut(f.Node, f.Peer), net.Cut(f.Peer, f.Node)})
}

// flap cuts and mends a link repeatedly, until the fault ends or the network is healed.
func flap(w *World, f Fault, net *Network, random *rand.Rand) (end func()) {
	over, heals := false, net.heals
	var mend func()
	var turn func()
	turn = func() {
		switch {
		case over || net.heals > heals:
			return
		case mend == nil:
			mend = sever(net, f)
		default:
			mend()
			mend = nil
		}
		w.After(time.Duration(random.Int64N(int64(300*time.Millisecond))), turn)
	}
	turn()
	return func() {
		over = true
		if mend != nil {
			mend()
		}
	}
}

// combine returns a function that calls all of ends.
func combine(ends []func()) (end func()) {
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// badQuality returns the quality of a bad link.
func badQuality(level float64) Quality {
	return Quality{
		Delay:     time.Duration(level * float64(50*time.Millisecond)),
		Jitter:    time.Duration(level * float64(200*time.Millisecond)),
		Loss:      level / 3,
		Duplicate: level / 4,
	}
}

func worsenAll(net *Network, n int, q Quality) (end func()) {
	var ends []func()
	for from := range n {
		for to := range n {
			ends = append(ends, net.Worsen(from, to, q))
		}
	}
	return combine(ends)
}

// blackout cuts the power of all machines, which come back one after the other.
func blackout(w *World, f Fault, n int, machines Machines) (end func()) {
	cutPower(f, machines, func() {
		for i := range n {
			machines.PowerCut(i, f.Seed+uint64(i))
		}
	})
	return startAll(w, f, n, machines)
}

// startAll returns a function that starts all machines, at staggered times.
func startAll(w *World, f Fault, n int, machines Machines) func() {
	return func() {
		for i := range n {
			w.After(time.Duration((f.Seed>>(8*(i%8)))&0xff)*4*time.Millisecond, func() { machines.Start(i) })
		}
	}
}
