// Package snapshots_test tests snapshots, backups and restores, also of large states and on full disks.
package snapshots_test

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
		TestMoveLeavesNoCopyAndIsRestoredOnce,
		TestRetainedEntriesOutlastSnapshotsAndRestarts,
		TestRetainedEntriesMoveWithTheReplica,
		TestRetainedEntriesArriveDespiteAnInterruption,
		TestDurableStateMachineGoesOnWhereItWas,
		TestExecuteWaitsForDiskSpace,
	)
}
