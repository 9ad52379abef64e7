package hosts_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// durableState is a DurableStateMachine that keeps only its index.
type durableState struct {
	fixture.Counter
	index       atomic.Uint64
	snapshots   atomic.Int64 // attempts
	snapshotErr error
}

func (s *durableState) ApplyBatch(commands []raft.Command, _ []raft.ApplyResult) {
	s.index.Store(uint64(commands[len(commands)-1].Index))
}

func (s *durableState) AppliedIndex() (raft.Index, error) { return raft.Index(s.index.Load()), nil }
func (s *durableState) Sync() (raft.Index, error)         { return s.AppliedIndex() }

func (s *durableState) Snapshot() ([]byte, error) {
	s.snapshots.Add(1)
	return nil, s.snapshotErr
}

// The group may be unable to commit without that follower.
func TestFailedSnapshotIsTriedAgainWhileAFollowerNeedsIt(t *testing.T) {
	t.Parallel()
	states := map[raft.NodeID]*durableState{"a": {snapshotErr: errors.New("broken")}, "b": {}}
	o := options{
		configure: func(c *raft.HostConfig) { c.SnapshotEntries, c.TrailingEntries = 10, 1 },
		open: func(id raft.NodeID, _ raft.GroupID, _ *raft.Config, _ *recorder) (raft.StateMachine, error) {
			return states[id], nil
		},
	}
	inBubble(t, 2, o, func(t *testing.T, f *fleet) {
		f.foundAlone(1)
		f.write(1, 30, nil)
		leader, attempts := f.node("a", 1), &states["a"].snapshots
		require.NoError(t, leader.AddLearner(f.context(), fixture.Member("b")))
		time.Sleep(10 * electionTimeout)
		require.EqualValues(t, 3, attempts.Load(), "one in four election timeouts")

		require.NoError(t, leader.RemoveMember(f.context(), "b"))
		first := leader.Status().FirstIndex
		f.write(1, 100, nil)
		time.Sleep(2 * time.Minute)
		require.EqualValues(t, 3, attempts.Load())
		require.Greater(t, leader.Status().FirstIndex, first, "Sync compacts the log again")
	})
}
