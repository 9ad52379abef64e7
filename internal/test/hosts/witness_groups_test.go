package hosts_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/test/testhosts"
)

// dataGroup is the only group that has a state on the host c.
const dataGroup = 1 << 20

// witnessesOnC returns options with which the host c is the witness of all other groups.
func witnessesOnC(configure func(*raft.HostConfig)) options {
	return options{configure: configure, open: func(id raft.NodeID, group raft.GroupID, config *raft.Config, r *recorder) (raft.StateMachine, error) {
		if config.Witness = id == "c" && group != dataGroup; config.Witness {
			return nil, nil
		}
		return r, nil
	}}
}

// foundWitnessed creates the groups 1 to n on a, b and c, and waits until they sleep with three voters.
func (f *fleet) foundWitnessed(n int) (groups []raft.GroupID) {
	for group := range raft.GroupID(n) {
		groups = append(groups, group+1)
		f.createOnAll(group+1, abc...)
	}
	for _, group := range groups {
		f.eventually("the witness votes", func() bool {
			members := f.node("c", group).Status().Members
			return len(members) == 3 && members[2].Witness && members[2].Role == raft.Voter
		})
	}
	f.awaitAsleep(groups, abc...)
	return groups
}

// Scenario X5.
func TestWitnessesThatFillAHostLeaveRoomForReadsAndDemotions(t *testing.T) {
	t.Parallel()
	for name, pause := range map[string]time.Duration{"a command per heartbeat": heartbeat, "many between two heartbeats": time.Millisecond} {
		t.Run(name, func(t *testing.T) { fillHostWithWitnesses(t, pause) })
	}
}

func fillHostWithWitnesses(t *testing.T, pause time.Duration) {
	t.Parallel()
	count := testenv.Size(40, 1000)
	logBytes := count * (32 << 10)
	small := func(c *raft.HostConfig) {
		if c.ID == "c" {
			c.LogBytes = logBytes
		}
	}
	inBubble(t, 3, witnessesOnC(small), func(t *testing.T, f *fleet) {
		groups := f.foundWitnessed(count)
		f.create("c", dataGroup, "c")
		f.stop("b")
		command := []byte(strings.Repeat("x", 1<<10))
		inEach := func(do func(raft.GroupID, *raft.Node)) {
			var callers sync.WaitGroup
			for _, group := range groups {
				callers.Go(func() { do(group, f.node("a", group)) })
			}
			callers.Wait()
		}
		for _, group := range groups {
			require.Equal(t, raft.NodeID("a"), f.leader(group))
		}
		inEach(func(_ raft.GroupID, n *raft.Node) {
			var err error
			for ; err == nil; time.Sleep(pause) {
				_, err = n.Propose(t.Context(), command)
			}
			assert.ErrorIs(t, err, raft.ErrDiskFull)
		})
		kept := f.host("c").Status().LogBytes
		require.Greater(t, kept, int64(logBytes/2))
		require.Less(t, kept, int64(logBytes))
		for range 50 {
			f.propose(dataGroup, string(command))
		}

		inEach(func(_ raft.GroupID, n *raft.Node) {
			_, read := n.ReadIndex(f.context())
			demoted := n.EnsureMember(f.context(), raft.Member{ID: "b", Role: raft.Learner})
			_, written := n.Propose(f.context(), command)
			assert.NoError(t, errors.Join(read, demoted, written))
		})
	})
}

func TestIdleWitnessesLeaveTheLogOfTheirHostForAnOutage(t *testing.T) {
	t.Parallel()
	const logBytes = 4 << 20
	inBubble(t, 3, witnessesOnC(func(c *raft.HostConfig) { c.LogBytes = logBytes }), func(t *testing.T, f *fleet) {
		groups := f.foundWitnessed(8)
		for _, group := range groups {
			for range 20 {
				f.propose(group, strings.Repeat("x", 10<<10))
				time.Sleep(heartbeat) // no command waits for a mark
			}
		}
		f.awaitAsleep(groups, abc...)
		require.Less(t, f.host("c").Status().LogBytes, int64(logBytes/8))
	})
}

func TestHostMayBeTheWitnessOfAllItsGroups(t *testing.T) {
	t.Parallel()
	o := witnessesOnC(func(c *raft.HostConfig) { c.Witness = c.ID == "c" })
	o.open = func(_ raft.NodeID, _ raft.GroupID, config *raft.Config, r *recorder) (raft.StateMachine, error) {
		if config.Witness {
			return nil, nil
		}
		return r, nil
	}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.foundWitnessed(2)
		f.stop("c")
		f.start("c")
		f.stop("a")
		f.propose(2, "with the witness")
	})
}

func TestBackupOfAHostSkipsItsWitnesses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hosts, dir := testhosts.StartWithWitness(t, raft.Config{}), testenv.TempDir(t)
		hosts.Found(1, 1)
		time.Sleep(10 * time.Second)
		c := hosts.ByID["c"]
		_, err := c.Backup(t.Context(), dir)
		require.ErrorIs(t, err, raft.ErrWitness)
		require.ErrorIs(t, err, raft.ErrNoData)

		_, err = c.Create(t.Context(), testhosts.FirstDataGroup, map[raft.NodeID]string{"c": "c:1"})
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		backups, err := c.Backup(t.Context(), dir)
		require.NoError(t, err)
		require.Len(t, backups, 1)
		require.Equal(t, testhosts.FirstDataGroup, backups[0].Group)
	})
}

// An even part of the room would be 32 KiB for each heartbeat.
func TestBusyGroupGetsTheRoomThatIdleWitnessesLeave(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, witnessesOnC(func(c *raft.HostConfig) { c.LogBytes = 8 << 20 }), func(t *testing.T, f *fleet) {
		group := f.foundWitnessed(16)[0]
		f.stop("b")
		f.propose(group, "first")
		began := time.Now()
		f.write(group, 256, make([]byte, 4<<10))
		require.Less(t, time.Since(began), 8*heartbeat)
	})
}
