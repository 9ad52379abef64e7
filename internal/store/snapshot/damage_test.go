package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// checkDamaged opens a damaged file. Every way of reading must report the damage, return no wrong data,
// and change no file. It returns the error, and whether opening the directory already found it.
func checkDamaged(t testing.TB, f remoteFile, file []byte) (corrupt *vfs.CorruptError, foundAtOpen bool) {
	t.Helper()
	disk := diskWith(t, f.ID, file)
	before := disk.Files()
	s := open(t, disk, smallOptions(1))
	listed := s.List()[0].Err

	// A reader gets only intact bytes.
	r, err := s.Open(f.ID)
	if err == nil {
		var got []byte
		got, err = io.ReadAll(r)
		metadata, data := contents(f.ID)
		require.Equal(t, metadata, r.Metadata())
		require.Truef(t, bytes.HasPrefix(data, got), "read %d bytes of which some are wrong", len(got))
		require.NoError(t, r.Close())
	}
	var again *vfs.CorruptError
	require.ErrorAs(t, err, &corrupt)
	require.ErrorAs(t, s.Verify(t.Context(), f.ID), &again)
	require.Equal(t, corrupt, again)
	foundAtOpen = errors.As(listed, &again)
	require.Equal(t, corrupt, again)
	require.ErrorAs(t, s.List()[0].Err, &again)
	require.Equal(t, corrupt, again)
	require.Equal(t, dir+"/"+fileName(f.ID), corrupt.File)
	require.LessOrEqual(t, corrupt.Offset, int64(len(file)))
	require.True(t, maps.EqualFunc(before, disk.Files(), bytes.Equal))

	mustTake(t, s, f.ID) // a damaged snapshot must not prevent this
	require.Equal(t, []ID{f.ID}, checkedIDs(t, s))
	return corrupt, foundAtOpen
}

// TestEveryBit flips each bit in turn.
func TestEveryBit(t *testing.T) {
	t.Parallel()
	f := newRemoteFile(t, at(3), 1)
	stride := testenv.Size(71, 1)
	for bit := 0; bit < 8*len(f.bytes); bit += stride {
		file := slices.Clone(f.bytes)
		file[bit/8] ^= 1 << (bit % 8)
		if bit/32 == 2 && file[11] != 0 {
			disk := diskWith(t, f.ID, file)
			_, err := openClean(disk, dir, smallOptions(1))
			require.ErrorAs(t, err, new(vfs.NewerError), "bit %d is one of the version", bit)
			continue
		}
		corrupt, foundAtOpen := checkDamaged(t, f, file)
		require.Equal(t, bit/8 < headerBytes || bit/8 >= len(file)-trailerBytes, foundAtOpen)
		require.LessOrEqual(t, corrupt.Offset, int64(bit/8))
		require.Less(t, int64(bit/8)-corrupt.Offset, int64(chunkHeadBytes+101))
	}
}

// TestEveryLength truncates the file at every length, and extends it. Opening the directory finds that.
func TestEveryLength(t *testing.T) {
	t.Parallel()
	f := newRemoteFile(t, at(3), 1)
	stride := testenv.Size(17, 1)
	for length := 0; length < len(f.bytes); length += stride {
		_, foundAtOpen := checkDamaged(t, f, f.bytes[:length])
		require.True(t, foundAtOpen)
	}
	for _, more := range [][]byte{{0}, make([]byte, 100), f.bytes, f.bytes[:headerBytes], f.bytes[headerBytes:], f.bytes[f.Size-trailerBytes:]} {
		for _, file := range [][]byte{slices.Concat(f.bytes, more), slices.Concat(more, f.bytes)} {
			_, foundAtOpen := checkDamaged(t, f, file)
			require.True(t, foundAtOpen)
		}
	}
}

// chunks are the parts of a file between header and trailer.
func chunks(file []byte) [][]byte {
	var parts [][]byte
	for rest := file[headerBytes : len(file)-trailerBytes]; len(rest) > 0; {
		n := chunkHeadBytes + binary.BigEndian.Uint32(rest[8:])
		parts = append(parts, rest[:n])
		rest = rest[n:]
	}
	return parts
}

// A part is valid only in its own file, at its own offset.
func TestPartsMixedUp(t *testing.T) {
	f, other := newRemoteFile(t, at(13), 1), newRemoteFile(t, at(13), 101)
	parts := chunks(f.bytes)
	assemble := func(parts [][]byte, trailer []byte) []byte {
		return slices.Concat(f.bytes[:headerBytes], slices.Concat(parts...), trailer)
	}
	trailer := f.bytes[f.Size-trailerBytes:]
	require.Equal(t, f.bytes, assemble(parts, trailer))
	for i := range parts {
		checkDamaged(t, f, assemble(slices.Delete(slices.Clone(parts), i, i+1), trailer))
		checkDamaged(t, f, assemble(slices.Insert(slices.Clone(parts), i, parts[i]), trailer))
		for j := range i {
			swapped := slices.Clone(parts)
			swapped[i], swapped[j] = swapped[j], swapped[i]
			checkDamaged(t, f, assemble(swapped, trailer))
		}
	}
	for at := headerBytes; at < min(len(f.bytes), len(other.bytes)); at += 50 {
		if !bytes.Equal(f.bytes[at:], other.bytes[at:]) {
			checkDamaged(t, f, slices.Concat(f.bytes[:at], other.bytes[at:]))
		}
	}
}

func TestFileOfAnotherClusterOrSnapshot(t *testing.T) {
	f := newRemoteFile(t, at(3), 1)
	options := smallOptions(1)
	options.Fingerprint[7] ^= 1
	s := open(t, diskWith(t, f.ID, f.bytes), options)
	require.ErrorContains(t, s.List()[0].Err, fileName(f.ID)+" is damaged at offset 0: it belongs to another cluster")
	_, err := s.Raw(f.ID)
	require.ErrorContains(t, err, "it belongs to another cluster")

	f.bytes[11] = 0
	corrupt, _ := checkDamaged(t, f, f.bytes)
	require.Equal(t, "it has format version 0, which does not exist", corrupt.Reason)
	f.bytes[11] = version
	f.Term++
	corrupt, _ = checkDamaged(t, f, f.bytes)
	require.Equal(t, "it is the snapshot at entry 3 of term 1, where the one at entry 3 of term 2 should be", corrupt.Reason)
}

// Open refuses a newer format version, and changes nothing.
func TestNewerVersion(t *testing.T) {
	f := newRemoteFile(t, at(3), 1)
	f.bytes[11] = version + 1
	disk := diskWith(t, f.ID, f.bytes)
	require.NoError(t, disk.Put(dir+"/"+fileName(at(2)), newRemoteFile(t, at(2), 1).bytes))
	require.NoError(t, disk.Put(dir+"/"+tempName(at(4), 1), nil))
	before := disk.Files()
	_, err := openClean(disk, dir, smallOptions(1))
	var newer vfs.NewerError
	require.ErrorAs(t, err, &newer)
	require.Equal(t, vfs.NewerError{Have: 2, Known: 1}, newer)
	require.ErrorContains(t, err, fileName(f.ID)+": it has format version 2, this release reads version 1")
	require.Equal(t, before, disk.Files())
}

// fixChecksums recomputes the checksums of a file, as far as it can be parsed.
func fixChecksums(file []byte) {
	if len(file) < headerBytes+trailerBytes {
		return
	}
	binary.BigEndian.PutUint32(file[12:], headerChecksum(file[:headerBytes]))
	identity := binary.BigEndian.Uint64(file[32:])
	end := len(file) - trailerBytes
	for at := headerBytes; at+chunkHeadBytes <= end; {
		head := file[at:]
		length := chunkHeadBytes + int(binary.BigEndian.Uint32(head[8:]))
		if length > end-at {
			break
		}
		seal(head[:length], binary.BigEndian.Uint32(head), identity, int64(at))
		at += length
	}
	seal(file[end:], kindTrailer, identity, int64(end))
}

// Even under valid checksums, a length that exceeds the file is neither trusted nor allocated.
//
// Scenario D11.
func TestWrongLengths(t *testing.T) {
	f := newRemoteFile(t, at(3), 1)
	end := int(f.Size) - trailerBytes
	for _, field := range []struct{ at, bytes int }{
		{56, 4}, {60, 4}, {headerBytes + 8, 4}, {end + 8, 8}, {end + 16, 8}, {end + 24, 8},
	} {
		old := f.bytes[field.at : field.at+field.bytes]
		for _, value := range []uint64{
			0, 1, 12, 99, 100, 102, 1 << 20, 1<<20 + 1, 1 << 30, math.MaxInt32, math.MaxUint32, 1 << 62, math.MaxInt64, math.MaxUint64,
		} {
			b := binary.BigEndian.AppendUint64(nil, value)[8-field.bytes:]
			if bytes.Equal(old, b) {
				continue
			}
			file := slices.Clone(f.bytes)
			copy(file[field.at:], b)
			fixChecksums(file)
			var s *Store
			require.Less(t, allocatedBy(func() {
				s = open(t, diskWith(t, f.ID, file), smallOptions(1))
				r, err := s.Open(f.ID)
				if err == nil {
					_, err = io.Copy(io.Discard, r)
				}
				require.ErrorAs(t, err, new(*vfs.CorruptError), "%d at %d", value, field.at)
			}), uint64(300<<10))

			s = open(t, vfs.NewMemory(), smallOptions(1))
			require.Less(t, allocatedBy(func() {
				require.ErrorAs(t, remoteFile{f.Info, file}.receive(s, 100), new(*vfs.CorruptError), "%d at %d", value, field.at)
			}), uint64(300<<10))
		}
	}
}
