package snapshot

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// Duplicate pieces are ignored. Pieces after a gap or out of range are refused. Neither changes anything.
func TestDuplicateAndEarlyPieces(t *testing.T) {
	f := newRemoteFile(t, at(5), 1)
	require.Greater(t, f.Size, int64(1000))
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(2))
	r, err := s.Receive(f.Info)
	require.NoError(t, err)
	for r.Next() < f.Size {
		next, before := r.Next(), disk.Operations()
		require.ErrorIs(t, r.Write(next+1, []byte{0}[:min(1, f.Size-next-1)]), ErrGap)
		_, err = r.Commit()
		require.ErrorIs(t, err, ErrGap)
		require.NoError(t, r.Write(0, f.bytes[:next]))
		require.NoError(t, r.Write(next/2, make([]byte, next-next/2)), "duplicate bytes are not checked")
		require.NoError(t, r.Write(next, nil))
		require.ErrorContains(t, r.Write(-1, f.bytes[:1]), "at -1")
		require.Error(t, r.Write(next, append(slices.Clone(f.bytes[next:]), 0)))
		require.Error(t, r.Write(f.Size+1, nil))
		require.Equal(t, next, r.Next())
		require.Equal(t, before, disk.Operations())

		require.NoError(t, r.Write(next/2, f.bytes[next/2:min(next+170, f.Size)]))
		require.Equal(t, min(next+170, f.Size), r.Next())
	}
	_, err = r.Commit()
	require.NoError(t, err)
	require.NoError(t, check(s, f.ID))
}

// After a failed sync the system may show bytes that are not durable. They do not count after a restart.
//
// Scenario D1.
func TestFailedSyncIsNotForgotten(t *testing.T) {
	f := newRemoteFile(t, at(13), 1)
	failed := 0
	for n := 1; n < 4; n++ {
		disk := vfs.NewMemory()
		disk.KeepAfterFailedSync(true)
		s := open(t, disk, smallOptions(2))
		r, err := s.Receive(f.Info)
		require.NoError(t, err)
		sync := vfs.Nth(vfs.OpSync, n, vfs.ErrIO)
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpRemove {
				return vfs.ErrIO // so the file stays
			}
			return sync(op)
		})
		require.ErrorIs(t, f.sendUpTo(r, f.Size, 50), vfs.ErrIO)
		before := disk.Operations()
		require.ErrorIs(t, r.Write(r.Next(), f.bytes[r.Next():]), vfs.ErrIO)
		_, err = r.Commit()
		require.ErrorIs(t, err, vfs.ErrIO)
		require.Equal(t, before, disk.Operations(), "nothing is tried again")

		disk = disk.CrashClone(vfs.CrashKill, 0)
		s = open(t, disk, smallOptions(2))
		again, err := s.Receive(f.Info)
		require.NoError(t, err)
		require.Less(t, again.Next(), r.Next())
		if again.Next() > 0 {
			failed++
		}
		require.NoError(t, f.sendUpTo(again, f.Size, 50))
		_, err = again.Commit()
		require.NoError(t, err)
		require.NoError(t, check(open(t, disk.CrashClone(vfs.CrashLose, 0), smallOptions(2)), f.ID))
	}
	require.Equal(t, 2, failed, "what was synced before counts")
}

// A transfer starts over if its partial file is damaged.
func TestDamagedPart(t *testing.T) {
	f := newRemoteFile(t, at(13), 1)
	name := dir + "/" + partialName(f.Info)
	disk := vfs.NewMemory()
	r, err := open(t, disk, smallOptions(2)).Receive(f.Info)
	require.NoError(t, err)
	require.NoError(t, f.sendUpTo(r, f.Size*3/4, 50))
	require.NoError(t, r.Close())
	resumed := r.checked()
	damage := map[string]func(*vfs.Memory) error{
		"byte":  func(disk *vfs.Memory) error { return disk.Corrupt(name, 300, 1) },
		"cut":   func(disk *vfs.Memory) error { return disk.Cut(name, f.Size-1) },
		"empty": func(disk *vfs.Memory) error { return disk.Cut(name, 0) },
		"longer": func(disk *vfs.Memory) error {
			return disk.Put(name, append(disk.Files()[name], make([]byte, 9)...))
		},
		"gone": func(disk *vfs.Memory) error { return disk.Remove(name) },
		"marks": func(disk *vfs.Memory) error {
			return disk.Put(name, append(disk.Files()[name][:f.Size-trailerBytes], make([]byte, trailerBytes)...))
		},
	}
	for _, through := range []int64{-1, f.Size - trailerBytes + 1, f.Size, f.Size + 1, 1 << 62} {
		damage[fmt.Sprintf("mark of %d", through)] = func(disk *vfs.Memory) error {
			file := disk.Files()[name]
			for place := range int64(2) {
				copy(file[r.markOffset(place):], newMark(through, f.Identity, r.markOffset(place)))
			}
			return disk.Put(name, file)
		}
	}
	damage["nothing"] = func(*vfs.Memory) error { return nil }
	for how, do := range damage {
		for _, opened := range []bool{false, true} {
			disk := disk.CrashClone(vfs.CrashKeep, 0)
			s := open(t, disk, smallOptions(2))
			require.NoError(t, do(disk))
			if opened {
				s = open(t, disk, smallOptions(2))
			}
			r, err := s.Receive(f.Info)
			require.NoError(t, err, how)
			want := int64(0)
			if how == "nothing" {
				want = resumed
			}
			require.Equal(t, want, r.Next(), how)
			require.NoError(t, f.sendUpTo(r, f.Size, 50), how)
			_, err = r.Commit()
			require.NoError(t, err, how)
			require.NoError(t, check(s, f.ID), how)
			require.Equal(t, namesOf(f.ID), fileNames(disk), how)
		}
	}
}

// A wrong file is refused as soon as its header has arrived, and leaves nothing behind.
func TestWrongFileIsRefused(t *testing.T) {
	f := newRemoteFile(t, at(13), 1)
	options := smallOptions(1)
	options.Fingerprint[3]++
	foreign := open(t, vfs.NewMemory(), options)
	mustTake(t, foreign, at(13))
	raw, err := foreign.Raw(at(13))
	require.NoError(t, err)
	other := remoteFile{raw.Info(), make([]byte, raw.Info().Size)}
	_, err = raw.ReadAt(other.bytes, 0)
	require.NoError(t, err)

	renamed, resized, disguised, newer := f, f, f, f
	renamed.Index++
	h, err := decodeHeader(f.bytes[:headerBytes])
	require.NoError(t, err)
	for err == nil {
		resized.Size++
		resized.bytes = append(slices.Clone(resized.bytes), 0)
		_, err = newLayout(h, resized.Size)
	}
	disguised.Identity++
	newer.bytes = slices.Clone(f.bytes)
	newer.bytes[11] = version + 1
	for reason, f := range map[string]remoteFile{
		"it belongs to another cluster":                              other,
		"it is the snapshot at entry 13 of term 2, where the one at": renamed,
		"which does not match its header":                            resized,
		"it is not the file that was announced":                      disguised,
		"it has format version 2":                                    newer,
	} {
		disk := vfs.NewMemory()
		s := open(t, disk, smallOptions(2))
		r, err := s.Receive(f.Info)
		require.NoError(t, err)
		require.ErrorContains(t, f.sendUpTo(r, f.Size, 16), reason)
		require.Equal(t, int64(headerBytes), r.Next())
		require.Empty(t, fileNames(disk))
		require.Empty(t, s.List())
		require.NoError(t, newRemoteFile(t, at(13), 1).receive(s, 100), "the store goes on")
	}
}

// Any flipped bit is found before the snapshot counts.
func TestEveryWrongBit(t *testing.T) {
	f := newRemoteFile(t, at(3), 1)
	s := open(t, vfs.NewMemory(), smallOptions(2))
	stride := testenv.Size(29, 1)
	for bit := 0; bit < 8*len(f.bytes); bit += stride {
		wrong := remoteFile{f.Info, slices.Clone(f.bytes)}
		wrong.bytes[bit/8] ^= 1 << (bit % 8)
		require.Error(t, wrong.receive(s, 200), "bit %d", bit)
		require.Empty(t, s.List())
	}
	require.NoError(t, f.receive(s, 200))
}
