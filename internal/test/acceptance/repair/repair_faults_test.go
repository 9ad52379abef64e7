package repair_test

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
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Repairs during which something else goes wrong.

// damageWhileNeeded damages a node while c is down, so that its pauses between requests grow long.
func damageWhileNeeded(c *fixture.Cluster, id raft.NodeID) {
	c.Stop("c")
	c.Corrupt(id, fixture.LogFiles, "command 7")
	time.Sleep(testenv.Size(30*time.Second, time.Minute))
	c.Start("c")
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
		options := fixture.Repairing(t)
		options.Transport = func(inner raft.Transport) raft.Transport { return &slowCheck{Transport: inner} }
		c := fixture.StartFilled(t, 3, options)
		damageWhileNeeded(c, "b")
		c.AwaitRepair(c.Applied("a"), "b")
	})
}

// The successor must agree before it hands leadership back.
func TestPreferredLeaderIsRepaired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t, func(config *raft.Config) {
			config.Admit = func(ctx context.Context, _ raft.JoinRequest) error { return fixture.Sleep(ctx, 6*electionTimeout) }
		}))
		require.NoError(t, c.Node("a").EnsureMember(t.Context(), raft.Member{ID: "a", Priority: 5}))
		damageWhileNeeded(c, "a")
		c.Eventually(3*time.Minute, "a new disk", func() bool { return c.Status("a").Repairs == 1 })
		time.Sleep(3 * convergeTime)
		c.AwaitRepair(c.Applied("b"), "a")
	})
}

// The leader reads the damage for the member that returns. Without the leader c would be no majority.
func TestLeaderIsDamagedDuringTheRepairOfAnother(t *testing.T) {
	t.Parallel()
	for files, configure := range fixture.Sample(map[string]func(*raft.Config){fixture.LogFiles: fixture.Forwarding, fixture.SnapshotFiles: fixture.FrequentSnapshots}, fixture.LogFiles) {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartFilled(t, 3, fixture.Repairing(t, configure, func(config *raft.Config) { config.ScrubInterval = -1 }))
			c.Stop("b")
			c.Corrupt("b", fixture.LogFiles, "command 25")
			c.Start("b")
			c.Eventually(convergeTime, "a new disk", func() bool { return c.Status("b").Repairs == 1 })
			c.Corrupt("a", files, "command 1")
			c.AwaitRepair(c.Applied("c"), "b", "a")
			c.AwaitVoters("abc")
		})
	}
}

// No voter can take over, and the majority needs the follower for which the leader has read the damage.
func TestLeaderSendsTheSnapshotThatReplacesItsDamagedOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t, func(config *raft.Config) { config.ScrubInterval, config.TrailingEntries = -1, 1 }))
		takeSnapshot := func() {
			time.Sleep(2 * electionTimeout)
			_, err := c.Node("a").TakeSnapshot(t.Context())
			require.NoError(t, err)
		}
		c.Stop("c")
		c.ProposeMany("a", 30, 10)
		takeSnapshot()
		c.Propose("a", "after the snapshot")
		c.Corrupt("a", fixture.SnapshotFiles, "command 35")
		c.Start("c")
		c.Stop("b")
		takeSnapshot()
		began := time.Now()
		c.Propose("a", "with c")
		require.Less(t, time.Since(began), 3*electionTimeout)
	})
}

func TestNewDiskIsDamagedToo(t *testing.T) {
	fixture.PlainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	for _, files := range fixture.FirstOf(1, []string{fixture.LogFiles, "repair"}) {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartFilled(t, 3, fixture.Repairing(t))
			c.Corrupt("b", fixture.LogFiles, "command 7")
			c.Eventually(time.Minute, "a new disk", func() bool { return c.Status("b").LastIndex == 0 })
			c.Stop("b")
			fixture.FlipAt(t, c.NewestFile("b", files), 30)
			c.Start("b")
			c.AwaitRepair(c.Applied("a"), "b")
			c.AwaitVoters("abc")
		})
	}
}

// A node that has lost an acknowledged write renounces its disk before it asks. The files look whole.
func TestRepairOfALostWriteGoesOnAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t))
		name := c.NewestFile("c", fixture.LogFiles)
		older, err := os.ReadFile(name)
		require.NoError(t, err)
		c.ProposeMany("a", 30, 1)
		c.Kill("c")
		require.NoError(t, os.WriteFile(name, older, 0o600))
		c.Network.Cut("a", "b")
		c.Start("c")
		time.Sleep(3 * heartbeat)
		require.Contains(t, c.Status("c").Reason, "asks a leader to let it rejoin")
		c.Kill("c")
		c.Network.Heal()
		c.Start("c")
		c.AwaitRepair(c.Applied("a"), "c")
		c.AwaitVoters("abc")
	})
}

// In the first second the state machine is still busy with a command of the damaged disk.
func TestNodeStopsAtAnyMomentOfARepair(t *testing.T) {
	t.Parallel()
	for i := range testenv.Size(2, 12) {
		after := time.Duration(i) * 4 * heartbeat
		t.Run(fmt.Sprint(after), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isSlow atomic.Bool
				options := fixture.Repairing(t)
				options.Machine = fixture.Recorders(func(string) error {
					if isSlow.Load() {
						time.Sleep(time.Second)
					}
					return nil
				})
				c := fixture.StartCluster(t, 3, options)
				c.MakeLeader("a")
				c.ProposeMany("a", 0, 3)
				c.Corrupt("b", fixture.LogFiles, "command 1")
				c.Eventually(time.Minute, "a finding", func() bool { s := c.Status("b").Scrub; return s != nil && s.Found != "" })
				isSlow.Store(true)
				slow := c.ProposeLater(t.Context(), "a", "slow")
				c.Eventually(convergeTime, "b to fall silent", func() bool { return c.Status("b").Leader == "" })
				time.Sleep(after)
				isSlow.Store(false)
				[]func(...raft.NodeID){c.Stop, c.Kill}[i%2]("b")
				require.NoError(t, c.AwaitOutcome(slow).Err)
				c.Start("b")
				c.AwaitRepair(c.Applied("a"), "b")
				c.AwaitVoters("abc")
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
		options := fixture.Repairing(t, func(config *raft.Config) { config.TrailingEntries = 1 })
		options.Machine = fixture.DurableMachines(nil).Machine
		c := fixture.StartCluster(t, 3, options)
		c.MakeLeader("a")
		s := c.Session("a")
		c.ProposeMany("a", 0, 3)
		c.AwaitEqual()
		behind, err := c.DurableMachine("c").Snapshot()
		require.NoError(t, err)
		c.ProposeMany("a", 3, 5)
		c.AwaitEqual()
		_, err = c.Node("c").TakeSnapshot(t.Context())
		require.NoError(t, err)
		_, err = s.Propose(t.Context(), []byte("in the session"))
		require.NoError(t, err)
		had := c.AwaitEqual()
		c.Stop("c")
		require.NoError(t, c.DurableMachine("c").Restore(behind))
		c.Options.Transport = func(inner raft.Transport) raft.Transport {
			return beforeServing{inner, func() { fixture.FlipAt(t, c.NewestFile("c", fixture.SnapshotFiles), 30) }}
		}
		c.Start("c")
		c.AwaitRepair(had, "c")
	})
}

// A recovery leaves the older snapshot with the fingerprint from before.
func TestScrubbingFindsNothingAfterARecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t, fixture.FrequentSnapshots))
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.StopAll()
		_, err = raft.RecoverCluster(c.OfflineDir("a"), raft.Member{ID: "a"})
		require.NoError(t, err)
		c.Start("a")
		time.Sleep(2 * convergeTime)
		require.Empty(t, c.Status("a").Scrub.Found)
	})
}

func TestDamageDuringARestoreIsRepairedAtTheNextStart(t *testing.T) {
	fixture.PlainOnly(t, "a host serves and closes the transport, and gives it its own logger")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t, fixture.FrequentSnapshots))
		c.Stop("c")
		c.Options.Transport = func(inner raft.Transport) raft.Transport {
			return beforeServing{inner, func() { c.Corrupt("c", fixture.SnapshotFiles, "command 5") }}
		}
		require.ErrorIs(t, c.Build("c").Node.Run(t.Context()), raft.ErrCorrupt)
		c.Options.Transport = nil
		c.Start("c")
		c.AwaitRepair(c.Applied("a"), "c")
	})
}

// Calls with short contexts on all nodes, during repairs and restarts. All must end, and the cluster must heal.
func TestCallsEndDuringRepairsAndRestarts(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Size(1, 12)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options := fixture.Repairing(t, fixture.FrequentSnapshots, fixture.ForwardingAll, fixture.Forwarding,
					func(config *raft.Config) { config.ScrubInterval = time.Second })
				options.Ended = fixture.AnyExit
				if seed%2 == 1 {
					options.Machine = fixture.DurableMachines(nil).Machine
				}
				c := fixture.StartFilled(t, 5, options)
				r := rand.New(rand.NewPCG(seed, 1))
				var calls sync.WaitGroup
				for step := range testenv.Size(60, 250) {
					id, other := c.IDs[r.IntN(5)], c.IDs[r.IntN(5)]
					node, kind := c.Node(id), r.IntN(8)
					ctx, cancel := context.WithTimeout(context.Background(), time.Duration(r.IntN(3000))*time.Millisecond)
					calls.Go(func() {
						defer cancel()
						switch kind {
						case 0:
							_ = node.AddVoter(ctx, fixture.Member(other))
						case 1:
							_ = node.EnsureMember(ctx, raft.Member{ID: other, Address: fixture.AddressOf(other), Priority: uint8(step%3 + 1)})
						case 2:
							_, _ = node.TakeSnapshot(ctx)
						case 3:
							_, _ = node.Backup(ctx, new(bytes.Buffer))
						case 4:
							_ = node.TransferLeadership(ctx, other)
						case 5:
							_ = node.AddLearner(ctx, fixture.Member("z"))
						default:
							_, _ = node.Propose(ctx, []byte(fmt.Sprint("chaos ", step)))
						}
					})
					time.Sleep(time.Duration(r.IntN(300)) * time.Millisecond)
					switch n := r.IntN(40); {
					case n == 0:
						c.Stop(id)
						c.Start(id)
					case n == 1:
						c.Restart(id)
					case n < 5 && (id == "a" || id == "b"):
						pattern := c.Config(id).DataDir + "/*.wal"
						if fixture.IsHosted() { // damage to the header of its log would stop the host
							pattern = c.ReplicaDir(id) + "/" + fixture.SnapshotFiles
						}
						if names, _ := filepath.Glob(pattern); len(names) > 0 && c.Status(id).LastIndex > 0 &&
							c.Status(id).Leader != "" {
							fixture.FlipAt(t, names[len(names)-1], 30)
						}
					}
				}
				calls.Wait()
				fixture.Idle(time.Minute)
				for _, id := range c.IDs {
					if err := c.Node(id).Err(); err != nil {
						c.Stop(id)
						c.Start(id)
					}
				}
				c.AwaitVoters("abcde")
				time.Sleep(convergeTime)
				c.Propose(c.Leader(), "last")
				c.AwaitEqual()
			})
		})
	}
}
