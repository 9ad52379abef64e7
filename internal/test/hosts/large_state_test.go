package hosts_test

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// The state of group 1 is four times LogBytes.
const (
	tightLogBytes = 1 << 20
	largePieces   = 4 * tightLogBytes / fixture.PieceBytes
)

// databases are the state machines of group 1 on each host.
type databases map[raft.NodeID]*fixture.Database

func withLargeState(snapshotRate int) (databases, options) {
	all := databases{}
	for _, id := range []raft.NodeID{"a", "b", "c", "d"} {
		all[id] = &fixture.Database{Pieces: largePieces}
	}
	return all, options{
		configure: func(c *raft.HostConfig) {
			c.LogBytes, c.SnapshotBytes, c.SnapshotRate, c.CompareInterval = tightLogBytes, 64<<10, snapshotRate, -1
		},
		open: func(id raft.NodeID, group raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
			if group == 1 {
				return all[id], nil
			}
			return r, nil
		},
	}
}

// writeSteadily proposes 16 KiB to a group after each pause, until stop is called. Each command must be done promptly.
func (f *fleet) writeSteadily(group raft.GroupID, pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	leader := f.makeLeader(group, "a")
	var writer sync.WaitGroup
	writer.Go(func() {
		for fixture.Sleep(ctx, pause) == nil {
			began := time.Now()
			if _, err := leader.Propose(f.t.Context(), make([]byte, 16<<10)); err != nil || time.Since(began) > 2*electionTimeout {
				f.t.Errorf("a command of group %d has ended after %v, with the error %v", group, time.Since(began), err)
				return
			}
		}
	})
	return func() { cancel(); writer.Wait() }
}

// foundLarge founds three groups, and writes until the log of the first is compacted.
func (f *fleet) foundLarge() {
	for group := range raft.GroupID(3) {
		f.createOnAll(group+1, abc...)
	}
	defer f.writeSteadily(1, heartbeat)()
	f.eventually("the log is compacted", func() bool { return f.leading(1).Status().FirstIndex > 1 })
}

// A quota that the system does not state holds the pieces with many files to spare. Followers that accepted the decision
// without space for the snapshot would leave the group without a leader.
func TestRestoreFindsAQuotaBeforeItsDecision(t *testing.T) {
	t.Parallel()
	const stateBytes = largePieces * fixture.PieceBytes
	for quota, want := range map[int64]error{stateBytes * 7 / 4: raft.ErrDiskFull, 4 * stateBytes: nil} {
		synctest.Test(t, func(t *testing.T) {
			_, o := withLargeState(1 << 30)
			f := newFleet(t, 3, o)
			for _, id := range f.ids[1:] {
				f.machines[id].disk.SetCapacity(1 << 30)
				f.machines[id].disk.SetQuota(quota)
			}
			f.start(f.ids...)
			f.foundLarge()
			var backup bytes.Buffer
			_, err := f.leading(1).Backup(f.context(), &backup)
			require.NoError(t, err)
			f.network.Bandwidth("", "", 1<<20)
			_, err = f.leading(1).Restore(f.context(), &backup)
			f.write(1, 5, []byte("after"))
			f.write(2, 5, []byte("after"))
			require.ErrorIs(t, err, want)
		})
	}
}

// The held log cannot be compacted, so its commands must not wait for space below the ceiling.
func TestMoveGoesOnAfterOthersHaveFilledTheLog(t *testing.T) {
	t.Parallel()
	all, o := withLargeState(1 << 20)
	o.open = func(id raft.NodeID, group raft.GroupID, _ *raft.Config, _ *recorder) (raft.StateMachine, error) {
		if group == 1 {
			return all[id], nil
		}
		return new(noSnapshots), nil
	}
	inBubble(t, 4, o, func(t *testing.T, f *fleet) {
		f.foundLarge()
		var others []raft.GroupID
		for group := range raft.GroupID(12) {
			others = append(others, group+10)
			f.create("a", group+10, "a")
		}
		f.fillLogs(others...)
		f.beginStream()
		term := f.leading(1).Status().Term
		for range 4 {
			began := time.Now()
			f.write(1, 1, make([]byte, 200<<10))
			require.Less(t, time.Since(began), heartbeat)
		}
		f.eventually("d has the state", func() bool { return all["d"].Count() == all["a"].Count() })
		require.Equal(t, term, f.leading(1).Status().Term)
		require.EqualValues(t, 1, all["a"].Views.Load())
	})
}

// streamRate lets the large state take eight seconds.
const streamRate = largePieces * fixture.PieceBytes / 8

// snapshotBytes returns the size of the files that a host keeps for its groups beside the log.
func (f *fleet) snapshotBytes(id raft.NodeID) (sum int) {
	for name, content := range f.machines[id].disk.Files() {
		if strings.Contains(name, "/groups/") {
			sum += len(content)
		}
	}
	return sum
}

// beginStream adds d to group 1 as a learner, and waits until a quarter of the state has arrived.
func (f *fleet) beginStream() {
	require.NoError(f.t, f.leading(1).AddLearner(f.context(), fixture.Member("d")))
	f.eventually("the stream is under way", func() bool { return f.snapshotBytes("d") > largePieces*fixture.PieceBytes/4 })
}

func TestDeletionEndsAStream(t *testing.T) {
	t.Parallel()
	for _, deleted := range []raft.NodeID{"a", "d"} {
		all, o := withLargeState(streamRate)
		inBubble(t, 4, o, func(t *testing.T, f *fleet) {
			f.foundLarge()
			f.beginStream()
			f.remove(deleted, 1)
			require.Zero(t, f.snapshotBytes(deleted))
			require.NoError(t, f.leading(1).RemoveMember(f.context(), deleted))
			f.eventually("the view is closed", func() bool { return all["a"].OpenViews.Load() == 0 })

			require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("d")))
			require.Equal(t, all["b"].Count(), all["d"].Count())
			require.EqualValues(t, 1, all["d"].Restores.Load())
		})
	}
}

// A snapshot costs far more than the few entries that a host frees by it.
func TestHostThatIsShortOfLogBytesKeepsWhatAFollowerIsAboutToGet(t *testing.T) {
	t.Parallel()
	all, o := withLargeState(1 << 30)
	o.open = func(id raft.NodeID, group raft.GroupID, c *raft.Config, _ *recorder) (raft.StateMachine, error) {
		if group == 1 {
			c.MaxInflightBytes, c.MaxBatchBytes = 1, 1
			return all[id], nil
		}
		return new(noSnapshots), nil
	}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		for _, group := range f.found(13)[1:] {
			f.write(group, 4, make([]byte, 16<<10))
		}
		leader := f.makeLeader(1, "a")
		var chunks atomic.Int64
		f.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if _, isChunk := message.(*raft.InstallSnapshot); isChunk {
				chunks.Add(1)
			}
			return raft.Verdict{}
		})
		f.network.Delay("a", "c", electionTimeout/10, electionTimeout/10)
		for range 5 {
			f.write(1, 5, make([]byte, 12<<10))
			time.Sleep(2 * electionTimeout)
		}
		require.Greater(t, leader.Status().FirstIndex, raft.Index(15), "the log is compacted all the same")
		require.Equal(t, all["a"].Count(), all["c"].Count())
		require.Zero(t, chunks.Load())
	})
}
