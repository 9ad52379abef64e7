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

// Any number of disks may be corrupted, so only the leader's consent keeps repairs from destroying a majority.

// repairState is the damage of a machine, and the progress of its repair.
type repairState struct {
	repairAskedUntil time.Duration // until then a leader may take its vote, even if the damage is gone

	damage        *bitFlip      // nil if Corrupt has left none
	ticket        *proto.Ticket // nil unless it is returning with a new disk
	isOutdated    bool          // its host has started from an older copy with this disk
	hasConsent    bool          // it could have kept working, and left its disk with a leader's consent
	isInterrupted bool          // its state machine was interrupted when it left its disk
	refusal       error         // the error that ended its last repair, or nil
}

// bitFlip is a bit that has changed.
type bitFlip struct {
	name   string
	bit    byte
	prefix []byte // of the file, including the changed byte
	isLate bool   // it has hit one of the last batches, so it may look torn until the next is written

	entries []proto.Entries // of a shared log, as they were before; cleaning makes it impossible to undo the flip
}

// Corrupt flips a bit in the log or the newest snapshot.
func (m injector) Corrupt(i int, seed uint64) {
	n, random := m.node(i), rand.New(rand.NewPCG(seed, 3))
	if m.faultsOver || n.driver == nil || n.isUnsound() || n.snapshotCorrupted {
		return
	}
	files := n.disk.Files()
	names := slices.DeleteFunc(proto.SortedKeys(files), func(name string) bool { return path.Dir(name) != "data" || path.Ext(name) != ".wal" })
	name, what := names[random.IntN(len(names))], "logs corrupted"
	from, size := 0, settledBytes(files[name])
	if end := lastBatchHead(files[name]); end > size && random.IntN(4) == 0 {
		from, size, what = size, end, "last batches corrupted"
	}
	if newest := n.newestSnapshot(); newest != "" && random.IntN(2) == 0 {
		name, what, from, size = newest, "snapshots corrupted", 0, len(files[newest])
	}
	bit := byte(1) << random.IntN(8)
	n.flip(name, files[name][:1+from+random.IntN(size-from)], bit)
	n.damage.isLate = from > 0
	n.noteDamage(what, random)
}

// settledBytes returns the length of a file of the log without its last two batches.
func settledBytes(segment []byte) int {
	return testenv.DurableBytes(segment[:testenv.DurableBytes(segment)-8])
}

// lastBatchHead returns where the head of the last batch of a file ends. One with an earlier number is left from the file's last use.
func lastBatchHead(segment []byte) int {
	at := testenv.DurableBytes(segment)
	if at+16 <= len(segment) && string(segment[at:at+4]) == "btch" && bytes.Compare(segment[at+8:at+16], segment[40:48]) >= 0 {
		return at + 40
	}
	return at
}

// newestSnapshot returns the name of that file, or "".
func (n *node) newestSnapshot() string {
	snapshots := store.SnapshotsOf(n.storage)
	if list := snapshots.Files.List(); len(list) > 0 {
		return fmt.Sprintf("%s/%016x-%016x.snap", snapshots.Dir, list[0].Index, list[0].Term)
	}
	return ""
}

// flip changes a bit in the last byte of a prefix of a file.
func (n *node) flip(name string, prefix []byte, bit byte) {
	n.excuseLoss()
	n.damage = &bitFlip{name: name, bit: bit, prefix: bytes.Clone(prefix)}
	n.damage.prefix[len(prefix)-1] ^= bit
	n.toggle()
}

// noteDamage requires that a scrub finds the flipped bit, and lets the node find it too.
func (n *node) noteDamage(what string, random *rand.Rand) {
	f := n.damage
	n.world.Count(what)
	n.world.Log(sim.Line{Kind: "damage", Node: n.number, Peer: -1, Text: n.name + f.name})
	if !store.IsDamage(n.scrub()) {
		n.judge.Failf("scrubbing finds damage", "%s overlooks byte %d of %s", n.id, len(f.prefix)-1, f.name)
	}
	switch random.IntN(8) {
	case 0, 1:
		n.scheduleRestart()
	case 2, 3:
		n.stopOverDamage(random)
	}
	n.keepScrubbing()
}

// stopOverDamage restarts a plain node in order, once it knows of its damage. It then saves its state, unless it cannot
// capture or write that.
func (n *node) stopOverDamage(random *rand.Rand) {
	if n.host != nil || n.frozen {
		return
	}
	_ = env{n}.CheckFiles(context.Background(), 0) // noteDamage has checked the result
	n.later(n.upTo(heartbeatInterval), func() {
		if n.driver == nil || n.frozen || n.faultsOver {
			return
		}
		before := n.dependencyFaults
		switch random.IntN(4) {
		case 0:
			n.failing = failingCapture
		case 1:
			n.noFiles, n.working = true, true
		}
		n.world.Count("nodes stopped over their damage")
		n.stop()
		n.failing, n.noFiles, n.working = before.failing, before.noFiles, false
		n.start()
	})
}

// toggle flips the bit, or flips it back.
func (n *node) toggle() {
	if err := n.disk.Corrupt(n.damage.name, int64(len(n.damage.prefix)-1), n.damage.bit); err != nil {
		panic(err)
	}
}

// hasFlip tells the file by its header, because an erasure may have blanked other bytes before the bit.
func (n *node) hasFlip() bool {
	if n.damage == nil {
		return false
	}
	const headerBytes = 32
	file, was := n.disk.Files()[n.damage.name], n.damage.prefix
	return len(file) >= len(was) && file[len(was)-1] == was[len(was)-1] && bytes.HasPrefix(file, was[:min(len(was), headerBytes)])
}

// isDamaged reports whether the node may find a reason to give its disk up.
func (n *node) isDamaged() bool {
	return n.damage != nil || n.isOutdated || n.snapshotCorrupted && n.settings.repairs
}

// isUnsound reports whether the disk is lost, has missed the founding, or may be given up at any moment.
func (n *node) isUnsound() bool {
	awaitsAdmission := n.durable.Joined && n.last == 0 && n.committed() > core.BootstrapIndex && n.members.committed.Incarnation(n.id) == proto.AnyInitialMember
	return n.lost || awaitsAdmission || n.isDamaged() || n.world.Now() < n.repairAskedUntil && !n.faultsOver
}

// readUncorrupted reads entries for the judge as they were written, without the flipped bit.
func (n *node) readUncorrupted(first, last proto.Index) (proto.Entries, error) {
	entries, err := n.storage.Entries(first, last, 16<<10)
	if err != nil && n.host != nil {
		return n.readAroundDamage(first)
	}
	if err == nil || !n.hasFlip() {
		return entries, err
	}
	n.toggle()
	defer n.toggle()
	return n.storage.Entries(first, last, 16<<10)
}

// scrub makes a pass, which must find nothing on a disk that was not corrupted.
func (n *node) scrub() error {
	err := n.replica.Scrub(func(int) error { return nil })
	if err != nil && n.damage == nil && !n.snapshotCorrupted && !n.disk.Crashed() {
		n.judge.Failf("no false alarms", "scrubbing on %s finds: %v", n.id, err)
	}
	n.count(err, "scrubs that found nothing", "scrubs that found damage")
	return err
}

func (e env) CheckFiles(context.Context, time.Duration) error {
	if e.n.driver == nil {
		return context.Canceled
	}
	err := e.n.scrub()
	e.n.replica.ReportFinding(err)
	return err
}

// keepScrubbing makes passes as long as there is something to find.
func (n *node) keepScrubbing() {
	f := n.damage
	n.world.After(heartbeatInterval+n.upTo(electionTimeout), func() {
		if n.damage != f || !n.isDamaged() {
			return
		}
		n.keepScrubbing()
		if n.frozen || n.driver == nil || !n.faultsOver && strings.HasPrefix(n.settings.targetStep, "resigning") { // leave it for a read to find
			return
		}
		isClean := env{n}.CheckFiles(context.Background(), 0) == nil
		if isClean && f != nil && !n.hasFlip() && n.driver.Damage() == nil &&
			n.disk.SyncDir(path.Dir(f.name)) == nil { // so that no power cut brings the file back
			n.damage = nil
			n.world.Count("corruption that compaction removed")
		}
	})
}

// leaveDamagedDisk checks a node that is between two disks from now on. If it could have kept working, no
// configuration that can take effect may count on it.
func (n *node) leaveDamagedDisk(cause error) {
	if !n.isDamaged() {
		n.judge.Failf("no node has to stop", "%v", cause)
	}
	if n.hasConsent = n.driver != nil && cause == n.driver.Damage(); n.hasConsent {
		n.checkRelease("falls silent")
		n.world.Count("nodes that left their disk with consent")
	}
	n.releaseDisk()
}

func (n *node) checkRelease(what string) {
	if one := n.members.committed; one.Votes(n.id) && one.Origins[n.id].Incarnation == n.durable.Incarnation {
		n.judge.Failf("repair never costs a working majority", "%s %s, and is a voter in entry %d: %v", n.id, what, one.Index, one)
	}
}

// beforeSettingAside checks a node that is about to move its damaged files. It sometimes cuts the power during the
// move, and reports whether it will.
func (n *node) beforeSettingAside() bool {
	n.checkRelease("gives its disk up")
	fails := !n.faultsOver && n.random.IntN(4) == 0
	if fails {
		n.disk.FailAfter(n.disk.Operations() + 1 + n.random.IntN(40))
		n.world.Count("moves of damaged files cut short")
	}
	return fails
}

// recordSetAside records that a node begins with a new disk.
func (n *node) recordSetAside() {
	n.world.Count("disks set aside")
	n.damage, n.refusal, n.isOutdated = nil, nil, false
	n.markLost()
	joins := n.joins
	n.forgetDisk()
	n.joins = joins
	if !n.faultsOver {
		n.disturbReturn()
	}
}

// isSilenced reports whether damage alone keeps a node from working, without a leader's consent.
func (n *node) isSilenced() bool { return n.damage != nil && n.driver == nil && !n.hasConsent }

// mayBeRepaired reports whether docs/internals/repair.md promises the repair of a node. That takes a working majority
// without it, one of which can lead and has a good copy.
func (s *simulation) mayBeRepaired(damaged *node) bool {
	works := func(n *node) bool {
		return n != damaged && !n.lost && n.driver != nil && (n.last > 0 || s.hasBegun() && !n.isBlankIn(s.members.committed)) && (damaged.driver == nil || !n.driver.IsDiverged())
	}
	isGood := func(n *node) bool {
		return works(n) && !n.isWitness && n.driver.MayLead() && n.last >= s.committed() && !n.driver.WithholdsState() &&
			(!n.isDamaged() || !store.IsDamage(n.scrub()))
	}
	isEnough := func(one proto.Configuration) bool {
		votes, working := 0, 0
		for _, m := range one.Members {
			votes += int(proto.BoolToUint(one.Slot(m.ID).HoldsVote()))
			working += int(proto.BoolToUint(m.Role == proto.Voter && works(s.nodes[damaged.numberOf(m.ID)])))
		}
		return 2*working > votes && s.isQuorum(one, works)
	}
	return s.settings.repairs && slices.ContainsFunc(s.nodes, isGood) && s.canElect(works) &&
		!slices.ContainsFunc(s.inForce(), func(one proto.Configuration) bool { return !isEnough(one) })
}

// undoHopelessDamage undoes damage after the faults, if a node that its cluster needs has given up its repair with an excuse.
func (s *simulation) undoHopelessDamage() {
	for _, n := range s.nodes {
		isNeeded := s.mayBelong(n) || s.committed() <= core.BootstrapIndex // a founding needs all of Peers
		if n.damage != nil && n.driver == nil && n.refusal != nil && isNeeded && n.excusesFailedRepair() {
			n.undoFlip()
			n.start()
		}
	}
	if slices.ContainsFunc(s.nodes, func(n *node) bool { return n.damage != nil }) {
		s.world.After(heartbeatInterval, s.undoHopelessDamage)
	}
}

// undoFlip ends the process, and flips the damaged bit back if its file is still there.
func (n *node) undoFlip() {
	n.kill()
	if n.hasFlip() {
		n.mendFlip()
	}
}

func (n *node) mendFlip() {
	n.toggle()
	n.damage, n.refusal, n.undoneAt = nil, nil, n.world.Now()
}

// needsRepair reports whether the machine is returning, or is a member whose damage must be repaired.
func (n *node) needsRepair() bool {
	isMember := n.leader() == nil && n.mayBelong(n) || slices.Contains(n.healthyMembers(), n)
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
	var next time.Duration // a scrub is too costly for each step
	haveEnded := func() bool {
		if s.world.Now() < next {
			return false
		}
		next = s.world.Now() + electionTimeout
		return !slices.ContainsFunc(s.nodes, (*node).needsRepair)
	}
	if !s.await(2*recoveryTime, stop, haveEnded, s.graceOfRestart, s.graceOfAddresses) &&
		slices.ContainsFunc(s.nodes, func(n *node) bool { return n.needsRepair() && !n.excusesUnendedRepair() }) {
		return fmt.Errorf("liveness: a repair does not end: %s", s)
	}
	return nil
}
