// Package calls_test tests what a program does with one node or a cluster: its start and stop, commands, reads, sessions
// and callbacks.
package calls_test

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
		TestProposeAsyncCallsBackExactlyOnce,
		TestNothingIsAcknowledgedBeforeItIsDurable,
		TestLeaseReadsOfAnIsolatedLeader,
		TestCallsAfterStopEndAtOnce,
	)
}
