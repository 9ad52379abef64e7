package members_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Faults while members are admitted or replaced.

// startWithLog starts an open cluster whose log takes 20 s to reach c.
func startWithLog(t *testing.T, d *admitRecorder) *fixture.Cluster {
	c := startOpenCluster(t, d)
	for i := range 200 {
		c.Propose("a", fmt.Sprint(i, strings.Repeat("x", 10_000)))
	}
	c.Network.Bandwidth("a", "c", 100_000)
	return c
}

// Leadership moves between the removal of a member and its return. The member keeps its role and metadata.
func TestReplacedMemberKeepsWhatItWas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped})
		c.MakeLeader("a")
		require.NoError(t, c.Node("a").EnsureMember(t.Context(), raft.Member{ID: "c", Metadata: []byte("rack 7")}))
		c.Wipe("c")
		c.DelayAll(20 * time.Millisecond) // c is out for one round trip, which the test must not miss
		ended := make(chan error, 1)
		go func() { ended <- c.Node("b").EnsureMember(t.Context(), raft.Member{ID: "c"}) }()
		c.Eventually(time.Minute, "c to be out", func() bool {
			s := c.Status("a")
			return !strings.Contains(c.Roles("a"), "c:") && s.CommitIndex >= s.ConfigurationIndex
		})
		_ = c.Node("a").TransferLeadership(t.Context(), "b")
		require.NoError(t, <-ended)
		c.AwaitVoters("abc")
		require.Equal(t, []byte("rack 7"), c.Status("b").Members[2].Metadata)
	})
}

// A node that may not be promoted while another voter is dead stays a learner and asks again.
func TestNodeJoinsWhileAVoterIsDead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOpenCluster(t, new(admitRecorder))
		c.Kill("c")
		fixture.Idle(time.Minute)
		c.Join("d")
		fixture.Idle(5 * time.Minute)
		require.Equal(t, "a:voter b:voter c:voter d:learner", strings.TrimSpace(c.Roles("d")))
		c.Start("c")
		c.AwaitVoters("abcd")
	})
}

// The log records an address at which nothing listens yet. The member is still reached at its old address, so its
// disk does not count as lost.
func TestMemberThatHasNotMovedYetIsFound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		m.Configure = func(c *raft.Config) { c.Admit = fixture.AdmitAll }
		nodes := []*raft.Node{m.Start("a", fixture.FoundingAddresses), m.Start("b", fixture.FoundingAddresses), m.Start("c", fixture.FoundingAddresses)}
		fixture.AwaitLeader(t, nodes...)
		m.Configure = func(c *raft.Config) {
			c.Storage, c.Join, c.Peers = fixture.NewDisk(), true, map[raft.NodeID]string{"a": "a:1", "b": "b:1"}
		}
		d := m.Start("d", map[raft.NodeID]string{"a": "a:1", "b": "b:1", "d": "d:1"})
		fixture.Idle(30 * time.Second)
		require.NoError(t, nodes[0].EnsureMember(t.Context(), raft.Member{ID: "d", Address: "d:2"}))
		fixture.Idle(time.Minute)
		require.NotEmpty(t, d.Status().Leader)
		second := m.Start("d", map[raft.NodeID]string{"a": "a:1", "b": "b:1", "d": "d:2"})
		fixture.Idle(time.Minute)
		require.Empty(t, second.Status().Members, "the disk of d was not replaced")
	})
}

// Admit sees the current state of the member, even while another change is in progress.
func TestAdmitSeesThatTheDiskIsNew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped, Each: func(id raft.NodeID, config *raft.Config) {
			config.Admit = func(_ context.Context, r raft.JoinRequest) error {
				time.Sleep(100 * time.Millisecond)
				if r.Current != nil || r.NewDisk { // it asks an inventory
					return errors.New("an operator looks at members that lost their disks")
				}
				return nil
			}
			if config.Join {
				config.Peers = map[raft.NodeID]string{"a": fixture.AddressOf("a")}
			}
		}})
		c.MakeLeader("a")
		c.Wipe("c")
		c.Network.Delay("a", "b", 20*time.Millisecond, 20*time.Millisecond)
		for i := range 100 {
			_ = c.Node("a").EnsureMember(t.Context(), raft.Member{ID: "b", Metadata: []byte(fmt.Sprint(i))})
			time.Sleep(130 * time.Millisecond)
		}
		fixture.Idle(time.Minute)
		require.Empty(t, c.Status("c").Members)
	})
}

// A wiped majority is not healed, because a survivor that does not lead admits no node. Its status says what to
// do.
func TestWipedMajorityIsNotHealed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := new(admitRecorder)
		c := startOpenCluster(t, d)
		core, logs := observer.New(zapcore.WarnLevel)
		c.Options.Configure = func(config *raft.Config) { config.Logger = zap.New(core) }
		c.Restart("a")
		c.Leader()
		c.Kill("b")
		c.Wipe("c")
		c.Wipe("b")
		asked := len(d.requests())
		fixture.Idle(10 * time.Minute)
		require.Len(t, d.requests(), asked)
		require.Equal(t, "a:voter b:voter c:voter", strings.TrimSpace(c.Roles("a")))
		require.Empty(t, c.Status("b").Members)
		require.Contains(t, c.Status("a").Reason, "RecoverCluster")
		require.Len(t, logs.FilterMessage("cannot elect a leader").All(), 1)
	})
}

// The first attempt to add d succeeds in part, and its answer is lost with the leader. The second one fails.
func TestChangeOfAnEarlierAttemptIsNotForgotten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithLog(t, new(admitRecorder))
		c.Options.Each = nil // d waits to be added
		c.Join("d")
		c.Network.Bandwidth("a", "d", 100_000)
		ended := make(chan error, 1)
		go func() { ended <- c.Node("b").EnsureMember(t.Context(), fixture.Member("d")) }()
		c.Eventually(convergeTime, "d to be a learner", func() bool { return strings.Contains(c.Roles("b"), "d:learner") })
		c.Kill("d", "a")
		err := <-ended
		require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
		require.NotErrorIs(t, err, raft.ErrNotAccepted)
	})
}

// The leader accepts forwarded membership changes only from members.
func TestNonMembersChangeNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.ForwardingAll})
		c.MakeLeader("a")
		requests := make(chan raft.ForwardRequest, 1)
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if r, ok := fixture.ForwardedCallIn(message); ok {
				requests <- *r
			}
			return raft.Verdict{}
		})
		require.ErrorIs(t, c.Node("b").RemoveMember(t.Context(), "x"), raft.ErrUnknownMember)
		r := <-requests
		r.From = "stranger"
		response, err := c.Node("a").HandleForward(t.Context(), &r)
		require.NoError(t, err)
		require.Contains(t, response.Message, "stranger")
	})
}

// The only node in Peers loses its disk, and asks the leader that calls it.
func TestWipedSoleFounderHeals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithSameConfig(t, 1, fixture.AdmitAll)
		c.Propose("a", "x")
		c.Wipe("a")
		c.AwaitVoters("abc")
		c.AwaitApplied("x")
	})
}

// The log of a node that was removed while down says that it votes. No leader confirms that, so it asks.
func TestMemberRemovedWhileDownAsksAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := new(admitRecorder)
		c := startWithSameConfig(t, 3, d.admit)
		c.Propose("a", "x")
		c.Propose("a", "y")
		c.Stop("c")
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		fixture.Idle(time.Minute)
		asked := len(d.requests())
		c.Start("c")
		c.AwaitVoters("abc")
		require.Nil(t, d.requests()[asked].Current, "it was removed on purpose")

		running := c.Node("c")
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		fixture.Idle(time.Minute)
		require.ErrorIs(t, running.Err(), raft.ErrRemoved)
		require.Len(t, c.Status("a").Members, 2)
	})
}

// interruptHealing returns a cluster that admits only its members. Its leader has removed the wiped
// member c, and waits for the new disk, which is down.
func interruptHealing(t *testing.T) *fixture.Cluster {
	c := startWithSameConfig(t, 3, fixture.AdmitMembers)
	require.NoError(t, c.Node("a").EnsureMember(t.Context(), raft.Member{ID: "c", Priority: 1, Metadata: []byte("rack 7")}))
	c.DelayAll(20 * time.Millisecond)
	c.Wipe("c")
	c.Eventually(time.Minute, "c to be out", func() bool { return len(c.Status("b").Members) == 2 })
	c.Kill("c")
	time.Sleep(electionTimeout)
	require.Len(t, c.Status("b").Members, 2)
	return c
}

// The next leader knows the role and fields of a member whose disk is being replaced.
func TestHealingMemberOutlivesItsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := interruptHealing(t)
		leader := c.LeaderOf("a", "b")
		c.Restart(leader)
		for i := range 3 { // the configuration that had c is forgotten
			require.NoError(t, c.Node("b").EnsureMember(t.Context(), raft.Member{ID: "b", Metadata: []byte{byte(i)}}))
		}
		c.Start("c")
		c.AwaitVoters("abc")
		require.Equal(t, raft.Member{ID: "c", Address: fixture.AddressOf("c"), Role: raft.Voter, Priority: 1, Metadata: []byte("rack 7")},
			c.Status("a").Members[2])
	})
}

// An operator removes a member while its disk is being replaced. Admit then sees a non-member.
func TestMemberRemovedWhileHealingIsANonMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := interruptHealing(t)
		leader := c.Node(c.LeaderOf("a", "b"))
		require.NoError(t, leader.RemoveMember(t.Context(), "c"))
		require.ErrorIs(t, leader.RemoveMember(t.Context(), "c"), raft.ErrUnknownMember)
		c.Start("c")
		fixture.Idle(time.Minute)
		require.Contains(t, c.Status("c").Reason, "only members may return")
	})
}

// Metadata is set while a new member catches up, and its promotion keeps it.
func TestPromotionKeepsWhatChangedMeanwhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithLog(t, new(admitRecorder))
		c.Wipe("c")
		c.Eventually(time.Minute, "c to learn", func() bool { return strings.Contains(c.Roles("a"), "c:learner") })
		require.NoError(t, c.Node("b").EnsureMember(t.Context(), raft.Member{ID: "c", Metadata: []byte("rack 7")}))
		c.AwaitVoters("abc")
		require.Equal(t, []byte("rack 7"), c.Status("a").Members[2].Metadata)
	})
}

// A node of another cluster has the id of a member that is down. Neither it nor an operator evicts that member.
func TestNodeOfAnotherClusterEvictsNoMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, address := range []string{"c:1", "c:2"} {
			m := fixture.NewMovingCluster(t)
			a, _, c := m.StartOpen("production")
			require.NoError(t, c.Stop(t.Context()))
			before := a.Status().ConfigurationIndex
			m.Configure = func(c *raft.Config) {
				c.Cluster, c.Storage, c.Join, c.Peers = "staging", fixture.NewDisk(), true, map[raft.NodeID]string{"b": "b:1"}
			}
			foreign := m.Start("c", map[raft.NodeID]string{"c": address})
			time.Sleep(10 * time.Second)
			require.Contains(t, foreign.Status().Reason, "staging")
			require.ErrorIs(t, a.EnsureMember(t.Context(), raft.Member{ID: "c", Address: address}), raft.ErrWrongCluster)
			require.Equal(t, before, a.Status().ConfigurationIndex)
		}
	})
}

// The survivor cannot reach the new disks of a majority, and learns of them when they ask to join.
func TestWipedMajorityThatMovedIsNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		a, b, c := m.StartOpen("")
		require.NoError(t, b.Stop(t.Context()))
		require.NoError(t, c.Stop(t.Context()))
		peers := map[raft.NodeID]string{"a": "a:1"}
		startEmpty(m, "b", "b:2", peers)
		fixture.Idle(time.Minute)
		require.NotContains(t, a.Status().Reason, "RecoverCluster", "c may return with its disk")
		startEmpty(m, "c", "c:2", peers)
		fixture.Idle(time.Minute)
		require.Contains(t, a.Status().Reason, "have lost their data: [b c]")
		require.Contains(t, a.Status().Reason, "RecoverCluster")
	})
}

// Admit agrees to a second process under the id of a follower, and the first one still answers.
func TestFollowerThatAnswersIsNotReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		a, _, c := m.StartOpen("")
		before := a.Status().ConfigurationIndex
		impostor := startEmpty(m, "c", "c:2", map[raft.NodeID]string{"a": "a:1"})
		fixture.Idle(time.Minute)
		require.Contains(t, impostor.Status().Reason, "still answers")
		require.Equal(t, before, a.Status().ConfigurationIndex)
		require.NoError(t, c.Err())
	})
}

// An operator adds a wiped voter as a learner, so the log has no intent that it votes. While it catches
// up, it reads configurations in which it is a voter with the disk that it has lost.
func TestWipedVoterThatIsAddedAsALearnerGoesOnAsking(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &admitRecorder{refuse: errors.New("not yet")}
		c := startWithLog(t, d)
		c.Wipe("c")
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("c")))
		fixture.Idle(time.Minute)
		require.Contains(t, c.Roles("a"), "c:learner")
		d.mu.Lock()
		d.refuse = nil
		d.mu.Unlock()
		c.AwaitVoters("abc")
	})
}
