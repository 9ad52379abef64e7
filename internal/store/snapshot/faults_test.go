package snapshot

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// faultRange fails the disk operations from first to last. It counts from 1, and includes reads.
type faultRange struct {
	first, last int
	err         error
	seen        int
	hit         []vfs.Op
}

func (f *faultRange) hook(op vfs.Op) error {
	f.seen++
	if f.seen < f.first || f.seen > f.last {
		return nil
	}
	f.hit = append(f.hit, op)
	if op.Kind == vfs.OpWrite && f.first%2 == 0 {
		return &vfs.ShortWrite{Bytes: int(op.Length / 2), Err: f.err}
	}
	return f.err
}

// mustBeReported reports whether any failed operation must cause an error. A removal need not, because it
// is retried.
func mustBeReported(failed []vfs.Op) bool {
	return slices.ContainsFunc(failed, func(op vfs.Op) bool { return op.Kind != vfs.OpRemove })
}

// A step returns the error of the disk. Intact snapshots stay intact, the store works again once the disk
// does, and reopening leaves no stray file.
func TestFaultAtEveryOperation(t *testing.T) {
	t.Parallel()
	steps := workload(t)
	cases, stride := 0, testenv.Size(41, 1)
	for _, length := range []int{1, 4} {
		for _, fault := range []error{vfs.ErrIO, vfs.ErrNoSpace} {
			for first := 1; ; first += stride {
				f := &faultRange{first: first, last: first + length - 1, err: fault}
				checkFault(t, steps, f)
				if len(f.hit) == 0 {
					break
				}
				cases++
			}
		}
	}
	t.Logf("%d faults, all survived", cases)
}

func checkFault(t *testing.T, steps []step, f *faultRange) {
	c := newCrasher(t)
	s := open(t, c.disk, c.options)
	c.disk.Inject(f.hook)
	for i, step := range steps {
		before, hits := s.newest(), len(f.hit)
		current, err := step.do(c, s)
		failed := f.hit[hits:]
		at := fmt.Sprintf("step %d, %s, faults at %v", i, step.name, failed)
		if mustBeReported(failed) {
			require.ErrorIs(t, err, f.err, at)
		}
		c.disk.Inject(nil)
		if current == nil || len(failed) > 0 && err != nil && i%2 == 0 { // the process may end, and start again
			current = open(t, c.disk, c.options)
		}
		s = current
		found := checkedIDs(t, s)
		require.GreaterOrEqual(t, s.newest(), before, at)
		if err == nil && step.id != (ID{}) {
			require.Equal(t, step.id, found[0], at)
		}
		c.disk.Inject(f.hook)
	}
	c.disk.Inject(nil)
	mustTake(t, s, at(1000))
	s = open(t, c.disk, c.options)
	found := checkedIDs(t, s)
	require.Equal(t, at(1000), found[0])
	require.Equal(t, namesOf(found...), fileNames(c.disk), "faults at %v", f.hit)
}

// A snapshot that does not fit on the disk fails, and its space is freed.
//
// Scenario D10.
func TestFullDisk(t *testing.T) {
	free := vfs.NewMemory()
	mustTake(t, open(t, free, smallOptions(1)), at(10))
	used := int64(len(free.Files()[dir+"/"+fileName(at(10))]))
	f := newRemoteFile(t, at(30), 1)
	for room := int64(0); ; room += testenv.Size[int64](53, 7) {
		disk := vfs.NewMemory()
		s := open(t, disk, smallOptions(1))
		mustTake(t, s, at(10))
		disk.SetCapacity(used + room)
		_, err := take(s, at(20), true)
		if err == nil {
			break
		}
		require.ErrorIs(t, err, vfs.ErrNoSpace)
		require.Equal(t, namesOf(at(10)), fileNames(disk))
		require.Equal(t, []ID{at(10)}, checkedIDs(t, s))

		_, err = s.Receive(f.Info)
		if room < f.Size {
			require.ErrorIs(t, err, vfs.ErrNoSpace, "the space is taken before the bytes come")
			require.Equal(t, namesOf(at(10)), fileNames(disk))
		}
		disk.SetCapacity(0)
		mustTake(t, s, at(25))
		require.Equal(t, []ID{at(25), at(10)}, checkedIDs(t, s))
	}
}

// After a failed sync the only operation on that file is its removal.
//
// Scenario D1.
func TestNothingAfterFailedSync(t *testing.T) {
	f := newRemoteFile(t, at(13), 1)
	for n := 1; n < 8; n++ {
		for _, receive := range []bool{false, true} {
			disk := vfs.NewMemory()
			s := open(t, disk, smallOptions(1))
			mustTake(t, s, at(10))
			sync := vfs.Nth(vfs.OpSync, n, vfs.ErrIO)
			failed := ""
			disk.Inject(func(op vfs.Op) error {
				if failed == op.Name && op.Kind != vfs.OpRemove {
					t.Errorf("sync %d has failed, then came %v", n, op)
				}
				err := sync(op)
				if err != nil {
					failed = op.Name
				}
				return err
			})
			var w *Writer
			var err error
			if receive {
				err = f.receive(s, 100)
			} else {
				w, err = take(s, at(13), true)
			}
			if failed == "" {
				require.Greater(t, n, 3)
				require.NoError(t, err)
				continue
			}
			require.ErrorIs(t, err, vfs.ErrIO)
			if before := disk.Operations(); w != nil {
				_, err = w.Write([]byte("more"))
				require.ErrorIs(t, err, vfs.ErrIO)
				_, err = w.Commit()
				require.ErrorIs(t, err, vfs.ErrIO)
				require.NoError(t, w.Abort())
				require.Equal(t, before, disk.Operations())
			}
			require.Equal(t, namesOf(at(10)), fileNames(disk))
			require.Equal(t, []ID{at(10)}, checkedIDs(t, s))
		}
	}
}

// A failed read is not reported as damage, because it may be temporary.
func TestReadErrorIsNotDamage(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	mustTake(t, s, at(13))
	reads := 0
	for n := 1; ; n++ {
		disk.Inject(vfs.Nth(vfs.OpRead, n, vfs.ErrIO))
		err := check(s, at(13))
		disk.Inject(nil)
		if err == nil {
			break
		}
		reads++
		require.ErrorIs(t, err, vfs.ErrIO)
		require.False(t, strings.Contains(err.Error(), "damaged"), err)
		require.NoError(t, s.List()[0].Err)
	}
	require.Greater(t, reads, 10)
	require.Equal(t, []ID{at(13)}, checkedIDs(t, s))
}

// Open returns the error of any disk operation.
func TestFaultWhileOpening(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	mustTake(t, s, at(10), at(20))
	_, err := take(s, at(30), false)
	require.NoError(t, err)
	kinds := map[vfs.OpKind]bool{}
	for first := 1; ; first++ {
		disk := disk.CrashClone(vfs.CrashKeep, 0)
		f := &faultRange{first: first, last: first, err: vfs.ErrIO}
		disk.Inject(f.hook)
		s, err := openClean(disk, dir, smallOptions(1))
		disk.Inject(nil)
		if len(f.hit) == 0 {
			require.NoError(t, err)
			require.Equal(t, []ID{at(20), at(10)}, checkedIDs(t, s))
			break
		}
		require.ErrorIs(t, err, vfs.ErrIO)
		require.Nil(t, s)
		kinds[f.hit[0].Kind] = true
	}
	require.Len(t, kinds, 6) // list, open, size, read, remove, sync of the directory
}
