package hosts_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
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
