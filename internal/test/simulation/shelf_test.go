package simulation

import (
	"bytes"
	"context"
	"errors"
	iofs "io/fs"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
)

// A job writes each backup to the same place, as a nightly one does: to a file for plain nodes, and to a set for hosts. It takes
// what it gets, from members that lag, after recoveries and restores, and from groups that have begun anew.

const setDir = "nightly"

// shelf is the disk with the backups of a run.
type shelf struct {
	disk     *vfs.Memory
	random   *rand.Rand
	contents map[string]shelvedBackup // by the bytes of each backup that was taken
}

type shelvedBackup struct {
	of       *simulation
	commands []sim.Applied
}

func newShelf(random *rand.Rand) *shelf {
	return &shelf{disk: vfs.NewMemory(), random: random, contents: map[string]shelvedBackup{}}
}

// backupsOf returns the commands in each backup of a cluster that would outlast a power cut.
func (f *shelf) backupsOf(s *simulation) (all [][]sim.Applied) {
	if len(f.contents) == 0 {
		return nil
	}
	for _, file := range f.disk.CrashClone(vfs.CrashLose, 0).Files() {
		if b := f.contents[string(file)]; b.of == s {
			all = append(all, b.commands)
		}
	}
	return all
}

// register records which commands a backup has. The oracle forgets them once their history is given up.
func (f *shelf) register(n *node, backup []byte) {
	f.contents[string(backup)] = shelvedBackup{n.simulation, slices.Clone(n.oracle.Before(math.MaxUint64)[:n.commandsInSnapshot(backup)])}
}

// write runs a tool that writes to the shelf. Its operator may insist, and its machine may crash.
func (f *shelf) write(groups []*simulation, tool func(insists bool) (hasKept bool, err error)) {
	s := groups[0]
	audit := func(suspect string) {
		for _, g := range groups {
			g.audit(suspect)
		}
	}
	audit("some step")
	if f.random.IntN(4) == 0 {
		f.disk.FailAfter(f.disk.Operations() + 1 + f.random.IntN(16))
	}
	switch hasKept, err := tool(f.random.IntN(3) == 0); {
	case f.disk.Crashed():
		s.world.Count("jobs for backups cut short")
	case errors.Is(err, iofs.ErrExist):
		s.world.Count("backups that might not replace an earlier one")
	case err != nil:
		s.judge.Failf("documented errors", "a backup cannot be written: %v", err)
	case hasKept:
		s.world.Count("earlier backups kept")
	default:
		s.world.Count("backups shelved")
	}
	f.disk = f.disk.CrashClone(pick(f.random, vfs.CrashLose, vfs.CrashKeep, vfs.CrashScatter), f.random.Uint64())
	audit("a new backup")
}

// shelve writes a backup of a plain node over the last one, and has another taken later.
func (n *node) shelve(backup []byte) {
	f := n.shelf
	f.register(n, backup)
	f.write([]*simulation{n.simulation}, func(insists bool) (bool, error) {
		take := func(d *recovery.Draft) error { _, err := d.Write(backup); return err }
		kept, err := recovery.FileWriter{Take: take, Insists: insists}.WriteOn(f.disk, "nightly")
		return kept != "", err
	})
	if !n.faultsOver && f.random.IntN(3) > 0 {
		n.world.After(n.upTo(4*electionTimeout), func() {
			if !n.faultsOver {
				injector{n.simulation}.Backup(f.random.IntN(n.settings.nodes))
			}
		})
	}
}

// planBackups gives some runs a job for backups.
func (r *hostRun) planBackups() {
	if r.shelf.random.IntN(3) == 0 {
		r.world.After(foundingTime, r.keepBackingUp)
	}
}

// keepBackingUp writes sets of backups while the faults last.
func (r *hostRun) keepBackingUp() {
	r.world.After(electionTimeout+time.Duration(r.shelf.random.Int64N(int64(4*electionTimeout))), func() {
		if r.faultsOver {
			return
		}
		if r.shelf.random.IntN(3) > 0 {
			r.backUp()
		} else {
			pick(r.shelf.random, r.machines...).backUp(func() {})
		}
		if r.shelf.random.IntN(3) == 0 {
			r.world.After(2*heartbeatInterval, r.planRestore)
		}
		r.keepBackingUp()
	})
}

// backUp asks a replica of each group for a backup, and writes those that arrive within a heartbeat interval as a set.
func (r *hostRun) backUp() {
	f, taken := r.shelf, map[proto.GroupID][]byte{}
	for _, g := range r.groups {
		if serving := slices.DeleteFunc(slices.Clone(g.nodes), func(n *node) bool { return n.driver == nil || n.host == nil }); len(serving) > 0 {
			n := pick(f.random, serving...)
			n.takeBackup(func(backup []byte) { taken[n.group] = backup })
		}
	}
	r.world.After(heartbeatInterval, func() {
		if len(taken) == 0 {
			return
		}
		f.write(r.groups, func(insists bool) (bool, error) {
			w := recovery.SetWriter{Groups: proto.SortedKeys(taken), Take: takeFrom(taken), Insists: insists, Workers: 1}
			_, kept, err := w.WriteOn(context.Background(), f.disk, setDir)
			return len(kept) > 0, err
		})
	})
}

// takeFrom gives a writer of sets the backups that have been taken.
func takeFrom(taken map[proto.GroupID][]byte) func(context.Context, proto.GroupID, *recovery.Draft) error {
	return func(_ context.Context, group proto.GroupID, d *recovery.Draft) error {
		_, err := d.Write(taken[group])
		return err
	}
}

// takeBackup calls done with a backup, if it gets one.
func (n *node) takeBackup(done func([]byte)) {
	n.call(0, func(ctx context.Context, r *replica.Replica) {
		var backup bytes.Buffer
		if _, err := r.Backup(ctx, &backup); err == nil {
			n.shelf.register(n, backup.Bytes())
			done(backup.Bytes())
		}
	})
}
