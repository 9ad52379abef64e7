package simulation

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// In some runs the disks are small, and other programs fill them for a while. No node may stop over that.

// withSmallDisks gives some runs small disks. It draws from its own stream, so all other runs are unaffected.
func (s runSettings) withSmallDisks(random *rand.Rand) runSettings {
	if random.IntN(6) > 0 {
		return s
	}
	s.volumeBytes, s.segmentBytes = []int64{128 << 10, 256 << 10, 2 << 20}[random.IntN(3)], 64<<10
	if s.largest > 0 || s.volumeBytes == 2<<20 { // a large command needs a new file of the log
		s.volumeBytes, s.largest, s.pending, s.snapshotRate = 2<<20, replica.LargeCommand, 1<<20, 1<<20
	}
	return s
}

// startFillingDisks fills the disks of one node or of several, again and again.
func startFillingDisks(s *simulation) {
	random := s.world.Random(s.name + "filling disks")
	var act func()
	act = func() {
		if s.faultsOver {
			return
		}
		share, lasts := 1+random.IntN(3), time.Duration(random.Int64N(int64(8*electionTimeout)))
		for _, n := range s.nodes {
			if free := random.Int64N(48<<10) * random.Int64N(2); random.IntN(3) < share && n.driver != nil {
				n.exhaustDisk(free)
				s.world.After(lasts/2, n.readWhileFull)
				s.world.After(lasts, n.freeDisk)
			}
		}
		s.world.After(lasts+time.Duration(random.Int64N(int64(2*electionTimeout))), act)
	}
	s.world.After(time.Duration(random.Int64N(int64(4*electionTimeout))), act)
}

// readWhileFull asks a node that may have no space for the committed entries.
func (n *node) readWhileFull() {
	if n.driver != nil && !n.faultsOver {
		n.readRegister(-1, fmt.Sprintf("%s.%d get k0", n.id, n.world.Events()), proto.ReadOptions{Level: n.settings.levels[0]}, clientTimeout, func() {})
	}
}

// fillDuringWrite sometimes takes the room that a large write has counted on.
func (n *node) fillDuringWrite(batch proto.SaveBatch) {
	if n.settings.volumeBytes > 0 && !n.faultsOver && batch.Entries.Size() > 2<<10 && n.random.IntN(2) == 0 {
		n.fillDisk(0)
		n.world.After(n.upTo(8*electionTimeout), n.freeDisk)
	}
}

// fillDisk leaves at most so many bytes free.
func (n *node) fillDisk(free int64) {
	space := n.disk.Space("data")
	n.disk.SetCapacity(space.Total - max(0, space.Free-free))
	n.world.Count("disks filled")
}

// exhaustDisk is fillDisk, or has that effect through a quota or by taking the inodes.
func (n *node) exhaustDisk(free int64) {
	n.sharersOfDisk(func(other *node) { other.shortUntil = math.MaxInt64 })
	switch bytes, inodes := n.disk.Used(); n.world.Events() % 4 {
	case 0:
		n.disk.SetQuota(bytes + free)
		n.world.Count("quotas used up")
	case 1:
		n.disk.SetInodes(inodes + free%3)
		n.world.Count("inodes used up")
	default:
		n.fillDisk(free)
	}
}

// freeDisk gives the node its whole volume. What repairs and recoveries have set aside does not count, as if an operator had moved it.
func (n *node) freeDisk() {
	if n.settings.volumeBytes == 0 || n.disk == nil {
		return
	}
	capacity := n.settings.volumeBytes
	for name, content := range n.disk.Files() {
		if strings.Contains(name, "/damaged/") || strings.HasSuffix(name, ".retained") {
			capacity += int64(len(content))
		}
	}
	n.disk.SetCapacity(capacity)
	n.disk.SetQuota(0)
	n.disk.SetInodes(0)
	n.sharersOfDisk(func(other *node) { other.shortUntil = min(other.shortUntil, n.world.Now()+recoveryTime) })
}

// sharersOfDisk calls do with the node, and with the other replicas of its host.
func (n *node) sharersOfDisk(do func(*node)) {
	do(n)
	if n.host != nil {
		for _, other := range n.host.replicas {
			do(other)
		}
	}
}

// prepareVolume frees a disk that is to get a new log, which needs room. Any other may be full at a start.
func (n *node) prepareVolume(isReturning bool) {
	switch space := n.disk.Space("data"); {
	case isReturning || !space.IsKnown():
		n.freeDisk()
	case space.Free == 0 || space.NewFiles() == 0:
		n.world.Count("starts on a full disk")
	}
}

// countRefusal counts a call that was refused for lack of room.
func (n *node) countRefusal(err error, kind string) {
	if !errors.Is(err, proto.ErrDiskFull) {
		return
	}
	n.world.Count(kind)
	if strings.Contains(err.Error(), "the witness") {
		n.world.Count("commands refused by a full witness")
	}
	if !n.excusesFullDisk(err) {
		n.judge.Failf("only full disks refuse calls", "%s: %v", n.id, err)
	}
}

// noteShortage records when over a third of the node's volume, or of its host's LogBytes, is used or wanted. A byte of a command
// needs room in the log and in two snapshots.
func (n *node) noteShortage() {
	isShort := false
	if n.settings.volumeBytes > 0 {
		used, _ := n.disk.Used()
		isShort = 3*(n.disk.Space("data").Total-used-n.driver.UnsavedBytes()) < 2*n.settings.volumeBytes
	}
	if n.host != nil && !isShort {
		isShort = n.host.isShortWith(int(n.replica.Probe().PendingBytes()))
	}
	if isShort {
		n.shortUntil = max(n.shortUntil, n.world.Now()+recoveryTime)
	}
}

// noteWanted is noteShortage for the entries that a leader sends to the node.
func (n *node) noteWanted(request *proto.AppendEntries) {
	if n.host != nil && n.driver != nil && n.host.isShortWith(request.Entries.Size()) {
		n.shortUntil = max(n.shortUntil, n.world.Now()+recoveryTime)
	}
}

func (m *hostMachine) isShortWith(wanted int) bool {
	_, live := m.shared.Log().LiveBytes(0)
	for _, n := range m.replicas {
		if n.driver != nil {
			live += n.driver.UnsavedBytes()
		}
	}
	return 3*(live+int64(wanted)) > int64(m.sizes.logBytes)
}

// wasShortOfSpace reports whether that was so lately.
func (n *node) wasShortOfSpace() bool {
	if n.driver != nil {
		n.noteShortage()
	}
	return n.world.Now() < n.shortUntil
}
