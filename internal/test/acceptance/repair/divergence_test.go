package repair_test

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// What a member does once its state is known to differ.

// removeFlaw takes the flaw out of a state again.
func removeFlaw(c *fixture.Cluster, id raft.NodeID) {
	state, err := json.Marshal(slices.DeleteFunc(c.Applied(id), func(command string) bool { return command == fixture.Flaw }))
	require.NoError(c.T, err)
	require.NoError(c.T, c.Members[id].Machine.Restore(state))
}

// requireNeverLeads requires for a time that a member does not lead.
func requireNeverLeads(c *fixture.Cluster, id raft.NodeID, period time.Duration) {
	c.T.Helper()
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(heartbeat / 4) {
		require.False(c.T, c.IsLeader(id))
	}
}

// countChunks counts the chunks of snapshots that a member sends from now on.
func countChunks(c *fixture.Cluster, id raft.NodeID) *atomic.Int64 {
	count := new(atomic.Int64)
	c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
		if _, isChunk := message.(*raft.InstallSnapshot); isChunk && from == id {
			count.Add(1)
		}
		return raft.Verdict{}
	})
	return count
}

func TestDivergedLeaderHandsOverForGood(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, nil)
		c.Prefer("a", 9)
		c.InjectFlaw("a")
		requireNeverLeads(c, "a", 2*fixture.CompareEvery)
		c.TakeSnapshot("a")
		var hasLed atomic.Bool // if only for an instant
		c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			if _, isHeartbeat := message.(*raft.Heartbeat); isHeartbeat && from == "a" {
				hasLed.Store(true)
			}
			return raft.Verdict{}
		})

		leader := c.Leader()
		c.Restart(leader)
		requireNeverLeads(c, "a", fixture.CompareEvery)

		c.Kill(c.IDs...)
		c.Start("a")
		time.Sleep(convergeTime)
		require.Contains(t, c.FailedChecks("a", raft.ReadyOptions{WithoutLeader: true}), "state")
		c.Start("b")
		requireNeverLeads(c, "a", 2*fixture.CompareEvery)
		require.ErrorIs(t, c.Node("b").TransferLeadership(t.Context(), "a"), raft.ErrTransferFailed)
		require.Equal(t, []raft.NodeID{"a"}, c.Status("b").Comparison.Differing, "b has it from a")
		require.False(t, c.Status("b").Comparison.Split)

		for range testenv.Size(2, 10) { // the election timeouts are random
			c.Kill("b")
			time.Sleep(4 * electionTimeout)
			c.Start("b")
			c.Leader()
			time.Sleep(electionTimeout)
		}
		time.Sleep(convergeTime)
		require.False(t, hasLed.Load())
	})
}

// The leader has no checksum from c, so it sees only that two states differ.
func TestLeaderLearnsFromAFollowerThatItDiffers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, nil)
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			switch message.(type) {
			case *raft.ForwardRequest, *raft.ForwardResponse: // with the checksums
				return raft.Verdict{Drop: to == "a"}
			}
			return raft.Verdict{}
		})
		c.InjectFlaw("a")
		requireNeverLeads(c, "a", convergeTime)
	})
}

func TestOnlyElectableMemberDiffers(t *testing.T) {
	t.Parallel()
	// b lags, a has the entries that it lacks, and c is gone.
	strand := func(t *testing.T, more func(*raft.Config)) *fixture.Cluster {
		c := fixture.StartCompared(t, 3, more)
		c.InjectFlaw("a")
		c.MakeLeader("c")
		c.Stop("b")
		c.ProposeMany("c", 100, 50)
		return c
	}
	t.Run("entries suffice", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := strand(t, fixture.FrequentSnapshots)
			want := c.Applied("c")
			c.Kill("c")
			c.Start("b")
			c.Eventually(convergeTime, "b leads", func() bool { return c.IsLeader("b") })
			c.Propose("b", "afterwards")
			require.Equal(t, append(want, "afterwards"), c.Applied("b"))
		})
	})
	for name, restarts := range map[string]bool{
		"a snapshot is needed": false, "a snapshot is needed after a restart": true,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := strand(t, nil)
				c.TakeSnapshot("a")
				chunks := countChunks(c, "a")
				c.Kill("c")
				if restarts {
					c.Restart("a")
				}
				c.Start("b")
				time.Sleep(3 * fixture.CompareEvery)
				require.Contains(t, c.Status("a").Reason, "this node sends none")
				c.Start("c")
				c.Eventually(convergeTime, "b catches up", func() bool { return slices.Contains(c.Applied("b"), "command 149") })
				require.NotContains(t, c.Applied("b"), fixture.Flaw)
				require.Zero(t, chunks.Load())
			})
		})
	}
}

func TestSnapshotTransferEndsWhenItsSenderIsFoundToDiffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, func(config *raft.Config) { config.SnapshotRate = 64 << 10 })
		c.Propose("a", string(bytes.Repeat([]byte("x"), 900<<10)))
		c.Propose("a", string(bytes.Repeat([]byte("y"), 900<<10)))
		c.AwaitEqual()
		_, err := c.Members["a"].Machine.Apply([]byte(fixture.Flaw))
		require.NoError(t, err)
		c.TakeSnapshot("a")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isHandover := message.(*raft.TimeoutNow)
			return raft.Verdict{Drop: isHandover}
		})
		c.Join("d")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("d")))
		c.Eventually(convergeTime, "d receives", func() bool { return c.Status("d").Receiving != nil })
		time.Sleep(3 * fixture.CompareEvery)
		require.True(t, c.IsLeader("a") && c.Differs("a"))
		require.Empty(t, c.Applied("d"))
	})
}

func TestMemberThatStoppedOverDivergenceServesNothing(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*fixture.Cluster){
		"a follower":          func(c *fixture.Cluster) { c.MakeLeader("b") },
		"the leader":          func(*fixture.Cluster) {},
		"told by a heartbeat": func(c *fixture.Cluster) { c.MakeLeader("b"); c.Network.Cut("a", "c"); c.Network.Cut("c", "a") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCompared(t, 3, stoppingOnDivergence)
				prepare(c)
				c.InjectFlaw("a")
				c.AwaitEnd("a")
				require.ErrorIs(t, c.Node("a").Err(), raft.ErrDiverged)
				for range 2 {
					node, err := c.FailStart("a")
					require.ErrorIs(t, err, raft.ErrDiverged)
					_, err = node.Read(t.Context(), raft.ReadOptions{Level: raft.ReadLocal})
					require.ErrorIs(t, err, raft.ErrStopped)
					_, err = node.Backup(t.Context(), new(bytes.Buffer))
					require.ErrorIs(t, err, raft.ErrStopped)
					require.Error(t, node.Status().Readiness(raft.ReadyOptions{WithoutLeader: true}).Err())
					require.Empty(t, c.Applied("a"))
				}
			})
		})
	}
}

func TestDivergenceIsOnDiskBeforeTheStop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, stoppingOnDivergence)
		c.Disk("b").Slow(4 * electionTimeout) // the write of the mark is under way when b learns it
		c.InjectFlaw("b")
		c.AwaitEnd("b")
		_, err := c.FailStart("b")
		require.ErrorIs(t, err, raft.ErrDiverged)
	})
}

func TestWaysOutOfAStopOverDivergence(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*raft.Config){
		"without StopOnDivergence": func(config *raft.Config) { config.StopOnDivergence = false },
		"another version":          func(config *raft.Config) { config.ApplicationVersion = "2" },
		"an empty disk":            nil,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCompared(t, 3, stoppingOnDivergence)
				c.InjectFlaw("c")
				c.AwaitEnd("c")
				if change == nil {
					require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
					c.Wipe("c")
					require.NoError(t, c.Node("a").AddVoter(t.Context(), fixture.Member("c")))
				} else {
					c.Options.Each = func(_ raft.NodeID, config *raft.Config) { change(config) }
					c.Start("c")
					c.Restart("a") // a majority has its version
				}
				time.Sleep(2 * fixture.CompareEvery)
				require.Empty(t, c.FailedChecks("c", raft.ReadyOptions{}))
				c.Stop("c")
				c.Start("c")
				time.Sleep(2 * fixture.CompareEvery)
				require.Empty(t, c.FailedChecks("c", raft.ReadyOptions{}))
				c.MakeLeader("c")
			})
		})
	}
}

func TestSnapshotFromTheTimeOfDivergenceIsNotUsed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, nil)
		c.InjectFlaw("c")
		c.TakeSnapshot("c")
		removeFlaw(c, "c")
		c.Eventually(2*fixture.CompareEvery, "c agrees", func() bool { return !c.Differs("c") })
		time.Sleep(electionTimeout)
		c.Stop("c")
		c.Start("c")
		c.AwaitReady("c")
		c.MakeLeader("c")
		c.Join("d")
		require.NoError(t, c.Node("c").AddVoter(t.Context(), fixture.Member("d")))
		require.NotContains(t, c.AwaitEqual(), fixture.Flaw)
		require.Positive(t, c.RestoreCount("d"))
	})
}

// failingSnapshots fails to take snapshots while its flag is set.
type failingSnapshots struct {
	fixture.Summing
	refuses *atomic.Bool
}

func (m failingSnapshots) Snapshot() ([]byte, error) {
	if m.refuses.Load() {
		return nil, fixture.ErrMachine
	}
	return m.Summing.Snapshot()
}

// The member agrees again, and cannot replace the snapshot that has the flaw.
func TestSnapshotFromTheTimeOfDivergenceIsNotSent(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var refuses atomic.Bool
			c := fixture.StartFilled(t, 3, fixture.Options{Configure: fixture.Comparing, Machine: func(raft.NodeID) raft.StateMachine {
				return failingSnapshots{fixture.Summing{Recorder: fixture.NewRecorder()}, &refuses}
			}})
			c.InjectFlaw("c")
			c.TakeSnapshot("c")
			refuses.Store(true)
			removeFlaw(c, "c")
			c.Eventually(2*fixture.CompareEvery, "c agrees", func() bool { return !c.Differs("c") })
			time.Sleep(electionTimeout)
			if restarts { // and so has the flaw again
				c.Stop("c")
				c.Start("c")
				time.Sleep(electionTimeout)
				requireNoAnswers(t, c.Node("c"), "replace this member")
				return
			}
			c.MakeLeader("c")
			c.Join("d")
			require.NoError(t, c.Node("c").AddLearner(t.Context(), fixture.Member("d")))
			time.Sleep(convergeTime)
			refuses.Store(false)
			time.Sleep(70 * time.Second)
			require.Equal(t, c.Applied("a"), c.Applied("d"))
		})
	}
}

// startWithFlawedMajority gives b and c of five voters the same flaw. Once they are found to differ it
// removes two sound voters, so that b and c are two of three.
func startWithFlawedMajority(t *testing.T) *fixture.Cluster {
	c := fixture.StartCompared(t, 5, nil)
	c.InjectFlaw("b", "c")
	for _, id := range []raft.NodeID{"d", "e"} {
		c.Stop(id)
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), id))
	}
	return c
}

func TestLastSoundMemberIsNotBlamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithFlawedMajority(t)
		c.Kill("a")
		c.Start("a") // it forgets the names
		time.Sleep(3 * fixture.CompareEvery)
		require.EqualValues(t, "a", c.Leader())
		for _, id := range c.Running() {
			require.Equal(t, []raft.NodeID{"b", "c"}, c.Status(id).Comparison.Differing, id)
		}
	})
}

func TestOnlyARecoveryAcceptsTheStateOfADivergedSoleVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		version, options := "1", fixture.Directories(t)
		options.Machine, options.Ended = fixture.NewSumming, fixture.MayBeRemoved
		options.Configure = func(config *raft.Config) { fixture.Comparing(config); config.ApplicationVersion = version }
		c := fixture.StartFilled(t, 3, options)
		c.InjectFlaw("c")
		c.TakeSnapshot("c")
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "b"))
		require.ErrorIs(t, c.Node("a").RemoveMember(t.Context(), "a"), raft.ErrInvalidChange, "it has the last sound state")
		_, err := c.Node("a").ChangeMembers(t.Context(), 0, raft.MemberChange{Kind: raft.ChangeRemove, Member: raft.Member{ID: "a"}, Force: true})
		require.NoError(t, err)
		c.Stop("a", "b")
		version = "2"
		c.Restart("c")
		time.Sleep(2 * fixture.CompareEvery)
		requireNoAnswers(t, c.Node("c"), "RecoverCluster")

		c.Stop("c")
		_, err = raft.SalvageBackup(c.OfflineDir("c"), io.Discard)
		require.ErrorIs(t, err, raft.ErrDiverged)
		survivor, err := raft.RecoverCluster(c.OfflineDir("c"), raft.Member{ID: "c"})
		require.NoError(t, err)
		require.True(t, survivor.Diverged)
		require.Contains(t, survivor.String(), "its state is not known to agree")
		c.Start("c")
		c.AwaitReady("c")
		c.Join("d")
		require.NoError(t, c.Node("c").AddVoter(fixture.TimeoutContext(t), fixture.Member("d")))
		require.Contains(t, c.AwaitEqual(), fixture.Flaw)
	})
}
