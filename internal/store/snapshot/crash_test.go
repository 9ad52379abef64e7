package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// step is an operation on a store. It returns the store to use afterwards.
type step struct {
	name string
	id   ID // of the snapshot that the step completes; zero: none
	do   func(*crasher, *Store) (*Store, error)
}

// taking takes a snapshot and commits it.
func taking(id ID) step {
	return step{fmt.Sprintf("take %v", id), id, func(_ *crasher, s *Store) (*Store, error) {
		_, err := take(s, id, true)
		return s, err
	}}
}

// aborting takes a snapshot and gives it up.
func aborting(id ID) step {
	return step{fmt.Sprintf("abort %v", id), ID{}, func(_ *crasher, s *Store) (*Store, error) {
		w, err := take(s, id, false)
		if err != nil {
			return s, err
		}
		return s, w.Abort()
	}}
}

// abandoning starts a snapshot, and restarts the process before the commit.
func abandoning(id ID) step {
	return step{fmt.Sprintf("leave %v", id), ID{}, func(c *crasher, s *Store) (*Store, error) {
		if _, err := take(s, id, false); err != nil {
			return s, err
		}
		return openClean(c.disk, dir, c.options)
	}}
}

// receiving receives a file and commits it. It resumes an interrupted transfer.
func receiving(f remoteFile) step {
	return step{fmt.Sprintf("receive %v", f.ID), f.ID, func(c *crasher, s *Store) (*Store, error) {
		r, err := c.receive(s, f, f.Size)
		if err != nil {
			return s, err
		}
		_, err = r.Commit()
		return s, err
	}}
}

// interrupting receives a part of a file. Then it is closed, or the process ends.
func interrupting(f remoteFile, percent int64, closed bool) step {
	return step{fmt.Sprintf("receive %d%% of %v", percent, f.ID), ID{}, func(c *crasher, s *Store) (*Store, error) {
		r, err := c.receive(s, f, f.Size*percent/100)
		if err != nil {
			return s, err
		}
		if closed {
			return s, r.Close()
		}
		return openClean(c.disk, dir, c.options)
	}}
}

// crasher applies steps to a store, and checks what a crash at each disk operation would leave.
type crasher struct {
	t               testing.TB
	options         Options
	disk            *vfs.Memory
	scatterSeeds    int  // the number of CrashScatter seeds for each operation
	crashRecoveries bool // crash while the directory is opened too
	stride          int  // one in this many crashes is checked
	candidates      int  // crashes so far, checked or not

	files   map[string]remoteFile // by the name of the partial file
	arrived map[string]int64      // the most bytes that have arrived of each
	damaged ID                    // this snapshot may be damaged until it is replaced

	before  []ID // the snapshots that must exist, newest first
	after   []ID // the same after the step under way
	doing   string
	cases   int
	resumed int // how many crashes left a transfer that was resumed
}

func newCrasher(t testing.TB) *crasher {
	c := &crasher{t: t, options: smallOptions(1), disk: vfs.NewMemory(), scatterSeeds: testenv.Size(1, 6), files: map[string]remoteFile{}, arrived: map[string]int64{}}
	c.stride = testenv.Size(5, 1)
	return c
}

// receive writes a file up to an offset, in pieces that are not aligned with chunks.
func (c *crasher) receive(s *Store, f remoteFile, upTo int64) (*Receiver, error) {
	name := partialName(f.Info)
	c.files[name] = f
	r, err := s.Receive(f.Info)
	if err != nil {
		return nil, err
	}
	for r.Next() < upTo {
		next := min(r.Next()+170, upTo)
		c.arrived[name] = max(c.arrived[name], next)
		if err := f.sendUpTo(r, next, 170); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// run applies the steps, and simulates a crash before each operation.
func (c *crasher) run(steps []step) {
	c.disk.Inject(func(op vfs.Op) error {
		if op.Number > 0 { // a crash at a read leaves the same as one at the next change
			c.crash(op)
		}
		return nil
	})
	c.doing = "open"
	s := open(c.t, c.disk, c.options)
	var err error
	for i, step := range steps {
		c.doing, c.after = fmt.Sprintf("step %d, %s", i, step.name), c.before
		if step.id != (ID{}) {
			kept := append([]ID{step.id}, slices.DeleteFunc(slices.Clone(c.before), func(id ID) bool { return id == step.id })...)
			c.after = kept[:min(2, len(kept))]
		}
		s, err = step.do(c, s)
		require.NoError(c.t, err, c.doing)
		c.doing, c.before = c.doing+", done", c.after
		if step.id != (ID{}) {
			c.damaged = ID{}
			require.Equal(c.t, c.after, checkedIDs(c.t, s), c.doing)
		}
	}
	c.disk.Inject(nil)
	c.crash(vfs.Op{})
}

// inSample reports whether to check the next crash. The stride is a prime, so that the sample has all
// kinds of crashes.
func (c *crasher) inSample() bool {
	c.candidates++
	return c.candidates%c.stride == 0
}

// crash checks the disks that a crash at this moment may leave.
func (c *crasher) crash(op vfs.Op) {
	at := fmt.Sprintf("%s, crash at %v", c.doing, op)
	for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashKill} {
		if c.inSample() {
			c.checkRecovery(c.disk.CrashClone(mode, 0), fmt.Sprintf("%s: %v", at, mode))
		}
	}
	for seed := range uint64(c.scatterSeeds) {
		if c.inSample() {
			c.checkRecovery(c.disk.CrashClone(vfs.CrashScatter, seed), fmt.Sprintf("%s: scatter %d", at, seed))
		}
		if seed%2 == 0 {
			if c.inSample() {
				c.checkRecovery(c.disk.CrashClone(vfs.CrashTear, seed), fmt.Sprintf("%s: tear %d", at, seed))
			}
		}
	}
	length := c.disk.LastWrite()
	for keep := int64(1); keep < length; keep += length/int64(2*c.scatterSeeds) + 1 {
		if c.inSample() {
			c.checkRecovery(c.disk.TearClone(keep), fmt.Sprintf("%s: torn at byte %d of %d", at, keep, length))
		}
	}
}

// checkRecovery opens a crashed disk. It must have the earlier snapshots, with or without the pending one,
// all intact. They must survive further crashes, as must snapshots that are taken or received afterwards.
func (c *crasher) checkRecovery(disk *vfs.Memory, at string) {
	c.cases++
	if c.crashRecoveries {
		c.crashInOpen(disk, at)
	}
	s, err := openClean(disk, dir, c.options)
	require.NoError(c.t, err, at)
	found := c.listAndCheck(s, at)
	require.True(c.t, covers(found, c.before) || covers(found, c.after), "%s: found %v, want %v or %v", at, found, c.before, c.after)
	part := c.partialFile(disk, at)
	c.requireDurable(disk, found, at+", cut after opening")

	if part != "" {
		f := c.files[part]
		r, err := s.Receive(f.Info)
		require.NoError(c.t, err, at)
		require.LessOrEqual(c.t, r.Next(), c.arrived[part], at)
		if r.Next() > 0 {
			c.resumed++
		}
		require.NoError(c.t, f.sendUpTo(r, f.Size, 500), at)
		_, err = r.Commit()
		require.NoError(c.t, err, at)
		found = c.listAndCheck(s, at)
		require.Equal(c.t, f.ID, found[0], at)
		c.requireDurable(disk, found, at+", cut after the rest was received")
	}
	mustTake(c.t, s, ID{1000, 1000})
	c.requireDurable(disk, c.listAndCheck(s, at), at+", cut after one more")
	require.Equal(c.t, namesOf(c.listAndCheck(s, at)...), fileNames(disk), at)
}

// covers reports whether found has all of want, and otherwise only older snapshots.
func covers(found, want []ID) bool {
	if len(want) == 0 || len(found) == 0 {
		return len(want) == len(found)
	}
	for _, id := range want {
		if !slices.Contains(found, id) {
			return false
		}
	}
	return found[0] == want[0]
}

// listAndCheck returns the snapshots of a store, and reads each of them.
func (c *crasher) listAndCheck(s *Store, at string) []ID {
	var found []ID
	for _, info := range s.List() {
		require.NoError(c.t, info.Err, at)
		err := check(s, info.ID)
		var corrupt *vfs.CorruptError
		if info.ID != c.damaged || !errors.As(err, &corrupt) {
			require.NoError(c.t, err, at)
		}
		found = append(found, info.ID)
	}
	return found
}

// requireDurable cuts the power, and checks that the snapshots survive.
func (c *crasher) requireDurable(disk *vfs.Memory, want []ID, at string) {
	s, err := openClean(disk.CrashClone(vfs.CrashLose, 0), dir, c.options)
	require.NoError(c.t, err, at)
	found := c.listAndCheck(s, at)
	require.True(c.t, covers(found, want), "%s: found %v, want %v", at, found, want)
}

// partialFile returns the name of the partial file, if there is one. All other files must be complete
// snapshots.
func (c *crasher) partialFile(disk *vfs.Memory, at string) (part string) {
	for _, name := range fileNames(disk) {
		switch {
		case strings.HasSuffix(name, partialSuffix):
			require.Empty(c.t, part, at)
			require.Contains(c.t, c.files, name, at)
			part = name
		default:
			require.True(c.t, strings.HasSuffix(name, fileSuffix), "%s: %s is left", at, name)
		}
	}
	return part
}

// crashInOpen opens the directory and crashes at each operation of that.
func (c *crasher) crashInOpen(disk *vfs.Memory, at string) {
	disk = disk.CrashClone(vfs.CrashKill, 0)
	c.crashRecoveries = false
	defer func() { c.crashRecoveries = true }()
	disk.Inject(func(op vfs.Op) error {
		if op.Number > 0 {
			for i, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKill, vfs.CrashScatter, vfs.CrashScatter, vfs.CrashTear} {
				if c.inSample() {
					c.checkRecovery(disk.CrashClone(mode, uint64(i)), fmt.Sprintf("%s, crash of the opening at %v: %v", at, op, mode))
				}
			}
		}
		return nil
	})
	_, err := openClean(disk, dir, c.options)
	require.NoError(c.t, err, at)
}

// workload returns steps that cover the ways in which one operation can follow another.
func workload(t testing.TB) []step {
	one, two := newRemoteFile(t, at(40), 1), newRemoteFile(t, at(40), 2)
	return []step{
		taking(at(5)), taking(at(9)), aborting(at(10)), taking(at(13)),
		receiving(newRemoteFile(t, at(20), 1)),
		interrupting(newRemoteFile(t, at(30), 1), 60, true), receiving(newRemoteFile(t, at(30), 1)),
		interrupting(one, 50, false), interrupting(two, 70, false), interrupting(one, 30, true), interrupting(one, 80, false), receiving(one),
		interrupting(newRemoteFile(t, at(43), 3), 99, true), taking(at(45)),
		interrupting(newRemoteFile(t, at(60), 3), 70, true), taking(at(47)),
		abandoning(at(50)), taking(at(50)), receiving(newRemoteFile(t, at(60), 3)),
	}
}

// The main guarantee of the package: a snapshot is complete or absent, and no committed one is lost.
func TestCrashAtEveryOperation(t *testing.T) {
	t.Parallel()
	steps := workload(t)
	if !testenv.Full() {
		steps = slices.Concat(steps[2:6], steps[9:11], steps[16:18])
	}
	c := newCrasher(t)
	c.run(steps)
	t.Logf("%d crashes, all survived, %d of them in a transfer that went on", c.cases, c.resumed)
	require.Positive(t, c.resumed)
}

// TestCrashInOpen crashes while a directory is opened that a crash has left.
func TestCrashInOpen(t *testing.T) {
	t.Parallel()
	steps := workload(t)
	steps = slices.Concat(steps[2:4], steps[7:9], steps[16:17])
	if !testenv.Full() {
		steps = steps[3:4]
	}
	c := newCrasher(t)
	c.scatterSeeds, c.crashRecoveries = 1, true
	c.stride = testenv.Size(3, 1) // applies to the first crash and again to the second
	c.run(steps)
	t.Logf("%d crashes, all survived", c.cases)
}

// The newest snapshot is damaged, and is then received or taken again.
func TestCrashWhileReplacing(t *testing.T) {
	t.Parallel()
	f := newRemoteFile(t, at(20), 1)
	for _, replace := range []step{receiving(f), taking(at(20))} {
		c := newCrasher(t)
		corrupting := step{"corrupt", ID{}, func(c *crasher, s *Store) (*Store, error) {
			c.damaged = at(20)
			if err := c.disk.Corrupt(dir+"/"+fileName(at(20)), 500, 4); err != nil {
				return s, err
			}
			var corrupt *vfs.CorruptError
			require.ErrorAs(c.t, s.Verify(context.Background(), at(20)), &corrupt)
			return s, nil
		}}
		steps := []step{taking(at(10)), taking(at(20)), corrupting, interrupting(f, 70, true), replace}
		c.run(steps)
	}
}
