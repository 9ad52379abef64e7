package snapshot

import (
	"fmt"
	"io"
	iofs "io/fs"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

func TestTakeAndRead(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	require.Empty(t, s.List())
	for _, size := range []struct{ metadata, data int }{
		{0, 0}, {0, 1}, {1, 0}, {99, 99}, {100, 100}, {101, 101}, {200, 200}, {12, 188}, {0, 1000}, {1000, 0}, {333, 5555},
	} {
		id := at(uint64(len(s.List()) + 100*size.metadata + size.data + 1))
		id.Index += s.newest()
		metadata, data := noise(1, size.metadata), noise(2, size.data)
		w, err := s.Create(id, metadata)
		require.NoError(t, err)
		for rest := data; len(rest) > 0; {
			n := min(len(rest), len(rest)%70+1)
			written, err := w.Write(rest[:n])
			require.NoError(t, err)
			require.Equal(t, n, written)
			rest = rest[n:]
		}
		info, err := w.Commit()
		require.NoError(t, err)
		require.Equal(t, info, s.List()[0])
		require.Equal(t, int64(len(disk.Files()[dir+"/"+fileName(id)])), info.Size)

		for _, s := range []*Store{s, open(t, disk, smallOptions(1))} {
			r, err := s.Open(id)
			require.NoError(t, err)
			require.Equal(t, info, r.Info())
			require.Equal(t, metadata, r.Metadata())
			require.Equal(t, int64(len(data)), r.DataSize())
			got, err := io.ReadAll(r)
			require.NoError(t, err)
			require.Equal(t, data, got)
			require.NoError(t, r.Close())
			require.NoError(t, s.Verify(t.Context(), id))
			require.Equal(t, info, s.List()[0])
		}
	}
}

func TestOldSnapshotsAreRemoved(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	mustTake(t, s, at(10), at(20))
	old, err := s.Open(at(10))
	require.NoError(t, err)
	raw, err := s.Raw(at(10))
	require.NoError(t, err)
	mustTake(t, s, at(30))
	require.Equal(t, []ID{at(30), at(20)}, checkedIDs(t, s))
	require.Equal(t, namesOf(at(20), at(30)), fileNames(disk))

	_, data := contents(at(10))
	got, err := io.ReadAll(old)
	require.NoError(t, err)
	require.Equal(t, data, got, "an open reader outlives the file")
	require.NoError(t, old.Close())
	_, err = raw.ReadAt(make([]byte, raw.Info().Size), 0)
	require.NoError(t, err)
	require.NoError(t, raw.Close())
	for _, id := range []ID{at(10), at(11), {20, 99}} {
		_, err = s.Open(id)
		require.ErrorIs(t, err, iofs.ErrNotExist)
		_, err = s.Raw(id)
		require.ErrorIs(t, err, iofs.ErrNotExist)
		require.ErrorIs(t, s.Verify(t.Context(), id), iofs.ErrNotExist)
	}

	options := smallOptions(1)
	options.Keep = 1
	s = open(t, disk, options)
	require.Equal(t, []ID{at(30), at(20)}, checkedIDs(t, s), "opening removes none")
	mustTake(t, s, at(40))
	require.Equal(t, namesOf(at(40)), fileNames(disk))
}

func TestOnlyNewerSnapshotsAreAccepted(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	mustTake(t, s, at(20))
	for _, id := range []ID{at(10), at(20), {20, 1}} {
		_, err := s.Create(id, nil)
		require.ErrorIs(t, err, ErrNotNewer)
		_, err = s.Receive(Info{ID: id, Size: 1000})
		require.ErrorIs(t, err, ErrNotNewer)
	}
	slow, err := take(s, at(25), false)
	require.NoError(t, err)
	f := newRemoteFile(t, at(30), 1)
	require.NoError(t, f.receive(s, 100))
	_, err = slow.Commit()
	require.ErrorIs(t, err, ErrNotNewer, "another one was faster")
	require.Equal(t, []ID{at(30), at(20)}, checkedIDs(t, s))
	require.Equal(t, namesOf(at(20), at(30)), fileNames(disk))

	f = newRemoteFile(t, at(40), 1)
	r, err := s.Receive(f.Info)
	require.NoError(t, err)
	require.NoError(t, f.sendUpTo(r, f.Size, 100))
	mustTake(t, s, at(40))
	_, err = r.Commit()
	require.ErrorIs(t, err, ErrNotNewer)
	require.Equal(t, namesOf(at(30), at(40)), fileNames(disk))
	require.Equal(t, []ID{at(40), at(30)}, checkedIDs(t, s))
}

// One snapshot may be taken while one is received, but no more.
func TestOneAtATime(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	w, err := s.Create(at(10), nil)
	require.NoError(t, err)
	_, err = s.Create(at(20), nil)
	require.ErrorIs(t, err, ErrBusy)
	r, err := s.Receive(newRemoteFile(t, at(30), 1).Info)
	require.NoError(t, err)
	_, err = s.Receive(newRemoteFile(t, at(40), 1).Info)
	require.ErrorIs(t, err, ErrBusy)
	require.NoError(t, w.Abort())
	require.NoError(t, r.Close())
	mustTake(t, s, at(20))
	require.NoError(t, newRemoteFile(t, at(40), 1).receive(s, 100))
	require.Equal(t, namesOf(at(20), at(40)), fileNames(disk))
}

// A writer or receiver does nothing after its end.
func TestCallsAfterTheEnd(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	f := newRemoteFile(t, at(30), 1)
	for _, committed := range []bool{false, true} {
		w, err := take(s, at(10), false)
		require.NoError(t, err)
		r, err := s.Receive(f.Info)
		require.NoError(t, err)
		if committed {
			_, err = w.Commit()
			require.NoError(t, err)
			require.NoError(t, f.sendUpTo(r, f.Size, 1000))
			_, err = r.Commit()
			require.NoError(t, err)
		} else {
			require.NoError(t, w.Abort())
			require.NoError(t, r.Close())
		}
		before := disk.Operations()
		require.NoError(t, w.Abort())
		require.NoError(t, r.Close())
		_, err = w.Write([]byte("more"))
		require.ErrorIs(t, err, errFinished)
		_, err = w.Commit()
		require.ErrorIs(t, err, errFinished)
		require.ErrorIs(t, r.Write(r.Next(), nil), errFinished)
		_, err = r.Commit()
		require.ErrorIs(t, err, errFinished)
		require.Equal(t, before, disk.Operations())
	}
	require.Equal(t, []ID{at(30), at(10)}, checkedIDs(t, s))
}

func TestWrongArguments(t *testing.T) {
	disk := vfs.NewMemory()
	for _, change := range []func(*Options){
		func(o *Options) { o.Keep = -1 }, func(o *Options) { o.SyncBytes = -1 },
		func(o *Options) { o.ChunkBytes = -1 }, func(o *Options) { o.ChunkBytes = maxChunkBytes + 1 },
	} {
		options := smallOptions(1)
		change(&options)
		_, err := openClean(disk, dir, options)
		require.ErrorContains(t, err, "want positive numbers")
	}
	s := open(t, disk, Options{})
	_, err := s.Create(ID{0, 1}, nil)
	require.Error(t, err)
	for _, info := range []Info{{ID: ID{0, 1}, Size: 1000}, {ID: at(1), Size: headerBytes + trailerBytes - 1}, {ID: at(1), Size: -1}} {
		_, err = s.Receive(info)
		require.Error(t, err)
	}
	require.Empty(t, fileNames(disk))
	mustTake(t, s, at(1))
	require.Equal(t, []ID{at(1)}, checkedIDs(t, s))
}

// Clean removes incomplete files, and leaves unrelated ones.
//
// Scenario S11.
func TestLeftovers(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	mustTake(t, s, at(10), at(20))
	whole := disk.Files()[dir+"/"+fileName(at(20))]
	kept := namesOf(at(10), at(20))
	foreign := []string{"notes.txt", "0000000000000001.snap", "1-1.snap", "000000000000001E-0000000000000001.snap", "begun"}
	for i, name := range append(foreign, "anything.tmp", "0.part", tempName(at(30), 1), tempName(at(20), 2),
		partialName(Info{ID: at(20), Size: 1000}), partialName(Info{ID: at(19), Size: 1000}), partialName(Info{ID: at(29), Size: 1000})) {
		require.NoError(t, disk.Put(dir+"/"+name, whole[:i*len(whole)/12]))
	}
	going := partialName(Info{ID: at(30), Size: 1000, Identity: 5})
	require.NoError(t, disk.Put(dir+"/"+going, nil))
	s = open(t, disk, smallOptions(1))
	want := slices.Sorted(slices.Values(slices.Concat(kept, foreign, []string{going})))
	require.Equal(t, want, fileNames(disk))
	require.Equal(t, want, fileNames(disk.CrashClone(vfs.CrashLose, 0)))
	require.Equal(t, []ID{at(20), at(10)}, checkedIDs(t, s))
}

// The snapshots that Open finds count, so a crash must not lose them.
func TestOpenMakesNamesDurable(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	disk.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpSyncDir {
			return vfs.ErrCrashed
		}
		return nil
	})
	_, err := take(s, at(10), true)
	require.ErrorIs(t, err, vfs.ErrCrashed)
	disk = disk.CrashClone(vfs.CrashKill, 0)
	require.Empty(t, fileNames(disk.CrashClone(vfs.CrashLose, 0)))
	require.Equal(t, []ID{at(10)}, checkedIDs(t, open(t, disk, smallOptions(1))))
	require.Equal(t, []ID{at(10)}, checkedIDs(t, open(t, disk.CrashClone(vfs.CrashLose, 0), smallOptions(1))))
}

func ExampleStore() {
	disk := vfs.NewMemory()
	store, _ := openClean(disk, "snapshots", Options{})
	w, _ := store.Create(ID{Index: 1000, Term: 3}, []byte("members"))
	fmt.Fprint(w, "the state")
	info, _ := w.Commit()
	r, _ := store.Open(info.ID)
	data, _ := io.ReadAll(r)
	fmt.Printf("%v: %s, %s\n", info.ID, r.Metadata(), data)
	// Output: entry 1000 of term 3: members, the state
}

// A plan of recovery deletes other copies of what it has read here.
func TestWhatWasReadOnlyOutlastsAPowerCut(t *testing.T) {
	readOnly := smallOptions(1)
	readOnly.ReadOnly = true
	for operations, isTaken := 0, false; !isTaken; operations++ {
		disk := vfs.NewMemory()
		s := open(t, disk, smallOptions(1))
		disk.FailAfter(disk.Operations() + operations)
		_, err := take(s, at(5), true) // the process is killed meanwhile
		isTaken, disk = err == nil, disk.CrashClone(vfs.CrashKill, 0)
		seen, err := Open(disk, s.dir, readOnly)
		require.NoError(t, err)
		left, err := Open(disk.CrashClone(vfs.CrashLose, 0), s.dir, readOnly)
		require.NoError(t, err)
		require.Equal(t, seen.List(), left.List())
	}
}
