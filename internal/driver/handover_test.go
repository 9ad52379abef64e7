package driver

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// withReason adds a reason to the table, for one test. So that test cannot be parallel.
func withReason(t *testing.T, r handoverReason) {
	before := handoverReasons
	t.Cleanup(func() { handoverReasons = before })
	handoverReasons = append(slices.Clip(before), r)
}

// reasonOf returns a fact that holds only for one node.
func reasonOf(id proto.NodeID) func(*Driver, time.Duration) string {
	return func(d *Driver, _ time.Duration) string { return factIf(d.core.ID() == id, "it is tired") }
}

func only(id proto.NodeID) func(*Driver, time.Duration, *follower) bool {
	return func(_ *Driver, _ time.Duration, p *follower) bool { return p.ID() == id }
}

func TestReasonWithoutSuccessorStepsDown(t *testing.T) {
	withReason(t, handoverReason{name: "test", fact: reasonOf("a"), first: 1, abstains: true})
	r := newCluster(t, "a b c")
	r.elect("a")
	r.passUntil(2*electionTimeout, "a steps down", func() bool { return r.core("a").Role() != proto.Leader })
	require.Greater(t, r.core("a").ElectionDeadline(), r.now+4*electionTimeout)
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
