package hosts_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// requirePromptCommit requires that a group commits a command within a heartbeat interval.
func (f *fleet) requirePromptCommit(group raft.GroupID) {
	f.t.Helper()
	began := time.Now()
	f.propose(group, "prompt")
	require.Less(f.t, time.Since(began), heartbeat)
}

func TestForwardedCallsOfABlockedGroupLeaveTheReceiveBudget(t *testing.T) {
	t.Parallel()
	var gate vfs.Gate
	o := options{
		configure: func(c *raft.HostConfig) { c.ForwardAll = true },
		open:      gatedFirstGroup(&gate),
		connect:   overPipes(testenv.NewPipeNetwork(), raft.WithReceiveBudget(2<<20)),
	}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.found(2)
		f.makeLeader(1, "a")
		f.makeLeader(2, "b")
		f.stop("c")
		time.Sleep(heartbeat)
		gate.Hold()
		defer gate.Release()
		for range 8 {
			f.node("b", 1).ProposeAsync(make([]byte, 512<<10), nil)
			synctest.Wait()
		}
		f.requirePromptCommit(2)
	})
}

// The volume of b shrinks after b has measured it. So group 1 accepts a command that it cannot write.
func TestWriteThatWaitsForRoomDelaysNoOtherGroup(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]options{
		"order of answers": {},
		"receive budget":   {connect: overPipes(testenv.NewPipeNetwork(), raft.WithReceiveBudget(512<<10))},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, o, func(t *testing.T, f *fleet) {
				for _, group := range f.found(2) {
					f.makeLeader(group, "a")
				}
				f.stop("c")
				time.Sleep(heartbeat)
				f.machines["b"].disk.SetCapacity(1 << 20)
				outcome := make(chan error, 1)
				f.node("a", 1).ProposeAsync(make([]byte, 1<<20), func(_ raft.Result, err error) { outcome <- err })
				for range 5 {
					time.Sleep(heartbeat)
					f.requirePromptCommit(2)
				}
				s := f.node("b", 1).Status()
				require.Less(t, s.DurableIndex, s.LastIndex, "the write waits")
				require.Empty(t, outcome)
				f.machines["b"].disk.SetCapacity(1 << 30)
				require.NoError(t, testenv.Await(t, outcome, "the large command"))
			})
		})
	}
}
