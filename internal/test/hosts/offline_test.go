package hosts_test

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// flipIn damages a text in the files below a directory that have an extension.
func flipIn(t *testing.T, dir, extension, text string) {
	flipped := 0
	for name, content := range filesIn(t, dir) {
		if at := strings.Index(content, text); at >= 0 && filepath.Ext(name) == extension {
			data := []byte(content)
			data[at] ^= 1
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
			flipped++
		}
	}
	require.Positive(t, flipped)
}

// offlineErrors returns what each offline tool says about a path.
func offlineErrors(path string) []error {
	_, inspection := raft.InspectSurvivor(path)
	_, verification := raft.VerifyDataDir(path)
	_, salvage := raft.SalvageBackup(path, io.Discard)
	_, recovery := raft.RecoverCluster(path, fixture.Member("a"))
	return []error{inspection, verification, salvage, recovery, raft.InspectLog(path, 0, func(raft.LogEntry) bool { return true })}
}

func commandsIn(path string) (commands []string, err error) {
	err = raft.InspectLog(path, 0, func(e raft.LogEntry) bool {
		if e.Kind == raft.EntryCommand {
			commands = append(commands, string(e.Data))
		}
		return true
	})
	return commands, err
}

// runTwoGroups leaves three stopped hosts. Groups 1 and 2 have the command "first" in a snapshot, and two after it.
func (s *site) runTwoGroups() {
	s.start(abc...)
	for _, group := range s.found(2) {
		for _, id := range abc {
			_, err := s.node(id, group).TakeSnapshot(s.context())
			require.NoError(s.t, err)
		}
		s.propose(group, fmt.Sprint("second of ", group))
		s.propose(group, fmt.Sprint("third of ", group))
		s.awaitEqual(group, abc...)
	}
	s.stop(abc...)
}

func TestOfflineToolsNameAGroupByItsPath(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		s.runTwoGroups()
		s.start("a")
		s.create("a", 3, "a")
		s.remove("a", 3)
		for _, err := range offlineErrors(s.groupPath("a", 1)) {
			require.ErrorIs(t, err, raft.ErrDataDirInUse)
		}
		s.stop("a")
		files := filesIn(t, s.hostDir("a"))
		for path, text := range map[string]string{
			s.hostDir("a"):             "host-a/groups/<number>",
			s.groupPath("a", 1) + ".1": "name the group as ",
			s.groupPath("a", 3):        "has deleted its replica of group 3",
			s.groupPath("a", 4):        "has no replica of group 4",
			s.groupPath("x", 1):        "no such directory",
		} {
			for _, err := range offlineErrors(path) {
				require.ErrorContains(t, err, text)
			}
		}
		require.ErrorIs(t, raft.RestoreBackup(strings.NewReader(""), s.groupPath("a", 4), fixture.Member("a")), fs.ErrExist)
		commands, err := commandsIn(s.groupPath("a", 2))
		require.NoError(t, err)
		require.Equal(t, []string{"first", "second of 2", "third of 2"}, commands)
		require.Equal(t, files, filesIn(t, s.hostDir("a")))
	})
}

func TestRecoveryOfAGroupSurvivesACrashAtEveryOperation(t *testing.T) {
	t.Parallel()
	var old *vfs.Memory
	inBubble(t, 3, options{configure: func(c *raft.HostConfig) { c.TrailingEntries = 1 }}, func(t *testing.T, f *fleet) {
		f.found(2)
		_, err := f.node("a", 1).TakeSnapshot(t.Context())
		require.NoError(t, err)
		f.crash(abc...)
		old = f.machines["a"].disk
	})
	other, err := readContents(old, "host/groups/2")
	require.NoError(t, err)
	recoverOn := func(disk *vfs.Memory) error {
		_, err := recovery.RecoverDir(disk, "host/groups/1", proto.Member(fixture.Member("a")), func() uint64 { return rand.Uint64() | 1 })
		return err
	}
	whole := old.CrashClone(vfs.CrashKill, 0)
	require.NoError(t, recoverOn(whole))
	for at := range whole.Operations() {
		for i, mode := range crashModes {
			if (at+i)%testenv.Size(len(crashModes), 1) != 0 {
				continue
			}
			disk := old.CrashClone(vfs.CrashKill, 0)
			disk.FailAfter(at + 1)
			_ = recoverOn(disk)
			disk = disk.CrashClone(mode, uint64(at))
			found, err := recovery.InspectDir(disk, "host/groups/1")
			require.NoError(t, err)
			if len(found.Members) > 1 {
				require.NoError(t, recoverOn(disk))
			}
			require.Len(t, startable(t, disk, other, "host/groups/2"), 1)
			onDisk(t, disk, func(t *testing.T, f *fleet) { require.Equal(t, []string{"first"}, f.awaitEqual(1, "a")) })
		}
	}
}

func TestOfflineToolsReportDamageOfTheirGroupOnly(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		s.runTwoGroups()
		flipIn(t, s.hostDir("a"), ".wal", "third of 1")
		files := filesIn(t, s.hostDir("a"))
		_, err := raft.RecoverCluster(s.groupPath("a", 1), fixture.Member("a"))
		require.ErrorIs(t, err, raft.ErrCorrupt)
		commands, err := commandsIn(s.groupPath("a", 1))
		require.ErrorIs(t, err, raft.ErrCorrupt)
		require.Equal(t, []string{"first", "second of 1"}, commands)
		require.Equal(t, files, filesIn(t, s.hostDir("a")))
		_, err = raft.RecoverCluster(s.groupPath("a", 2), fixture.Member("a"))
		require.NoError(t, err)

		flipIn(t, s.groupPath("a", 1)+".1", ".snap", "first")
		_, err = raft.VerifyDataDir(s.groupPath("a", 1))
		require.ErrorContains(t, err, ".wal")
		require.ErrorContains(t, err, ".snap")
		_, err = raft.VerifyDataDir(s.groupPath("a", 2))
		require.NoError(t, err)
	})
}

func TestSalvagedBackupBecomesAGroup(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		s.runTwoGroups()
		flipIn(t, s.hostDir("a"), ".wal", "btch")
		_, err := raft.VerifyDataDir(s.groupPath("a", 2))
		require.ErrorIs(t, err, raft.ErrCorrupt)
		var backup bytes.Buffer
		last, err := raft.SalvageBackup(s.groupPath("a", 2), &backup)
		require.NoError(t, err)
		intact, err := raft.SalvageBackup(s.groupPath("b", 2), io.Discard)
		require.NoError(t, err)
		require.Equal(t, intact, last)

		require.NoError(t, raft.RestoreBackup(&backup, s.nodeDir("b"), fixture.Member("b")))
		require.NoError(t, s.adopt("b", 5))
		s.start("b", "c")
		require.NoError(t, s.leading(5).AddVoter(s.context(), fixture.Member("c")))
		s.propose(5, "restored")
		require.Equal(t, []string{"first", "restored"}, s.awaitEqual(5, "b", "c"))
		require.Len(t, s.awaitEqual(2, "b", "c"), 3)
	})
}
