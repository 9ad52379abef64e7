package repair_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Clusters that lost their majority for good.

// lostMajority returns a cluster whose nodes are all killed. survivor has the longest log, and behind has a
// shorter one.
func lostMajority(t *testing.T, options fixture.Options) (c *fixture.Cluster, survivor, behind raft.NodeID, commands []string) {
	c = fixture.StartCluster(t, 3, options)
	survivor = c.Leader()
	behind = c.Others(survivor)[0]
	for i := range 60 {
		if i == 30 {
			c.Kill(behind)
		}
		commands = append(commands, fmt.Sprint("command ", i))
		c.Propose(survivor, commands[i])
	}
	c.Kill(c.Running()...)
	return c, survivor, behind, commands
}

// An old member returns with its data. It and the recovered cluster refuse each other and say why. Neither side
// changes, even if AddVoter is called for it.
func TestMinorityOfBeforeCannotComeBack(t *testing.T) {
	t.Parallel()
	options := fixture.Directories(t)
	synctest.Test(t, func(t *testing.T) {
		c, a, b, commands := lostMajority(t, options)
		_, err := raft.RecoverCluster(c.OfflineDir(a), raft.Member{ID: a})
		require.NoError(t, err)
		before, recovered := c.Inspect(b), c.Inspect(a)
		c.Start(a)
		c.Leader()
		c.Start(b)
		term := c.Status(a).Term
		time.Sleep(20 * electionTimeout)
		require.Contains(t, c.Status(b).Reason, "pre-vote refused by "+string(a)+": request from another cluster: ")
		require.Contains(t, c.Status(b).Reason, "was recovered")
		require.Empty(t, c.Status(b).Leader)

		_, err = c.Node(b).HandleHeartbeat(t.Context(), &raft.Heartbeat{
			Fingerprint: recovered.Fingerprint, From: a, To: b, Term: 1000, LeaderAddress: fixture.AddressOf(a),
		})
		require.ErrorIs(t, err, raft.ErrWrongCluster)

		err = c.Node(a).AddVoter(t.Context(), fixture.Member(b))
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		require.ErrorIs(t, err, raft.ErrWrongCluster)
		require.Len(t, c.Status(a).Members, 1)
		require.Equal(t, term, c.Status(a).Term)
		c.Propose(a, "goes on")
		require.Equal(t, append(commands, "goes on"), c.Applied(a))

		c.Stop(b)
		require.Equal(t, before, c.Inspect(b))
	})
}

// recoverFrom kills survivor once it has all that is committed, calls more with the leader of the others, and kills
// those too. Then it recovers the cluster from survivor.
func recoverFrom(c *fixture.Cluster, survivor raft.NodeID, more func(leader raft.NodeID)) {
	c.T.Helper()
	c.AwaitStored()
	c.Kill(survivor)
	more(c.Leader())
	c.Kill(c.Running()...)
	_, err := raft.RecoverCluster(c.OfflineDir(survivor), raft.Member{ID: survivor})
	require.NoError(c.T, err)
	c.Start(survivor)
	c.LeaderOf(survivor)
}

// A client still uses the id of a session that was lost with the majority. No new session gets that id, so no
// client gets another's reply and no command is skipped.
//
// Scenario CS4.
func TestSessionThatARecoveryHasLost(t *testing.T) {
	t.Parallel()
	options := fixture.Directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, options)
		leader := c.Leader()
		survivor := c.Others(leader)[0]
		kept := c.Session(leader)
		first := raft.SessionPlace{Session: kept.ID(), Sequence: 1, FirstAwaited: 1}
		replied, err := c.Node(leader).ProposeInSession(t.Context(), first, []byte("kept"))
		require.NoError(t, err)
		var lost raft.SessionPlace
		recoverFrom(c, survivor, func(leader raft.NodeID) {
			for range 5 {
				c.Propose(leader, "lost")
			}
			lost = raft.SessionPlace{Session: c.Session(leader).ID(), Sequence: 1, FirstAwaited: 1}
			_, err := c.Node(leader).ProposeInSession(t.Context(), lost, []byte("lost"))
			require.NoError(t, err)
		})

		for range 15 { // more than the lost entries
			next := c.Session(survivor)
			require.NotEqual(t, lost.Session, next.ID())
			_, err = c.Node(survivor).ProposeInSession(t.Context(), lost, []byte("lost"))
			require.ErrorIs(t, err, raft.ErrSessionExpired)
			fixture.RequireRefused(t, err)
			_, err = next.Propose(t.Context(), []byte("new"))
			require.NoError(t, err)
			require.Equal(t, "new", c.Applied(survivor)[len(c.Applied(survivor))-1])
		}
		again, err := c.Node(survivor).ProposeInSession(t.Context(), first, []byte("kept"))
		require.NoError(t, err, "what the survivor knows of goes on")
		require.Equal(t, replied, again)
	})
}

// Resolve reports a lost command as not committed, although its index is reused, and whichever elections the
// survivor has missed.
func TestOutcomeThatARecoveryHasLost(t *testing.T) {
	t.Parallel()
	options := fixture.Directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, options)
		survivor := c.Others(c.Leader())[0]
		var lost raft.Result
		recoverFrom(c, survivor, func(raft.NodeID) {
			for range 3 {
				for _, id := range c.Running() {
					c.MakeLeader(id)
				}
			}
			lost = c.Propose(c.Leader(), "lost")
		})
		for c.Status(survivor).LastIndex <= lost.Index {
			c.Propose(survivor, "new")
		}
		for term := range lost.Term + 10 {
			committed, err := c.Node(survivor).Resolve(t.Context(), lost.Index, term+1)
			require.NoError(t, err)
			require.False(t, committed, "entry %d of term %d", lost.Index, term+1)
		}
	})
}

// The log of a DurableStateMachine is compacted without a snapshot. Recovery works with and without
// sessions, and with a snapshot that is older than the log or newer than the state machine.
func TestRecoveryOfADurableStateMachine(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(c *fixture.Cluster, a raft.NodeID){
		"no snapshot": func(*fixture.Cluster, raft.NodeID) {},
		"old snapshot": func(c *fixture.Cluster, a raft.NodeID) {
			_, err := c.Node(a).TakeSnapshot(c.T.Context())
			require.NoError(c.T, err)
			c.ProposeMany(a, 60, 50)
		},
		"sessions": func(c *fixture.Cluster, a raft.NodeID) {
			c.Session(a)
			c.ProposeMany(a, 60, 50)
		},
		"new snapshot": func(c *fixture.Cluster, a raft.NodeID) {
			_, err := c.Node(a).TakeSnapshot(c.T.Context())
			require.NoError(c.T, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			options := fixture.Directories(t)
			options.Configure = fixture.FrequentSnapshots
			options.Machine = fixture.DurableMachines(nil).Machine
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, options)
				a := c.Leader()
				c.ProposeMany(a, 0, 60)
				prepare(c, a)
				commands := c.AwaitEqual()
				c.Kill(c.IDs...)
				c.DurableMachine(a).Crash()
				before := c.Inspect(a)
				require.Greater(t, before.FirstIndex, raft.Index(1))
				lacks := before.SnapshotIndex < before.FirstIndex-1
				require.Equal(t, name != "new snapshot", lacks)
				require.Equal(t, lacks, strings.Contains(before.String(), "only a state machine that keeps its own state"))

				_, err := raft.RecoverCluster(c.OfflineDir(a), raft.Member{ID: a})
				require.NoError(t, err)
				c.Start(a)
				require.Equal(t, a, c.LeaderOf(a))
				require.Equal(t, commands, c.Applied(a))
				c.Join("x")
				require.NoError(t, c.Node(a).AddVoter(fixture.TimeoutContext(t), fixture.Member("x")))
				require.Equal(t, commands, c.AwaitEqual())
			})
		})
	}
}

// A sole voter gets a new address, also twice without a start in between. It keeps its state and its sessions.
func TestSoleVoterIsRecoveredAtANewAddress(t *testing.T) {
	t.Parallel()
	options := fixture.Directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, options)
		s := c.Session("a")
		c.Propose("a", "in the snapshot")
		c.TakeSnapshot("a")
		c.Propose("a", "in the log")
		c.Stop("a")
		for _, address := range []string{"mistyped", "new"} {
			before, err := raft.RecoverCluster(c.OfflineDir("a"), raft.Member{ID: "a", Address: address})
			require.NoError(t, err)
			require.NotEqual(t, before.Fingerprint, c.Inspect("a").Fingerprint)
			require.Equal(t, []raft.Member{{ID: "a", Address: address, Role: raft.Voter}}, c.Inspect("a").Members)
		}
		c.Options.Configure = func(config *raft.Config) {
			config.Address, config.Peers = "new", map[raft.NodeID]string{"a": "new"}
		}
		c.Start("a")
		c.Leader()
		_, err := c.ProposeNth("a", s, 1, "in the session")
		require.NoError(t, err)
		c.AwaitApplied("in the snapshot", "in the log", "in the session")
	})
}

// The survivor was in the middle of a repair: its state machine is ahead of its new log.
func TestSurvivorThatLacksItsLogAfterARepairIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t, func(config *raft.Config) { config.MaxBatchBytes, config.MaxCommandBytes = 8<<10, 4<<10 })
		options.Machine = fixture.DurableMachines(nil).Machine
		c := fixture.StartCluster(t, 3, options)
		c.MakeLeader("a")
		for i := range 200 {
			c.Propose("a", fmt.Sprint("command ", i, " ", strings.Repeat("x", 2000)))
		}
		c.AwaitEqual()
		c.Network.Bandwidth("a", "c", 50_000)
		c.Corrupt("c", fixture.LogFiles, "command 199")
		c.Eventually(time.Minute, "a part of the log",
			func() bool { s := c.Status("c"); return s.Repairs == 1 && s.LastIndex > 20 && s.LastIndex < 100 })
		c.Kill("a", "b")
		c.Stop("c")
		_, err := raft.RecoverCluster(c.OfflineDir("c"), raft.Member{ID: "c"})
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		require.ErrorContains(t, err, "middle of a repair")
	})
}

func TestTwoRecoveriesHideNoStateMachineThatIsAhead(t *testing.T) {
	fixture.PlainOnly(t, "a host gives up all its replicas")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Directories(t)
		options.Machine = fixture.DurableMachines(nil).Machine
		c := fixture.StartFilled(t, 3, options)
		corruptLastWrite(c, "c")
		for range 2 {
			_, err := raft.RecoverCluster(c.OfflineDir("c"), raft.Member{ID: "c"})
			require.NoError(t, err)
		}
		node, err := c.FailStart("c")
		require.NoError(t, node.Stop(t.Context()))
		require.ErrorContains(t, err, "has applied entry")
	})
}

func TestSurvivorWithAnUncommittedDepartureIsRecovered(t *testing.T) {
	t.Parallel()
	for name, depart := range map[string]func(context.Context, *raft.Node, raft.NodeID) error{
		"removal": func(ctx context.Context, n *raft.Node, id raft.NodeID) error { return n.RemoveMember(ctx, id) },
		"demotion": func(ctx context.Context, n *raft.Node, id raft.NodeID) error {
			_, err := n.ChangeMembers(ctx, 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: raft.Member{ID: id, Address: fixture.AddressOf(id), Role: raft.Learner}, Force: true})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			options := fixture.Directories(t)
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, options)
				survivor := c.Leader()
				last := c.Propose(survivor, "acknowledged")
				time.Sleep(2 * heartbeat) // until it knows that the others have applied that
				c.Kill(c.Others(survivor)...)
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				require.Error(t, depart(ctx, c.Node(survivor), survivor))
				c.Kill(survivor)

				before, err := raft.RecoverCluster(c.OfflineDir(survivor), raft.Member{ID: survivor})
				require.NoError(t, err)
				require.Greater(t, before.ConfigurationIndex, last.Index)
				require.Equal(t, name == "removal", before.Departing != nil)
				c.Start(survivor)
				c.LeaderOf(survivor)
				c.Propose(survivor, "recovered")
				require.Equal(t, []string{"acknowledged", "recovered"}, c.Applied(survivor))
				require.Equal(t, []raft.Member{{ID: survivor, Address: fixture.AddressOf(survivor), Role: raft.Voter}}, c.Status(survivor).Members)
			})
		})
	}
}
