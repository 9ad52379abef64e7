package driver

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// withReason adds a reason to the table, for one test. So that test cannot be parallel.
func withReason(t *testing.T, r handoverReason) {
	before := handoverReasons
	t.Cleanup(func() { handoverReasons = before })
	handoverReasons = append(slices.Clip(before), r)
}

// sleepingLeader returns the driver of a, which leads b and sleeps.
func sleepingLeader(t *testing.T) (*rig, *Driver) {
	r := newCluster(t, "a b")
	r.elect("a")
	r.pass(electionTimeout)
	d := r.driver("a")
	d.SeeHost(HostState{Links: &proto.Links{Out: []proto.Link{{Peer: "b", ID: 1, HeardAt: r.now}}}})
	r.agreeToSleep("a", "b")
	require.True(t, d.isAsleep)
	return r, d
}

// reasonOf returns a fact that holds only for one node.
func reasonOf(id proto.NodeID) func(*Driver, time.Duration) string {
	return func(d *Driver, _ time.Duration) string { return factIf(d.core.ID() == id, "it is tired") }
}

func only(id proto.NodeID) func(*Driver, time.Duration, *follower) bool {
	return func(_ *Driver, _ time.Duration, p *follower) bool { return p.ID() == id }
}

func (r *rig) timesLogged(id proto.NodeID, action string) (count int) {
	for _, line := range r.node(id).logLines {
		count += int(proto.BoolToUint(line.Action == action))
	}
	return count
}

func TestReasonWaitsForItsFirstAttemptAndChoosesAnAcceptedVoter(t *testing.T) {
	withReason(t, handoverReason{name: "test", fact: reasonOf("a"), accepts: only("c"), first: 3})
	r := newCluster(t, "a b c")
	r.elect("a")
	r.pass(2 * electionTimeout)
	require.Equal(t, proto.Leader, r.core("a").Role())
	r.pass(2 * electionTimeout)
	require.Equal(t, proto.Leader, r.core("c").Role())
	require.Equal(t, 1, r.timesLogged("a", "give up leadership"))
}

func TestReasonPausesAfterAFailedAttempt(t *testing.T) {
	withReason(t, handoverReason{name: "test", fact: reasonOf("a"), accepts: only("c"), first: 3, pause: 5, isRoutine: true})
	r := newCluster(t, "a b c")
	r.elect("a")
	r.stall("c") // it never gets the next entry
	r.propose("a", "x")
	for attempts := 1; attempts <= 3; attempts++ {
		r.pass(5 * electionTimeout)
		require.Equal(t, attempts, r.timesLogged("a", "hand over leadership"))
	}
	require.Equal(t, proto.Leader, r.core("a").Role())
	require.Zero(t, r.timesLogged("a", "give up leadership"))
}

func TestPauseEndsWithTheTermUnlessItOutlastsIt(t *testing.T) {
	for outlasts, leader := range map[bool]proto.NodeID{false: "c", true: "a"} {
		t.Run(string(leader), func(t *testing.T) {
			withReason(t, handoverReason{name: "test", fact: reasonOf("a"), accepts: only("c"), first: 1, pause: 100, outlastsTerm: outlasts})
			r := newCluster(t, "a b c")
			r.elect("a")
			r.pass(2 * electionTimeout)
			r.do("c", TransferRequested{To: "a", Done: func(proto.Index, error) {}})
			r.pass(2 * electionTimeout)
			require.Equal(t, leader, r.core("b").Leader())
		})
	}
}

func TestReasonWithoutSuccessorStepsDown(t *testing.T) {
	withReason(t, handoverReason{name: "test", fact: reasonOf("a"), first: 1, abstains: true})
	r := newCluster(t, "a b c")
	r.elect("a")
	r.passUntil(2*electionTimeout, "a steps down", func() bool { return r.core("a").Role() != proto.Leader })
	require.Greater(t, r.core("a").ElectionDeadline(), r.now+4*electionTimeout)
}

func TestReasonsHaveTheirOwnNames(t *testing.T) {
	names := map[string]bool{}
	for _, r := range handoverReasons {
		names[r.name] = true
	}
	require.Len(t, names, len(handoverReasons))
}

func TestSleepingLeaderWakesForAReasonThatMayFindASuccessor(t *testing.T) {
	nobody := func(*Driver, proto.NodeID) bool { return false }
	for name, c := range map[string]struct {
		reason   handoverReason
		deadline func(*rig, *Driver) time.Duration
	}{
		"at the first attempt": {handoverReason{accepts: only("b"), first: 1000},
			func(_ *rig, d *Driver) time.Duration { return d.electedAt + 1000*electionTimeout }},
		"again, if nobody was accepted": {handoverReason{accepts: only("")},
			func(r *rig, _ *Driver) time.Duration { return r.now + electionTimeout }},
		"never, if nobody is considered": {handoverReason{accepts: only("b"), among: nobody, first: 1000},
			func(*rig, *Driver) time.Duration { return core.Never }},
	} {
		t.Run(name, func(t *testing.T) {
			c.reason.name, c.reason.fact = "test", reasonOf("a")
			withReason(t, c.reason)
			r, d := sleepingLeader(t)
			require.Equal(t, c.deadline(r, d), d.Deadline())
		})
	}
}

func TestAttemptPausesEveryReasonThatApplies(t *testing.T) {
	withReason(t, handoverReason{name: "urgent", fact: reasonOf("a"), accepts: only("c"), first: 1, pause: 4})
	withReason(t, handoverReason{name: "other", fact: reasonOf("a"), accepts: only("c"), first: 1, pause: 4})
	r := newCluster(t, "a b c")
	r.elect("a")
	r.stall("c") // it answers heartbeats, and never has the whole log
	r.propose("a", "x")
	r.pass(12 * electionTimeout)
	require.Equal(t, 3, r.timesLogged("a", "give up leadership"))
}

// The caller can try again elsewhere only if the command is in no log.
func TestCommandInTheTurnOfAStepDownIsRefused(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.stall("a")
	r.propose("a", "x")
	r.pass(5*electionTimeout - 1)
	require.Equal(t, proto.Leader, r.core("a").Role())
	r.now++
	out := r.propose("a", "y")
	require.Equal(t, proto.Follower, r.core("a").Role())
	require.ErrorIs(t, out[0].err, proto.ErrNotLeader)
}
