package wal

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// sharingDisk is a volume on which a copy shares the written blocks of all files, as on XFS.
type sharingDisk struct {
	*vfs.Memory
	capacity int64
	isShared map[block]bool // for each written block
}

// block names its file by number, which a segment keeps when it is renamed.
type block struct {
	file  string
	index int64
}

const blockBytes, sharingBytes = 4 << 10, 16 << 20

func newSharingDisk() *sharingDisk {
	d := &sharingDisk{Memory: vfs.NewMemory(), capacity: sharingBytes, isShared: map[block]bool{}}
	d.SetCapacity(d.capacity)
	d.Inject(d.copyOnWrite)
	return d
}

func (d *sharingDisk) Space(dir string) vfs.Space {
	space := d.Memory.Space(dir)
	space.SharesBlocks = true
	if space.IsKnown() {
		space.Total = sharingBytes
	}
	return space
}

// copyOnWrite takes a new block for each shared one that a write touches.
func (d *sharingDisk) copyOnWrite(op vfs.Op) error {
	file, _, _ := strings.Cut(op.Name, ".")
	for i := op.Offset / blockBytes; op.Kind == vfs.OpWrite && i*blockBytes < op.Offset+op.Length; i++ {
		if d.isShared[block{file, i}] {
			if d.Space("").Free < blockBytes {
				return &vfs.ShortWrite{Bytes: int(i*blockBytes - op.Offset), Err: vfs.ErrNoSpace}
			}
			d.resize(-blockBytes)
		}
		d.isShared[block{file, i}] = false
	}
	return nil
}

func (d *sharingDisk) resize(by int64) {
	d.capacity += by
	d.SetCapacity(d.capacity)
}

// copyAndFill copies all files, and then has another program take the free space.
func (d *sharingDisk) copyAndFill() {
	for b := range d.isShared {
		d.isShared[b] = true
	}
	d.resize(-d.Space("").Free)
}

var prewriting = Options{Inline: true, KeepsReserve: true, Prewrite: true}

func TestReserveOutlastsACopyThatSharesBlocks(t *testing.T) {
	t.Parallel()
	for _, isStopped := range []bool{true, false} {
		disk := newSharingDisk()
		log := openLog(t, disk, prewriting)
		require.NoError(t, appendNext(log, 100<<10))
		if isStopped {
			require.NoError(t, log.Close())
		}
		disk.copyAndFill()
		if isStopped {
			log = openLog(t, disk, prewriting)
		}
		require.NoError(t, appendNext(log, 100))
		room := log.MeasureSpace(false)
		require.Equal(t, room.Reserve, room.Secured, "commands must not count on shared blocks")
		require.NoError(t, appendNext(log, int(room.Reserve)))

		disk.resize(1 << 20)
		require.Greater(t, log.MeasureSpace(false).Secured, room.Reserve)
		disk.copyAndFill()
		require.NoError(t, log.Close(), "the ballast is renewed")
	}
}

// Each write is refused in turn, at several points, until there is space again.
func TestRefusedWriteIsUndone(t *testing.T) {
	t.Parallel()
	c := newCrasher(t, 2<<10)
	options := c.options
	options.KeepsReserve = true
	steps := slices.DeleteFunc(newGenerator(3, 2<<10).steps(30), func(s step) bool { return s.reopen })
	disk := &sharingDisk{Memory: vfs.NewMemory()} // of unknown size, and so without a ballast
	log, refusals := openLog(t, disk, options), 0
	for _, s := range steps {
		c.pending = c.acked.after(s)
		for n := 0; ; n++ {
			refuse := vfs.Nth(vfs.OpWrite, 1+n/3, &vfs.ShortWrite{Bytes: n % 3 * 22, Err: vfs.ErrNoSpace})
			isSealing := false // its block is claimed
			disk.Inject(func(op vfs.Op) error {
				if isSealing = isSealing || op.Kind == vfs.OpRename; isSealing {
					return nil
				}
				return refuse(op)
			})
			err := log.Append(s.batch)
			if err == nil {
				break
			}
			refusals++
			require.ErrorIs(t, err, ErrNoSpace, s)
			c.requireLog(disk.CrashClone(vfs.CrashKeep, 0), c.acked, s.String())
			rest := disk.Files()[log.active().name][log.position:]
			_, hasHead := decodeHead(rest, log.active().salt, log.position)
			require.False(t, hasHead, "a later write could complete the batch")
		}
		c.acked = c.pending
		c.requireLog(disk.CrashClone(vfs.CrashLose, 0), c.acked, s.String())
	}
	require.Greater(t, refusals, 2*len(steps))
	require.Greater(t, log.active().number, uint64(2))
}

// On a full XFS a rename fails if the directory would need another block.
func TestLogOutlastsARefusedRename(t *testing.T) {
	t.Parallel()
	options := Options{SegmentBytes: 2 << 10, Inline: true, KeepsReserve: true}
	log, disk := openOnVolume(t, 1<<20, options)
	fillTo(t, log, 3, 99)
	disk.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpRename {
			return vfs.ErrNoSpace
		}
		return nil
	})
	require.NoError(t, log.Append(Batch{Compact: log.Contents().Last}))
	require.Len(t, segmentsOf(disk.Files()), 1)
	require.ErrorIs(t, appendNext(log, 1800), ErrNoSpace)
	disk.Inject(nil)
	require.NoError(t, appendNext(log, 1800))
	require.NoError(t, log.Close())
	require.NoError(t, openLog(t, disk, options).Close())
}

func TestSharedLogOutlastsARefusedWrite(t *testing.T) {
	t.Parallel()
	disk := newSharingDisk()
	log := openShared(t, disk, prewriting)
	changes := []Change{{Key: 1}}
	for vote := 0; changes[0].Err == nil; vote++ {
		require.Less(t, vote, 10, "the ballast never ends")
		changes[0].State = []byte{byte(vote)}
		require.NoError(t, log.Append(changes))
		disk.copyAndFill()
	}
	require.ErrorIs(t, changes[0].Err, ErrNoSpace)
	disk.resize(1 << 20)
	mustAppend(t, log, changes...)
	require.NoError(t, log.Close())
	require.Equal(t, changes[0].State, openShared(t, disk, prewriting).Contents(1).State)
}
