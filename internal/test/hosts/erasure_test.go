package hosts_test

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

const secret = "the-secret-value"

// holdsSecret reports whether a file of a disk has it, now or after a power cut.
func holdsSecret(disk *vfs.Memory) bool {
	for _, d := range []*vfs.Memory{disk, disk.CrashClone(vfs.CrashLose, 0)} {
		for _, content := range d.Files() {
			if bytes.Contains(content, []byte(secret)) {
				return true
			}
		}
	}
	return false
}

// withSecret starts a host whose group 2 has commands with the secret, after a prefix. Group 1 is idle, and group 3 is busy enough to
// have files cleaned and reused.
func withSecret(t *testing.T, prefix string, test func(*testing.T, *fleet)) {
	configure := func(c *raft.HostConfig) { c.TrailingEntries, c.SnapshotEntries, c.SnapshotBytes = 1, 1000, 1<<20 }
	inBubble(t, 1, options{configure: configure}, func(t *testing.T, f *fleet) {
		f.foundAlone(3)
		require.NoError(t, f.node("a", 3).Tune(func(c *raft.Config) { c.SnapshotEntries = 2 }))
		for range 30 {
			f.propose(2, prefix+secret)
			f.propose(3, strings.Repeat("x", 20<<10))
		}
		f.propose(2, "last")
		require.True(t, holdsSecret(f.machines["a"].disk))
		test(t, f)
	})
}

func TestSnapshotErasesCompactedEntriesFromTheSharedLog(t *testing.T) {
	t.Parallel()
	withSecret(t, strings.Repeat("-", 32), func(t *testing.T, f *fleet) { // a recorder forgets the rest
		_, err := f.node("a", 2).TakeSnapshot(f.context())
		require.NoError(t, err)
		require.False(t, holdsSecret(f.machines["a"].disk))
		f.crash("a")
		f.start("a")
		require.Len(t, f.awaitEqual(2, "a"), 31)
		require.Len(t, f.awaitEqual(3, "a"), 30)
	})
}

// After a crash the start completes the erasure, unless the replica is still whole.
func TestDeleteErasesAGroupDespiteACrash(t *testing.T) {
	t.Parallel()
	withSecret(t, "", func(t *testing.T, f *fleet) {
		_, err := f.node("a", 2).TakeSnapshot(f.context())
		require.NoError(t, err)
		f.propose(2, secret)
		require.NoError(t, f.node("a", 2).Stop(f.context()))
		m := f.machines["a"]
		var crashes []*vfs.Memory
		m.disk.Inject(func(op vfs.Op) error {
			if op.Number > 0 && op.Number%testenv.Size(4, 1) == 0 {
				crashes = append(crashes, m.disk.CrashClone(vfs.CrashScatter, uint64(op.Number)))
			}
			return nil
		})
		require.NoError(t, f.host("a").Delete(f.context(), 2))
		m.disk.Inject(nil)
		require.False(t, holdsSecret(m.disk))

		interrupted := 0
		for _, disk := range crashes {
			f.stop("a")
			held := holdsSecret(disk)
			m.disk = disk
			f.start("a")
			require.Equal(t, f.has("a", 2), holdsSecret(disk))
			require.Len(t, f.awaitEqual(3, "a"), 30)
			if held && !f.has("a", 2) {
				interrupted++
			}
		}
		require.Positive(t, interrupted)
	})
}

func TestDeleteErasesOnAFullDisk(t *testing.T) {
	t.Parallel()
	withSecret(t, "", func(t *testing.T, f *fleet) {
		require.NoError(t, f.node("a", 2).Stop(f.context()))
		disk := f.machines["a"].disk
		used, _ := disk.Used()
		disk.SetCapacity(used)
		require.NoError(t, f.host("a").Delete(f.context(), 2))
		require.False(t, holdsSecret(disk))
	})
}

// The replica is gone after the first request, and its entries are not.
func TestRepeatedRequestCompletesAnErasure(t *testing.T) {
	t.Parallel()
	withSecret(t, "", func(t *testing.T, f *fleet) {
		require.NoError(t, f.node("a", 2).Stop(f.context()))
		disk, handler := f.machines["a"].disk, admin.HostHandler(f.host("a"), admin.Options{AllowChanges: true, AllowDelete: true, Authenticated: true})
		request := func() int {
			response := httptest.NewRecorder()
			handler.ServeHTTP(response, httptest.NewRequestWithContext(f.context(), http.MethodDelete, "http://localhost/groups/2", nil))
			return response.Code
		}
		refuseSyncsOfDirectories(disk)
		require.NotEqual(t, http.StatusOK, request())
		require.NotEqual(t, http.StatusOK, request())
		require.False(t, f.has("a", 2))
		require.True(t, holdsSecret(disk))
		disk.Inject(nil)
		require.Equal(t, http.StatusOK, request())
		require.False(t, holdsSecret(disk))
	})
}

// The group is owed an erasure twice.
func TestDeleteAfterAnErasureHasFailedAndTheGroupHasReturned(t *testing.T) {
	t.Parallel()
	withSecret(t, "", func(t *testing.T, f *fleet) {
		disk := f.machines["a"].disk
		require.NoError(t, f.node("a", 2).Stop(f.context()))
		refuseSyncsOfDirectories(disk)
		require.Error(t, f.host("a").Delete(f.context(), 2))
		disk.Inject(nil)
		returned, err := f.host("a").Create(f.context(), 2, map[raft.NodeID]string{"a": fixture.AddressOf("a"), "b": fixture.AddressOf("b")})
		require.NoError(t, err)
		require.NoError(t, returned.Stop(f.context()))
		require.NoError(t, f.host("a").Delete(f.context(), 2))
		require.False(t, holdsSecret(disk))
	})
}

func refuseSyncsOfDirectories(disk *vfs.Memory) {
	disk.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpSyncDir {
			return syscall.ENOSPC
		}
		return nil
	})
}
