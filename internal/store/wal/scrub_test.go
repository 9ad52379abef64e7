package wal

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

func noPause(int) error { return nil }

// grow appends entries, each with a state, so that a few of them fill a segment.
func grow(t *testing.T, log *Log, entries int) {
	for range entries {
		next := log.Contents().Last.Index + 1
		require.NoError(t, log.Append(Batch{State: fmt.Append(nil, next), Runs: []Run{rawRun(1, next, fmt.Sprint("entry ", next))}}))
	}
}

func openSmall(t *testing.T, disk vfs.FS) *Log {
	return openLog(t, disk, Options{SegmentBytes: 1 << 10, Inline: true})
}

// Scrub checks every byte that was written, before and after a restart, and no other.
func TestScrubFindsEveryFlip(t *testing.T) {
	disk := vfs.NewMemory()
	log := openSmall(t, disk)
	grow(t, log, 12)
	require.NoError(t, log.Close())
	log = openSmall(t, disk)
	grow(t, log, 12)
	require.Len(t, log.index.segments, 3)
	for _, s := range log.index.segments {
		written := align(int64(len(bytes.TrimRight(disk.Files()[s.name], "\x00"))))
		for offset := int64(0); offset < s.size; offset += testenv.Size[int64](7, 1) {
			require.NoError(t, disk.Corrupt(s.name, offset, 4))
			var corrupt *CorruptError
			if err := log.Scrub(noPause); offset < written {
				require.ErrorAs(t, err, &corrupt, "%s at %d", s.name, offset)
				require.Equal(t, s.name, corrupt.File)
			} else {
				require.NoError(t, err, "%s at %d", s.name, offset)
			}
			require.NoError(t, disk.Corrupt(s.name, offset, 4))
		}
	}
	require.ErrorIs(t, log.Scrub(func(int) error { return io.ErrClosedPipe }), io.ErrClosedPipe)
	require.NoError(t, disk.Cut(log.active().name, 1000))
	require.ErrorContains(t, log.Scrub(noPause), "it has 1000 bytes")
}

// beforeOpen is a disk that calls a hook before it opens a file.
type beforeOpen struct {
	vfs.FS
	hook func()
}

func (d *beforeOpen) Open(name string) (vfs.File, error) {
	d.hook()
	return d.FS.Open(name)
}

func TestScrubSkipsRemovedSegments(t *testing.T) {
	disk := &beforeOpen{FS: vfs.NewMemory()}
	log := openSmall(t, disk)
	grow(t, log, 30)
	disk.hook = func() {
		require.NoError(t, log.Append(Batch{Compact: log.Contents().Last}))
		grow(t, log, 30)
	}
	require.NoError(t, log.Scrub(noPause))
}

// A write may be torn after its last checksummed byte. In a recycled file, the padding then holds old
// bytes in place of zeros.
func TestTornPaddingIsNotDamage(t *testing.T) {
	disk := vfs.NewMemory()
	log := openSmall(t, disk)
	grow(t, log, 3)
	name, last := log.active().name, log.position-1
	require.Zero(t, disk.Files()[name][last])
	disk = disk.CrashClone(vfs.CrashKeep, 0)
	require.NoError(t, disk.Corrupt(name, last, 'x'))
	log = openSmall(t, disk)
	require.EqualValues(t, 3, log.Contents().Last.Index)
	require.NoError(t, log.Scrub(noPause))
}
