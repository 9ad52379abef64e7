package snapshots_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
)

// inSmallPieces has members keep no entry without a reason, and send few at once.
func inSmallPieces(c *raft.Config) { c.TrailingEntries, c.MaxBatchBytes = 1, 64 }

// unread is the number of commands that retainForSlowReader leaves.
const unread = 20

// retainForSlowReader has the running members compact their logs up to an index, and take a snapshot of the entries that they retain from
// there on. Among these are repeats, and changes of the members.
func retainForSlowReader(c *fixture.Cluster) (from raft.Index) {
	c.ProposeMany("a", 0, 5)
	from = c.Propose("a", "read").Index + 1
	for _, id := range c.Running() {
		require.NoError(c.T, c.Node(id).RetainLog(c.T.Context(), from))
	}
	c.Prefer("a", 1)
	proposeTwice(c, unread)
	c.Prefer("a", 2)
	for _, id := range c.Running() {
		c.TakeSnapshot(id)
		require.Greater(c.T, c.Status(id).FirstIndex, raft.Index(2))
	}
	return from
}

// requireRetained requires that a member yields those commands, and goes on doing so.
func requireRetained(c *fixture.Cluster, id raft.NodeID, from raft.Index) {
	c.T.Helper()
	c.AwaitEqual()
	requireFeed(c, id, from, unread)
	c.Propose(c.Leader(), "later")
	c.TakeSnapshot(id)
	c.Kill(id)
	c.Start(id)
	c.AwaitEqual()
	requireFeed(c, id, from, unread+1)
	require.Equal(c.T, from, c.Status(id).RetainedFrom)
	require.False(c.T, c.Status(id).RetentionLost)
}

// addHalfway adds d, which runs already. It gets its snapshot, and then a few of the retained entries. Until the next Intercept it gets no more.
func addHalfway(c *fixture.Cluster, from raft.Index) {
	c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
		m, isAppend := message.(*raft.AppendEntries)
		return raft.Verdict{Drop: isAppend && to == "d" && m.PrevLogIndex > from+5 && m.Entries.Len() > 0}
	})
	c.AddLater(c.T.Context(), "a", "d")
	c.Eventually(convergeTime, "some retained entries", func() bool { return c.Status("d").LastIndex > from+5 })
	time.Sleep(heartbeat)
	s := c.Status("d")
	require.Less(c.T, s.LastIndex, s.SnapshotIndex)
	require.EqualValues(c.T, 2, s.Members[0].Priority, "the configuration of the snapshot stays in force")
	require.Equal(c.T, "abc", fixture.Voters(c.Status("a")))
}

// Scenario Y3.
func TestRetainedEntriesMoveWithTheReplica(t *testing.T) {
	withBothMachines(t, 1, inSmallPieces, func(t *testing.T, c *fixture.Cluster) {
		from := retainForSlowReader(c)
		c.AddVoters("b")
		c.MakeLeader("b")
		c.Join("c")
		require.NoError(t, c.Node("b").AddVoter(fixture.TimeoutContext(t), fixture.Member("c")))
		requireRetained(c, "c", from)
	})
}

// Scenario Y3.
func TestNewMemberThatNeedsNoSnapshotRetainsWhatItsLeaderDoes(t *testing.T) {
	withBothMachines(t, 3, inSmallPieces, func(t *testing.T, c *fixture.Cluster) {
		require.NoError(t, c.Node("a").RetainLog(t.Context(), 1))
		proposeTwice(c, unread)
		c.AddVoters("d")
		requireRetained(c, "d", 1)
		require.Zero(t, c.Status("b").RetainedFrom)
	})
}

// Scenario Y3.
func TestLeaderKeepsWhatOnlyItsFollowerStillRetains(t *testing.T) {
	withBothMachines(t, 3, inSmallPieces, func(t *testing.T, c *fixture.Cluster) {
		from := retainForSlowReader(c)
		c.Join("d")
		require.NoError(t, c.Node("d").RetainLog(t.Context(), from))
		addHalfway(c, from)
		c.Network.Isolate("d") // so it gets nothing as a precaution
		time.Sleep(2 * electionTimeout)
		require.NoError(t, c.Node("a").RetainLog(t.Context(), c.Status("a").LastIndex))
		c.Network.Heal()
		c.Network.Intercept(nil)
		requireRetained(c, "d", from)
	})
}

// A program need not call RetainLog on a member that never takes over.
//
// Scenario Y3.
func TestInheritedRetentionFollowsTheLeaderUntilItIsAsked(t *testing.T) {
	withBothMachines(t, 3, inSmallPieces, func(t *testing.T, c *fixture.Cluster) {
		from := retainForSlowReader(c)
		c.AddVoters("d", "e")
		require.NoError(t, c.Node("e").RetainLog(t.Context(), from))
		c.Restart("d")
		for _, next := range []raft.Index{from + 5, 0} {
			require.NoError(t, c.Node("a").RetainLog(t.Context(), next))
			c.Propose("a", "later")
			c.AwaitEqual()
			require.Equal(t, next, c.Status("d").RetainedFrom)
			require.Equal(t, from, c.Status("e").RetainedFrom)
		}
		c.TakeSnapshot("d")
		require.Greater(t, c.Status("d").FirstIndex, from+unread)
	})
}

func TestEndOfARetentionAtAStartKeepsTheRepeats(t *testing.T) {
	options := fixture.Options{Configure: func(c *raft.Config) { c.SnapshotEntries, c.TrailingEntries = 40, 10 }}
	inFeedCluster(t, 1, options, func(t *testing.T, c *fixture.Cluster) {
		for range 2 {
			proposeTwice(c, 21)
			c.TakeSnapshot("a")
		}
		require.NoError(t, c.Node("a").RetainLog(t.Context(), c.Status("a").LastIndex+1))
		from := c.Status("a").FirstIndex
		before, err := readFeed(c, "a", from)
		require.NoError(t, err)
		c.Restart("a")
		require.NoError(t, c.Node("a").RetainLog(t.Context(), 0))
		c.Restart("a")
		c.Leader()
		after, err := readFeed(c, "a", from)
		require.NoError(t, err)
		require.Equal(t, before, after)
	})
}

// Scenario Y3.
func TestMemberThatFellBehindGetsWhatItRetains(t *testing.T) {
	withBothMachines(t, 3, inSmallPieces, func(t *testing.T, c *fixture.Cluster) {
		c.Stop("c")
		time.Sleep(2 * electionTimeout)
		from := retainForSlowReader(c)
		c.Network.Isolate("c")
		c.Start("c")
		require.NoError(t, c.Node("c").RetainLog(t.Context(), from))
		require.Less(t, c.Status("c").LastIndex, c.Status("a").FirstIndex-1)
		c.Network.Heal()
		requireRetained(c, "c", from)
	})
}

// Scenario Y3.
func TestRetainedEntriesArriveDespiteAnInterruption(t *testing.T) {
	for name, interrupt := range map[string]func(*fixture.Cluster){
		"restart":    func(c *fixture.Cluster) { c.Restart("d") },
		"crash":      func(c *fixture.Cluster) { c.Kill("d"); c.Start("d") },
		"new leader": func(c *fixture.Cluster) { c.Kill("a"); c.LeaderOf("b", "c"); c.Start("a") },
	} {
		t.Run(name, func(t *testing.T) {
			withBothMachines(t, 3, inSmallPieces, func(t *testing.T, c *fixture.Cluster) {
				from := retainForSlowReader(c)
				c.Join("d")
				addHalfway(c, from)
				interrupt(c)
				c.Network.Intercept(nil)
				requireRetained(c, "d", from)
			})
		})
	}
}

// Scenario Y3.
func TestRetainedEntriesArriveAfterACrashThatLeftOnlyTheSnapshot(t *testing.T) {
	fixture.PlainOnly(t, "the snapshots of a host stall together with its log")
	withBothMachines(t, 3, inSmallPieces, func(t *testing.T, c *fixture.Cluster) {
		from := retainForSlowReader(c)
		c.Join("d")
		var chunks atomic.Int32
		disk := c.Disk("d")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if _, isChunk := message.(*raft.InstallSnapshot); isChunk && chunks.Add(1) == 2 { // the first has brought the retention
				disk.Stall()
			}
			return raft.Verdict{}
		})
		c.AddLater(t.Context(), "a", "d")
		c.Eventually(convergeTime, "the snapshot", func() bool { return c.Status("d").SnapshotIndex > 0 })
		c.Kill("d")
		c.Start("d")
		requireRetained(c, "d", from)
	})
}

// The index of a restored state says nothing about the entries that the old log has there.
//
// Scenario Y3.
func TestRestoredStateCommitsNothingOfTheLogThatItsSnapshotReplaces(t *testing.T) {
	fixture.PlainOnly(t, "the snapshots of a host stall together with its log")
	inFeedCluster(t, 3, fixture.DurableMachines(inSmallPieces), func(t *testing.T, c *fixture.Cluster) {
		require.NoError(t, c.Node("a").RetainLog(t.Context(), c.Propose("a", "first").Index))
		c.AwaitEqual()
		c.Network.Isolate("a")
		for range unread {
			c.ProposeLater(t.Context(), "a", "never committed")
		}
		leader := c.LeaderOf("b", "c")
		c.ProposeMany(leader, 0, 5)
		time.Sleep(2 * electionTimeout)
		c.TakeSnapshot(leader)
		require.Greater(t, c.Status("a").LastIndex, c.Status(leader).LastIndex)

		disk := c.Disk("a")
		var stall sync.Once
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if _, isChunk := message.(*raft.InstallSnapshot); isChunk {
				stall.Do(disk.Stall)
			}
			return raft.Verdict{}
		})
		c.Network.Heal()
		c.Eventually(convergeTime, "the restore", func() bool { return len(c.Applied("a")) == len(c.Applied(leader)) })
		synctest.Wait()
		c.Kill("a")
		c.Network.Isolate("a")
		c.Start("a")
		seen, _ := readFeed(c, "a", c.Status("a").RetainedFrom)
		require.NotContains(t, seen, "never committed")
		c.Network.Heal()
		c.Propose(leader, "later")
		c.AwaitEqual()
	})
}

// Scenario Y3.
func TestNewMemberCatchesUpWithoutEntriesThatAreGivenUp(t *testing.T) {
	for name, giveUp := range map[string]func(*fixture.Cluster){
		"by itself": func(c *fixture.Cluster) { require.NoError(c.T, c.Node("d").RetainLog(c.T.Context(), 0)) },
		"by the others": func(c *fixture.Cluster) {
			for _, id := range c.Others("d") {
				require.NoError(c.T, c.Node(id).RetainLog(c.T.Context(), 0))
			}
			c.Kill("a") // it holds them for d
			c.Network.Intercept(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBothMachines(t, 3, inSmallPieces, func(t *testing.T, c *fixture.Cluster) {
				from := retainForSlowReader(c)
				c.Join("d")
				addHalfway(c, from)
				giveUp(c)
				c.Eventually(convergeTime, "the state", func() bool { return len(c.Applied("d")) == len(c.Applied("b")) })
				_, err := readFeed(c, "d", from)
				require.ErrorIs(t, err, raft.ErrCompacted)
				s := c.Status("d")
				require.Equal(t, s.RetainedFrom > 0, s.RetentionLost)
			})
		})
	}
}

// shortLog has lost the entries after an index, which are of the same term.
type shortLog struct {
	raft.Storage
	last raft.Index
}

func (l shortLog) Load() (raft.StorageState, error) {
	state, err := l.Storage.Load()
	state.Last, state.Commit = l.last, min(state.Commit, l.last)
	return state, err
}

// A start cannot tell such a snapshot from one whose entries a leader is about to bring.
//
// Scenario Y3.
func TestRetainingMemberKeepsWhatOnlyItsSnapshotHas(t *testing.T) {
	fixture.PlainOnly(t, "it changes the storage of a node")
	for name, members := range map[string]int{"alone": 1, "beside a member that lags": 3} {
		t.Run(name, func(t *testing.T) {
			inFeedCluster(t, members, fixture.Options{}, func(t *testing.T, c *fixture.Cluster) {
				require.NoError(t, c.Node("a").RetainLog(t.Context(), 1))
				last := c.Propose("a", "first").Index
				c.AwaitStored()
				lagging := c.Others("a")[:members/2]
				c.Stop(lagging...)
				c.Propose("a", "second")
				c.TakeSnapshot("a")
				c.Kill(c.Running()...)

				c.Start(lagging...)
				c.Options.Each = func(_ raft.NodeID, config *raft.Config) {
					config.Storage, config.ElectionTimeout = shortLog{config.Storage, last}, 10*electionTimeout // the other asks first
				}
				c.Start("a")
				time.Sleep(40 * electionTimeout)
				require.Equal(t, raft.NodeID("a"), c.Leader())
				c.AwaitApplied("first", "second")
			})
		})
	}
}

// Scenario Y3.
func TestNewMemberWithoutSpaceForRetainedEntriesDoesWithout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumesOf(t, 1, 8*volumeBytes, fixture.Options{Configure: fixture.FrequentSnapshots})
		c.putMany("a", 4, keysFor(10))
		from := c.Status("a").LastIndex
		require.NoError(t, c.Node("a").RetainLog(t.Context(), from))
		c.putMany("a", 4, keysFor(110))
		c.volumes["b"] = vfs.NewMemory()
		c.volumes["b"].SetCapacity(volumeBytes)
		c.AddVoters("b")
		c.putMany("a", 4, keysFor(10))
		require.False(t, c.Status("a").RetentionLost)
		require.True(t, c.Status("b").RetentionLost)
	})
}

// likeRelease04 sends chunks as version 0.4.0 does, and as that reads them.
type likeRelease04 struct{ raft.Transport }

func (t likeRelease04) CallSnapshot(ctx context.Context, peer raft.NodeID, request *raft.InstallSnapshot) (*raft.SnapshotResponse, error) {
	chunk := *request
	*proto.RetainedIn(&chunk) = proto.Retained{}
	return t.Transport.CallSnapshot(ctx, peer, &chunk)
}

// Scenario Y3.
func TestNewMemberSaysThatItLacksWhatItsLeaderDoesNotOffer(t *testing.T) {
	fixture.PlainOnly(t, "it wraps the transport of a node")
	for name, options := range map[string]fixture.Options{"in memory": {Configure: inSmallPieces}, "durable": fixture.DurableMachines(inSmallPieces)} {
		options.Transport = func(t raft.Transport) raft.Transport { return likeRelease04{t} }
		t.Run(name, func(t *testing.T) {
			inFeedCluster(t, 3, options, func(t *testing.T, c *fixture.Cluster) {
				c.ProposeMany("a", 0, 5)
				from := c.Propose("a", "unread").Index
				require.NoError(t, c.Node("a").RetainLog(t.Context(), from))
				addBehindSnapshot(c, "d")
				c.Restart("d")
				c.AwaitEqual()
				s := c.Status("d")
				require.Equal(t, from, s.RetainedFrom)
				require.True(t, s.RetentionLost)

				require.NoError(t, c.Node("d").RetainLog(t.Context(), from+1))
				require.False(t, c.Status("d").RetentionLost)
			})
		})
	}
}

// Its state machine is ahead of its new log, and applies none of the retained entries. It finds their repeats from the leader's snapshot,
// which is of no use after the next compaction.
//
// Scenario Y3.
func TestRepairedMemberKeepsItsRetentionAcrossACrash(t *testing.T) {
	fixture.PlainOnly(t, "it damages the files of a node")
	options := fixture.Directories(t)
	options.Configure = func(c *raft.Config) { c.Repair, c.TrailingEntries, c.ScrubInterval = true, 1, electionTimeout }
	inFeedCluster(t, 3, options, func(t *testing.T, c *fixture.Cluster) {
		proposeTwice(c, 3)
		c.TakeSnapshot("a")
		c.ProposeMany("a", 0, 5)
		from := c.Status("a").LastIndex + 1
		require.NoError(t, c.Node("a").RetainLog(t.Context(), from))
		proposeTwice(c, 5)
		c.AwaitEqual()
		c.Corrupt("c", fixture.LogFiles, "command 3 of")
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			if _, isAppend := message.(*raft.AppendEntries); isAppend && to == "c" {
				return raft.Verdict{Delay: electionTimeout / 2}
			}
			return raft.Verdict{}
		})
		c.Eventually(time.Minute, "the leader's snapshot", func() bool { s := c.Status("c"); return s.SnapshotIndex > 0 && s.LastIndex < from })
		c.TakeSnapshot("c") // as soon as its log has reached its state
		c.AwaitVoters("abc")
		c.AwaitEqual()
		c.Kill("c")
		c.Start("c")
		c.AwaitEqual()
		requireFeed(c, "c", from, 5)
	})
}
