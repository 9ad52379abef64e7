package snapshots_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// startWitnessOnVolume starts a and b, and a witness w on a volume like theirs.
func startWitnessOnVolume(t *testing.T) *volumeCluster {
	c := startOnVolumes(t, 2, fixture.Options{Configure: func(c *raft.Config) { c.Witness = c.ID == "w" }})
	c.AddVoters("w")
	return c
}

// Scenario X5.
func TestWitnessOnASmallDiskKeepsRoomForADemotion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWitnessOnVolume(t)
		c.putMany("a", 4, keysFor(300))
		c.cutPower("b")
		var err error
		for key := 0; err == nil; key++ {
			err = c.put("a", key%4)
		}
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.ErrorContains(t, err, "witness w is full")
		require.InDelta(t, 0.35, float64(c.Status("w").WitnessBytes)/volumeBytes, 0.2)

		c.cutPower("a", "w")
		c.Start("a", "w")
		require.NoError(t, c.Node(c.Leader()).EnsureMember(fixture.TimeoutContext(t), raft.Member{ID: "b", Role: raft.Learner}))
		c.putMany("a", 4, keysFor(100))
		c.requireWritten("a")
	})
}

func TestWitnessWhoseDiskIsFilledByOthersLosesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWitnessOnVolume(t)
		c.fill("w")
		c.putMany("a", 4, keysFor(100))
		c.free("w")
		c.awaitRoom()

		c.cutPower("b")
		c.putMany("a", 4, 10)
		c.fill("w")
		time.Sleep(2 * heartbeat)
		require.ErrorIs(t, c.put("a", 0), raft.ErrDiskFull)
		c.requireWritten("a")
		c.cutPower("a")
		c.Start("b")
		c.requireWritten("b")
	})
}
