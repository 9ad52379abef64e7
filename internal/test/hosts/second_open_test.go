package hosts_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
)

// Each Admit reads the state machine that was opened with it. On a healed host the first of those stays empty.
func TestHealedReplicaAsksTheAdmitOfItsStateMachine(t *testing.T) {
	t.Parallel()
	o := options{open: func(_ raft.NodeID, _ raft.GroupID, c *raft.Config, r *recorder) (raft.StateMachine, error) {
		c.Admit = func(context.Context, raft.JoinRequest) error {
			if len(r.Seen()) == 0 {
				return errors.New("the list of allowed hosts is empty")
			}
			return nil
		}
		return r, nil
	}}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.found(1)
		f.makeLeader(1, "a")
		f.wipe("c")
		time.Sleep(convergeTime)
		f.makeLeader(1, "c")
		f.wipe("b")
		require.Equal(t, []string{"first"}, f.awaitEqual(1, abc...))
	})
}

func TestCreateKeepsAStateThatTheSystemCannotOpen(t *testing.T) {
	t.Parallel()
	for _, founders := range [][]raft.NodeID{abc, nil} {
		withLedgers(t, 3, nil, func(t *testing.T, l *ledgers) {
			l.begin(1, abc...)
			l.network.Isolate("c")
			l.swapDisk("c", vfs.NewMemory())
			l.setOnOpen(func(_ raft.NodeID, isNew bool, _ *raft.Config) error {
				if isNew {
					return nil
				}
				return &fs.PathError{Op: "open", Path: "LOCK", Err: fs.ErrPermission}
			})
			_, err := l.host("c").Create(l.context(), 1, peers(founders...))
			require.ErrorIs(t, err, fs.ErrPermission)
			require.Equal(t, written, l.of("c", 1).Seen())
		})
	}
}

func TestStateOutlivesAPassingErrorOfOpen(t *testing.T) {
	t.Parallel()
	for _, cause := range []error{&fs.PathError{Op: "open", Path: "LOCK", Err: fs.ErrPermission}, context.DeadlineExceeded} {
		withLedgers(t, 3, nil, func(t *testing.T, l *ledgers) {
			l.begin(1, abc...)
			l.makeLeader(1, "a")
			var hasFailed atomic.Bool
			l.setOnOpen(func(raft.NodeID, bool, *raft.Config) error {
				if hasFailed.Swap(true) {
					return nil
				}
				return fmt.Errorf("no database: %w", cause)
			})
			l.swapDisk("c", vfs.NewMemory())
			time.Sleep(convergeTime)
			require.True(t, l.has("c", 1))
			require.Equal(t, written, l.of("c", 1).Seen(), cause)
		})
	}
}
