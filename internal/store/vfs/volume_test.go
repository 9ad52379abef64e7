package vfs

import (
	"errors"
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

// lateRefusals makes a disk behave like NFS without fallocate: it accepts any write, and refuses the sync once a quota is
// exceeded. It returns a counter of the written bytes.
func lateRefusals(disk *Memory, quota int64) (written *int64) {
	written = new(int64)
	disk.SetCapacity(1 << 40)
	disk.Inject(func(op Op) error {
		switch used, _ := disk.Used(); {
		case op.Kind == OpAllocate:
			return errors.ErrUnsupported
		case op.Kind == OpSync && used > quota:
			return ErrQuota
		case op.Kind == OpWrite:
			*written += op.Length
		}
		return nil
	})
	return written
}

func TestQuotaThatOnlyASyncReportsIsFound(t *testing.T) {
	disk := NewMemory()
	written := lateRefusals(disk, 300<<10)
	volume := VolumeOf(disk, ".")
	volume.Probe("probe", Demand{Ahead: 1 << 20})
	require.Zero(t, *written, "without a refusal a probe is not worth its writes")

	file, err := volume.Create("a")
	require.NoError(t, err)
	_, err = Reserve(file, 100<<10)
	require.NoError(t, err)
	_, err = Reserve(file, 400<<10)
	require.ErrorIs(t, err, ErrQuota)
	require.NoError(t, file.Truncate(100<<10))
	for range 2 { // the second must not take the limit for lifted
		volume.Probe("probe", Demand{LacksSpace: true})
		require.InDelta(t, 196<<10, volume.Space(".").Free, 4<<10)
	}
}
