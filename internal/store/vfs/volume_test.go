package vfs

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// underQuota returns a large volume with a file of 1 MiB, and a quota of 3 MiB.
func underQuota(t *testing.T) (*Memory, *Volume, File) {
	disk := NewMemory()
	disk.SetCapacity(1 << 40)
	disk.SetQuota(3 << 20)
	volume := VolumeOf(disk, ".")
	require.Same(t, volume, VolumeOf(volume, "."))
	require.NoError(t, volume.MkdirAll("dir"))
	file, err := volume.Create("dir/a")
	require.NoError(t, err)
	require.NoError(t, file.Allocate(1<<20))
	return disk, volume, file
}

func TestVolumeLearnsAQuotaFromARefusal(t *testing.T) {
	disk, volume, file := underQuota(t)
	volume.Probe("probe", Demand{LacksSpace: true})
	require.Equal(t, disk.Space("."), volume.Space("."))

	require.ErrorIs(t, file.Allocate(4<<20), ErrQuota)
	volume.Probe("probe", Demand{})
	require.Equal(t, Space{Free: 2 << 20, Total: 3 << 20, IsLimited: true}, volume.Space("."))
	require.Len(t, disk.Files(), 1)
	require.NoError(t, file.Allocate(2<<20))
	require.EqualValues(t, 1<<20, volume.Space(".").Free)

	disk.SetQuota(0)
	volume.Probe("probe", Demand{LacksSpace: true})
	require.True(t, volume.Space(".").IsLimited, "a probe would disturb the file that grows")
	volume.Probe("probe", Demand{LacksSpace: true})
	require.Equal(t, disk.Space("."), volume.Space("."))
}

func TestVolumeLearnsAQuotaAhead(t *testing.T) {
	disk, volume, _ := underQuota(t)
	volume.Probe("probe", Demand{Ahead: 2 << 20})
	require.False(t, volume.Space(".").IsLimited)
	volume.Probe("probe", Demand{Ahead: 4 << 20})
	require.EqualValues(t, 2<<20, volume.Space(".").Free)

	disk.SetQuota(5 << 20)
	for range probeInterval {
		volume.Probe("probe", Demand{IsBusy: true})
	}
	require.EqualValues(t, 2<<20, volume.Space(".").Free)
	volume.Probe("probe", Demand{})
	require.EqualValues(t, 4<<20, volume.Space(".").Free)
}

func TestRefusalThatTheStatementExplainsSetsNoLimit(t *testing.T) {
	disk, volume, file := underQuota(t)
	disk.SetCapacity(2 << 20)
	disk.SetInodes(3)
	require.ErrorIs(t, file.Allocate(4<<20), ErrNoSpace)
	_, err := volume.Create("b")
	require.ErrorIs(t, err, ErrNoSpace)
	before := disk.Operations()
	volume.Probe("probe", Demand{LacksSpace: true})
	require.Equal(t, before, disk.Operations())
	require.Equal(t, Space{Free: 1 << 20, Total: 2 << 20, Inodes: 3}, volume.Space("."))
}

// miscountingFS states that no inode is free.
type miscountingFS struct{ FS }

func (miscountingFS) Space(string) Space { return Space{Free: 10, Total: 20, Inodes: 1000} }

func TestVolumeIgnoresAWrongCountOfInodes(t *testing.T) {
	volume := VolumeOf(miscountingFS{NewMemory()}, ".")
	require.Zero(t, volume.Space(".").NewFiles())
	_, err := volume.Create("a")
	require.NoError(t, err)
	require.Equal(t, Space{Free: 10, Total: 20}, volume.Space("."))
}

func TestErrorsOfAFullDisk(t *testing.T) {
	wrapped := func(err error) error { return fmt.Errorf("log: %w", &os.PathError{Op: "write", Path: "a", Err: err}) }
	require.True(t, IsNoSpace(wrapped(ErrNoSpace)))
	require.True(t, IsNoSpace(wrapped(ErrQuota)))
	require.False(t, IsNoSpace(wrapped(syscall.EIO)))
}

func TestSpaceThatOthersFreeRaisesNoQuota(t *testing.T) {
	disk, volume, _ := underQuota(t)
	volume.Probe("probe", Demand{Ahead: 4 << 20})
	disk.SetCapacity(1<<40 + 1<<30)
	require.EqualValues(t, 2<<20, volume.Space(".").Free)

	file, err := volume.Create("dir/b")
	require.NoError(t, err)
	require.NoError(t, file.Allocate(1<<20))
	require.EqualValues(t, 1<<20, volume.Space(".").Free)
	require.NoError(t, volume.Rename("dir/b", "dir/a"))
	require.EqualValues(t, 2<<20, volume.Space(".").Free)
	require.NoError(t, volume.Remove("dir/a"))
	require.EqualValues(t, 3<<20, volume.Space(".").Free)
}

func TestVolumeLearnsWhetherOthersShareItsQuota(t *testing.T) {
	disk, volume, _ := underQuota(t)
	volume.Probe("probe", Demand{Ahead: 4 << 20})
	disk.SetCapacity(1<<40 - 1<<30)
	require.Zero(t, volume.Space(".").Free)
	volume.Probe("probe", Demand{LacksSpace: true})
	disk.SetCapacity(1<<40 - 2<<30)
	require.EqualValues(t, 2<<20, volume.Space(".").Free)
	volume.Probe("probe", Demand{LacksSpace: true})

	database, err := disk.Create("database")
	require.NoError(t, err)
	require.NoError(t, database.Allocate(1<<20))
	volume.Probe("probe", Demand{LacksSpace: true})
	require.NoError(t, database.Allocate(2<<20))
	require.Zero(t, volume.Space(".").Free)
}

// underKnownQuota is underQuota for a volume that has found the quota. files is how a host's replica sees it.
func underKnownQuota(t *testing.T) (disk *Memory, volume *Volume, files FS) {
	disk, volume, _ = underQuota(t)
	volume.Probe("probe", Demand{Ahead: 4 << 20})
	return disk, volume, LeavingFree(Lazy(volume, "."), ".", func(int64) int64 { return 0 })
}

func TestFileThatIsRemovedInStepsReturnsAllItsSpace(t *testing.T) {
	_, volume, files := underKnownQuota(t)
	require.NoError(t, VolumeOf(files, ".").RemoveInSteps(t.Context(), "dir/a", 64<<10))
	require.EqualValues(t, 3<<20, volume.Space(".").Free)
}

func TestBusyVolumeChecksALimitThatHasRefusedAFile(t *testing.T) {
	disk, volume, files := underKnownQuota(t)
	disk.SetQuota(0)
	file, err := files.Create("dir/b")
	require.NoError(t, err)
	require.ErrorIs(t, file.Allocate(4<<20), ErrNoSpace)
	volume.Probe("probe", Demand{IsBusy: true})
	require.NoError(t, file.Allocate(4<<20))
}
