package raft

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"

	"github.com/raft/raft/internal/aside"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/testenv"
	"github.com/raft/raft/internal/vfs"
)

// Rot and repair, comparisons and backups in a simulation. Any number of disks may rot, so only the
// leader's consent keeps repairs from destroying a majority. The steps that goroutines take in
// repair.go and join.go are events here.

// simRepair is how far a machine is with damage.
type simRepair struct {
	damage   *simFlip // nil: Rot has left none
	silent   bool     // its process waits for consent, without a driver
	ticket   *ticket  // nil unless it is returning with a new disk
	survivor *replica // that has outlived the damaged disk; nil: none has
}

// simFlip is a bit that has changed.
type simFlip struct {
	name   string
	bit    byte
	prefix []byte // of the file, up to and with the changed byte
}

// Rot flips a bit in the log or the newest snapshot. It spares the last two batches of a file: one
// may not be synced, and damage to the last durable one looks like a torn write.
func (m simMachines) Rot(i int, seed uint64) {
	n, random := m.node(i), rand.New(rand.NewPCG(seed, 3))
	if m.over || m.twin != nil || n.driver == nil || n.isUnsound() || n.rotten || n.ticket != nil || m.changing() {
		return
	}
	files := n.disk.Files()
	names := slices.DeleteFunc(sortedKeys(files), func(name string) bool { return path.Dir(name) != "data" || path.Ext(name) != ".wal" })
	name, what := names[random.IntN(len(names))], "logs that rotted"
	size := testenv.DurableBytes(files[name][:testenv.DurableBytes(files[name])-8])
	if list := n.storage.snapshots.files.List(); len(list) > 0 && random.IntN(2) == 0 {
		name, what = fmt.Sprintf("data/snapshots/%016x-%016x.snap", list[0].Index, list[0].Term), "snapshots that rotted"
		size = len(files[name])
	}
	f := &simFlip{name, 1 << random.IntN(8), bytes.Clone(files[name][:1+random.IntN(size)])}
	f.prefix[len(f.prefix)-1] ^= f.bit
	n.damage = f
	n.toggle()
	m.world.Count(what)
	m.world.Note(sim.Line{Kind: "damage", Node: n.number, Peer: -1, Text: name})
	if !isDamage(n.scrub()) {
		m.judge.Accuse("scrubbing finds damage", "%s overlooks byte %d of %s", n.id, len(f.prefix)-1, name)
	}
	if random.IntN(4) == 0 {
		n.failSoon()
	}
	n.watch(f)
}

// toggle flips the bit, or flips it back.
func (n *simNode) toggle() {
	if err := n.disk.Corrupt(n.damage.name, int64(len(n.damage.prefix)-1), n.damage.bit); err != nil {
		panic(err)
	}
}

func (n *simNode) hasFlip() bool {
	return n.damage != nil && bytes.HasPrefix(n.disk.Files()[n.damage.name], n.damage.prefix)
}

// isUnsound reports whether the disk is lost, or may be given up at any moment.
func (n *simNode) isUnsound() bool { return n.lost || n.damage != nil }

// asWritten reads entries for the judge, who sees through rot.
func (n *simNode) asWritten(first, last Index) (Entries, error) {
	entries, err := n.storage.Entries(first, last, 16<<10)
	if err == nil || !n.hasFlip() {
		return entries, err
	}
	n.toggle()
	defer n.toggle()
	return n.storage.Entries(first, last, 16<<10)
}

// scrub makes a pass, which must find nothing on a disk that has not rotted.
func (n *simNode) scrub() error {
	err := n.replica.scrub(func(int) error { return nil })
	if err != nil && n.damage == nil && !n.rotten {
		n.judge.Accuse("no false alarms", "scrubbing on %s finds: %v", n.id, err)
	}
	n.count(err, "scrubs that found nothing", "scrubs that found damage")
	return err
}

// watch does what [loop.watchFiles] and [Node.awaitTicket] do, as long as a flip is there.
func (n *simNode) watch(f *simFlip) {
	n.world.After(simHeartbeat+n.takes(simElectionTimeout), func() {
		if n.damage != f {
			return
		}
		n.watch(f)
		switch {
		case n.frozen:
		case n.silent:
			n.askForConsent(n.setAside)
		case n.driver == nil:
		case !n.hasFlip() && n.disk.SyncDir(path.Dir(f.name)) == nil: // no power cut brings the file back
			n.damage = nil
			n.world.Count("rot that compaction removed")
		case !isDamage(n.scrub()):
		case n.driver.core.role == Leader:
			simOperator{n.simulation, n, n.random}.transfer()
		default:
			n.askForConsent(func(ticket) { n.post(failed{&CorruptError{File: f.name}}) })
		}
	})
}

// askForConsent has the leader do what [Node.grantTicket] does.
func (n *simNode) askForConsent(granted func(ticket)) {
	leader := n.leader()
	if leader == nil {
		return
	}
	life, was, committed, found := n.life, n.simRepair, n.committed(), new(knownMember)
	isCurrent := func() bool { return n.life == life && n.simRepair == was }
	decide := func(_ Index, err error) {
		if err != nil || found.Role != Voter && found.Role != Learner || isDamage(leader.scrub()) {
			n.world.Count("repairs refused")
			return
		}
		if was.silent && isCurrent() {
			n.judgeConsent(leader, committed)
		}
		n.network.Send(leader.number, n.number, new(ForwardResponse), func() {
			if isCurrent() {
				granted(found.ticket)
			}
		})
	}
	n.network.Send(n.number, leader.number, &ForwardRequest{Kind: ForwardRepair}, func() {
		leader.post(memberWanted{n.id, found, func(Index, error) {}})
		leader.post(catchUpWanted{n.id, decide, dispensable})
	})
}

// judgeConsent requires that a majority without the node has written what was committed when it asked.
func (n *simNode) judgeConsent(leader *simNode, committed Index) {
	has := func(other *simNode) bool { return other != n && n.judge.HasWritten(other.number, uint64(committed)) }
	if members := leader.driver.core.configuration; !n.isAgreed(members, has) {
		n.judge.Accuse("repairs lose nothing", "%s lets %s go, and no majority of %v without it has entry %d", leader.id, n.id, members, committed)
	}
}

// setAside moves the files and starts with a new disk. The power may fail in between.
func (n *simNode) setAside(t ticket) {
	if !n.over && n.random.IntN(4) == 0 {
		n.disk.FailAfter(n.disk.Operations() + 1 + n.random.IntN(40))
	}
	if aside.Move(n.disk, "data", t.marshal(), "rot") != nil {
		n.crash(vfs.CrashScatter, n.random.Uint64())
		n.world.Count("moves of damaged files cut short")
	}
	n.disk, n.silent = n.disk.CrashClone(vfs.CrashKill, 0), false // nothing fails from here on
	if err := n.resumeRepair(); err != nil {
		n.judge.Accuse("recovery", "%s cannot go on with its repair: %v", n.id, err)
	}
	if n.ticket != nil {
		n.world.Count("disks set aside")
		n.damage = nil
		n.lose()
		n.forgetDisk()
	}
	n.start()
	simMachines{n.simulation}.Backup(n.number) // while the state is ahead of the log
}

func (n *simNode) resumeRepair() error {
	data, err := aside.Resume(n.disk, "data")
	if data != nil {
		n.ticket, err = ticketIn(data, n.id)
	}
	return err
}

// returnSoon does what [Node.comeBack] does, in one life of the process.
func (n *simNode) returnSoon(life int) {
	n.world.After(simHeartbeat, func() {
		if n.life != life || n.driver == nil {
			return
		}
		c, o := n.driver.core, simOperator{n.simulation, n.leader(), n.random}
		if !c.counts(c.configuration) || c.configuration.index > min(c.commitIndex, c.log.durable) {
			o.takeBack(n)
			n.returnSoon(life)
			return
		}
		n.disk.Inject(nil)
		if err := aside.Finish(n.disk, "data"); err != nil {
			panic(err)
		}
		if n.ticket.isVoter(n.id) && o.leader != nil {
			o.change("repaired voters promoted", nil, MemberChange{Kind: ChangeUpdate, Member: o.as(n.id, Voter)})
		}
		n.ticket = nil
		n.world.Count("repairs completed")
	})
}

// takeBack takes the next step of [Node.replaceDisk].
func (o simOperator) takeBack(n *simNode) {
	if o.leader == nil || o.changing() {
		return
	}
	present, change := o.configuration(), remove(n.id)
	if _, isMember := present.member(n.id); !isMember {
		change = MemberChange{Kind: ChangeAdd, Member: o.as(n.id, Learner)}
	} else if present.disk(n.id) == n.durable.Incarnation {
		return
	}
	o.ask(present.index, []MemberChange{change}, func(Index, error) {})
}

// undoVitalRot ends rot like any other fault, unless the sound members are enough to repair it. It
// brings back no disk that was set aside.
func (s *simulation) undoVitalRot() {
	if !slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.damage != nil }) {
		return
	}
	isStuck := func(n *simNode) bool { return n.rotten && n.driver != nil && isDamage(n.scrub()) } // as a leader it never agrees
	isVital := func(one configuration) bool { return !s.sane(one) }
	if s.canElect(not((*simNode).isUnsound)) && !slices.ContainsFunc(s.possible(), isVital) && !slices.ContainsFunc(s.nodes, isStuck) {
		return
	}
	for _, n := range s.nodes {
		if n.damage != nil {
			n.undoRot()
			n.start()
		}
	}
}

// undoRot ends the process, and flips the bit back.
func (n *simNode) undoRot() {
	if n.kill(); n.hasFlip() {
		n.toggle()
		n.world.Count("rot that was undone")
	}
	n.damage = nil
}

// needsRepair reports whether the machine is returning, or a member with damage that matters.
func (n *simNode) needsRepair() bool {
	if n.ticket != nil || n.damage == nil {
		return n.ticket != nil && !n.retired
	}
	isMember := n.leader() == nil && n.mayBelong(n) || slices.Contains(n.whole(), n)
	return isMember && (n.driver == nil || isDamage(n.scrub()))
}

// awaitRepairs requires that all repairs end.
func (s *simulation) awaitRepairs(stop func() bool) error {
	for began := s.world.Now(); !stop() && slices.ContainsFunc(s.nodes, (*simNode).needsRepair); {
		if s.world.Now() > began+100*simElectionTimeout {
			return fmt.Errorf("liveness: a repair does not end: %s", s)
		}
		s.correctAddresses()
		s.world.RunUntil(s.world.Now()+simElectionTimeout, stop)
	}
	return nil
}
