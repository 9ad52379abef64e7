package raft_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// What a member does once its state is known to differ.

const flaw = "not in the log"

var compareEvery = testenv.Size(12*time.Second, 20*time.Second)

// comparing compares often, and keeps so few entries that a member which lags needs a snapshot.
func comparing(config *raft.Config) { config.CompareInterval, config.TrailingEntries = compareEvery, 1 }

// startCompared starts a cluster that a leads. more is called at each start of a node.
func startCompared(t *testing.T, n int, more func(*raft.Config)) *cluster {
	return startFilled(t, n, clusterOptions{machine: newSumming, ended: mayDiverge, configure: func(config *raft.Config) {
		if comparing(config); more != nil {
			more(config)
		}
	}})
}

func mayDiverge(t *testing.T, id raft.NodeID, err error) {
	if !errors.Is(err, raft.ErrDiverged) {
		mayBeRemovedOrWiped(t, id, err)
	}
}

// injectFlaw gives the states of members the same flaw, and waits until they have detected it.
func (c *cluster) injectFlaw(ids ...raft.NodeID) {
	c.t.Helper()
	for _, id := range ids {
		if a, ok := c.members[id].machine.(summingDurable); ok {
			a.hasFlaw.Store(true)
			continue
		}
		_, err := c.members[id].machine.Apply([]byte(flaw))
		require.NoError(c.t, err)
	}
	for _, id := range ids {
		c.eventually(2*compareEvery, string(id)+" knows that it differs", func() bool { return c.differs(id) })
	}
	time.Sleep(heartbeat)
}

// removeFlaw takes the flaw out of a state again.
func (c *cluster) removeFlaw(id raft.NodeID) {
	state, err := json.Marshal(slices.DeleteFunc(c.applied(id), func(command string) bool { return command == flaw }))
	require.NoError(c.t, err)
	require.NoError(c.t, c.members[id].machine.Restore(state))
}

func (c *cluster) differs(id raft.NodeID) bool {
	r := c.status(id).Comparison
	return r != nil && slices.Contains(r.Differing, id)
}

// requireNeverLeads requires for a time that a member does not lead.
func (c *cluster) requireNeverLeads(id raft.NodeID, period time.Duration) {
	c.t.Helper()
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(heartbeat / 4) {
		require.False(c.t, c.isLeader(id))
	}
}

// countChunks counts the chunks of snapshots that a member sends from now on.
func (c *cluster) countChunks(id raft.NodeID) *atomic.Int64 {
	count := new(atomic.Int64)
	c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
		if _, isChunk := message.(*raft.InstallSnapshot); isChunk && from == id {
			count.Add(1)
		}
		return raft.Verdict{}
	})
	return count
}

func TestDivergedLeaderHandsOverForGood(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCompared(t, 3, nil)
		c.prefer("a", 9)
		c.injectFlaw("a")
		c.requireNeverLeads("a", 2*compareEvery)
		c.takeSnapshot("a")
		var hasLed atomic.Bool // if only for an instant
		c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			if _, isHeartbeat := message.(*raft.Heartbeat); isHeartbeat && from == "a" {
				hasLed.Store(true)
			}
			return raft.Verdict{}
		})

		leader := c.leader()
		c.restart(leader)
		c.requireNeverLeads("a", compareEvery)

		c.kill(c.ids...)
		c.start("a")
		time.Sleep(convergeTime)
		require.Contains(t, c.failedChecks("a", raft.ReadyOptions{WithoutLeader: true}), "state")
		c.start("b")
		c.requireNeverLeads("a", 2*compareEvery)
		require.ErrorIs(t, c.node("b").TransferLeadership(t.Context(), "a"), raft.ErrTransferFailed)
		require.Equal(t, []raft.NodeID{"a"}, c.status("b").Comparison.Differing, "b has it from a")
		require.False(t, c.status("b").Comparison.Split)

		for range testenv.Repeats(2, 10) { // the election timeouts are random
			c.kill("b")
			time.Sleep(4 * electionTimeout)
			c.start("b")
			c.leader()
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
		c := startCompared(t, 3, nil)
		c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			switch message.(type) {
			case *raft.ForwardRequest, *raft.ForwardResponse: // with the checksums
				return raft.Verdict{Drop: to == "a"}
			}
			return raft.Verdict{}
		})
		c.injectFlaw("a")
		c.requireNeverLeads("a", convergeTime)
	})
}

func TestOnlyElectableMemberDiffers(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	// b lags, a has the entries that it lacks, and c is gone.
	strand := func(t *testing.T, more func(*raft.Config)) *cluster {
		c := startCompared(t, 3, more)
		c.injectFlaw("a")
		c.makeLeader("c")
		c.stop("b")
		c.proposeMany("c", 100, 50)
		return c
	}
	t.Run("entries suffice", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := strand(t, frequentSnapshots)
			want := c.applied("c")
			c.kill("c")
			c.start("b")
			c.eventually(convergeTime, "b leads", func() bool { return c.isLeader("b") })
			c.propose("b", "afterwards")
			require.Equal(t, append(want, "afterwards"), c.applied("b"))
		})
	})
	for name, restarts := range sample(map[string]bool{
		"a snapshot is needed": false, "a snapshot is needed after a restart": true,
	}, "a snapshot is needed") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := strand(t, nil)
				c.takeSnapshot("a")
				chunks := c.countChunks("a")
				c.kill("c")
				if restarts {
					c.restart("a")
				}
				c.start("b")
				time.Sleep(3 * compareEvery)
				require.Contains(t, c.status("a").Reason, "this node sends none")
				c.start("c")
				c.eventually(convergeTime, "b catches up", func() bool { return slices.Contains(c.applied("b"), "command 149") })
				require.NotContains(t, c.applied("b"), flaw)
				require.Zero(t, chunks.Load())
			})
		})
	}
}

func TestSnapshotTransferEndsWhenItsSenderIsFoundToDiffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCompared(t, 3, func(config *raft.Config) { config.SnapshotRate = 64 << 10 })
		c.propose("a", string(bytes.Repeat([]byte("x"), 900<<10)))
		c.propose("a", string(bytes.Repeat([]byte("y"), 900<<10)))
		c.awaitEqual()
		_, err := c.members["a"].machine.Apply([]byte(flaw))
		require.NoError(t, err)
		c.takeSnapshot("a")
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isHandover := message.(*raft.TimeoutNow)
			return raft.Verdict{Drop: isHandover}
		})
		c.join("d")
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("d")))
		c.eventually(convergeTime, "d receives", func() bool { return c.status("d").Receiving != nil })
		time.Sleep(3 * compareEvery)
		require.True(t, c.isLeader("a") && c.differs("a"))
		require.Empty(t, c.applied("d"))
	})
}

func TestMemberThatStoppedOverDivergenceServesNothing(t *testing.T) {
	t.Parallel()
	for name, prepare := range sample(map[string]func(*cluster){
		"a follower":          func(c *cluster) { c.makeLeader("b") },
		"the leader":          func(*cluster) {},
		"told by a heartbeat": func(c *cluster) { c.makeLeader("b"); c.network.Cut("a", "c"); c.network.Cut("c", "a") },
	}, "the leader") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCompared(t, 3, stoppingOnDivergence)
				prepare(c)
				c.injectFlaw("a")
				c.awaitEnd("a")
				require.ErrorIs(t, c.node("a").Err(), raft.ErrDiverged)
				for range 2 {
					node, err := c.failStart("a")
					require.ErrorIs(t, err, raft.ErrDiverged)
					_, err = node.Read(t.Context(), raft.ReadOptions{Level: raft.ReadLocal})
					require.ErrorIs(t, err, raft.ErrStopped)
					_, err = node.Backup(t.Context(), new(bytes.Buffer))
					require.ErrorIs(t, err, raft.ErrStopped)
					require.Error(t, node.Status().Readiness(raft.ReadyOptions{WithoutLeader: true}).Err())
					require.Empty(t, c.applied("a"))
				}
			})
		})
	}
}

func TestDivergenceIsOnDiskBeforeTheStop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCompared(t, 3, stoppingOnDivergence)
		c.disk("b").slow(4 * electionTimeout) // the write of the mark is under way when b learns it
		c.injectFlaw("b")
		c.awaitEnd("b")
		_, err := c.failStart("b")
		require.ErrorIs(t, err, raft.ErrDiverged)
	})
}

func TestWaysOutOfAStopOverDivergence(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, change := range sample(map[string]func(*raft.Config){
		"without StopOnDivergence": func(config *raft.Config) { config.StopOnDivergence = false },
		"another version":          func(config *raft.Config) { config.ApplicationVersion = "2" },
		"an empty disk":            nil,
	}, "another version", "an empty disk") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCompared(t, 3, stoppingOnDivergence)
				c.injectFlaw("c")
				c.awaitEnd("c")
				if change == nil {
					require.NoError(t, c.node("a").RemoveMember(t.Context(), "c"))
					c.wipe("c")
					require.NoError(t, c.node("a").AddVoter(t.Context(), newMember("c")))
				} else {
					c.options.each = func(_ raft.NodeID, config *raft.Config) { change(config) }
					c.start("c")
				}
				time.Sleep(2 * convergeTime)
				require.Empty(t, c.failedChecks("c", raft.ReadyOptions{}))
				c.options.each = nil
				c.stop("c")
				c.start("c")
				time.Sleep(2 * compareEvery)
				require.Empty(t, c.failedChecks("c", raft.ReadyOptions{}))
				c.makeLeader("c")
			})
		})
	}
}

// A new version says nothing about the state, so a rolling upgrade must not spread a state that differs.
func TestUpgradedMemberStillWithholdsItsState(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		version := "1"
		c := startCompared(t, 3, func(config *raft.Config) { config.ApplicationVersion = version })
		c.injectFlaw("c")
		c.takeSnapshot("c")
		c.stop("c")
		version = "2"
		c.start("c")
		time.Sleep(2 * compareEvery)
		c.makeLeader("c")
		c.join("d")
		require.NoError(t, c.node("c").AddLearner(t.Context(), newMember("d")))
		time.Sleep(2 * compareEvery)
		require.Equal(t, c.applied("a"), c.applied("d"))
		require.False(t, c.differs("d"), "c alone is no majority of its version")
	})
}

func TestSnapshotFromTheTimeOfDivergenceIsNotUsed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCompared(t, 3, nil)
		c.injectFlaw("c")
		c.takeSnapshot("c")
		c.removeFlaw("c")
		c.eventually(2*compareEvery, "c agrees", func() bool { return !c.differs("c") })
		time.Sleep(electionTimeout)
		c.stop("c")
		c.start("c")
		c.awaitReady("c")
		c.makeLeader("c")
		c.join("d")
		require.NoError(t, c.node("c").AddVoter(t.Context(), newMember("d")))
		require.NotContains(t, c.awaitEqual(), flaw)
		require.Positive(t, c.restoreCount("d"))
	})
}

// failingSnapshots fails to take snapshots while its flag is set.
type failingSnapshots struct {
	summing
	refuses *atomic.Bool
}

func (m failingSnapshots) Snapshot() ([]byte, error) {
	if m.refuses.Load() {
		return nil, errMachine
	}
	return m.summing.Snapshot()
}

// The member agrees again, and cannot replace the snapshot that has the flaw.
func TestSnapshotFromTheTimeOfDivergenceIsNotSent(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, restarts := range firstOf(1, []bool{false, true}) {
		synctest.Test(t, func(t *testing.T) {
			var refuses atomic.Bool
			c := startFilled(t, 3, clusterOptions{configure: comparing, machine: func(raft.NodeID) raft.StateMachine {
				return failingSnapshots{summing{nondeterministic{newRecorder()}}, &refuses}
			}})
			c.injectFlaw("c")
			c.takeSnapshot("c")
			refuses.Store(true)
			c.removeFlaw("c")
			c.eventually(2*compareEvery, "c agrees", func() bool { return !c.differs("c") })
			time.Sleep(electionTimeout)
			if restarts { // and so has the flaw again
				c.stop("c")
				c.start("c")
				refuses.Store(false)
				c.awaitReady("c")
			}
			c.makeLeader("c")
			c.join("d")
			require.NoError(t, c.node("c").AddLearner(t.Context(), newMember("d")))
			time.Sleep(convergeTime)
			refuses.Store(false)
			time.Sleep(70 * time.Second)
			require.Equal(t, c.applied("a"), c.applied("d"))
		})
	}
}

// startWithFlawedMajority gives b and c of five voters the same flaw. Once they are found to differ it
// removes two sound voters, so that b and c are two of three.
func startWithFlawedMajority(t *testing.T) *cluster {
	c := startCompared(t, 5, nil)
	c.injectFlaw("b", "c")
	for _, id := range []raft.NodeID{"d", "e"} {
		c.stop(id)
		require.NoError(t, c.node("a").RemoveMember(t.Context(), id))
	}
	return c
}

func TestLastSoundMemberIsNotBlamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithFlawedMajority(t)
		c.kill("a")
		c.start("a") // it forgets the names
		time.Sleep(3 * compareEvery)
		require.EqualValues(t, "a", c.leader())
		for _, id := range c.running() {
			require.Equal(t, []raft.NodeID{"b", "c"}, c.status(id).Comparison.Differing, id)
		}
	})
}

func TestWaysOutForADivergedSoleVoter(t *testing.T) {
	t.Parallel()
	for name, accept := range sample(map[string]func(c *cluster, version *string){
		"another version": func(_ *cluster, version *string) { *version = "2" },
		"a recovery": func(c *cluster, _ *string) {
			survivor, err := raft.RecoverCluster(c.offlineDir("c"), raft.Member{ID: "c"})
			require.NoError(c.t, err)
			require.Contains(c.t, survivor.String(), "its state differs")
		},
	}, "a recovery") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				version, options := "1", directories(t)
				options.machine, options.ended = newSumming, mayBeRemoved
				options.configure = func(config *raft.Config) { comparing(config); config.ApplicationVersion = version }
				c := startFilled(t, 3, options)
				c.injectFlaw("c")
				c.takeSnapshot("c")
				require.NoError(t, c.node("a").RemoveMember(t.Context(), "b"))
				require.NoError(t, c.node("a").RemoveMember(t.Context(), "a"))
				c.stop("a", "b")
				time.Sleep(2 * compareEvery)
				require.Equal(t, "state", c.failedChecks("c", raft.ReadyOptions{}))

				c.stop("c")
				accept(c, &version)
				c.start("c")
				c.awaitReady("c")
				c.join("d")
				require.NoError(t, c.node("c").AddVoter(timeoutContext(t), newMember("d")))
				require.Contains(t, c.awaitEqual(), flaw)
			})
		})
	}
}

// summingDurable is a DurableStateMachine whose checksum can be spoiled.
type summingDurable struct {
	*durableMachine
	hasFlaw *atomic.Bool
}

func (a summingDurable) Checksum() (uint64, error) {
	if a.hasFlaw.Load() {
		return 0, nil
	}
	return sumOf(a.seen()), nil
}
