package hosts_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// The stages through which the replica on c returns.
const (
	cIsVacant = "a:voter b:voter "
	cLearns   = cIsVacant + "c:learner "
	cVotes    = cIsVacant + "c:voter "
)

// awaitRoles also sees roles that last for one slow write.
func (f *fleet) awaitRoles(group raft.GroupID, roles string) {
	f.t.Helper()
	for end := time.Now().Add(convergeTime); f.roles(group) != roles; time.Sleep(time.Millisecond) {
		require.True(f.t, time.Now().Before(end), "the roles are %q: want %q", f.roles(group), roles)
	}
}

// beginReturn makes c lose its replica of group 2, and waits for a stage of its return.
func (f *fleet) beginReturn(isWiped bool, stage string) {
	groups := f.found(2)
	f.propose(2, "the victim")
	f.propose(2, "later")
	f.sleepOn("a", groups)
	f.slowDisk("b", 10*time.Millisecond)
	if isWiped {
		f.wipe("c")
	} else {
		f.flip("c", ".wal", "the victim")
	}
	f.awaitRoles(2, stage)
}

func (f *fleet) requireReturn() {
	f.t.Helper()
	f.awaitReady("c")
	require.Equal(f.t, cVotes, f.roles(2))
	require.Equal(f.t, []string{"first", "the victim", "later"}, f.awaitEqual(2, abc...))
	f.awaitAsleep([]raft.GroupID{1, 2}, abc...)
}

// Only the leader's question reaches the host.
func TestVacancyIsFilledOnAHostThatComesLateAndDrains(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
		f.beginReturn(false, cIsVacant)
		f.network.Isolate("c")
		time.Sleep(time.Minute)
		require.Equal(t, "1:degraded 2:degraded ", f.states("a"))
		f.wipe("c")
		require.NoError(t, f.host("c").Drain(f.context(), true))
		time.Sleep(4 * electionTimeout)
		f.network.Heal()
		f.requireReturn()
		require.Equal(t, "1:healthy 2:healthy ", f.states("a"))
	})
}

func TestReplicaThatWaitsToBeAddedHealsIfALeaderMissesIt(t *testing.T) {
	t.Parallel()
	for _, stage := range []string{cIsVacant, cVotes}[:testenv.Size(1, 2)] {
		t.Run(stage, func(t *testing.T) {
			inBubble(t, 3, options{configure: repairs}, func(_ *testing.T, f *fleet) {
				f.beginReturn(true, stage)
				f.network.Isolate("c")
				time.Sleep(time.Minute)
				f.wipe("c")
				f.create("c", 2)
				f.network.Heal()
				f.requireReturn()
			})
		})
	}
}

func TestMissedReplicaGoesOnWaitingOnceItsMemberIsRemoved(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitNone}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		f.network.Isolate("c")
		f.wipe("c")
		n := f.create("c", 1)
		f.network.Heal()
		time.Sleep(convergeTime)
		require.Contains(t, n.Status().Causes, raft.CauseNotAdmitted)
		require.NoError(t, f.leading(1).RemoveMember(f.context(), "c"))
		time.Sleep(convergeTime)
		require.NoError(t, n.Err())
		require.Equal(t, cIsVacant, f.roles(1))
		require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("c")))
		f.awaitReady("c")
	})
}
