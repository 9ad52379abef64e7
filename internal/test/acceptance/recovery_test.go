package raft_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Clusters that lost their majority for good.

// lostMajority returns a cluster whose nodes are all killed. survivor has the longest log, and behind has a
// shorter one.
func lostMajority(t *testing.T, options clusterOptions) (c *cluster, survivor, behind raft.NodeID, commands []string) {
	c = startCluster(t, 3, options)
	survivor = c.leader()
	behind = c.others(survivor)[0]
	for i := range 60 {
		if i == 30 {
			c.kill(behind)
		}
		commands = append(commands, fmt.Sprint("command ", i))
		c.propose(survivor, commands[i])
	}
	c.kill(c.running()...)
	return c, survivor, behind, commands
}

func (c *cluster) inspect(id raft.NodeID) raft.Survivor {
	c.t.Helper()
	survivor, err := raft.InspectSurvivor(c.offlineDir(id))
	require.NoError(c.t, err)
	return survivor
}

// Two of three are lost for good. The survivor goes on alone, with all that was
// acknowledged, and others join it.
func TestMajorityIsLostForGood(t *testing.T) {
	t.Parallel()
	for name, configure := range sample(map[string]func(*raft.Config){"log": nil, "snapshots": frequentSnapshots}, "snapshots") {
		t.Run(name, func(t *testing.T) {
			options := directories(t)
			options.configure = configure
			synctest.Test(t, func(t *testing.T) {
				c, a, b, commands := lostMajority(t, options)
				require.Greater(t, c.inspect(a).LastIndex, c.inspect(b).LastIndex)
				require.Equal(t, c.inspect(a).Fingerprint, c.inspect(b).Fingerprint)

				found, err := raft.RecoverCluster(c.offlineDir(a), raft.Member{ID: a})
				require.NoError(t, err)
				require.Equal(t, a, found.ID)
				require.Len(t, found.Members, 3)
				require.NotEqual(t, found.Fingerprint, c.inspect(a).Fingerprint)

				c.start(a)
				require.Equal(t, a, c.leader())
				require.Equal(t, commands, c.applied(a))
				require.Equal(t, []raft.Member{{ID: a, Address: addressOf(a), Role: raft.Voter}}, c.status(a).Members)
				for _, id := range []raft.NodeID{"x", "y"} {
					c.join(id)
					require.NoError(t, c.node(a).AddVoter(timeoutContext(t), newMember(id)))
				}
				c.propose(a, "with others")
				c.kill(a)
				c.leader()
				c.start(a)
				c.awaitApplied(append(commands, "with others")...)
			})
		})
	}
}

// An old member returns with its data. It and the recovered cluster refuse each other and say why. Neither side
// changes, even if AddVoter is called for it.
func TestMinorityOfBeforeCannotComeBack(t *testing.T) {
	t.Parallel()
	options := directories(t)
	synctest.Test(t, func(t *testing.T) {
		c, a, b, commands := lostMajority(t, options)
		_, err := raft.RecoverCluster(c.offlineDir(a), raft.Member{ID: a})
		require.NoError(t, err)
		before, recovered := c.inspect(b), c.inspect(a)
		c.start(a)
		c.leader()
		c.start(b)
		term := c.status(a).Term
		time.Sleep(20 * electionTimeout)
		require.Contains(t, c.status(b).Reason, "pre-vote refused by "+string(a)+": request from another cluster: ")
		require.Contains(t, c.status(b).Reason, "was recovered")
		require.Empty(t, c.status(b).Leader)

		_, err = c.node(b).HandleHeartbeat(t.Context(), &raft.Heartbeat{
			Header: raft.Header{Fingerprint: recovered.Fingerprint, From: a, To: b}, Term: 1000, LeaderAddress: addressOf(a),
		})
		require.ErrorIs(t, err, raft.ErrWrongCluster)

		err = c.node(a).AddVoter(t.Context(), newMember(b))
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		require.ErrorIs(t, err, raft.ErrWrongCluster)
		require.Len(t, c.status(a).Members, 1)
		require.Equal(t, term, c.status(a).Term)
		c.propose(a, "goes on")
		require.Equal(t, append(commands, "goes on"), c.applied(a))

		c.stop(b)
		require.Equal(t, before, c.inspect(b))
	})
}

// Two survivors that were both recovered are two clusters.
func TestTwoRecoveriesAreTwoClusters(t *testing.T) {
	t.Parallel()
	options := directories(t)
	synctest.Test(t, func(t *testing.T) {
		c, a, b, _ := lostMajority(t, options)
		for _, id := range []raft.NodeID{a, b} {
			_, err := raft.RecoverCluster(c.offlineDir(id), raft.Member{ID: id})
			require.NoError(t, err)
			c.start(id)
			c.leaderOf(id)
		}
		c.propose(a, "here")
		c.propose(b, "there")
		time.Sleep(20 * electionTimeout)
		require.NotContains(t, c.applied(a), "there")
		require.NotContains(t, c.applied(b), "here")
	})
}

// An old name may be used again, with another disk.
func TestOldNameAfterARecovery(t *testing.T) {
	t.Parallel()
	options := directories(t)
	options.configure = frequentSnapshots
	synctest.Test(t, func(t *testing.T) {
		c, a, b, commands := lostMajority(t, options)
		_, err := raft.RecoverCluster(c.offlineDir(a), raft.Member{ID: a})
		require.NoError(t, err)
		recovered := c.inspect(a).LastIndex
		require.NoError(t, os.RemoveAll(c.config(b).DataDir))
		c.members[b].joins = true
		c.start(a)
		c.leader()
		c.start(b)
		require.NoError(t, c.node(a).AddLearner(t.Context(), newMember(b)), "the log from before does not name its disk")
		time.Sleep(20 * electionTimeout) // the leader has stopped looking for the old members
		for range 40 {
			commands = append(commands, "more")
			c.propose(a, "more")
		}
		_, err = c.node(a).TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.eventually(convergeTime, "the log is compacted", func() bool { return c.status(a).FirstIndex > recovered })
		require.NoError(t, c.node(a).AddVoter(t.Context(), newMember(b)))
		c.awaitApplied(commands...)
	})
}

// Two new members have the ids of lost founders, and have only the founding entry when the survivor dies. They are
// a majority of that configuration, but lack the votes and entries of the lost founders, so they must not elect a
// leader.
func TestNewMembersAreNoFounders(t *testing.T) {
	plainOnly(t, "a host takes no Storage")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		c.stop(c.ids...)
		for _, id := range []raft.NodeID{"b", "c"} {
			state, err := c.disk(id).Load()
			require.NoError(t, err)
			founding, err := c.disk(id).Entries(1, 1, 1<<20)
			require.NoError(t, err)
			hard := raft.HardState{ID: id, Incarnation: state.HardState.Incarnation + 2, Fingerprint: state.HardState.Fingerprint,
				Joined: true, Term: 1}
			for entry := range founding.All() {
				hard.Configurations = []raft.ConfigurationEntry{{Index: 1, Data: entry.Data}}
			}
			c.members[id].disk, c.members[id].joins = newDisk(), true
			require.NoError(t, c.disk(id).Save(raft.SaveBatch{HardState: &hard, Entries: founding, Commit: 1}))
			c.start(id)
		}
		for range 20 {
			time.Sleep(electionTimeout)
			require.Empty(t, c.status("b").Leader)
			require.Empty(t, c.status("c").Leader)
		}
	})
}

// recoverFrom kills survivor once it has all that is committed, calls more with the leader of the others, and kills
// those too. Then it recovers the cluster from survivor.
func (c *cluster) recoverFrom(survivor raft.NodeID, more func(leader raft.NodeID)) {
	c.t.Helper()
	c.awaitStored()
	c.kill(survivor)
	more(c.leader())
	c.kill(c.running()...)
	_, err := raft.RecoverCluster(c.offlineDir(survivor), raft.Member{ID: survivor})
	require.NoError(c.t, err)
	c.start(survivor)
	c.leaderOf(survivor)
}

// A client still uses the id of a session that was lost with the majority. No new session gets that id, so no
// client gets another's reply and no command is skipped.
//
// Scenario CS4.
func TestSessionThatARecoveryHasLost(t *testing.T) {
	t.Parallel()
	options := directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, options)
		leader := c.leader()
		survivor := c.others(leader)[0]
		kept := c.session(leader)
		first := raft.SessionPlace{Session: kept.ID(), Sequence: 1, FirstAwaited: 1}
		replied, err := c.node(leader).ProposeInSession(t.Context(), first, []byte("kept"))
		require.NoError(t, err)
		var lost raft.SessionPlace
		c.recoverFrom(survivor, func(leader raft.NodeID) {
			for range 5 {
				c.propose(leader, "lost")
			}
			lost = raft.SessionPlace{Session: c.session(leader).ID(), Sequence: 1, FirstAwaited: 1}
			_, err := c.node(leader).ProposeInSession(t.Context(), lost, []byte("lost"))
			require.NoError(t, err)
		})

		for c.status(survivor).LastIndex < lost.Session+5 { // the indexes are used again
			next := c.session(survivor)
			require.NotEqual(t, lost.Session, next.ID())
			_, err = c.node(survivor).ProposeInSession(t.Context(), lost, []byte("lost"))
			require.ErrorIs(t, err, raft.ErrSessionExpired)
			requireRefused(t, err)
			_, err = next.Propose(t.Context(), []byte("new"))
			require.NoError(t, err)
			require.Equal(t, "new", c.applied(survivor)[len(c.applied(survivor))-1])
		}
		again, err := c.node(survivor).ProposeInSession(t.Context(), first, []byte("kept"))
		require.NoError(t, err, "what the survivor knows of goes on")
		require.Equal(t, replied, again)
	})
}

// Resolve reports a lost command as not committed, although its index is reused, and whichever elections the
// survivor has missed.
func TestOutcomeThatARecoveryHasLost(t *testing.T) {
	t.Parallel()
	options := directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, options)
		survivor := c.others(c.leader())[0]
		var lost raft.Result
		c.recoverFrom(survivor, func(raft.NodeID) {
			for range 3 {
				for _, id := range c.running() {
					c.makeLeader(id)
				}
			}
			lost = c.propose(c.leader(), "lost")
		})
		for c.status(survivor).LastIndex <= lost.Index {
			c.propose(survivor, "new")
		}
		for term := range lost.Term + 10 {
			committed, err := c.node(survivor).Resolve(t.Context(), lost.Index, term+1)
			require.NoError(t, err)
			require.False(t, committed, "entry %d of term %d", lost.Index, term+1)
		}
	})
}

// Each recovery gets a new range of terms and session ids, and keeps the earlier sessions.
func TestRecoveriesInARow(t *testing.T) {
	t.Parallel()
	options := directories(t)
	options.configure = frequentSnapshots
	synctest.Test(t, func(t *testing.T) {
		c, a, _, _ := lostMajority(t, options)
		sessions := map[*raft.Session]uint64{} // how many commands each has had
		var history raft.Index
		for round := range 3 {
			found, err := raft.RecoverCluster(c.offlineDir(a), raft.Member{ID: a})
			require.NoError(t, err)
			require.Equal(t, history, raft.Index(found.Term>>32))
			c.start(a)
			c.leaderOf(a)
			s := c.session(a)
			require.Greater(t, s.ID()>>48, history)
			history = s.ID() >> 48
			require.LessOrEqual(t, s.ID()%(1<<48), c.status(a).LastIndex)
			for other := range sessions {
				require.NotEqual(t, other.ID(), s.ID())
			}
			sessions[s] = 0
			for s := range sessions {
				sessions[s]++
				_, err := c.proposeNth(a, s, sessions[s], fmt.Sprint("in ", s.ID()))
				require.NoError(t, err)
			}
			b := raft.NodeID(fmt.Sprint("next", round))
			c.join(b)
			require.NoError(t, c.node(a).AddVoter(timeoutContext(t), newMember(b)))
			require.Len(t, c.awaitEqual(), 60+int((round+1)*(round+2)/2))
			c.kill(a)
			c.kill(b)
		}
	})
}

// The log of a DurableStateMachine is compacted without a snapshot until there are sessions. Recovery works in
// both cases, and with a snapshot that is older than the log or newer than the state machine.
func TestRecoveryOfADurableStateMachine(t *testing.T) {
	t.Parallel()
	for name, prepare := range sample(map[string]func(c *cluster, a raft.NodeID){
		"no snapshot": func(*cluster, raft.NodeID) {},
		"old snapshot": func(c *cluster, a raft.NodeID) {
			_, err := c.node(a).TakeSnapshot(c.t.Context())
			require.NoError(c.t, err)
			c.proposeMany(a, 60, 50)
		},
		"sessions": func(c *cluster, a raft.NodeID) {
			c.session(a)
			c.proposeMany(a, 60, 50)
		},
		"new snapshot": func(c *cluster, a raft.NodeID) {
			_, err := c.node(a).TakeSnapshot(c.t.Context())
			require.NoError(c.t, err)
		},
	}, "no snapshot", "sessions") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			options := directories(t)
			options.configure = frequentSnapshots
			options.machine = durableMachines(nil).machine
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, options)
				a := c.leader()
				c.proposeMany(a, 0, 60)
				prepare(c, a)
				commands := c.awaitEqual()
				c.kill(c.ids...)
				c.durableMachine(a).crash()
				before := c.inspect(a)
				require.Greater(t, before.FirstIndex, raft.Index(1))
				lacks := before.SnapshotIndex < before.FirstIndex-1
				require.Equal(t, name == "no snapshot" || name == "old snapshot", lacks)
				require.Equal(t, lacks, strings.Contains(before.String(), "only a state machine that keeps its own state"))

				_, err := raft.RecoverCluster(c.offlineDir(a), raft.Member{ID: a})
				require.NoError(t, err)
				c.start(a)
				require.Equal(t, a, c.leaderOf(a))
				require.Equal(t, commands, c.applied(a))
				c.join("x")
				require.NoError(t, c.node(a).AddVoter(timeoutContext(t), newMember("x")))
				require.Equal(t, commands, c.awaitEqual())
			})
		})
	}
}

// oldNewcomers is a transport whose peers answer questions as version 0.1.0 does.
type oldNewcomers struct{ raft.Transport }

func (o oldNewcomers) CallVote(ctx context.Context, peer raft.NodeID, request *raft.VoteRequest) (*raft.VoteResponse, error) {
	response, err := o.Transport.CallVote(ctx, peer, request)
	if response != nil {
		response = &raft.VoteResponse{Term: response.Term, VoteGranted: response.VoteGranted, PreVote: response.PreVote,
			Incarnation: response.Incarnation}
	}
	return response, err
}

// A node of version 0.1.0 would not execute the commands of sessions that were opened after a
// recovery. No such node joins then.
func TestOldReleaseDoesNotJoinARecoveredCluster(t *testing.T) {
	t.Parallel()
	options := directories(t)
	options.transport = func(transport raft.Transport) raft.Transport { return oldNewcomers{transport} }
	synctest.Test(t, func(t *testing.T) {
		c, a, _, _ := lostMajority(t, options)
		_, err := raft.RecoverCluster(c.offlineDir(a), raft.Member{ID: a})
		require.NoError(t, err)
		c.start(a)
		c.leader()
		c.join("x")
		err = c.node(a).AddVoter(timeoutContext(t), newMember("x"))
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		require.ErrorContains(t, err, "upgrade x first")
	})
}

// A sole voter gets a new address, also twice without a start in between. It keeps its state and its sessions.
func TestSoleVoterIsRecoveredAtANewAddress(t *testing.T) {
	t.Parallel()
	options := directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, options)
		s := c.session("a")
		c.propose("a", "in the snapshot")
		c.takeSnapshot("a")
		c.propose("a", "in the log")
		c.stop("a")
		for _, address := range []string{"mistyped", "new"} {
			before, err := raft.RecoverCluster(c.offlineDir("a"), raft.Member{ID: "a", Address: address})
			require.NoError(t, err)
			require.NotEqual(t, before.Fingerprint, c.inspect("a").Fingerprint)
			require.Equal(t, []raft.Member{{ID: "a", Address: address, Role: raft.Voter}}, c.inspect("a").Members)
		}
		c.options.configure = func(config *raft.Config) {
			config.Address, config.Peers = "new", map[raft.NodeID]string{"a": "new"}
		}
		c.start("a")
		c.leader()
		_, err := c.proposeNth("a", s, 1, "in the session")
		require.NoError(t, err)
		c.awaitApplied("in the snapshot", "in the log", "in the session")
	})
}

// The errors name the directory, and RecoverCluster refuses one that is in use.
func TestRunningNodeIsNotRecovered(t *testing.T) {
	t.Parallel()
	options := directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, options)
		dir := c.config("a").DataDir
		_, err := raft.RecoverCluster(dir, raft.Member{ID: "a"})
		require.ErrorIs(t, err, raft.ErrDataDirInUse)
		require.ErrorContains(t, err, "raft: cannot recover a cluster from "+dir+": ")
		_, err = raft.InspectSurvivor(dir)
		require.ErrorIs(t, err, raft.ErrDataDirInUse)
		c.propose("a", "goes on")
		c.stop("a")
		require.Contains(t, c.inspect("a").String(), "node a of cluster ")

		nowhere := filepath.Join(dir, "nowhere")
		_, err = raft.InspectSurvivor(nowhere)
		require.ErrorIs(t, err, raft.ErrNoData)
		require.NoDirExists(t, nowhere)
	})
}

// The survivor was in the middle of a repair: its state machine is ahead of its new log.
func TestSurvivorThatLacksItsLogAfterARepairIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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
		c.eventually(time.Minute, "a part of the log",
			func() bool { s := c.status("c"); return s.Repairs == 1 && s.LastIndex > 20 && s.LastIndex < 100 })
		c.kill("a", "b")
		c.stop("c")
		_, err := raft.RecoverCluster(c.offlineDir("c"), raft.Member{ID: "c"})
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		require.ErrorContains(t, err, "middle of a repair")
	})
}

// The entry of the recovery gets the index of a command that the log has lost and the state machine has applied.
func TestRecoveryHidesNoStateMachineThatIsAhead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := directories(t)
		options.machine = durableMachines(nil).machine
		c := startFilled(t, 3, options)
		c.corruptLastWrite("c")
		_, err := raft.RecoverCluster(c.offlineDir("c"), raft.Member{ID: "c"})
		require.NoError(t, err)
		_, err = c.failStart("c")
		require.ErrorContains(t, err, "has applied entry")
	})
}

func TestTwoRecoveriesHideNoStateMachineThatIsAhead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := directories(t)
		options.machine = durableMachines(nil).machine
		c := startFilled(t, 3, options)
		c.corruptLastWrite("c")
		for range 2 {
			_, err := raft.RecoverCluster(c.offlineDir("c"), raft.Member{ID: "c"})
			require.NoError(t, err)
		}
		node, err := c.failStart("c")
		require.NoError(t, node.Stop(t.Context()))
		require.ErrorContains(t, err, "has applied entry")
	})
}
