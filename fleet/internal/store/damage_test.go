package store

import (
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

// stored is a closed store, in which shard 1 has a table of several blocks, and shard 2 a later one.
type stored struct {
	disk *vfs.MemFS
	want string // the data of shard 1
}

func newStored(t *testing.T) (d stored) {
	d.disk = vfs.NewCrashableMem()
	t.Run("write", func(t *testing.T) {
		s := openOn(t, d.disk)
		m := s.shard(1)
		m.fillWithNoise(200)
		m.sync()
		s.shard(2).run("set:a:b")
		d.want = m.query("scan")
	})
	return d
}

func list(t *testing.T, disk vfs.FS, dir string) []string {
	names, err := disk.List(dir)
	require.NoError(t, err)
	return slices.Sorted(slices.Values(names))
}

// file returns the first whose name has a part.
func (d stored) file(t *testing.T, part string) (name string, data []byte) {
	names := list(t, d.disk, "/shards/1")
	name = path.Join("/shards/1", names[slices.IndexFunc(names, func(name string) bool { return strings.Contains(name, part) })])
	f, err := d.disk.Open(name)
	require.NoError(t, err)
	defer f.Close()
	data, err = io.ReadAll(f)
	require.NoError(t, err)
	return name, data
}

// with returns a copy in which a file has other data, or is missing if that is nil.
func (d stored) with(t *testing.T, name string, data []byte) *vfs.MemFS {
	disk := d.disk.CrashClone(vfs.CrashCloneCfg{})
	require.NoError(t, disk.Remove(name))
	if data != nil {
		f, err := disk.Create(name, vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		_, err = f.Write(data)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	return disk
}

func flipped(data []byte, bit int) []byte {
	data = slices.Clone(data)
	data[bit/8] ^= 1 << (bit % 8)
	return data
}

// open requires that shard 1 gives the right answers or none, and that the damage is known then. No read may be repeated
// without a pause.
func (d stored) open(t *testing.T, disk vfs.FS, what string) fixture {
	var reads atomic.Int64
	var isOpen atomic.Bool
	s := openOn(t, withHook(disk, func(errorfs.Op) error {
		if isOpen.Load() && reads.Add(1) > 10_000 {
			panic("a read is repeated without a pause: " + what)
		}
		return nil
	}))
	isOpen.Store(true)
	m, err := s.OpenMachine(1, false)
	var replies []Reply
	if err == nil {
		replies, err = shard{m, t}.try(request(time.Second, "get:key0100"), request(2*time.Second, "scan"))
	}
	if time.Sleep(time.Second); err == nil {
		require.Contains(t, d.want, string(replies[0].Data), what)
		require.NotEmpty(t, replies[0].Data, what)
		require.Equal(t, d.want, string(replies[1].Data), what)
	} else {
		require.True(t, s.IsDamaged(), "%s: %v", what, err)
		require.True(t, s.IsInDamaged(1), what)
	}
	require.NoError(t, s.Err(), what)
	return s
}

func TestFlippedBitInATableGivesNoWrongAnswer(t *testing.T) {
	t.Parallel()
	d, found := newStored(t), 0
	name, data := d.file(t, ".sst")
	const footerBits = 8 * 64
	for bit := 0; bit < 8*len(data) && !t.Failed(); {
		synctest.Test(t, func(t *testing.T) {
			if d.open(t, d.with(t, name, flipped(data, bit)), fmt.Sprint("bit ", bit, " of ", 8*len(data))).IsDamaged() {
				found++
			}
		})
		if bit++; bit < 8*len(data)-footerBits {
			bit = min(bit+sized(2000, 10), 8*len(data)-footerBits)
		} else {
			bit += sized(10, 0)
		}
	}
	require.Greater(t, found, 40)
}

func TestDamagedDatabaseIsKeptUntilItsReplicasAreReplaced(t *testing.T) {
	t.Parallel()
	d := newStored(t)
	table, tableData := d.file(t, ".sst")
	manifest, manifestData := d.file(t, "MANIFEST")
	marker, _ := d.file(t, "marker.manifest")
	for what, disk := range map[string]vfs.FS{
		"flipped bit":      d.with(t, table, flipped(tableData, 800)),
		"missing table":    d.with(t, table, nil),
		"short table":      d.with(t, table, tableData[:len(tableData)/2]),
		"missing manifest": d.with(t, manifest, nil),
		"missing marker":   d.with(t, marker, nil),
		"manifest's start": d.with(t, manifest, flipped(manifestData, 80)),
		"manifest's body":  d.with(t, manifest, flipped(manifestData, 8*len(manifestData)/3)),
		"bad sector": withHook(d.disk.CrashClone(vfs.CrashCloneCfg{}), func(op errorfs.Op) error {
			if op.Path == table && op.Kind == errorfs.OpFileReadAt && op.Offset == 0 {
				return &fs.PathError{Op: "read", Path: table, Err: syscall.EIO}
			}
			return nil
		}),
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tables := func() []string {
					return slices.DeleteFunc(list(t, disk, "/shards/1"), func(name string) bool { return !isTable(name) })
				}
				before, s := tables(), d.open(t, disk, what)
				_, _ = s.OpenMachine(2, false)
				require.NoError(t, s.Tend(holding(1, 2)))
				require.Equal(t, []string{"1", "2", reserveName}, list(t, disk, "/shards"))
				require.Subset(t, tables(), before)

				require.NoError(t, s.Delete(1, func() error { return nil }))
				s.shard(1).run("set:a:new")
				require.NoError(t, s.Tend(holding(1, 2)))
				require.Equal(t, []bool{false, true}, []bool{s.IsInDamaged(1), s.IsInDamaged(2)}, "one replica is replaced at a time")

				require.NoError(t, s.Delete(2, func() error { return nil }))
				require.NoError(t, s.Tend(holding(1)))
				require.Equal(t, []string{"2", reserveName}, list(t, disk, "/shards"))
				require.False(t, s.IsDamaged())
				require.Equal(t, "a=new ", s.shard(1).query("scan"))
			})
		})
	}
}

func TestRestartFindsReplicasInBothDatabases(t *testing.T) {
	t.Parallel()
	d := newStored(t)
	table, data := d.file(t, ".sst")
	disk := d.with(t, table, flipped(data, 800))
	synctest.Test(t, func(t *testing.T) {
		s := d.open(t, disk, "")
		require.NoError(t, s.Tend(holding(1, 2)))
		require.NoError(t, s.Delete(1, func() error { return nil }))
		s.shard(1).run("set:a:new")
	})
	s := openOn(t, disk)
	require.NoError(t, s.Tend(holding(1, 2)), "before the replicas are open")
	require.Equal(t, []string{"a=new ", "a=b "}, []string{s.shard(1).query("scan"), s.shard(2).query("scan")})
	require.Equal(t, []bool{false, true}, []bool{s.IsInDamaged(1), s.IsInDamaged(2)})
}

func TestUnreadableDirectoryIsNotTakenForDamaged(t *testing.T) {
	t.Parallel()
	d := newStored(t)
	for _, part := range []string{"MANIFEST", ".sst"} {
		_, err := Open("/shards", optionsOn(withHook(d.disk, func(op errorfs.Op) error {
			if strings.Contains(op.Path, part) {
				return &fs.PathError{Op: "open", Path: op.Path, Err: syscall.EACCES}
			}
			return nil
		})))
		require.ErrorIs(t, err, syscall.EACCES)
	}
	require.Equal(t, d.want, openOn(t, d.disk).shard(1).query("scan"))
}
