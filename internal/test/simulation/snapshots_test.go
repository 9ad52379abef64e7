package simulation

import (
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// startSnapshotOperator asks for snapshots at random times.
func startSnapshotOperator(s *simulation) {
	random := s.world.Random(s.name + "operator")
	var act func()
	act = func() {
		if s.faultsOver {
			return
		}
		if n := s.nodes[random.IntN(len(s.nodes))]; n.driver != nil {
			n.takeSnapshot(func(index proto.Index, err error) {
				n.count(err, "snapshots on demand", "snapshots on demand that failed")
			})
		}
		s.world.After(time.Duration(random.ExpFloat64()*float64(2*time.Second)), act)
	}
	s.world.After(time.Second, act)
}

// corruptSnapshot damages the newest snapshot of a machine that is down, if the node can do without it. It spares
// the header, because a damaged header may look like that of a later version.
func (n *node) corruptSnapshot() {
	recovered := slices.Max(append(slices.Clip(n.members.recovered), 0)) // older snapshots are of another cluster
	names := slices.DeleteFunc(proto.SortedKeys(n.disk.Files()), func(name string) bool { return !isSnapshot(name) || indexOf(name) < recovered })
	if len(names) == 0 || n.compacted > 0 && (len(names) < 2 || indexOf(names[len(names)-2]) < n.compacted) {
		return
	}
	if n.settings.durable && (n.kept == nil || n.kept.isPartial || recordsRestore(n.disk, "")) { // only a snapshot replaces such a state
		return
	}
	newest := names[len(names)-1]
	n.excuseLoss()
	const header = 64
	offset := header + n.random.Int64N(int64(len(n.disk.Files()[newest])-header))
	if err := n.disk.Corrupt(newest, offset, 1<<n.random.IntN(8)); err != nil {
		panic(err)
	}
	n.snapshotCorrupted = true
	n.keepScrubbing()
	n.world.Count("snapshots damaged")
	n.world.Log(sim.Line{Kind: "damage", Node: n.number, Peer: -1, Text: newest})
}

// isSnapshot reports whether a file is a snapshot that was not set aside.
func isSnapshot(name string) bool {
	return strings.HasPrefix(name, "data/snapshots/") && path.Ext(name) == ".snap"
}

// indexOf returns the index in the name of a snapshot's file.
func indexOf(name string) proto.Index {
	var index, term uint64
	if _, err := fmt.Sscanf(path.Base(name), "%016x-%016x.snap", &index, &term); err != nil {
		panic(err)
	}
	return proto.Index(index)
}

// countCompactions counts a run in which members have compacted their logs at different entries.
func (s *simulation) countCompactions() {
	least, most := proto.Index(math.MaxUint64), proto.Index(0)
	for _, n := range s.healthyMembers() {
		least, most = min(least, n.compacted), max(most, n.compacted)
	}
	if s.settings.uneven && least < most {
		s.world.Count("members that compact at different times")
	}
}
