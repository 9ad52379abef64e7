package wal

import (
	"encoding/binary"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// flipOutcome is the allowed result of damage to one byte.
type flipOutcome struct {
	refused bool // Open must fail
	mayLose bool // the last batch may be lost
}

// flipOutcomes returns the outcome for each byte of a file. A later batch proves that a batch was durable.
// Nothing depends on padding, on zeros, or on a seal whose successor exists.
func (s *fixture) flipOutcomes(name string) []flipOutcome {
	file := s.files[name]
	outcomes := make([]flipOutcome, len(file))
	all := batches(file)
	for at := range headerEnd(file) {
		outcomes[at].refused = true
	}
	for i, p := range all {
		isLast := name == s.last() && i == len(all)-1
		seal := name != s.last() && i == len(all)-1
		content := p.at + headBytes + int64(p.recordsLength) + int64(p.bodiesLength)
		for at := p.at; at < content; at++ {
			outcomes[at] = flipOutcome{refused: !isLast && !seal, mayLose: isLast}
		}
	}
	return outcomes
}

// TestEveryBit flips each bit in turn.
//
// Scenario D2.
func TestEveryBit(t *testing.T) {
	t.Parallel()
	stride := testenv.Size(211, 1)
	flips, refused := 0, 0
	for _, s := range fixtures(t) {
		for _, name := range s.order {
			outcomes := s.flipOutcomes(name)
			disk := s.disk.CrashClone(vfs.CrashKeep, 0)
			for bit := 0; bit < 8*len(outcomes); bit += stride {
				outcome := outcomes[bit/8]
				require.NoError(t, disk.Corrupt(name, int64(bit/8), 1<<(bit%8)))
				err := s.checkOpen(t, disk, outcome.mayLose, "bit %d of byte %d of %s", bit%8, bit/8, name)
				require.Equal(t, outcome.refused, err != nil, "%s: bit %d of byte %d of %s: %v", s.name, bit%8, bit/8, name, err)
				flips++
				if err != nil {
					refused++
					require.NoError(t, disk.Corrupt(name, int64(bit/8), 1<<(bit%8)))
					continue
				}
				disk = s.disk.CrashClone(vfs.CrashKeep, 0)
			}
		}
	}
	t.Logf("%d bits flipped, %d found and refused, no wrong data", flips, refused)
}

// TestEveryLength cuts every file at every length, and makes it longer.
//
// Scenario D4.
func TestEveryLength(t *testing.T) {
	t.Parallel()
	stride := testenv.Size(97, 1)
	for _, s := range fixtures(t) {
		for _, name := range s.order {
			size := len(s.files[name])
			for length := 0; length < size+20; length += stride {
				disk := s.disk.CrashClone(vfs.CrashKeep, 0)
				require.NoError(t, disk.Cut(name, int64(length)))
				err := s.checkOpen(t, disk, false, "%s cut at %d", name, length)
				require.Equal(t, length != size, err != nil, "%s: %s cut at %d of %d: %v", s.name, name, length, size, err)
			}
		}
	}
}

// TestFilesMixedUp removes, swaps and renames whole files.
func TestFilesMixedUp(t *testing.T) {
	other := newFixture(t, "another log", 30, false, 1)
	all := append(fixtures(t), newFixture(t, "nothing compacted", 28, false, 0), newFixture(t, "nothing compacted", 28, true, 0))
	for _, s := range all {
		if len(s.order) == 1 { // no other segment could show that it is foreign or missing
			disk := s.disk.CrashClone(vfs.CrashKeep, 0)
			require.NoError(t, disk.Rename(s.last(), "log/"+fileName(2, segmentSuffix)))
			require.Error(t, s.checkOpen(t, disk, false, "as segment 2"))
			continue
		}
		end, _ := fileNumber(path.Base(s.last()), segmentSuffix)
		for _, name := range s.order {
			disk := s.disk.CrashClone(vfs.CrashKeep, 0)
			require.NoError(t, disk.Remove(name))
			require.ErrorContains(t, s.checkOpen(t, disk, false, "without %s", name), name+" is damaged at offset 0: it is missing")

			disk = s.disk.CrashClone(vfs.CrashKeep, 0)
			require.NoError(t, disk.Put(name, other.files[name]))
			require.Error(t, s.checkOpen(t, disk, false, "with %s of another", name))

			for _, to := range []string{
				fileName(end+1, segmentSuffix), fileName(end+9, segmentSuffix), strings.TrimSuffix(path.Base(name), segmentSuffix) + spareSuffix,
			} {
				disk = s.disk.CrashClone(vfs.CrashKeep, 0)
				require.NoError(t, disk.Rename(name, "log/"+to))
				require.Error(t, s.checkOpen(t, disk, false, "with %s named %s", name, to))
			}
			for _, to := range s.order {
				if to == name {
					continue
				}
				disk = s.disk.CrashClone(vfs.CrashKeep, 0)
				require.NoError(t, disk.Put(to, s.files[name]))
				require.Error(t, s.checkOpen(t, disk, false, "with %s in place of %s", name, to))
				require.NoError(t, disk.Put(name, s.files[to]))
				require.Error(t, s.checkOpen(t, disk, false, "with %s and %s exchanged", name, to))
			}
		}
	}
}

// Only the header shows that an empty segment belongs to another log.
func TestEmptySegmentOfAnotherLog(t *testing.T) {
	s, other := newInterrupted(t, 0, 0), newInterrupted(t, 0, 1)
	disk := s.disk.CrashClone(vfs.CrashKeep, 0)
	require.NoError(t, disk.Put(s.last(), other.files[s.last()]))
	require.Error(t, s.checkOpen(t, disk, false, "with the end of another"))
}

// A disk that has lost a write shows an older batch, which the later batches do not continue.
func TestBatchesOfTwoHistories(t *testing.T) {
	name := "log/" + fileName(1, segmentSuffix)
	files := make([][]byte, 2)
	for i := range files {
		disk := vfs.NewMemory()
		log := openLog(t, disk, inline(1<<10))
		for k, text := range []string{"first", fmt.Sprintf("second of %d", i), "third"} {
			require.NoError(t, log.Append(Batch{Runs: []Run{newRun(1, uint64(k+1), text)}}))
		}
		files[i] = disk.Files()[name]
	}
	border := batches(files[0])[1].end()
	disk := vfs.NewMemory()
	require.NoError(t, disk.Put(name, append(files[0][:border:border], files[1][border:]...)))
	_, _, err := Open(disk, "log", inline(1<<10))
	checkDamage(t, disk.Files(), err, "two histories")
}

// Open refuses a newer format version, and a file that is no segment.
func TestNewerVersion(t *testing.T) {
	for _, s := range fixtures(t) {
		for _, name := range s.order {
			file := slices.Clone(s.files[name])
			binary.BigEndian.PutUint32(file[8:], sharedVersion+1)
			disk := s.disk.CrashClone(vfs.CrashKeep, 0)
			require.NoError(t, disk.Put(name, fixChecksums(file)))
			err := s.checkOpen(t, disk, false, "newer")
			require.ErrorContains(t, err, name)
			require.ErrorContains(t, err, "format version 3")

			require.NoError(t, disk.Put(name, []byte(strings.Repeat("x", headerBytes))))
			require.ErrorContains(t, s.checkOpen(t, disk, false, "no segment"), "does not begin like")
		}
	}
}

// lengths returns where the length fields of a batch are.
func lengths(file []byte, p locatedHead) []int64 {
	fields := []int64{p.at + 28, p.at + 32}
	at := p.at + headBytes
	for end := at + int64(p.recordsLength); at < end; {
		switch kind := file[at]; kind {
		case recordState:
			fields = append(fields, at+1)
		case recordRun:
			fields = append(fields, at+21)
		}
		at += 1 + int64(recordBytes(file[at], file[at+1:]))
	}
	return fields
}

// TestLengths writes wrong lengths under valid checksums.
//
// Scenario D11.
func TestLengths(t *testing.T) {
	sample := fixtures(t)
	for _, s := range testenv.Size(sample[:2], sample) {
		for _, name := range s.order {
			whole := s.files[name]
			all := batches(whole)
			for _, value := range []uint32{0, 1, math.MaxInt32, math.MaxUint32} {
				for i, p := range all {
					for _, field := range lengths(whole, p) {
						if binary.BigEndian.Uint32(whole[field:]) == value {
							continue
						}
						file := slices.Clone(whole)
						binary.BigEndian.PutUint32(file[field:], value)
						previous := p.previous
						for _, q := range all[i:] {
							previous, _ = fixBatchChecksums(file, q.at, previous)
						}
						s.checkWrongLength(t, name, file, name == s.last() && i == len(all)-1, field, uint64(value))
					}
				}
				for _, field := range []int64{32, 36, 92} { // the size has eight bytes
					file := slices.Clone(whole)
					binary.BigEndian.PutUint32(file[field:], value)
					binary.BigEndian.PutUint32(file[12:], headerChecksum(file[:min(int64(len(file)), headerEnd(file))]))
					s.checkWrongLength(t, name, file, false, field, uint64(value))
				}
			}
		}
	}
}

func (s *fixture) checkWrongLength(t *testing.T, name string, file []byte, mayLose bool, field int64, value uint64) {
	disk := s.disk.CrashClone(vfs.CrashKeep, 0)
	require.NoError(t, disk.Put(name, file))
	allocated := allocatedBy(func() {
		s.checkOpen(t, disk, mayLose, "the length at %d of %s is %d", field, name, value)
	})
	require.Less(t, allocated, uint64(4<<20))
}

// The wrong lengths fit into a file of the usual size, and still cause no large allocation.
//
// Scenario D11.
func TestLengthOfALargeFile(t *testing.T) {
	h := header{number: 1, salt: 5, size: 64 << 20, firstBatch: 1}
	for _, c := range []struct {
		state uint32 // as the header says
		head  head
	}{
		{60 << 20, head{}},
		{0, head{number: 1, recordsLength: 60 << 20}},
		{0, head{number: 1, bodiesLength: 60 << 20}},
		{0, head{number: 1, recordsLength: 30 << 20, bodiesLength: 30 << 20}},
	} {
		disk := vfs.NewMemory()
		require.NoError(t, disk.MkdirAll("log"))
		file, err := disk.Create("log/" + fileName(1, segmentSuffix))
		require.NoError(t, err)
		require.NoError(t, file.Allocate(h.size))
		header := h.encode()
		binary.BigEndian.PutUint32(header[92:], c.state)
		_, err = file.WriteAt(header, 0)
		require.NoError(t, err)
		b := make([]byte, headBytes)
		c.head.encode(b, h.salt, h.length())
		_, err = file.WriteAt(b, h.length())
		require.NoError(t, err)
		require.NoError(t, file.Sync())
		require.Less(t, allocatedBy(func() {
			log, _, err := Open(disk, "log", Options{Inline: true})
			if err == nil {
				require.NoError(t, log.Close())
			}
		}), uint64(32<<20))
	}
}

// The headers have valid checksums and impossible numbers.
func TestImpossibleHeader(t *testing.T) {
	s := newFixture(t, "several segments", 30, true, 0)
	for _, name := range s.order[:2] {
		// Change the commit index, the compacted index, the last index and the zeros. In the second file,
		// also change the compacted term and the state.
		for _, at := range []int{55, 63, 79, 40, 100, 111, 119, 71, 113}[:7+2*strings.Count(name, "3.wal")] {
			file := slices.Clone(s.files[name])
			file[at] ^= 0x40
			disk := s.disk.CrashClone(vfs.CrashKeep, 0)
			require.NoError(t, disk.Put(name, fixChecksums(file)))
			require.Error(t, s.checkOpen(t, disk, false, "byte %d of the header of %s", at, name))
		}
	}
}
