// Package members_test tests who belongs to a cluster and who leads it: the bootstrap, changes of members and addresses,
// copies, and handovers.
package members_test

import (
	"testing"

	"github.com/raft/raft/internal/test/fixture"
)

const (
	heartbeat       = fixture.Heartbeat
	electionTimeout = fixture.ElectionTimeout
	convergeTime    = fixture.ConvergeTime
)

func TestMain(m *testing.M) { fixture.Main(m) }

func TestHosted(t *testing.T) {
	fixture.RunHosted(t,
		TestLeadershipIsTransferred,
		TestWipedMemberHeals,
		TestKilledLeadersAreReplacedAtOnce,
		TestIdleMemberProbesOnlyThoseThatItNeeds,
		TestMemberProbesItsNewLeader,
	)
}
