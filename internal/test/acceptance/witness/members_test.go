package witness_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func removal(id raft.NodeID) raft.MemberChange {
	return raft.MemberChange{Kind: raft.ChangeRemove, Member: fixture.Member(id), Force: true}
}

func addition(id raft.NodeID, role raft.MemberRole) raft.MemberChange {
	return raft.MemberChange{Kind: raft.ChangeAdd, Member: raft.Member{ID: id, Address: fixture.AddressOf(id), Role: role}, Force: true}
}

// Scenario X4.
func TestClusterHasAtMostOneWitness(t *testing.T) {
	inCluster(t, 2, fixture.Options{Ended: fixture.MayBeRemoved}, func(t *testing.T, c *cluster) {
		ctx, a := fixture.TimeoutContext(t), c.Node("a")
		c.Join("w2")
		for i, err := range []error{
			a.AddVoter(ctx, fixture.Member("w2")),
			a.AddLearner(ctx, fixture.Member("w2")),
			a.EnsureMember(ctx, fixture.Member("w2")),
			a.ReplaceMember(ctx, "w", fixture.Member("w2")),
			c.change("a", removal("w"), addition("w2", raft.Voter)),
			c.change("a", removal("w"), addition("w2", raft.Learner)),
		} {
			require.ErrorIs(t, err, raft.ErrInvalidChange, i)
			require.ErrorContains(t, err, "at most one", i)
		}
		require.NoError(t, a.RemoveMember(ctx, "w"))
		require.NoError(t, a.AddVoter(ctx, fixture.Member("w2")))
		require.True(t, c.Status("a").Members[2].Witness)
	})
}

func TestLearnerThatWasAddedBeforeItRanCannotBeASecondWitness(t *testing.T) {
	inCluster(t, 2, fixture.Options{}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("w2")))
		c.Join("w2")
		settle()
		s := c.Status("a")
		require.False(t, s.Members[3].Witness)
		require.Contains(t, s.Peers[2].Trouble, "at most one")
		require.Zero(t, c.Status("w2").LastIndex)
	})
}

func TestChangeThatWouldLeaveOneCopyOfAnEntryIsRefused(t *testing.T) {
	inCluster(t, 2, fixture.Options{}, func(t *testing.T, c *cluster) {
		c.write("a", 2<<10)
		c.Join("c")
		err := c.change("a", removal("b"), addition("c", raft.Voter))
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		require.ErrorContains(t, err, "let new ones catch up as learners")
		require.Equal(t, "a:voter b:voter w:voter ", c.Roles("a"))
	})
}

// Scenario X6.
func TestChangeWaitsUntilTheNewDataVoterHasEverything(t *testing.T) {
	inCluster(t, 2, fixture.Options{Ended: fixture.MayBeRemoved}, func(t *testing.T, c *cluster) {
		c.Join("c")
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("c")))
		c.DropEntriesTo("c")
		c.write("a", 2<<10)
		ended := make(chan error, 1)
		go func() {
			ended <- fixture.Changing(removal("b"), fixture.UpdateTo("c", raft.Voter))(t.Context(), c.Node("a"))
		}()
		var held, longest time.Duration
		for began := time.Now(); time.Since(began) < 10*electionTimeout; time.Sleep(heartbeat / 10) {
			before := time.Now()
			c.written = append(c.written, fmt.Sprint(before))
			c.Propose("a", fmt.Sprint(before))
			held, longest = held+time.Since(before), max(longest, time.Since(before))
		}
		require.LessOrEqual(t, longest, electionTimeout)
		require.LessOrEqual(t, held, electionTimeout, "commands are not held again for a member that stores nothing")
		require.Equal(t, "a:voter b:voter c:learner w:voter ", c.Roles("a"))

		c.Network.Intercept(nil)
		c.Eventually(convergeTime, "the change", func() bool { return len(ended) > 0 })
		require.NoError(t, <-ended)
		c.Kill("a")
		c.requireWritten("c")
	})
}

// Only the answer shows that c is no witness, and so that the change has to wait for b.
func TestWaitingAdditionAsksItsNewcomerOncePerElectionTimeout(t *testing.T) {
	inCluster(t, 2, fixture.Options{}, func(t *testing.T, c *cluster) {
		c.Join("c")
		c.DelayAll(time.Millisecond)
		var questions atomic.Int64
		c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
			if _, isQuestion := message.(*raft.VoteRequest); isQuestion && from == "a" && to == "c" {
				questions.Add(1)
			}
			_, isEntries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: isEntries && to == "b"}
		})
		c.write("a", 1)
		ended := make(chan error, 1)
		go func() { ended <- fixture.Changing(addition("c", raft.Voter))(t.Context(), c.Node("a")) }()
		const timeouts = 12 // more than a silent newcomer gets
		time.Sleep(timeouts * electionTimeout)
		require.Empty(t, ended)
		require.InDelta(t, timeouts, questions.Load(), 2)

		c.Network.Intercept(nil)
		require.NoError(t, <-ended)
		require.Equal(t, "a:voter b:voter c:voter w:voter ", c.Roles("a"))
	})
}

// The learner is further away than the others, so under load it never has the last committed entry.
//
// Scenario X6.
func TestLearnerIsPromotedUnderLoad(t *testing.T) {
	inCluster(t, 2, fixture.Options{Ended: fixture.MayBeRemoved}, func(t *testing.T, c *cluster) {
		c.Join("c")
		c.DelayAll(5 * time.Millisecond)
		c.Network.Delay("a", "c", 50*time.Millisecond, 50*time.Millisecond)
		load, stop := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		for range 2 {
			callers.Go(func() {
				for load.Err() == nil {
					assert.NoError(t, fixture.Propose(t.Context(), c.Node("a")))
				}
			})
		}
		err := c.Node("a").ReplaceMember(fixture.TimeoutContext(t), "b", fixture.Member("c"))
		stop()
		callers.Wait()
		require.NoError(t, err)
		require.Equal(t, "a:voter c:voter w:voter ", c.Roles("a"))
	})
}

func TestWitnessFoundsNoCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.WaitingNodes(t, 2, withWitnesses(fixture.Options{}), "a", "b")
		c.Join("w")
		err := c.Node("a").Found(fixture.TimeoutContext(t), fixture.Member("a"), fixture.Member("b"), fixture.Member("w"))
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		require.ErrorContains(t, err, "w is a witness")
	})
}

// damage writes some commands, and corrupts one of them in the logs of members.
func (c *cluster) damage(ids ...raft.NodeID) {
	from := len(c.written)
	c.ProposeMany(c.Leader(), from, 5)
	settle()
	c.written = c.Applied("a")
	for _, id := range ids {
		c.Corrupt(id, fixture.LogFiles, c.written[from+1])
	}
}

func TestDamagedWitnessIsNotRepairedAsADataMember(t *testing.T) {
	options, isMistaken := fixture.Repairing(t), false
	inDirectory := options.Each
	options.Each = func(id raft.NodeID, config *raft.Config) {
		inDirectory(id, config)
		config.Witness = config.Witness && !isMistaken
	}
	inCluster(t, 2, options, func(t *testing.T, c *cluster) {
		c.damage("w")
		c.Kill("w")
		isMistaken = true
		c.RequireStartFails("w", "w is a witness")
		c.RequireStableRoles("a:voter b:voter w:voter")
	})
}

func TestDamagedDataMemberIsNotRepairedAsAWitness(t *testing.T) {
	options, isMistaken := fixture.Repairing(t), false
	inDirectory := options.Each
	options.Each = func(id raft.NodeID, config *raft.Config) {
		inDirectory(id, config)
		if isMistaken {
			config.Witness, config.Join = true, true
		}
	}
	inCluster(t, 2, options, func(t *testing.T, c *cluster) {
		c.damage("b")
		c.Kill("b")
		isMistaken = true
		c.RequireStartFails("b", "b is a data member")
		c.RequireStableRoles("a:voter b:voter w:voter")
	})
}

func TestLastDataVoterKeepsItsDamagedDisk(t *testing.T) {
	inCluster(t, 1, fixture.Repairing(t), func(t *testing.T, c *cluster) {
		c.damage("a", "w")
		time.Sleep(time.Minute)
		require.Zero(t, c.Status("a").Repairs+c.Status("w").Repairs)
		c.Restart("a", "w")
		c.write(c.Leader(), 64)
		c.requireWritten("a")
	})
}

func TestPlaceOfASecondWitnessIsGivenUp(t *testing.T) {
	inCluster(t, 2, fixture.Options{Ended: fixture.MayBeRemoved}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("w2")))
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("x")))
		c.Join("w2")
		time.Sleep(20 * electionTimeout)
		require.Equal(t, "a:voter b:voter w:voter x:learner ", c.Roles("a"), "x has not answered, and may be a data member")
	})
}

// No leader has heard from d, which would know witnesses like any member.
func TestWitnessIsAddedBesideASilentLearner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 2, withWitnesses(fixture.Options{}))
		c.Join("d")
		require.NoError(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), raft.Member{ID: "d", Address: fixture.AddressOf("d"), Role: raft.Learner}))
		c.Kill("d")
		c.Restart("a", "b")
		c.Join("w")
		require.NoError(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), fixture.Member("w")))
	})
}
