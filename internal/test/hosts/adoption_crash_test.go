package hosts_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/quarantine"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

var crashModes = []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashKill, vfs.CrashTear, vfs.CrashScatter}

// writeNode leaves the directory of a, which is its cluster's only member, with a snapshot and several segments.
func writeNode(t *testing.T, disk *vfs.Memory, dir string, commands, commandBytes int) (applied []string) {
	synctest.Test(t, func(t *testing.T) {
		storage, err := store.OpenDiskStorage(disk, dir, wal.Options{SegmentBytes: 4 << 10, Inline: true})
		require.NoError(t, err)
		r := new(recorder)
		config := raft.Config{ID: "a", Address: fixture.AddressOf("a"), Peers: peers("a"), Cluster: "fleet", Storage: storage, TrailingEntries: 1}
		n, err := raft.NewNode(config, r, raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		require.NoError(t, n.Start(t.Context()))
		_, err = n.WaitForLeader(t.Context())
		require.NoError(t, err)
		for i := range commands {
			_, err = n.Propose(t.Context(), fmt.Appendf(nil, "%-*d", commandBytes, i))
			require.NoError(t, err)
			if i == 2 {
				_, err = n.TakeSnapshot(t.Context())
				require.NoError(t, err)
			}
		}
		require.NoError(t, errors.Join(n.Stop(t.Context()), storage.Close()))
		applied = r.Seen()
	})
	return applied
}

// contents is what offline tools see of a replica.
type contents struct {
	recovery.Survivor
	hard    raft.HardState
	entries []raft.LogEntry
}

func readContents(disk *vfs.Memory, dir string) (c contents, err error) {
	c.Survivor, err = recovery.InspectDir(disk, dir, func(storage store.Storage) error {
		state, err := storage.Load()
		c.hard, c.hard.Learned = state.HardState, nil
		for next := state.Compacted.Index + 1; next <= state.Last && err == nil; {
			var entries raft.Entries
			entries, err = storage.Entries(next, state.Last, 1<<20)
			c.entries, next = slices.AppendSeq(c.entries, entries.All()), next+raft.Index(entries.Len())
		}
		return err
	})
	return c, err
}

func adoptOn(disk *vfs.Memory, hostDir string, group raft.GroupID) error {
	return recovery.AdoptDir(disk, hostDir, "node", group, rand.Uint64)
}

// onDisk runs a test with host a, which has started on a disk.
func onDisk(t *testing.T, disk *vfs.Memory, test func(*testing.T, *fleet)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 2, options{})
		f.machines["a"].disk = disk
		f.start("a")
		test(t, f)
	})
}

// startable returns the paths on which a replica could start. Each must have all the data.
func startable(t *testing.T, disk *vfs.Memory, want contents, paths ...string) (found []string) {
	t.Helper()
	for _, path := range paths {
		switch got, err := readContents(disk, path); {
		case err == nil:
			require.Equal(t, want, got, path)
			found = append(found, path)
		case path == "node":
			require.ErrorAs(t, err, new(*wal.MovedError))
		default:
			require.ErrorIs(t, err, raft.ErrNoData, path)
		}
	}
	return found
}

func TestAdoptionSurvivesACrashAtEveryOperation(t *testing.T) {
	t.Parallel()
	places := []string{"node", "host/groups/1", "host/groups/2", "other/groups/1"}
	for _, hasHost := range testenv.Size([]bool{true}, []bool{false, true}) {
		old := vfs.NewMemory()
		commands := writeNode(t, old, "node", 12, 1000)
		require.NoError(t, quarantine.Record(old, "node", []byte("the cluster record")))
		if hasHost {
			onDisk(t, old, func(t *testing.T, f *fleet) {
				f.create("a", 9, "a")
				f.propose(9, "of a neighbour")
			})
		}
		want, err := readContents(old, "node")
		require.NoError(t, err)
		neighbour, _ := readContents(old, "host/groups/9")
		whole := old.CrashClone(vfs.CrashKill, 0)
		require.NoError(t, adoptOn(whole, "host", 1))
		seen := map[string]bool{}
		for at := range whole.Operations() {
			for i, mode := range crashModes {
				if (at+i)%testenv.Size(len(crashModes), 1) != 0 {
					continue
				}
				t.Run(fmt.Sprint(hasHost, " ", mode, " at ", at), func(t *testing.T) {
					disk := old.CrashClone(vfs.CrashKill, 0)
					disk.FailAfter(at + 1)
					_ = adoptOn(disk, "host", 1)
					disk = disk.CrashClone(mode, uint64(at))
					found := startable(t, disk, want, places...)
					require.LessOrEqual(t, len(found), 1)
					seen[strings.Join(found, "")] = true

					// The operator tries other places first, and the power fails once more.
					tempted := disk.CrashClone(vfs.CrashKill, 0)
					tempted.FailAfter(1 + at*7%whole.Operations())
					_ = adoptOn(tempted, "host", 1)
					tempted = tempted.CrashClone(vfs.CrashScatter, uint64(at))
					_, _, _ = adoptOn(tempted, []string{"other", "host"}[at%2], raft.GroupID(1+at%2)), adoptOn(tempted, "host", 2), adoptOn(tempted, "host", 1)
					require.Len(t, startable(t, tempted.CrashClone(vfs.CrashLose, 0), want, places...), 1)

					require.NoError(t, adoptOn(disk, "host", 1))
					disk = disk.CrashClone(vfs.CrashLose, 0)
					require.Equal(t, places[1:2], startable(t, disk, want, places...))
					record, err := quarantine.Recorded(disk, "host/groups/1.1")
					require.NoError(t, err)
					require.Equal(t, "the cluster record", string(record))
					after, _ := readContents(disk, "host/groups/9")
					require.Equal(t, neighbour, after)
					onDisk(t, disk, func(t *testing.T, f *fleet) { require.Equal(t, commands, f.awaitEqual(1, "a")) })
				})
			}
		}
		require.Equal(t, map[string]bool{"node": true, "": true, "host/groups/1": true}, seen)
	}
}

func TestAdoptionMayBeRepeatedAfterEachErrorOfTheDisk(t *testing.T) {
	t.Parallel()
	old := vfs.NewMemory()
	writeNode(t, old, "node", 6, 1000)
	want, err := readContents(old, "node")
	require.NoError(t, err)
	for failing, hasFailed := 1, true; hasFailed; failing++ {
		disk, operations := old.CrashClone(vfs.CrashKill, 0), 0
		disk.Inject(func(vfs.Op) error {
			if operations++; operations == failing {
				return vfs.ErrIO
			}
			return nil
		})
		_ = adoptOn(disk, "host", 1)
		hasFailed = operations >= failing
		disk.Inject(nil)
		require.LessOrEqual(t, len(startable(t, disk, want, "node", "host/groups/1")), 1)
		require.NoError(t, adoptOn(disk, "host", 1), failing)
		require.Equal(t, []string{"host/groups/1"}, startable(t, disk.CrashClone(vfs.CrashLose, 0), want, "node", "host/groups/1"), failing)
	}
}

// interruptAdoption ends an adoption as group 1 just before the source gets its notice, or just after.
func interruptAdoption(t *testing.T, disk *vfs.Memory, hasNotice bool) *vfs.Memory {
	isRenamed := false
	disk.Inject(func(op vfs.Op) error {
		isRename := op.Kind == vfs.OpRename && strings.HasPrefix(op.Name, "node/")
		if isRenamed || isRename && !hasNotice {
			return vfs.ErrCrashed
		}
		isRenamed = isRename
		return nil
	})
	require.Error(t, adoptOn(disk, "host", 1))
	return disk.CrashClone(vfs.CrashKeep, 0)
}

func TestInactiveCopyNeverStarts(t *testing.T) {
	t.Parallel()
	for _, hasNotice := range []bool{false, true} {
		disk := vfs.NewMemory()
		commands := writeNode(t, disk, "node", 6, 10)
		writeNode(t, disk, "second", 4, 10)
		disk = interruptAdoption(t, disk, hasNotice)
		require.ErrorIs(t, recovery.AdoptDir(disk, "host", "second", 1, rand.Uint64), fs.ErrExist)
		onDisk(t, disk, func(t *testing.T, f *fleet) {
			_, err := f.host("a").Create(t.Context(), 1, peers("a"))
			require.ErrorIs(t, err, raft.ErrChangeInProgress)
			f.start("b")
			f.create("b", 1, "b")
			require.Error(t, f.leading(1).AddVoter(f.context(), fixture.Member("a")))
			time.Sleep(convergeTime)
			require.Empty(t, f.opened("a"))
			require.Contains(t, f.host("a").Status().Troubled[0].Reason, "repeat AdoptDataDir")
			f.stop("b")
			require.NoError(t, f.host("a").Delete(t.Context(), 1))
		})

		taken := disk.CrashClone(vfs.CrashKill, 0)
		require.NoError(t, recovery.AdoptDir(taken, "host", "second", 1, rand.Uint64))
		files := taken.Files()
		require.Error(t, adoptOn(taken, "host", 1), "the replica is that of another source")
		for name, content := range files {
			require.True(t, !strings.HasPrefix(name, "node/") || bytes.Equal(content, taken.Files()[name]), name)
		}

		require.NoError(t, adoptOn(disk, "host", 1), "the source still has the data of the deleted copy")
		onDisk(t, disk, func(t *testing.T, f *fleet) { require.Equal(t, commands, f.awaitEqual(1, "a")) })
	}
}

func TestRepeatedAdoptionTakesWhatTheNodeHasWrittenMeanwhile(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	writeNode(t, disk, "node", 6, 10)
	disk = interruptAdoption(t, disk, false)
	commands := writeNode(t, disk, "node", 6, 10)
	require.Len(t, commands, 12)
	require.NoError(t, adoptOn(disk, "host", 1))
	onDisk(t, disk, func(t *testing.T, f *fleet) { require.Equal(t, commands, f.awaitEqual(1, "a")) })
}

func TestAdoptionKeepsTheStateBeforeAnInterruptedTrial(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	writeNode(t, disk, "node", 4, 10)
	require.NoError(t, disk.Put("node/snapshots/before-trial", []byte("the state")))
	require.NoError(t, adoptOn(disk, "host", 1))
	require.Equal(t, "the state", string(disk.Files()["host/groups/1.1/snapshots/before-trial"]))
}

func TestLargeLogIsAdoptedInPiecesOnceThereIsRoom(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	writeNode(t, disk, "node", 60, 100<<10)
	want, err := readContents(disk, "node")
	require.NoError(t, err)
	disk.SetCapacity(9 << 20)
	require.ErrorIs(t, adoptOn(disk, "host", 1), raft.ErrDiskFull)
	require.Equal(t, []string{"node"}, startable(t, disk, want, "node", "host/groups/1"))
	disk.SetCapacity(20 << 20)
	var largest int64
	disk.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpRead || op.Kind == vfs.OpWrite {
			largest = max(largest, op.Length)
		}
		return nil
	})
	require.NoError(t, adoptOn(disk, "host", 1))
	require.Less(t, largest, int64(2<<20))
	require.Equal(t, []string{"host/groups/1"}, startable(t, disk, want, "node", "host/groups/1"))
}
