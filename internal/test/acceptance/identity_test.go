package raft_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
)

// Which nodes and disks belong together: founders that disagree, and members whose disks are lost,
// replaced or mixed up.

// W3: one founder has other Peers or another cluster name. It and the others refuse each other and say why, and
// the others continue without it.
//
// Scenario W3.
func TestFoundersDisagree(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	for name, differs := range sample(map[string]func(*raft.Config){
		"one more member": func(c *raft.Config) { c.Peers["d"] = "address of d" },
		"one less member": func(c *raft.Config) { delete(c.Peers, "a") },
		"another address": func(c *raft.Config) { c.Peers["b"] = "somewhere else" },
		"another cluster": func(c *raft.Config) { c.Cluster = "another" },
	}, "one more member", "another cluster") {
		t.Run(name, func(t *testing.T) {
			logs := map[raft.NodeID]*observer.ObservedLogs{}
			options := clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
				core, observed := observer.New(zapcore.InfoLevel)
				config.Logger, logs[id] = zap.New(core), observed
				if config.Peers = maps.Clone(config.Peers); id == "c" {
					differs(config)
				}
			}}
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, options)
				c.start(c.ids...)
				leader := c.leaderOf("a", "b")
				c.propose(leader, "without c")
				time.Sleep(10 * electionTimeout)
				require.Contains(t, c.status("c").Reason, "refused by b: request from another cluster: c has fingerprint ")
				require.Contains(t, c.status("c").Reason, "they were founded with other names, Peers or addresses")
				require.Empty(t, c.status("c").Leader)
				require.Empty(t, c.applied("c"))
				peers := c.status(leader).Peers
				i := slices.IndexFunc(peers, func(p raft.PeerStatus) bool { return p.ID == "c" })
				require.GreaterOrEqual(t, i, 0)
				require.Contains(t, peers[i].Trouble, "they were founded with other names, Peers or addresses")
				require.Positive(t, c.status("b").Refused)
				require.Positive(t, c.status("c").Refused)
				require.True(t, c.isLeader(leader), "the leader is undisturbed")
				require.NotZero(t, logs["b"].FilterMessage("turn peer away").Len())
			})
		})
	}
}

func TestNodesFoundedWithOtherPeersRefuseEachOther(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			if id == "c" {
				config.Cluster = "another"
			}
		}})
		c.start(c.ids...)
		leader := c.leaderOf("a", "b")
		c.requireStableLeader(leader, 20*electionTimeout, "without c")
		require.Contains(t, c.status(leader).Reason, "c is turned away")
		require.Contains(t, c.status("c").Reason, "fingerprint")
		require.Empty(t, c.status("c").Leader)
		require.Empty(t, c.applied("c"))
	})
}

func TestRequestsForOthersAreTurnedAway(t *testing.T) {
	plainOnly(t, "a host serves and closes the transport, and gives it its own logger")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		target := c.others(leader)[0]
		spy, header := c.rawTransport(leader, target)
		before := c.status(target)

		otherCluster, otherGroup, otherNode, itself, nameless := header, header, header, header, header
		otherCluster.Fingerprint[0]++
		otherGroup.Group = 1
		otherNode.To = leader
		itself.From = target
		nameless.From = ""
		otherDisk := header
		otherDisk.Disk += 2
		for name, refused := range map[string]struct {
			header raft.Header
			want   error
		}{
			"another cluster": {otherCluster, raft.ErrWrongCluster},
			"another group":   {otherGroup, raft.ErrWrongCluster},
			"another node":    {otherNode, raft.ErrWrongNode},
			"from itself":     {itself, raft.ErrWrongNode},
			"from nobody":     {nameless, raft.ErrWrongNode},
			"another disk":    {otherDisk, raft.ErrOtherDisk},
		} {
			_, err := spy.CallVote(t.Context(), target,
				&raft.VoteRequest{Header: refused.header, Term: 1000, LastLogIndex: 1000, LastLogTerm: 999, Transfer: true})
			require.ErrorIs(t, err, refused.want, name)
			_, err = spy.CallHeartbeat(t.Context(), target, &raft.Heartbeat{Header: refused.header, Term: 1000, Configuration: 1})
			require.ErrorIs(t, err, refused.want, name)
			_, err = spy.CallAppend(t.Context(), target, &raft.AppendEntries{Header: refused.header, Term: 1000})
			require.ErrorIs(t, err, refused.want, name)
			var remote *raft.RemoteError
			require.ErrorAs(t, err, &remote)
			require.Equal(t, target, remote.Peer)
		}
		require.Equal(t, before.Term, c.status(target).Term)
		require.Equal(t, leader, c.status(target).Leader)

		_, err := spy.CallSnapshot(t.Context(), target, &raft.InstallSnapshot{Header: header})
		require.ErrorIs(t, err, raft.ErrInvalidMessage)
		answer, err := spy.CallTimeoutNow(t.Context(), target, &raft.TimeoutNow{Header: header})
		require.NoError(t, err)
		require.False(t, answer.Started, "in a term that is long over")
		_, err = spy.CallForward(t.Context(), target, &raft.ForwardRequest{Header: header})
		require.ErrorIs(t, err, raft.ErrUnsupported)
		_, err = spy.CallHeartbeat(t.Context(), target, &raft.Heartbeat{Header: header})
		require.ErrorIs(t, err, raft.ErrInvalidMessage)
		_, err = spy.CallHeartbeat(t.Context(), "nobody", &raft.Heartbeat{Header: header})
		require.ErrorIs(t, err, raft.ErrUnreachable)
		c.requireStableLeader(leader, 2*electionTimeout, "after all this")
		for _, id := range c.ids {
			require.NotContains(t, c.status(id).Reason, "turned away", "the real leader is heard again")
		}
	})
}

// A refused peer may be a missing member, so the log line is a warning.
func TestPeerThatIsTurnedAwayIsAWarning(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zapcore.WarnLevel)
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.Logger = zap.New(core) }})
		_, err := c.node("a").HandleHeartbeat(t.Context(), &raft.Heartbeat{Header: raft.Header{From: "b", To: "a", Fingerprint: [16]byte{1}}})
		require.ErrorIs(t, err, raft.ErrWrongCluster)
		synctest.Wait()
		require.Equal(t, 1, logs.FilterMessage("turn peer away").Len())
	})
}

// Scenario W1.
func TestEmptyDiskUnderAnOldNameDoesNotCount(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayLoseDisk})
		leader := c.leader()
		for led := map[raft.NodeID]bool{leader: true}; len(led) < 3; led[leader] = true {
			// A node that has led has recorded the disks of all members.
			c.network.Isolate(leader)
			c.leaderOf(c.others(leader)...)
			c.network.Heal()
			leader = c.leader()
		}
		wiped, other := c.others(leader)[0], c.others(leader)[1]
		c.propose(leader, "before")
		c.awaitApplied("before")
		c.kill(wiped)
		oldDisk := c.disk(wiped)
		c.members[wiped].disk = newDisk()
		c.start(wiped)
		c.requireStableLeader(leader, 10*electionTimeout, "the other two go on")
		fault := func() string {
			for _, peer := range c.status(leader).Peers {
				if peer.ID == wiped {
					return peer.Trouble
				}
			}
			return "not a peer"
		}
		require.Contains(t, fault(), "peer came back with another disk")
		require.Contains(t, c.status(leader).Reason, string(wiped)+" is turned away")
		require.ErrorIs(t, c.node(wiped).Err(), raft.ErrOtherDisk, "it learns it too")
		require.Empty(t, c.applied(wiped))

		// Neither its acknowledgement nor its vote makes a majority.
		c.kill(other)
		pending := c.proposeLater(t.Context(), leader, "with the empty disk alone")
		time.Sleep(20 * electionTimeout)
		requireUnknown(t, receive(t, pending, "the outcome").err)
		require.NotEqual(t, raft.Leader, c.status(leader).Role)
		require.NotEqual(t, raft.Leader, c.status(wiped).Role)
		require.Empty(t, c.applied(wiped))

		// With its old disk it is itself again, under the same leader too.
		c.start(other)
		again := c.leaderOf(leader, other)
		c.propose(again, "after")
		c.kill(wiped)
		c.members[wiped].disk = oldDisk
		c.start(wiped)
		c.eventually(convergeTime, "its return", func() bool { return slices.Contains(c.applied(wiped), "after") })
		require.Equal(t, again, c.leader())
		require.NotContains(t, c.status(again).Reason, "turned away")
		c.awaitEqual()
	})
}

// The log says which disks count, so even a member that never spoke to the node refuses its swapped disk.
//
// Scenario W1.
func TestSwappedDiskIsKnownThroughTheLeader(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayLoseDisk})
		leader := c.leader()
		others := c.others(leader)
		swapped, behind := others[0], others[1]
		time.Sleep(3 * heartbeat)
		c.network.Isolate(behind)
		c.propose(leader, "x") // on the leader and the one whose disk is swapped
		c.kill(leader)
		c.kill(swapped)
		c.members[swapped].disk = newDisk()
		c.network.Heal()
		c.start(swapped)
		time.Sleep(50 * electionTimeout)
		require.NotEqual(t, raft.Leader, c.status(swapped).Role)
		require.NotEqual(t, raft.Leader, c.status(behind).Role, "it lacks x")
		require.ErrorIs(t, c.node(swapped).Err(), raft.ErrOtherDisk)
		c.start(leader)
		c.eventually(convergeTime, "x where it was missing", func() bool { return slices.Contains(c.applied(behind), "x") })
	})
}

// W1: the only founder returns empty while the others are unreachable, and leads alone for a moment. Once it has
// learned of its old disk it serves nothing, however often it restarts.
//
// Scenario W1.
func TestSoleFounderThatKnowsOfItsLostDiskNeverLeadsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{ended: mayBeRemovedOrWiped})
		c.leader()
		for _, id := range []raft.NodeID{"b", "c"} {
			c.join(id)
			require.NoError(t, c.node("a").AddVoter(t.Context(), newMember(id)))
		}
		c.propose("a", "x")
		require.NoError(t, c.node("a").TransferLeadership(t.Context(), "b"))
		c.kill("a")
		c.members["a"].disk = newDisk()
		c.network.Isolate("a")
		c.start("a")
		time.Sleep(5 * electionTimeout)
		c.network.Heal()
		time.Sleep(5 * electionTimeout)
		require.ErrorIs(t, c.node("a").Err(), raft.ErrOtherDisk)
		for range 3 { // a supervisor does that
			c.restart("a")
			time.Sleep(20 * electionTimeout)
		}
		require.NotEqual(t, raft.Leader, c.status("a").Role, "it leads alone again")
	})
}

// AddLearner reports that an existing learner has lost its disk.
func TestLearnerWithAnotherDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{ended: mayBeRemovedOrWiped})
		c.leader()
		c.join("b")
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("b")))
		c.kill("b")
		c.members["b"].disk = newDisk()
		c.start("b")
		time.Sleep(20 * electionTimeout)
		require.ErrorIs(t, c.node("a").AddLearner(t.Context(), newMember("b")), raft.ErrOtherDisk)
	})
}

// An id comes back through remove and add, with another disk.
func TestWipedMemberIsAddedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		leader := c.leader()
		c.propose(leader, "1")
		out := c.others(leader)[0]
		c.stop(out)
		c.ids = slices.DeleteFunc(c.ids, func(id raft.NodeID) bool { return id == out })
		c.join(out)
		c.eventually(convergeTime, "the leader to tell of the other disk", func() bool {
			return strings.Contains(c.status(leader).Reason+fmt.Sprint(c.status(leader).Peers), "other disk")
		})
		require.NoError(t, c.node(leader).RemoveMember(timeoutContext(t), out))
		require.NoError(t, c.node(leader).AddVoter(timeoutContext(t), newMember(out)))
		c.propose(leader, "2")
		require.Equal(t, []string{"1", "2"}, c.awaitEqual())
	})
}

// keepingFounderPeers gives every founder the original Peers, even after members were replaced.
func keepingFounderPeers(n int) clusterOptions {
	peers := map[raft.NodeID]string{}
	for i := range n {
		id := raft.NodeID('a' + rune(i))
		peers[id] = addressOf(id)
	}
	return clusterOptions{ended: mayBeRemovedOrWiped, each: func(_ raft.NodeID, config *raft.Config) {
		if !config.Join {
			config.Peers = peers
		}
	}}
}

// Two of five founders are replaced. Another founder, which has never run, reaches only the replacements, and must
// not count them as founders.
//
// Scenario W1.
func TestReplacementsAreNoFounders(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5, keepingFounderPeers(5))
		c.startWith("a", "b", "c", "d")
		for _, id := range []raft.NodeID{"c", "d"} {
			c.kill(id)
			c.members[id].disk, c.members[id].joins = newDisk(), true
			require.NoError(t, c.node("a").RemoveMember(t.Context(), id))
			c.start(id)
		}
		c.network.Partition([]raft.NodeID{"a", "b"}, []raft.NodeID{"c", "d", "e"})
		c.start("e")
		time.Sleep(20 * electionTimeout)
		require.NotEqual(t, raft.Leader, c.status("e").Role)
		c.propose("a", "x")
		c.network.Heal()
		c.eventually(convergeTime, "e to follow", func() bool { return len(c.applied("e")) == 1 })
	})
}

// A founder returns empty, beside a replaced member that waits to be added. The two are no majority, although
// their ids were two of three.
//
// Scenario W1.
func TestLostFounderAndAReplacedOne(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, keepingFounderPeers(3))
		c.startWith("a", "b", "c")
		c.propose("a", "x")
		c.join("d")
		require.NoError(t, c.node("a").AddVoter(t.Context(), newMember("d")))
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "b"))
		for _, id := range []raft.NodeID{"b", "c"} {
			c.kill(id)
			c.members[id].disk, c.members[id].joins = newDisk(), id == "b"
			c.start(id)
			time.Sleep(20 * electionTimeout)
		}
		require.ErrorIs(t, c.node("c").Err(), raft.ErrOtherDisk)
		require.True(t, c.isLeader("a"))
		c.propose("a", "y")
		require.Equal(t, []string{"x", "y"}, c.applied("a"))

		// What the errors say helps: remove the member, then add it with Join.
		require.ErrorIs(t, c.node("a").AddVoter(t.Context(), newMember("c")), raft.ErrOtherDisk)
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "c"))
		c.kill("c")
		c.members["c"].disk, c.members["c"].joins = newDisk(), true
		c.start("c")
		require.NoError(t, c.node("a").AddVoter(t.Context(), newMember("c")))
		c.eventually(convergeTime, "c to follow", func() bool { return len(c.applied("c")) == 2 })
	})
}

// W3: an address now belongs to a node of another cluster with the same name, Peers and addresses. Neither cluster
// accepts anything from the other.
//
// Scenario W3.
func TestClustersOfOneTemplate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		one, other := startCluster(t, 3, keepingFounderPeers(3)), startCluster(t, 3, keepingFounderPeers(3))
		leader := other.leader()
		mixed := other.others(leader)[0]
		if one.isLeader(mixed) {
			require.NoError(t, one.node(mixed).TransferLeadership(t.Context(), leader))
			one.leader()
		}
		other.kill(mixed)
		require.NoError(t, other.network.Transport(mixed).Serve(raft.Local{ID: mixed}, one.node(mixed)))
		other.propose(leader, "of the other cluster")
		time.Sleep(20 * electionTimeout)
		for _, p := range other.status(leader).Peers {
			if p.ID == mixed {
				require.Contains(t, p.Trouble, "request from another cluster")
			}
		}
		one.propose(one.leader(), "of this one")
		one.awaitApplied("of this one")
	})
}

// A node that is configured for another cluster is not added, and the cluster stays as it is.
//
// Scenario W3.
func TestNewcomerOfAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			config.Cluster = map[raft.NodeID]string{"a": "production", "b": "staging", "c": "production"}[id]
		}})
		c.join("b")
		before := c.status("a").ConfigurationIndex
		require.ErrorIs(t, c.node("a").AddVoter(t.Context(), newMember("b")), raft.ErrWrongCluster)
		require.Equal(t, before, c.status("a").ConfigurationIndex)
		c.join("c")
		require.NoError(t, c.node("a").AddVoter(t.Context(), newMember("c")))
	})
}

// slowToAnswer is a transport that takes a moment to send the answer to a heartbeat.
type slowToAnswer struct {
	raft.Transport
	raft.Handler
}

func (s *slowToAnswer) Serve(local raft.Local, handler raft.Handler) error {
	s.Handler = handler
	return s.Transport.Serve(local, s)
}

func (s *slowToAnswer) HandleHeartbeat(ctx context.Context, request *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	defer time.Sleep(time.Millisecond)
	return s.Handler.HandleHeartbeat(ctx, request)
}

func TestLeaderGetsTheRefusalThatStopsANode(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayLoseDisk,
			transport: func(t raft.Transport) raft.Transport { return &slowToAnswer{Transport: t} }})
		c.makeLeader("a")
		time.Sleep(convergeTime)
		c.kill("c")
		c.members["c"].disk = newDisk()
		c.start("c")
		c.awaitEnd("c")
		time.Sleep(heartbeat)
		require.ErrorIs(t, c.node("a").AddVoter(t.Context(), newMember("c")), raft.ErrOtherDisk)
	})
}
