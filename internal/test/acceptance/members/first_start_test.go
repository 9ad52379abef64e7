package members_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/test/fixture"
)

// The first start, with and without Join, and what NewConfig does afterwards.

func admitNone(context.Context, raft.JoinRequest) error { return errors.New("no") }

// withoutHealing keeps a wiped member out. On a host it asks to be let in whatever its Config says.
func withoutHealing(c *raft.Config) { c.Admit = admitNone }

// asNewConfig gives all nodes what NewConfig returns for the first n of them.
func asNewConfig(n int) fixture.Options {
	options := fixture.WithSameConfig(n, nil)
	options.Each = func(id raft.NodeID, c *raft.Config) {
		production := raft.NewConfig(id, c.Address, c.Peers)
		c.Join, c.Repair = production.Join, production.Repair
	}
	return options
}

func withAndWithoutJoin(t *testing.T, n int, test func(*testing.T, *fixture.Cluster)) {
	for _, options := range []fixture.Options{asNewConfig(n), keepingFounderPeers(n)} {
		synctest.Test(t, func(t *testing.T) { test(t, fixture.NewCluster(t, n, options)) })
	}
}

func TestMajorityOfPeersBeginsWithoutTheAbsent(t *testing.T) {
	t.Parallel()
	withAndWithoutJoin(t, 3, func(t *testing.T, c *fixture.Cluster) {
		each := c.Options.Each
		c.Options.Each = func(id raft.NodeID, config *raft.Config) { each(id, config); config.Admit = admitNone }
		c.StartWith("c", "b")
		c.Propose("c", "x")
		require.Equal(t, "a:learner b:voter c:voter ", c.Roles("b"))
		fixture.FoundWith(t, c.Node("b"), "b", "c")
		c.Restart("b", "c")
		c.Start("a")
		c.AwaitRoles("a:voter b:voter c:voter")
		c.AwaitApplied("x")
		c.AwaitReady("a")
	})
}

func TestFoundTakesOnlyAMajorityOfPeers(t *testing.T) {
	t.Parallel()
	withAndWithoutJoin(t, 4, func(t *testing.T, c *fixture.Cluster) {
		c.Start("a", "b", "c")
		a, b := fixture.Member("a"), fixture.Member("b")
		for name, list := range map[string][]raft.Member{
			"alone":           {a},
			"half":            {a, b},
			"twice":           {a, b, b},
			"a stranger":      {a, b, fixture.Member("x")},
			"another address": {a, b, {ID: "c", Address: "elsewhere"}},
			"a learner":       {a, b, {ID: "c", Role: raft.Learner}},
			"not the caller":  {b, {ID: "c"}, {ID: "d"}},
		} {
			require.ErrorIs(t, c.Node("a").Found(t.Context(), list...), raft.ErrInvalidChange, name)
		}
		time.Sleep(convergeTime)
		require.Zero(t, c.Status("a").LastIndex)
	})
}

func TestTwoEmptyMembersBeginNoSecondCluster(t *testing.T) {
	t.Parallel()
	withAndWithoutJoin(t, 3, func(t *testing.T, c *fixture.Cluster) {
		c.Start(c.IDs...)
		c.Propose(c.Leader(), "x")
		c.Kill(c.IDs...)
		c.Members["a"].Disk, c.Members["b"].Disk = fixture.NewDisk(), fixture.NewDisk()
		c.Start("a", "b")
		fixture.Idle(time.Minute)
		require.Zero(t, c.Status("a").LastIndex+c.Status("b").LastIndex)
	})
}

func TestTwoWitnessesAmongPeersAreNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.WithSameConfig(3, nil)
		options.Each = func(id raft.NodeID, c *raft.Config) { c.Witness = id != "a" }
		c := fixture.NewCluster(t, 3, options)
		c.Start(c.IDs...)
		time.Sleep(convergeTime + heartbeat)
		require.Contains(t, c.Status("a").Reason, "b and c are witnesses")
	})
}

func TestInitialMemberThatTheLastReleaseNeverHeardFromNeedsNoAdmit(t *testing.T) {
	fixture.PlainOnly(t, "it writes the storage of a plain node")
	t.Parallel()
	for _, absence := range []time.Duration{0, 2 * convergeTime} {
		withAndWithoutJoin(t, 3, func(t *testing.T, c *fixture.Cluster) {
			each := c.Options.Each
			c.Options.Each = func(id raft.NodeID, config *raft.Config) { each(id, config); config.Admit = admitNone }
			c.BeginBlank("a", "b")
			c.Start("a", "b")
			c.Propose(c.Leader(), "x")
			if time.Sleep(absence); absence > 0 {
				require.Equal(t, "a:voter b:voter c:learner ", c.Roles("a"))
			}
			c.Start("c")
			c.Eventually(2*convergeTime, "c to get the log", func() bool { return len(c.Applied("c")) == 1 })
			c.AwaitRoles("a:voter b:voter c:voter")
		})
	}
}

// Its refusal shows that it has not begun with the others, so there is nothing to wait for.
func TestEmptyInitialMemberOfTheLastReleaseIsAddedAtOnce(t *testing.T) {
	fixture.PlainOnly(t, "it writes the storage of a plain node")
	t.Parallel()
	withAndWithoutJoin(t, 3, func(t *testing.T, c *fixture.Cluster) {
		c.BeginBlank("a", "b")
		c.Start("a", "b")
		c.Propose(c.Leader(), "x")
		c.Start("c")
		c.Eventually(2*electionTimeout, "c to get the log", func() bool { return len(c.Applied("c")) == 1 })
		c.AwaitRoles("a:voter b:voter c:voter")
	})
}

func TestFirstStartThatTheLastReleaseBeganIsCompleted(t *testing.T) {
	fixture.PlainOnly(t, "it writes the storage of a plain node")
	t.Parallel()
	withAndWithoutJoin(t, 3, func(t *testing.T, c *fixture.Cluster) {
		c.BeginBlank("b")
		c.Start("a", "b")
		fixture.Idle(time.Minute)
		require.Zero(t, c.Status("a").LastIndex, "c may know a cluster")
		for _, id := range c.Running() {
			require.ErrorContains(t, c.Node(id).Found(t.Context(), raft.Member{ID: "a"}, raft.Member{ID: "b"}), "b has begun the first start")
		}
		c.Start("c")
		c.Eventually(3*convergeTime, "a leader", func() bool { return c.Status("a").Leader != "" && c.Status("c").Leader != "" })
		c.AwaitRoles("a:voter b:voter c:voter")
	})
}

func TestFirstStartOfTheLastReleaseIsCompletedOnlyAfterALostElection(t *testing.T) {
	fixture.PlainOnly(t, "it writes the storage of a plain node")
	t.Parallel()
	for _, candidate := range []raft.NodeID{"a", "b"} {
		withAndWithoutJoin(t, 3, func(t *testing.T, c *fixture.Cluster) {
			config := c.Config("b")
			begun := core.Bootstrap("b", config.Cluster, 0, config.Peers, 0xb1)
			begun.HardState.Term, begun.HardState.VotedFor = 7, candidate
			_, err := config.Storage.Load()
			require.NoError(t, errors.Join(err, config.Storage.Save(begun)))
			c.Start(c.IDs...)
			if candidate == "a" {
				time.Sleep(3 * convergeTime)
				require.Zero(t, c.Status("a").LastIndex)
				require.Zero(t, c.Status("c").LastIndex)
				return
			}
			c.Eventually(3*convergeTime, "a leader", func() bool { return c.Status("b").Leader != "" })
			c.AwaitRoles("a:voter b:voter c:voter")
		})
	}
}

func TestFoundGivesUpOnAWipedMemberThatGetsNoEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, asNewConfig(0))
		c.Start(c.IDs...)
		require.NoError(t, c.Found("abc"))
		c.MakeLeader("a")
		c.DropEntriesTo("c")
		c.Wipe("c")
		time.Sleep(convergeTime)
		require.ErrorIs(t, <-c.FoundLater(t.Context(), "cab"), raft.ErrCannotFollow)
	})
}

func TestWithoutAdmitOnlyListedIDsGetIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, asNewConfig(3))
		c.MakeLeader("a")
		c.Propose("a", "x")
		c.Wipe("c")
		c.AwaitApplied("x")
		c.AwaitRoles("a:voter b:voter c:voter")

		c.Join("d")
		time.Sleep(convergeTime)
		require.Contains(t, c.Status("d").Reason, "d is no member")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("d")))
		for _, disturb := range []func(){func() {}, func() { c.Restart("d") }, func() { c.Wipe("d") }} {
			disturb()
			time.Sleep(convergeTime)
			require.Equal(t, "a:voter b:voter c:voter d:learner ", c.Roles("a"), "a learner gives itself no vote")
			require.Empty(t, c.FailedChecks("d", raft.ReadyOptions{}))
		}

		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		c.AwaitEnd("c")
		for _, disturb := range []func(){func() { c.Restart("c") }, func() { c.Wipe("c") }} {
			disturb()
			time.Sleep(2 * convergeTime)
			require.Equal(t, "a:voter b:voter d:learner ", c.Roles("a"))
		}
	})
}

func TestFoundFailsOnAWipedMemberThatIsNotLetIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := asNewConfig(0)
		options.Configure = func(c *raft.Config) { c.Peers, c.Admit = nil, admitNone }
		c := fixture.NewCluster(t, 3, options)
		c.Start(c.IDs...)
		require.NoError(t, c.Found("abc"))
		c.Propose(c.Leader(), "x")
		c.Wipe("a")
		require.ErrorIs(t, c.Found("abc"), raft.ErrOtherDisk)
	})
}

func TestNewConfigRepairsADamagedMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options, directories := asNewConfig(3), fixture.Directories(t)
		each := options.Each
		options.Each = func(id raft.NodeID, c *raft.Config) { each(id, c); directories.Each(id, c) }
		c := fixture.StartFilled(t, 3, options)
		c.Stop("c")
		c.Corrupt("c", fixture.LogFiles, "command 7")
		c.Start("c")
		c.Eventually(4*convergeTime, "the repair", func() bool { return c.Status("c").Repairs == 1 && len(c.Applied("c")) == 30 })
		c.AwaitRoles("a:voter b:voter c:voter")
	})
}

func TestWithoutALoggerWarningsGoToSlog(t *testing.T) {
	var b bytes.Buffer
	defer slog.SetDefault(slog.Default())
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 2, fixture.Options{Configure: func(c *raft.Config) { c.Logger = nil }})
		c.Start("a")
		slog.SetDefault(slog.New(slog.NewTextHandler(&b, nil)))
		time.Sleep(2 * convergeTime)
	})
	require.Contains(t, b.String(), `level=WARN msg="wait for initial members" node=a`)
	require.NotContains(t, b.String(), "level=INFO")
}
