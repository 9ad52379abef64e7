package raft_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

func repairingAtSite(config *raft.Config) {
	config.Repair, config.Admit, config.ForwardProposals = true, admitAll, true
}

// Staging runs on copies of a and b, so its leader goes on calling c at the address of production.
func TestCopyRepairsNoMemberOfTheOriginal(t *testing.T) {
	t.Parallel()
	for i := range testenv.Size(1, 16) { // which leader calls last is a matter of chance
		name := []string{"production", ""}[i%2]
		t.Run(fmt.Sprint(i, " named ", name), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				production := newSite(t, testenv.NewPipeNetwork(), "production", name)
				production.configure = repairingAtSite
				production.start(siteIDs...)
				production.write()
				staging := production.copyAs("staging")
				staging.configure = func(config *raft.Config) { repairingAtSite(config); delete(config.Peers, "c") }
				staging.start("a", "b")
				staging.write()

				production.stop("c")
				names, _ := filepath.Glob(production.dirs["c"] + "/*.wal")
				content, err := os.ReadFile(names[0])
				require.NoError(t, err)
				flipAt(t, names[0], bytes.LastIndex(content, []byte("production")))
				time.Sleep(convergeTime + time.Duration(i)*130*time.Millisecond)
				production.start("c")
				idle(time.Minute)

				own := awaitLeader(t, production.node("a"), production.node("b"))
				s := production.status("c")
				require.Equal(t, own.Status().Fingerprint, s.Fingerprint)
				require.Equal(t, "abc", voters(s))
			})
		})
	}
}

// The survivor was in the middle of a repair: its state machine is ahead of its new log.
func TestSurvivorThatLacksItsLogAfterARepairIsRefused(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		options := repairing(t, func(config *raft.Config) { config.MaxBatchBytes, config.MaxCommandBytes = 8<<10, 4<<10 })
		options.machine = durableMachines(nil).machine
		c := startCluster(t, 3, options)
		c.makeLeader("a")
		for i := range 200 {
			c.propose("a", fmt.Sprint("command ", i, " ", strings.Repeat("x", 2000)))
		}
		c.awaitEqual()
		c.network.Bandwidth("a", "c", 50_000)
		c.corrupt("c", logFiles, "command 199")
		c.eventually(time.Minute, "a part of the log", func() bool { s := c.status("c"); return s.Repairs == 1 && s.LastIndex > 20 && s.LastIndex < 100 })
		c.kill("a", "b")
		c.stop("c")
		_, err := raft.RecoverCluster(c.config("c").DataDir, raft.Member{ID: "c"})
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		require.ErrorContains(t, err, "middle of a repair")
	})
}

func TestAdmitThatOutlastsTheCallAdmits(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startWithSameConfig(t, 3, func(context.Context, raft.JoinRequest) error { time.Sleep(11 * electionTimeout); return nil })
		c.join("d")
		c.eventually(3*time.Minute, "d to vote", func() bool { return voters(c.status("a")) == "abcd" })
	})
}

func TestClearedMetadataKeepsTheVoteOfARepairingMember(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		require.NoError(t, c.node("a").EnsureMember(timeoutContext(t), raft.Member{ID: "c", Metadata: []byte("draining")}))
		had := c.awaitEqual()
		c.corrupt("c", logFiles, "command 7")
		c.eventually(time.Minute, "the consent", func() bool { return c.roles("a") == "a:voter b:voter c:learner " })
		time.Sleep(10 * time.Millisecond)
		s := c.status("a")
		m := s.Members[2]
		m.Metadata = nil
		_, err := c.node("a").ChangeMembers(timeoutContext(t), s.ConfigurationIndex, raft.MemberChange{Kind: raft.ChangeUpdate, Member: m})
		require.NoError(t, err)
		c.awaitRepair(had, "c")
		c.awaitVoters("abc")
		c.requireStableRoles(threeVoters)
	})
}

// b dies during its repair, d later. A spare could take the place of d.
func TestDeadMemberWithConsentBlocksNoSwap(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startFilled(t, 4, repairing(t, func(config *raft.Config) { config.RemoveDeadAfter = 10 * time.Second }))
		c.corrupt("b", logFiles, "command 7")
		c.eventually(time.Minute, "the consent", func() bool { return strings.Contains(c.roles("a"), "b:learner") })
		c.kill("b")
		time.Sleep(time.Second)
		c.kill("d")
		idle(time.Minute)
		for _, id := range []raft.NodeID{"e", "f"} {
			c.join(id)
			require.NoError(t, c.node("a").EnsureMember(timeoutContext(t), newMember(id)))
		}
		c.eventually(5*time.Minute, "both swaps", func() bool { return c.roles("a") == "a:voter c:voter e:voter f:voter " })
	})
}

// A member is removed while it is down, added as a learner while still down, and starts with its disk.
func TestAwaitedLearnerComesWithItsOldDisk(t *testing.T) {
	t.Parallel()
	for _, joins := range firstOf(1, []bool{false, true}) {
		t.Run(fmt.Sprint(joins), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := startFilled(t, 3, clusterOptions{ended: mayBeRemovedOrWiped})
				c.stop("c")
				require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), "c"))
				require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember("c")))
				idle(time.Minute)
				c.members["c"].joins = joins
				c.start("c")
				idle(time.Minute)
				require.NoError(t, c.node("c").Err())
				require.NoError(t, c.node("a").AddVoter(timeoutContext(t), newMember("c")))
				c.propose("a", "x")
				c.awaitEqual()
			})
		})
	}
}

// RemoveMember is acknowledged while a node that has joined by itself is still behind.
func TestRemovalOfAJoinerThatIsBehindHolds(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		d := new(admitRecorder)
		c := startWithLog(t, d)
		c.network.Bandwidth("a", "d", 100_000)
		c.options.ended = func(t *testing.T, id raft.NodeID, err error) {
			require.Equal(t, id == "d", errors.Is(err, raft.ErrRemoved), err)
		}
		c.join("d")
		c.eventually(convergeTime, "d", func() bool { return strings.Contains(c.roles("a"), "d:learner") })
		time.Sleep(time.Second)
		require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), "d"))
		idle(2 * time.Minute)
		require.Equal(t, "a:voter b:voter c:voter ", c.roles("a"), "Admit was asked %d times", len(d.requests()))
	})
}

// The leader knows that c differs, and c is about to stop for that. So c is no part of the majority without b.
func TestRepairDoesNotCountOnADivergedVoter(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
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
	t.Parallel()
	bubble(t, func(t *testing.T) {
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
		require.ErrorIs(t, c.build("c").node.Start(t.Context()), raft.ErrDiverged)
		c.members["c"].node = nil
	})
}

// A voter is removed during its repair, and is added again as a learner.
func TestTicketGivesNoVoteAfterARemoval(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		c.corrupt("c", logFiles, "command 7")
		c.eventually(time.Minute, "a new disk", func() bool { return c.status("c").Repairs == 1 })
		c.kill("c")
		require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), "c"))
		require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember("c")))
		c.start("c")
		idle(time.Minute)
		require.Equal(t, "a:voter b:voter c:learner ", c.roles("a"))
	})
}

// Calls with short contexts on all nodes, during repairs and restarts. All must end, and the cluster must heal.
func TestCallsEndDuringRepairsAndRestarts(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Size(1, 12)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				options := repairing(t, frequentSnapshots, forwardingAll, forwarding, func(config *raft.Config) { config.ScrubInterval = time.Second })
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
						if names, _ := filepath.Glob(c.config(id).DataDir + "/*.wal"); len(names) > 0 && c.status(id).LastIndex > 0 && c.status(id).Leader != "" {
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
