package hosts_test

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Hosts that run, and yet do not work.

func (f *fleet) dropProbes(isLost func(from, to raft.NodeID) bool) {
	f.network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
		call, ok := message.(*raft.ForwardRequest)
		return raft.Verdict{Drop: ok && call.Kind == raft.ForwardProbe && isLost(from, to)}
	})
}

func TestSleepingLeadersLeaveAHostThatNobodyCanCall(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(3)
		f.sleepOn("a", groups)
		f.dropProbes(func(_, to raft.NodeID) bool { return to == "a" })
		time.Sleep(20 * electionTimeout)
		require.Zero(t, f.led(groups)["a"])
	})
}

func TestDistantHostKeepsNoGroupFromBeingFounded(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{}, func(t *testing.T, f *fleet) {
		f.createOnAll(1, abc...)
		require.NoError(t, f.leading(1).AddLearner(f.context(), fixture.Member("d")))
		time.Sleep(10 * electionTimeout)
		f.network.Delay("", "d", 130*time.Millisecond, 130*time.Millisecond)
		f.network.Delay("d", "", 130*time.Millisecond, 130*time.Millisecond)
		time.Sleep(12 * electionTimeout)
		f.createOnAll(2, abc...)
		f.propose(2, "founded")
		require.Contains(t, f.overview("b").Groups[0].Reason, "d: it is too distant")
	})
}

func TestReplicaOfAFailedAdditionStops(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{}, func(t *testing.T, f *fleet) {
		f.createOnAll(1, abc...)
		leader := f.leading(1)
		f.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, hasEntries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: hasEntries && to == "d"}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 2*electionTimeout)
		defer cancel()
		require.Error(t, leader.AddVoter(ctx, fixture.Member("d")))
		f.stop("d")
		time.Sleep(30 * electionTimeout)
		f.start("d")
		f.eventually("its end", func() bool { return f.overview("d").Groups[0].State == raft.GroupRemoved })

		f.network.Intercept(nil)
		require.NoError(t, leader.AddVoter(f.context(), fixture.Member("d")))
		f.awaitReady("d")
	})
}

func TestReplicaThatCrashedBeforeItAnsweredItsInviterStops(t *testing.T) {
	t.Parallel()
	for operation, hasCrashed := 1, true; hasCrashed; operation++ {
		inBubble(t, 2, options{}, func(t *testing.T, f *fleet) {
			f.create("a", 1, "a")
			leader, disk := f.leading(1), f.machines["b"].disk
			f.network.Intercept(func(from, _ raft.NodeID, _ any) raft.Verdict { return raft.Verdict{Drop: from == "b"} })
			disk.FailAfter(disk.Operations() + operation)
			ctx, cancel := context.WithTimeout(t.Context(), 2*electionTimeout)
			defer cancel()
			require.Error(t, leader.AddVoter(ctx, fixture.Member("b")))
			hasCrashed = disk.Crashed()
			f.crash("b")
			f.network.Intercept(nil)
			time.Sleep(30 * electionTimeout)
			f.start("b")
			f.eventually("its end", func() bool { return !f.has("b", 1) || f.overview("b").Groups[0].State == raft.GroupRemoved })
		})
	}
}

func TestReplicaThatHasOnlyTheCommitOfItsRemovalStops(t *testing.T) {
	t.Parallel()
	for name, restarts := range map[string]bool{"it keeps running": false, "it restarts": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
				f.found(1)
				leader := f.makeLeader(1, "a")
				f.propose(1, "before")
				time.Sleep(2 * electionTimeout) // until c has finished joining
				f.propose(1, "awake")
				f.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
					beat, ok := message.(*raft.Heartbeat)
					return raft.Verdict{Drop: ok && to == "c" && beat.Group == 1}
				})
				require.NoError(t, leader.RemoveMember(f.context(), "c"))
				f.propose(1, "with the commit")
				time.Sleep(electionTimeout / 10)
				f.network.Intercept(nil)
				f.network.Isolate("c")
				time.Sleep(30 * electionTimeout)
				require.NotEqual(t, raft.GroupRemoved, f.overview("c").Groups[0].State)
				if restarts {
					f.stop("c")
					f.start("c")
				}
				f.network.Heal()
				f.eventually("its end", func() bool { return f.overview("c").Groups[0].State == raft.GroupRemoved })
			})
		})
	}
}

func TestBalancingInterruptsNoRestore(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: func(c *raft.HostConfig) { c.BalanceLeaders = true }}, func(t *testing.T, f *fleet) {
		f.found(1)
		time.Sleep(12 * electionTimeout)
		preferred := f.leader(1)
		var backup bytes.Buffer
		_, err := f.leading(1).Backup(f.context(), &backup)
		require.NoError(t, err)
		require.NoError(t, f.leading(1).TransferLeadership(f.context(), ""))
		_, err = f.leading(1).Restore(t.Context(), &slowReader{&backup, electionTimeout})
		require.NoError(t, err)
		f.eventually("the balance", func() bool { return f.leaderNow(1) == preferred })
	})
}

type slowReader struct {
	*bytes.Buffer
	perByte time.Duration
}

func (r *slowReader) Read(p []byte) (int, error) {
	time.Sleep(r.perByte)
	return r.Buffer.Read(p[:1])
}

// Scenario H5.
func TestBlockedGroupsLeaveAnotherItsFloor(t *testing.T) {
	t.Parallel()
	var isBlocked atomic.Bool
	o := options{configure: func(c *raft.HostConfig) { c.MemoryBytes, c.ForwardProposals = 4<<20, true }}
	o.open = func(_ raft.NodeID, group raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		r.before = func([]byte) {
			for group != 1 && isBlocked.Load() {
				time.Sleep(electionTimeout)
			}
		}
		return r, nil
	}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		groups := f.found(11)
		f.sleepOn("a", groups)
		isBlocked.Store(true)
		defer isBlocked.Store(false)
		for _, group := range groups[1:] {
			for range 600 {
				f.node("a", group).ProposeAsync(make([]byte, 1<<10), func(raft.Result, error) {})
			}
			time.Sleep(electionTimeout / 5)
		}
		f.slowDisks(10 * time.Millisecond)
		results := make([]error, 8)
		var callers sync.WaitGroup
		for i := range results {
			callers.Go(func() { _, results[i] = f.node("b", 1).Propose(f.context(), make([]byte, 1<<10)) })
		}
		callers.Wait()
		require.NoError(t, errors.Join(results...))
	})
}

func TestRepairWaitsForTheOtherHosts(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
		f.found(2)
		f.propose(2, "the victim")
		f.propose(2, "later")
		want := f.awaitEqual(2, abc...)
		f.stop(abc...)
		f.flip("c", ".wal", "the victim")
		f.start("c")
		time.Sleep(100 * electionTimeout)
		require.ErrorContains(t, f.unready("c"), "no leader has contacted this node")
		f.start("a", "b")
		f.awaitRepair("c", 2)
		require.Equal(t, want, f.awaitEqual(2, abc...))
	})
}

func TestVoterGetsItsSnapshotBesideThoseOfLearners(t *testing.T) {
	t.Parallel()
	o := options{configure: func(c *raft.HostConfig) { c.TrailingEntries = 1 }}
	inBubble(t, 4, o, func(t *testing.T, f *fleet) {
		groups := []raft.GroupID{1, 2, 3, 4, 5, 6, 7}
		for _, group := range groups {
			f.createOnAll(group, abc...)
		}
		f.sleepOn("a", groups)
		f.stop("c")
		time.Sleep(2 * electionTimeout)
		for _, group := range groups {
			f.write(group, 5, nil)
			_, err := f.node("a", group).TakeSnapshot(f.context())
			require.NoError(t, err)
		}
		f.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			if _, isChunk := message.(*raft.InstallSnapshot); isChunk && to == "d" {
				return raft.Verdict{Delay: electionTimeout}
			}
			return raft.Verdict{}
		})
		for _, group := range groups[1:] {
			require.NoError(t, f.node("a", group).AddLearner(f.context(), fixture.Member("d")))
		}
		time.Sleep(electionTimeout / 2)
		sending := 0
		for _, group := range groups[1:] {
			if f.node("a", group).Status().Peers[2].Snapshot != nil {
				sending++
			}
		}
		require.Equal(t, 3, sending, "one of the four transfers is kept for voters")
		f.start("c")
		f.awaitEqual(1, abc...)
	})
}

// Its followers fall asleep while its first probes fail, and must tell their leaders when those succeed.
func TestHostWhoseProbesFailedAtItsStartGetsItsShareOfLeaders(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: func(c *raft.HostConfig) { c.BalanceLeaders = true }}, func(t *testing.T, f *fleet) {
		groups := f.found(9)
		time.Sleep(20 * electionTimeout)
		shares := f.led(groups)
		f.stop("c")
		time.Sleep(4 * electionTimeout)
		f.dropProbes(func(from, _ raft.NodeID) bool { return from == "c" })
		f.start("c")
		time.Sleep(electionTimeout)
		f.network.Intercept(nil)
		time.Sleep(50 * electionTimeout)
		require.Equal(t, shares, f.led(groups))
	})
}

// The round trip and the commands of the other group would explain a wait of 30 s.
func TestQueueExcusesNoStandstill(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(2))
		f.network.Delay("", "", 10*time.Millisecond, 10*time.Millisecond)
		time.Sleep(10 * electionTimeout)
		f.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			entries, ok := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: ok && from == "a" && entries.Entries.Size() > 1400}
		})
		for range 40 {
			f.node("a", 2).ProposeAsync(make([]byte, 100_000), func(raft.Result, error) {})
		}
		time.Sleep(electionTimeout / 5)
		f.node("a", 1).ProposeAsync(make([]byte, 2000), func(raft.Result, error) {})
		time.Sleep(12 * electionTimeout)
		require.False(t, f.node("a", 1).Leader().IsSelf)
	})
}
