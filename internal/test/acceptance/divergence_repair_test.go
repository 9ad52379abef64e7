package raft_test

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Repairs in clusters with a diverged member.

// The leader knows that c differs, and c is about to stop for that. So c is no part of the majority without b.
func TestRepairDoesNotCountOnADivergedVoter(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		options := repairing(t, comparing, stoppingOnDivergence, func(config *raft.Config) {
			config.Admit = func(ctx context.Context, _ raft.JoinRequest) error {
				select {
				case <-gate:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			}
		})
		options.machine, options.ended = newSumming, mayDiverge
		c := startFilled(t, 3, options)
		_, err := c.members["c"].machine.Apply([]byte(flaw))
		require.NoError(t, err)
		time.Sleep(compareEvery - 9*time.Second)
		c.corrupt("b", logFiles, "command 7")
		c.eventually(2*compareEvery, "the leader to know", func() bool { r := c.status("a").Comparison; return r != nil && len(r.Differing) > 0 })
		close(gate)
		time.Sleep(testenv.Size(3*compareEvery, 5*time.Minute))
		_, err = c.node("a").Propose(timeoutContext(t), []byte("x"))
		require.NoError(t, err)
	})
}

// A member that StopOnDivergence has stopped, and whose log has one damaged entry at the next start.
func TestMemberStoppedForDivergenceServesNothingAfterARepair(t *testing.T) {
	plainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t, comparing, stoppingOnDivergence)
		all := map[raft.NodeID]summingDurable{}
		options.ended = mayDiverge
		options.machine = func(id raft.NodeID) raft.StateMachine {
			if _, ok := all[id]; !ok {
				all[id] = summingDurable{durableMachine: new(durableMachine), hasFlaw: new(atomic.Bool)}
			}
			return all[id]
		}
		c := startFilled(t, 3, options)
		c.injectFlaw("c")
		c.awaitEnd("c")
		c.checkExit(c.members["c"])
		c.corrupt("c", logFiles, "command 7")
		c.start("c")
		c.eventually(time.Minute, "the end", func() bool {
			_, err := c.node("c").Read(timeoutContext(t), raft.ReadOptions{})
			require.Error(t, err)
			return c.node("c").Err() != nil
		})
		require.ErrorIs(t, c.node("c").Err(), raft.ErrDiverged)

		c.checkExit(c.members["c"])
		dropNewDisk(t, c.config("c").DataDir)
		_, err := c.failStart("c")
		require.ErrorIs(t, err, raft.ErrDiverged)
	})
}

// The disk of c fails before c learns that it differs. Its state machine outlives the repair.
func TestFindingReachesTheNextDisk(t *testing.T) {
	plainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t, comparing, stoppingOnDivergence, func(config *raft.Config) { config.ScrubInterval = time.Second })
		options.machine, options.ended = newSumming, mayDiverge
		c := startFilled(t, 3, options)
		c.divergeUnnotified("c", "a")
		require.NoError(t, os.Remove(c.newestFile("c", logFiles)))
		time.Sleep(4 * electionTimeout)
		c.network.Intercept(nil)
		c.awaitEnd("c")
		require.ErrorIs(t, c.node("c").Err(), raft.ErrDiverged)
	})
}

// No comparison can clear c while it alone has its version.
func TestUnverifiedLeaderHandsOverForARepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		versions := map[raft.NodeID]string{}
		options := repairing(t, comparing, func(config *raft.Config) { config.ApplicationVersion = versions[config.ID] })
		options.machine = newSumming
		c := startFilled(t, 3, options)
		c.injectFlaw("c")
		versions["c"] = "2"
		c.restart("c")
		time.Sleep(2 * compareEvery)
		c.makeLeader("c")
		c.stop("b")
		c.corrupt("b", logFiles, "command 7")
		c.start("b")
		c.eventually(time.Minute, "a new disk", func() bool { return c.status("b").Repairs == 1 })
	})
}

func TestRepairKeepsTheFindingAboutTheStateMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t, comparing)
		options.machine = newSumming
		c := startFilled(t, 3, options)
		c.injectFlaw("c")
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict { // so that no comparison finds it again
			call, ok := message.(*raft.ForwardRequest)
			return raft.Verdict{Drop: ok && call.Kind == raft.ForwardChecksum}
		})
		c.corrupt("c", logFiles, "command 25")
		c.eventually(time.Minute, "c is repaired", func() bool { return c.status("c").Repairs > 0 })
		time.Sleep(2 * convergeTime)
		require.Contains(t, c.applied("c"), flaw)
		require.Equal(t, "state", c.failedChecks("c", raft.ReadyOptions{}))
	})
}

// The repair loses the record of the divergence with the log, but the durable state remains.
func TestDurableStateIsWithheldAfterItsLogWasUnreadable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options, machines := repairing(t, comparing), map[raft.NodeID]summingDurable{}
		options.machine = func(id raft.NodeID) raft.StateMachine {
			if _, exists := machines[id]; !exists {
				machines[id] = summingDurable{new(durableMachine), new(atomic.Bool)}
			}
			return machines[id]
		}
		c := startFilled(t, 3, options)
		c.injectFlaw("c")
		c.stop("c")
		c.corrupt("c", logFiles, "command 25")
		require.NoError(t, os.Remove(filepath.Join(c.replicaDir("c"), "cluster")))
		c.restart("a", "b") // so no member remembers the divergence
		var chunks atomic.Int64
		c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			if _, isChunk := message.(*raft.InstallSnapshot); isChunk && from == "c" {
				chunks.Add(1)
			}
			call, ok := message.(*raft.ForwardRequest)
			return raft.Verdict{Drop: ok && call.Kind == raft.ForwardChecksum}
		})
		c.start("c")
		c.eventually(time.Minute, "c is repaired", func() bool { return c.status("c").Repairs > 0 })
		c.awaitReady("c")
		c.takeSnapshot("c")
		c.makeLeader("c")
		c.join("d")
		require.NoError(t, c.node("c").AddLearner(t.Context(), newMember("d")))
		time.Sleep(2 * convergeTime)
		require.Equal(t, c.applied("a"), c.applied("d"))
		require.Zero(t, chunks.Load())
	})
}
