package fleet

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/placement"
)

// The links take 10 ms, so a crash every 20 ms meets each step of the deletion and of the addition that races with it.
func TestMoveAwayAndBackWithACrashAtEachStep(t *testing.T) {
	for _, victim := range []string{"the replica's host", "the leader"} {
		t.Run(victim, func(t *testing.T) {
			byDefaultOnlyIf(t, victim != "the leader")
			parallelBubble(t, 3, func(t *testing.T, c *cluster) {
				c.begin(4, 1)
				group := c.groupsOf("h1", "t")[0]
				c.network.Delay("", "", 10*time.Millisecond, 10*time.Millisecond)
				sum := 0
				for at := time.Duration(0); at < 500*time.Millisecond; at += sized[time.Duration](170, 20) * time.Millisecond {
					leader := leaderOf(c.ledReplicas()[group]).Leader
					home, away := without(c.holders()[group], leader)[0], without(ids(1, 4), c.holders()[group]...)[0]
					r := add("k", 1)
					r.ID, sum = randomID(rand.New(rand.NewPCG(1, uint64(at)))), sum+1
					require.Equal(t, fmt.Sprint(sum), c.execute(away, r))

					node, observer, ctx, moved := c.node(leader, group), c.host(away), c.ctx(10*time.Second), make(chan struct{})
					go func() {
						defer close(moved)
						if node.ReplaceMember(ctx, home, raft.Member{ID: away, Address: string(away)}) == nil {
							observer.Status(ctx) // the planner now orders the deletion
							_ = node.ReplaceMember(ctx, away, raft.Member{ID: home, Address: string(home)})
						}
					}()
					time.Sleep(at)
					crashed := map[bool]raft.NodeID{true: leader, false: home}[victim == "the leader"]
					c.crash(crashed)
					c.start(crashed)
					<-moved
					c.requireTidy("h1")
					require.Equal(t, fmt.Sprint(sum), c.execute(home, r), "the reply has moved too")
					require.Equal(t, fmt.Sprint(sum), c.get(home, "k"))
				}
			})
		})
	}
}

func TestLateOrdersOfThePlannerAreRefused(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(4, 1)
		c.addToEach("h1", 1, 1)
		group, before := c.groupsOf("h1", "t")[0], c.configurations()
		view := leaderOf(c.ledReplicas()[group])
		member, spare := without(view.Voters, view.Leader)[0], without(ids(1, 4), view.Voters...)[0]
		order := func(host raft.NodeID, kind callKind, argument any) error {
			_, err := ask[nothing](t.Context(), c.host(spare), host, 20, kind, argument)
			return err
		}

		require.ErrorContains(t, order(member, callDelete, deletionOrder{group, view.Leader}), "it is a member")
		require.ErrorContains(t, order(member, callDelete, deletionOrder{group, spare}), "does not confirm")
		move, term := placement.Move{Group: group, From: member, To: raft.Member{ID: spare, Address: string(spare)}}, c.node(spare, catalogGroup).Leader().Term
		require.ErrorContains(t, order(view.Leader, callMove, moveOrder{Move: move, Term: term - 1, Voters: view.Voters}), "later leader")
		require.ErrorContains(t, order(view.Leader, callMove, moveOrder{Move: move, Term: term, Voters: view.Voters[:2]}), "members have changed")
		c.requireTidy("h1")
		require.Equal(t, before, c.configurations())
		c.addToEach(member, 1, 2)
	})
}

func TestPauseHoldsAllMoves(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(4, 4)
		require.NoError(t, c.host("h1").Pause(c.ctx(time.Minute), true))
		before := c.configurations()
		c.start("h5")
		c.crash("h4")
		require.ErrorIs(t, c.host("h1").Retire(c.ctx(2*soon), "h4"), raft.ErrOutcomeUnknown)
		require.True(t, c.host("h2").Status(t.Context()).Paused)
		require.Equal(t, before, c.configurations())
		require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "u", 1))
		c.addToEach("h5", 4, 1)

		require.NoError(t, c.host("h2").Pause(c.ctx(time.Minute), false))
		require.Equal(t, "retired", hostIn(c.settle("h1"), "h4").State)
		c.requireTidy("h1")
	})
}

func TestBadReplicaIsReplaced(t *testing.T) {
	for _, hosts := range []int{3, 4} {
		for _, trouble := range []string{"stopped", "diverged"} {
			t.Run(fmt.Sprint(trouble, " with ", hosts, " hosts"), func(t *testing.T) {
				byDefaultOnlyIf(t, (hosts == 3) == (trouble == "diverged"))
				parallelBubble(t, 3, func(t *testing.T, c *cluster) {
					var erring atomic.Value // the host whose next Apply goes wrong
					c.alsoConfigure(func(config *Config) {
						config.Host.CompareInterval = time.Second
						config.Apply = func(tx Tx, command []byte) ([]byte, error) {
							if erring.CompareAndSwap(config.Host.ID, raft.NodeID("")) {
								tx.Set([]byte("wrong"), []byte("1"))
							}
							return applyCounter(tx, command)
						}
					})
					c.begin(hosts, 1)
					group := c.groupsOf("h1", "t")[0]
					view, before := leaderOf(c.ledReplicas()[group]), c.configurations()
					victim := without(view.Voters, view.Leader)[0]
					if trouble == "stopped" {
						require.NoError(t, c.node(victim, group).Stop(t.Context()))
					} else {
						erring.Store(victim)
					}
					c.addToEach("h1", 2, 1)

					c.await("h1", func(s Status) bool { return s.Settled && c.configurations()[group] > before[group] })
					c.requireTidy("h1")
					for _, id := range c.holders()[group] {
						for key, want := range map[string]string{"k0": "1", "wrong": ""} {
							value, err := c.host(id).Query(c.ctx(time.Minute), Request{Table: "t", Data: []byte(key)}, raft.ReadOptions{Level: raft.ReadLocal})
							require.NoError(t, err)
							require.Equal(t, want, string(value), "%s on %s", key, id)
						}
					}
				})
			})
		}
	}
}

// The new host gets no entries, so no move ends, and several rounds begin.
func TestHostReceivesALimitedNumberOfReplicasAtOnce(t *testing.T) {
	byDefaultOnlyIf(t, false) // package plan has a small one
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		const shards, limit = 48, 32
		c.begin(3, shards)
		require.NoError(t, c.host("h1").Pause(c.ctx(time.Minute), true))
		c.start("h4")
		c.await("h4", func(s Status) bool { return s.WaitCount == shards*3/4 })
		c.network.Bandwidth("", "h4", 1)
		require.NoError(t, c.host("h1").Pause(c.ctx(time.Minute), false))
		time.Sleep(70 * time.Second)
		require.Len(t, c.host("h4").heldGroups(), limit)

		c.network.Heal()
		require.Equal(t, shards*3/4, hostIn(c.settle("h1"), "h4").Replicas)
	})
}
