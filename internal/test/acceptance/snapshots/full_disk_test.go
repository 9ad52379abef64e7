package snapshots_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// keysFor returns how many keys make a state of so many percent of a volume.
func keysFor(percent int) int { return volumeBytes * percent / 100 / valueBytes }

func TestSteadyStateRunsOnOnASmallDisk(t *testing.T) {
	percents, volumes := []int{1, 10, 27, 33, 40}, 10
	if !testenv.Full() {
		percents, volumes = testenv.Size([]int{27}, []int{27, 40}), testenv.Size(2, 3)
	}
	if fixture.IsHosted() { // its log keeps a ninth of so small a volume free, so 40 percent do not fit twice
		percents = slices.DeleteFunc(percents, func(percent int) bool { return percent == 40 })
	}
	for _, percent := range percents {
		t.Run(fmt.Sprint(percent, " percent"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := startOnVolumes(t, 3, fixture.Options{})
				term := c.Status("a").Term
				c.putMany("a", keysFor(percent), volumes*volumeBytes/valueBytes)
				require.Equal(t, term, c.Status("a").Term)
				c.requireWritten(c.IDs...)
				c.cutPower(c.IDs...)
				c.Start(c.IDs...)
				c.requireWritten(c.IDs...)
			})
		})
	}
}

func TestOlderSnapshotStaysUntilRoomIsShort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, fixture.Options{})
		for range 2 {
			c.putMany("a", 10, 10)
			c.TakeSnapshot("a")
		}
		time.Sleep(convergeTime)
		require.Equal(t, 2, c.snapshotFiles("a"))
		c.fill("a")
		require.Equal(t, 1, c.snapshotFiles("a"))
		c.cutPower("a")
		c.Start("a")
		c.requireWritten("a")
	})
}

func TestStateThatOutgrowsTheDiskWaitsForALargerOne(t *testing.T) {
	fixture.PlainOnly(t, "a shared log keeps segments free for cleaning, and asks for the free space before each write")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, fixture.Options{})
		var err error
		for key := 0; err == nil; key++ {
			err = c.put("a", key)
		}
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.Greater(t, len(c.written), keysFor(40))
		c.requireWritten(c.AnyLeader())

		c.cutPower(c.IDs...)
		c.Start(c.IDs...)
		c.requireWritten(c.AnyLeader())
		for _, volume := range c.volumes {
			volume.SetCapacity(2 * volumeBytes)
		}
		c.awaitRoom()
		c.putMany(c.Leader(), keysFor(60), keysFor(120))
		c.requireWritten(c.IDs...)
	})
}

// The leader has its session by then, and the follower has yet to open one.
func TestExecuteWaitsForDiskSpace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, fixture.Options{})
		c.Execute("a", row("0", 0))
		c.fill(c.IDs...)
		require.ErrorIs(t, c.put("a", 0), raft.ErrDiskFull)
		var waiting []<-chan fixture.Outcome
		for _, id := range []raft.NodeID{"a", "b"} {
			waiting = append(waiting, c.ExecuteLater(t.Context(), id, row("0", 0)))
			ctx, cancel := context.WithTimeout(t.Context(), 5*heartbeat/2)
			_, err := c.Node(id).Execute(ctx, []byte(row("0", 0)))
			cancel()
			fixture.RequireRefused(t, err)
			require.ErrorIs(t, err, raft.ErrDiskFull)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		c.free(c.IDs...)
		for _, ended := range waiting {
			require.NoError(t, c.AwaitOutcome(ended).Err)
		}
	})
}

func TestFullFollowerRefusesNobodysCommands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, fixture.Options{})
		c.putMany("a", 20, 20)
		c.fill("c")
		c.putMany("a", 20, volumeBytes/valueBytes)
		began := time.Now()
		for range 30 { // longer than a follower waits for committed entries
			c.putMany("c", 20, 5)
			time.Sleep(2 * electionTimeout)
		}
		require.Less(t, time.Since(began), 65*electionTimeout, "forwarded commands wait for the full disk")
		require.Less(t, c.Status("c").LastIndex, c.Status("a").FirstIndex)
		require.Error(t, c.Status("c").Readiness(raft.ReadyOptions{}).Err())
		_, err := c.Node("c").Read(fixture.TimeoutContext(t), raft.ReadOptions{})
		require.ErrorIs(t, err, raft.ErrDiskFull)
		c.requireWritten("a", "b")

		c.free("c")
		c.awaitRoom()
		c.requireWritten("c")
	})
}

// verbose is a table whose responses are large.
type verbose struct{ *table }

func (v verbose) Apply(command []byte) ([]byte, error) {
	_, err := v.table.Apply(command)
	return make([]byte, 100<<10), err
}

// It does not apply the command, so its own state machine has no response.
func TestFullFollowerGetsLargeResponsesFromItsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, fixture.Options{Machine: func(raft.NodeID) raft.StateMachine { return verbose{&table{rows: map[string]string{}}} }})
		c.fill("c")
		c.putMany("a", 20, volumeBytes/valueBytes)
		require.Equal(t, 100<<10, len(c.Propose("c", "key=value").Response))
		require.Less(t, c.Status("c").LastIndex, c.Status("a").LastIndex)
	})
}

func TestFullVoterIsNotReadyBesideOthersWithSpace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, fixture.Options{})
		c.putMany("a", 20, 20)
		c.requireWritten(c.IDs...)
		c.fill("c")
		time.Sleep(5 * electionTimeout)
		require.Equal(t, "voter", c.FailedChecks("c", raft.ReadyOptions{}))
		require.Contains(t, c.Status("c").Causes, raft.CauseCannotCommit)
		require.Empty(t, c.FailedChecks("c", raft.ReadyOptions{WithoutLeader: true}), "it serves stale reads")
		c.free("c")
		c.AwaitReady("c")
	})
}

func TestMembersChangeWhileAllDisksAreFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		c.putMany("a", 20, 50)
		c.fill(c.IDs...)
		change := func(call func(*raft.Node) error) {
			var err error
			c.Eventually(convergeTime, "the end of a full leader's handover", func() bool {
				err = call(c.Node(c.AnyLeader()))
				return !errors.Is(err, raft.ErrChangeInProgress) && !errors.Is(err, raft.ErrNotLeader) &&
					!errors.Is(err, raft.ErrOutcomeUnknown)
			})
			if !errors.Is(err, raft.ErrUnknownMember) { // an earlier attempt has removed it
				require.NoError(t, err)
			}
		}
		for _, pair := range [][2]raft.NodeID{{"d", "b"}, {"e", "c"}} {
			c.Join(pair[0])
			change(func(n *raft.Node) error { return n.AddVoter(fixture.TimeoutContext(t), fixture.Member(pair[0])) })
			change(func(n *raft.Node) error { return n.RemoveMember(fixture.TimeoutContext(t), pair[1]) })
		}
		c.AwaitRoles("a:voter d:voter e:voter")
		c.Eventually(convergeTime, "a leader with room", func() bool {
			leader := c.AnyLeader()
			return leader == "d" || leader == "e"
		})
		c.putMany(c.AnyLeader(), 20, 50)
		c.requireWritten("d", "e")
	})
}

func TestCommandThatFitsNowhereStopsNoOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, fixture.Options{})
		require.ErrorIs(t, c.submit("a", strings.Repeat("x", volumeBytes/2)), raft.ErrDiskFull)
		c.awaitRoom()
		c.putMany(c.Leader(), 20, 50)
		c.requireWritten(c.IDs...)
	})
}

// Another program may take the space between a measurement and a write.
func TestWriteThatFindsNoRoomIsRepeated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, fixture.Options{})
		synctest.Wait()
		c.takeFreeSpace("a")
		ended := c.ProposeLater(t.Context(), "a", "large="+strings.Repeat("x", volumeBytes/8))
		c.Eventually(convergeTime, "a full disk", func() bool { return c.isFull("a") })
		require.Less(t, c.Status("a").DurableIndex, c.Status("a").LastIndex)
		c.free("a")
		require.NoError(t, c.AwaitOutcome(ended).Err)
	})
}

func TestSnapshotThatFoundNoRoomIsRetriedOnceThereIsSome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, fixture.Options{})
		c.putMany("a", 20, 20)
		c.fill("a")
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.ErrorIs(t, err, vfs.ErrNoSpace)
		c.free("a")
		c.Eventually(2*electionTimeout, "a snapshot", func() bool { s := c.Status("a"); return s.SnapshotIndex == s.LastIndex })
		require.Empty(t, c.Status("a").Causes)
	})
}

func TestOlderSnapshotIsDroppedAfterAFailedCheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, fixture.Options{})
		for range 2 {
			c.putMany("a", 10, 10)
			c.TakeSnapshot("a")
		}
		var failures atomic.Int64
		c.volumes["a"].Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpRead && strings.Contains(op.Name, "snapshots") {
				failures.Add(1)
				return vfs.ErrIO
			}
			return nil
		})
		c.fill("a")
		time.Sleep(convergeTime)
		require.Equal(t, 2, c.snapshotFiles("a"))
		require.Less(t, failures.Load(), int64(5))
		c.volumes["a"].Inject(nil)
		c.Eventually(convergeTime, "one snapshot", func() bool { return c.snapshotFiles("a") == 1 })
	})
}

func TestCommandThatANeededFollowerCannotStoreStopsNoOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, fixture.Options{})
		c.volumes["a"].SetCapacity(64 * volumeBytes)
		c.cutPower("c")
		time.Sleep(10 * electionTimeout)
		term := c.Status("a").Term
		err := c.submit("a", strings.Repeat("x", volumeBytes/2))
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.ErrorContains(t, err, "no majority")
		c.putMany("a", 20, 50)
		require.Equal(t, term, c.Status("a").Term)
		c.requireWritten("a", "b")
	})
}

func TestClusterFullOfStateTakesDeletions(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restart ", restarts), func(t *testing.T) {
			forEachKind(t, []string{inMemory, durable}, func(t *testing.T, kind string) {
				c := startOnVolumes(t, 3, tables(kind))
				c.fillWithState(kind)
				if restarts {
					c.cutPower(c.IDs...)
					c.Start(c.IDs...)
					time.Sleep(10 * electionTimeout)
				}
				for key := range len(c.written) / 2 {
					require.NoError(t, c.submit(c.AnyLeader(), fmt.Sprint(key)), "deletion %d", key)
					delete(c.written, fmt.Sprint(key))
					time.Sleep(heartbeat)
				}
				c.storeTables(kind) // only now, as a database that compacts late
				c.awaitRoom()
				c.requireServing(c.IDs...)
			})
		})
	}
}
