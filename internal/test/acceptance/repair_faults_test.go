package raft_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Repairs during which something else goes wrong.

// damageWhileNeeded damages a node while c is down, so that its pauses between requests grow long.
func (c *cluster) damageWhileNeeded(id raft.NodeID) {
	c.stop("c")
	c.corrupt(id, logFiles, "command 7")
	time.Sleep(testenv.Size(30*time.Second, time.Minute))
	c.start("c")
}

// slowCheck answers for a leader whose files take long to read. The result of that is good for ten
// election timeouts.
type slowCheck struct {
	raft.Transport
	began time.Time
}

func (s *slowCheck) CallForward(ctx context.Context, peer raft.NodeID, r *raft.ForwardRequest) (*raft.ForwardResponse, error) {
	response, err := s.Transport.CallForward(ctx, peer, r)
	if err == nil && r.Kind == raft.ForwardRepair && response.Code == raft.CodeOK && time.Since(s.began) > convergeTime {
		s.began = time.Now()
		return &raft.ForwardResponse{Code: raft.CodeOverloaded}, nil
	}
	return response, err
}

func TestRepairAsksAgainBeforeTheLeadersCheckIsStale(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t)
		options.transport = func(inner raft.Transport) raft.Transport { return &slowCheck{Transport: inner} }
		c := startFilled(t, 3, options)
		c.damageWhileNeeded("b")
		c.awaitRepair(c.applied("a"), "b")
	})
}

// The successor must agree before it hands leadership back.
func TestPreferredLeaderIsRepaired(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t, func(config *raft.Config) {
			config.Admit = func(ctx context.Context, _ raft.JoinRequest) error { return sleep(ctx, 6*electionTimeout) }
		}))
		require.NoError(t, c.node("a").EnsureMember(t.Context(), raft.Member{ID: "a", Priority: 5}))
		c.damageWhileNeeded("a")
		c.eventually(3*time.Minute, "a new disk", func() bool { return c.status("a").Repairs == 1 })
		time.Sleep(3 * convergeTime)
		c.awaitRepair(c.applied("b"), "a")
	})
}

// The leader reads the damage for the member that returns. Without the leader c would be no majority.
func TestLeaderIsDamagedDuringTheRepairOfAnother(t *testing.T) {
	t.Parallel()
	for files, configure := range sample(map[string]func(*raft.Config){logFiles: forwarding, snapshotFiles: frequentSnapshots}, logFiles) {
		synctest.Test(t, func(t *testing.T) {
			c := startFilled(t, 3, repairing(t, configure, func(config *raft.Config) { config.ScrubInterval = -1 }))
			c.stop("b")
			c.corrupt("b", logFiles, "command 25")
			c.start("b")
			c.eventually(convergeTime, "a new disk", func() bool { return c.status("b").Repairs == 1 })
			c.corrupt("a", files, "command 1")
			c.awaitRepair(c.applied("c"), "b", "a")
			c.awaitVoters("abc")
		})
	}
}

// No voter can take over, and the majority needs the follower for which the leader has read the damage.
func TestLeaderSendsTheSnapshotThatReplacesItsDamagedOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t, func(config *raft.Config) { config.ScrubInterval, config.TrailingEntries = -1, 1 }))
		takeSnapshot := func() {
			time.Sleep(2 * electionTimeout)
			_, err := c.node("a").TakeSnapshot(t.Context())
			require.NoError(t, err)
		}
		c.stop("c")
		c.proposeMany("a", 30, 10)
		takeSnapshot()
		c.propose("a", "after the snapshot")
		c.corrupt("a", snapshotFiles, "command 35")
		c.start("c")
		c.stop("b")
		takeSnapshot()
		began := time.Now()
		c.propose("a", "with c")
		require.Less(t, time.Since(began), 3*electionTimeout)
	})
}

func TestNewDiskIsDamagedToo(t *testing.T) {
	plainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	for _, files := range firstOf(1, []string{logFiles, "repair"}) {
		synctest.Test(t, func(t *testing.T) {
			c := startFilled(t, 3, repairing(t))
			c.corrupt("b", logFiles, "command 7")
			c.eventually(time.Minute, "a new disk", func() bool { return c.status("b").LastIndex == 0 })
			c.stop("b")
			flipAt(t, c.newestFile("b", files), 30)
			c.start("b")
			c.awaitRepair(c.applied("a"), "b")
			c.awaitVoters("abc")
		})
	}
}

// A node that has lost an acknowledged write renounces its disk before it asks. The files look whole.
func TestRepairOfALostWriteGoesOnAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		name := c.newestFile("c", logFiles)
		older, err := os.ReadFile(name)
		require.NoError(t, err)
		c.proposeMany("a", 30, 1)
		c.kill("c")
		require.NoError(t, os.WriteFile(name, older, 0o600))
		c.network.Cut("a", "b")
		c.start("c")
		time.Sleep(3 * heartbeat)
		require.Contains(t, c.status("c").Reason, "asks a leader to take it back")
		c.kill("c")
		c.network.Heal()
		c.start("c")
		c.awaitRepair(c.applied("a"), "c")
		c.awaitVoters("abc")
	})
}

// In the first second the state machine is still busy with a command of the damaged disk.
func TestNodeStopsAtAnyMomentOfARepair(t *testing.T) {
	t.Parallel()
	for i := range testenv.Repeats(2, 12) {
		after := time.Duration(i) * 4 * heartbeat
		t.Run(fmt.Sprint(after), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isSlow atomic.Bool
				options := repairing(t)
				options.machine = recorders(func(string) error {
					if isSlow.Load() {
						time.Sleep(time.Second)
					}
					return nil
				})
				c := startCluster(t, 3, options)
				c.makeLeader("a")
				c.proposeMany("a", 0, 3)
				c.corrupt("b", logFiles, "command 1")
				c.eventually(time.Minute, "a finding", func() bool { s := c.status("b").Scrub; return s != nil && s.Found != "" })
				isSlow.Store(true)
				slow := c.proposeLater(t.Context(), "a", "slow")
				c.eventually(convergeTime, "b to fall silent", func() bool { return c.status("b").Leader == "" })
				time.Sleep(after)
				isSlow.Store(false)
				[]func(...raft.NodeID){c.stop, c.kill}[i%2]("b")
				require.NoError(t, c.awaitOutcome(slow).err)
				c.start("b")
				c.awaitRepair(c.applied("a"), "b")
				c.awaitVoters("abc")
			})
		})
	}
}

// beforeServing is a transport that calls a hook in Serve, after its node has checked the storage.
type beforeServing struct {
	raft.Transport
	happen func()
}

func (b beforeServing) Serve(local raft.Local, handler raft.Handler) error {
	b.happen()
	return b.Transport.Serve(local, handler)
}

// A durable state machine is behind the snapshot, so the sessions are to come from there. The damage
// shows when that is opened.
func TestRepairBeforeTheSessionsAreRestored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t, func(config *raft.Config) { config.TrailingEntries = 1 })
		options.machine = durableMachines(nil).machine
		c := startCluster(t, 3, options)
		c.makeLeader("a")
		s := c.session("a")
		c.proposeMany("a", 0, 3)
		c.awaitEqual()
		behind, err := c.durableMachine("c").Snapshot()
		require.NoError(t, err)
		c.proposeMany("a", 3, 5)
		c.awaitEqual()
		_, err = c.node("c").TakeSnapshot(t.Context())
		require.NoError(t, err)
		_, err = s.Propose(t.Context(), []byte("in the session"))
		require.NoError(t, err)
		had := c.awaitEqual()
		c.stop("c")
		require.NoError(t, c.durableMachine("c").Restore(behind))
		c.options.transport = func(inner raft.Transport) raft.Transport {
			return beforeServing{inner, func() { flipAt(t, c.newestFile("c", snapshotFiles), 30) }}
		}
		c.start("c")
		c.awaitRepair(had, "c")
	})
}

// A recovery leaves the older snapshot with the fingerprint from before.
func TestScrubbingFindsNothingAfterARecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t, frequentSnapshots))
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.stopAll()
		_, err = raft.RecoverCluster(c.offlineDir("a"), raft.Member{ID: "a"})
		require.NoError(t, err)
		c.start("a")
		time.Sleep(2 * convergeTime)
		require.Empty(t, c.status("a").Scrub.Found)
	})
}

func TestDamageDuringARestoreIsRepairedAtTheNextStart(t *testing.T) {
	plainOnly(t, "a host serves and closes the transport, and gives it its own logger")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t, frequentSnapshots))
		c.stop("c")
		c.options.transport = func(inner raft.Transport) raft.Transport {
			return beforeServing{inner, func() { c.corrupt("c", snapshotFiles, "command 5") }}
		}
		require.ErrorIs(t, c.build("c").node.Run(t.Context()), raft.ErrCorrupt)
		c.options.transport = nil
		c.start("c")
		c.awaitRepair(c.applied("a"), "c")
	})
}

// Calls with short contexts on all nodes, during repairs and restarts. All must end, and the cluster must heal.
func TestCallsEndDuringRepairsAndRestarts(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for seed := range uint64(testenv.Repeats(1, 12)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options := repairing(t, frequentSnapshots, forwardingAll, forwarding,
					func(config *raft.Config) { config.ScrubInterval = time.Second })
				options.ended = anyExit
				if seed%2 == 1 {
					options.machine = durableMachines(nil).machine
				}
				c := startFilled(t, 5, options)
				r := rand.New(rand.NewPCG(seed, 1))
				var calls sync.WaitGroup
				for step := range testenv.Size(60, 250) {
					id, other := c.ids[r.IntN(5)], c.ids[r.IntN(5)]
					node, kind := c.node(id), r.IntN(8)
					ctx, cancel := context.WithTimeout(context.Background(), time.Duration(r.IntN(3000))*time.Millisecond)
					calls.Go(func() {
						defer cancel()
						switch kind {
						case 0:
							_ = node.AddVoter(ctx, newMember(other))
						case 1:
							_ = node.EnsureMember(ctx, raft.Member{ID: other, Address: addressOf(other), Priority: uint8(step%3 + 1)})
						case 2:
							_, _ = node.TakeSnapshot(ctx)
						case 3:
							_, _ = node.Backup(ctx, new(bytes.Buffer))
						case 4:
							_ = node.TransferLeadership(ctx, other)
						case 5:
							_ = node.AddLearner(ctx, newMember("z"))
						default:
							_, _ = node.Propose(ctx, []byte(fmt.Sprint("chaos ", step)))
						}
					})
					time.Sleep(time.Duration(r.IntN(300)) * time.Millisecond)
					switch n := r.IntN(40); {
					case n == 0:
						c.stop(id)
						c.start(id)
					case n == 1:
						c.restart(id)
					case n < 5 && (id == "a" || id == "b"):
						pattern := c.config(id).DataDir + "/*.wal"
						if isHosted() { // damage to the header of its log would stop the host
							pattern = c.replicaDir(id) + "/" + snapshotFiles
						}
						if names, _ := filepath.Glob(pattern); len(names) > 0 && c.status(id).LastIndex > 0 &&
							c.status(id).Leader != "" {
							flipAt(t, names[len(names)-1], 30)
						}
					}
				}
				calls.Wait()
				idle(time.Minute)
				for _, id := range c.ids {
					if err := c.node(id).Err(); err != nil {
						c.stop(id)
						c.start(id)
					}
				}
				c.awaitVoters("abcde")
				time.Sleep(convergeTime)
				c.propose(c.leader(), "last")
				c.awaitEqual()
			})
		})
	}
}
