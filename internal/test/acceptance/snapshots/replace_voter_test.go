package snapshots_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A member without a state takes no voter's place.

var (
	addD    = raft.MemberChange{Kind: raft.ChangeAdd, Member: raft.Member{ID: "d", Address: fixture.AddressOf("d"), Role: raft.Voter}}
	removeC = raft.MemberChange{Kind: raft.ChangeRemove, Member: raft.Member{ID: "c"}}
)

func withAnyExit(o *fixture.Options) { o.Ended = fixture.AnyExit }

func TestVoterStaysAlthoughTheMoveHasAFault(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(c streamCluster){
		"one lost chunk": func(c streamCluster) {
			var lost atomic.Bool
			c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
				_, isChunk := message.(*raft.InstallSnapshot)
				return raft.Verdict{Drop: isChunk && !lost.Swap(true)}
			})
		},
		"the receiver restarts": func(c streamCluster) { c.Restart("d") },
		"the leader changes":    func(c streamCluster) { c.Restart("a") },
		"the next leader hears the old voter last": func(c streamCluster) {
			c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
				if from != "c" {
					return raft.Verdict{}
				}
				_, isCandidate := message.(*raft.VoteRequest)
				return raft.Verdict{Drop: isCandidate, Delay: electionTimeout / 5}
			})
			c.Restart("a")
		},
		"the next leader hears late of the restore": func(c streamCluster) {
			c.awaitWait("d", "restore")
			c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
				if _, isReport := message.(*raft.HeartbeatResponse); isReport && from == "d" {
					return raft.Verdict{Delay: electionTimeout / 5}
				}
				return raft.Verdict{}
			})
			c.Restart("a")
		},
	} {
		for _, steps := range []string{"one change", "two changes"} {
			t.Run(name+"/"+steps, func(t *testing.T) {
				inStreamCluster(t, withAnyExit, func(t *testing.T, c streamCluster) {
					c.Join("d")
					c.Database("d").OnRestore(blockAt(0, nil))
					a := c.Node("a")
					go func() {
						if steps == "one change" {
							_, _ = a.ChangeMembers(t.Context(), 0, addD, removeC)
							return
						}
						_, _ = a.ChangeMembers(t.Context(), 0, addD)
						time.Sleep(electionTimeout)
						_ = a.RemoveMember(t.Context(), "c")
					}()
					c.awaitHalf("d")
					fault(c)
					time.Sleep(3 * streamTime)
					require.Zero(t, c.Database("d").Count())
					require.NoError(t, c.Node("c").Err(), "d has never had the state")
				})
			})
		}
	}
}

func TestRemovalThatWasGivenUpIsNotMadeLater(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, withAnyExit, func(t *testing.T, c streamCluster) {
		goOn := make(chan struct{})
		c.leaveBehind("c")
		c.Database("c").OnRestore(blockAt(0, goOn))
		c.Start("c")
		c.awaitWait("c", "restore")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := c.Node("a").RemoveMember(ctx, "b")
		require.Error(t, err)
		require.NoError(t, c.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member("b")), "the operator keeps b after all")
		time.Sleep(time.Minute)
		close(goOn)
		time.Sleep(streamTime)
		require.Equal(t, "abc", fixture.Voters(c.Status("a")), "the removal had returned: %v", err)
	})
}

func TestVoterIsNotReplacedByOneThatHasFailedToRestore(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, withAnyExit, func(t *testing.T, c streamCluster) {
		c.Join("d")
		c.Database("d").OnRestore(func(context.Context, int) error { return fixture.ErrMachine })
		_, err := c.Node("a").ChangeMembers(t.Context(), 0, addD)
		require.NoError(t, err)
		require.ErrorIs(t, c.Node("a").RemoveMember(t.Context(), "c"), raft.ErrInvalidChange)
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "d"))
		require.Equal(t, "abc", fixture.Voters(c.Status("a")))
	})
}
