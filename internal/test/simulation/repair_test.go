package simulation

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/test/testenv"
)

// Rot and repair in a simulation. Any number of disks may rot, so only the leader's consent keeps repairs
// from destroying a majority.

// simLastCopyTime is how long a leader with the only copy of something takes to give up: it tries ten times to
// hand over, and then waits for another leader.
const simLastCopyTime = (10*(core.PostponeTimeouts+1) + 40) * simElectionTimeout

// simRepair is how far a machine is with damage.
type simRepair struct {
	damage        *simFlip      // nil: Rot has left none
	ticket        *proto.Ticket // nil unless it is returning with a new disk
	isExcused     bool          // it could have worked on, and has left its disk with a leader's consent
	isInterrupted bool          // its state machine was, when it left its disk
	refusal       error         // with which its last repair has ended; nil: none has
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
	if m.over || !m.settings.repairs || n.driver == nil || n.isUnsound() || n.rotten {
		return
	}
	files := n.disk.Files()
	names := slices.DeleteFunc(proto.SortedKeys(files), func(name string) bool { return path.Dir(name) != "data" || path.Ext(name) != ".wal" })
	name, what := names[random.IntN(len(names))], "logs that rotted"
	size := testenv.DurableBytes(files[name][:testenv.DurableBytes(files[name])-8])
	if list := store.SnapshotsOf(n.storage).Files.List(); len(list) > 0 && random.IntN(2) == 0 {
		name, what = fmt.Sprintf("data/snapshots/%016x-%016x.snap", list[0].Index, list[0].Term), "snapshots that rotted"
		size = len(files[name])
	}
	f := &simFlip{name, 1 << random.IntN(8), bytes.Clone(files[name][:1+random.IntN(size)])}
	f.prefix[len(f.prefix)-1] ^= f.bit
	n.damage = f
	n.toggle()
	m.world.Count(what)
	m.world.Note(sim.Line{Kind: "damage", Node: n.number, Peer: -1, Text: name})
	if !store.IsDamage(n.scrub()) {
		m.judge.Accuse("scrubbing finds damage", "%s overlooks byte %d of %s", n.id, len(f.prefix)-1, name)
	}
	if random.IntN(4) == 0 {
		n.failSoon()
	}
	n.keepScrubbing()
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

// isDamaged reports whether the node may find a reason to give its disk up.
func (n *simNode) isDamaged() bool { return n.damage != nil || n.rotten && n.settings.repairs }

// isUnsound reports whether the disk is lost, or may be given up at any moment.
func (n *simNode) isUnsound() bool { return n.lost || n.isDamaged() }

// asWritten reads entries for the judge, who sees through rot.
func (n *simNode) asWritten(first, last proto.Index) (proto.Entries, error) {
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
	err := n.replica.Scrub(func(int) error { return nil })
	if err != nil && n.damage == nil && !n.rotten {
		n.judge.Accuse("no false alarms", "scrubbing on %s finds: %v", n.id, err)
	}
	n.count(err, "scrubs that found nothing", "scrubs that found damage")
	return err
}

func (e simEnv) CheckFiles(context.Context, time.Duration) error {
	if e.n.driver == nil {
		return context.Canceled
	}
	err := e.n.scrub()
	e.n.replica.ReportFinding(err)
	return err
}

// keepScrubbing makes passes as long as there is something to find.
func (n *simNode) keepScrubbing() {
	f := n.damage
	n.world.After(simHeartbeat+n.takes(simElectionTimeout), func() {
		if n.damage != f || !n.isDamaged() {
			return
		}
		n.keepScrubbing()
		if n.frozen || n.driver == nil || !n.over && strings.HasPrefix(n.settings.drill, "resigning") { // a read is to find it
			return
		}
		isClean := simEnv{n}.CheckFiles(context.Background(), 0) == nil
		if isClean && f != nil && !n.hasFlip() && n.driver.Damage() == nil && n.disk.SyncDir(path.Dir(f.name)) == nil { // no power cut brings the file back
			n.damage = nil
			n.world.Count("rot that compaction removed")
		}
	})
}

// leaveDamagedDisk judges a node that is between two disks from now on. If it could have worked on, no
// configuration that can come into force may count on it.
func (n *simNode) leaveDamagedDisk(cause error) {
	if !n.isDamaged() {
		n.judge.Accuse("no node has to stop", "%v", cause)
	}
	if n.isExcused = n.driver != nil && cause == n.driver.Damage(); n.isExcused {
		n.judgeRelease("falls silent")
		n.world.Count("nodes that left their disk with consent")
	}
	n.releaseDisk()
}

func (n *simNode) judgeRelease(what string) {
	if one := n.members.committed; one.IsVoter(n.id) && one.Origins[n.id].Disk == n.durable.Incarnation {
		n.judge.Accuse("repair never costs a working majority", "%s %s, and is a voter in entry %d: %v", n.id, what, one.Index, one)
	}
}

// beforeSettingAside judges a ticket, and now and then has the power fail during the move. It reports whether
// it does.
func (n *simNode) beforeSettingAside() bool {
	n.judgeRelease("gives its disk up")
	fails := !n.over && n.random.IntN(4) == 0
	if fails {
		n.disk.FailAfter(n.disk.Operations() + 1 + n.random.IntN(40))
		n.world.Count("moves of damaged files cut short")
	}
	return fails
}

// noteSetAside records that a node begins with a new disk.
func (n *simNode) noteSetAside() {
	n.world.Count("disks set aside")
	n.damage, n.refusal = nil, nil
	n.lose()
	joins := n.joins
	n.forgetDisk()
	n.joins = joins
	if !n.over {
		n.hinderReturn()
	}
}

// isSilenced reports whether damage keeps a node from working, without any leader's doing.
func (n *simNode) isSilenced() bool { return n.damage != nil && n.driver == nil && !n.isExcused }

// mayBeRepaired reports whether docs/repair.md promises the repair of a node: a majority works without it, and
// one of these can lead and has a good copy.
func (s *simulation) mayBeRepaired(damaged *simNode) bool {
	works := func(n *simNode) bool {
		return n != damaged && !n.lost && n.driver != nil && (damaged.driver == nil || !n.driver.IsDiverged())
	}
	isGood := func(n *simNode) bool {
		return works(n) && n.driver.MayLead() && n.last >= s.committed() && !n.driver.WithholdsState() && (!n.isDamaged() || !store.IsDamage(n.scrub()))
	}
	isEnough := func(one proto.Configuration) bool {
		votes, working := 0, 0
		for _, m := range one.Members {
			votes += int(proto.BoolToUint(one.Slot(m.ID).HoldsVote()))
			working += int(proto.BoolToUint(m.Role == proto.Voter && works(s.nodes[damaged.numberOf(m.ID)])))
		}
		return 2*working > votes && s.isAgreed(one, works)
	}
	return slices.ContainsFunc(s.nodes, isGood) && s.canElect(works) && !slices.ContainsFunc(s.inForce(), func(one proto.Configuration) bool { return !isEnough(one) })
}

// watchHopelessRot takes damage back once the faults are over, if a node has given its repair up in a case that the
// documentation calls lost: no majority can work without the node, no good copy is left, or nothing tells
// which cluster its state belongs to. It never helps a node that works, or that a leader has sent away.
func (s *simulation) watchHopelessRot() {
	for _, n := range s.nodes {
		isNameless := n.refusal != nil && strings.Contains(n.refusal.Error(), "its state machine")
		isNeeded := s.mayBelong(n) || s.committed() <= core.FoundingIndex // a founding needs all of Peers
		if n.damage != nil && n.driver == nil && n.refusal != nil && isNeeded && (isNameless || n.isSilenced() && !s.mayBeRepaired(n)) {
			if n.kill(); n.hasFlip() {
				n.toggle()
				n.damage, n.refusal = nil, nil
				n.world.Count("rot that no repair could have mended")
			}
			n.start()
		}
	}
	if slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.damage != nil }) {
		s.world.After(simHeartbeat, s.watchHopelessRot)
	}
}

// needsRepair reports whether the machine is returning, or is a member whose damage must be repaired.
func (n *simNode) needsRepair() bool {
	isMember := n.leader() == nil && n.mayBelong(n) || slices.Contains(n.whole(), n)
	switch {
	case n.ticket != nil && !n.isDamaged():
		return n.leader() == nil || n.leader().driver.Configuration().Slot(n.id).ID != "" && n.mayVote(n)
	case !n.isDamaged() || !isMember:
		return false
	default:
		return n.driver == nil || store.IsDamage(n.scrub()) && n.mayBeRepaired(n)
	}
}

// awaitRepairs requires that all repairs end.
func (s *simulation) awaitRepairs(stop func() bool) error {
	for began := s.world.Now(); !stop() && slices.ContainsFunc(s.nodes, (*simNode).needsRepair); {
		if s.world.Now() > began+400*simElectionTimeout { // a node pauses for up to 128 between two requests
			return fmt.Errorf("liveness: a repair does not end: %s", s)
		}
		s.correctAddresses()
		s.world.RunUntil(s.world.Now()+simElectionTimeout, stop)
	}
	return nil
}
