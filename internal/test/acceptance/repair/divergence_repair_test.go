package repair_test

import (
	"context"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Repairs in clusters with a diverged member.

// The leader knows that c differs, and c is about to stop for that. So c is no part of the majority without b.
func TestRepairDoesNotCountOnADivergedVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		options := fixture.Repairing(t, fixture.Comparing, stoppingOnDivergence, func(config *raft.Config) {
			config.Admit = func(ctx context.Context, _ raft.JoinRequest) error {
				select {
				case <-gate:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			}
		})
		options.Machine, options.Ended = fixture.NewSumming, fixture.MayDiverge
		c := fixture.StartFilled(t, 3, options)
		_, err := c.Members["c"].Machine.Apply([]byte(fixture.Flaw))
		require.NoError(t, err)
		time.Sleep(fixture.CompareEvery - 9*time.Second)
		c.Corrupt("b", fixture.LogFiles, "command 7")
		c.Eventually(2*fixture.CompareEvery, "the leader to know", func() bool { r := c.Status("a").Comparison; return r != nil && len(r.Differing) > 0 })
		close(gate)
		time.Sleep(testenv.Size(3*fixture.CompareEvery, 5*time.Minute))
		_, err = c.Node("a").Propose(fixture.TimeoutContext(t), []byte("x"))
		require.NoError(t, err)
	})
}

// A member that StopOnDivergence has stopped, and whose log has one damaged entry at the next start.
func TestMemberStoppedForDivergenceServesNothingAfterARepair(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t, fixture.Comparing, stoppingOnDivergence)
		all := map[raft.NodeID]fixture.SummingDurable{}
		options.Ended = fixture.MayDiverge
		options.Machine = func(id raft.NodeID) raft.StateMachine {
			if _, ok := all[id]; !ok {
				all[id] = fixture.SummingDurable{DurableMachine: new(fixture.DurableMachine), HasFlaw: new(atomic.Bool)}
			}
			return all[id]
		}
		c := fixture.StartFilled(t, 3, options)
		c.InjectFlaw("c")
		c.AwaitEnd("c")
		c.CheckExit(c.Members["c"])
		c.Corrupt("c", fixture.LogFiles, "command 7")
		c.Start("c")
		c.Eventually(time.Minute, "the end", func() bool {
			_, err := c.Node("c").Read(fixture.TimeoutContext(t), raft.ReadOptions{})
			require.Error(t, err)
			return c.Node("c").Err() != nil
		})
		require.ErrorIs(t, c.Node("c").Err(), raft.ErrDiverged)

		c.CheckExit(c.Members["c"])
		fixture.DropNewDisk(t, c.Config("c").DataDir)
		_, err := c.FailStart("c")
		require.ErrorIs(t, err, raft.ErrDiverged)
	})
}

// The disk of c fails before c learns that it differs. Its state machine outlives the repair.
func TestFindingReachesTheNextDisk(t *testing.T) {
	fixture.PlainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t, fixture.Comparing, stoppingOnDivergence, func(config *raft.Config) { config.ScrubInterval = time.Second })
		options.Machine, options.Ended = fixture.NewSumming, fixture.MayDiverge
		c := fixture.StartFilled(t, 3, options)
		divergeUnnotified(c, "c", "a")
		require.NoError(t, os.Remove(c.NewestFile("c", fixture.LogFiles)))
		time.Sleep(4 * electionTimeout)
		c.Network.Intercept(nil)
		c.AwaitEnd("c")
		require.ErrorIs(t, c.Node("c").Err(), raft.ErrDiverged)
	})
}
