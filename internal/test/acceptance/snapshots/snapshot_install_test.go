package snapshots_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Followers that are brought up to date by a snapshot, over links that are slow or cut, and from
// leaders that change.

// sizedMachine is a streaming state machine of any size. Each word of its state holds its own offset, and the last one the
// number of commands.
type sizedMachine struct {
	size     int // bytes, a multiple of 8
	commands atomic.Int64
	restored atomic.Int64                    // snapshots
	slow     func(ctx context.Context) error // while it is restored
}

func (p *sizedMachine) Apply([]byte) ([]byte, error) { p.commands.Add(1); return nil, nil }
func (p *sizedMachine) Snapshot() ([]byte, error)    { panic("not called") }
func (p *sizedMachine) Restore([]byte) error         { panic("not called") }
func (p *sizedMachine) count() int                   { return int(p.commands.Load()) }

func (p *sizedMachine) CaptureSnapshot() (raft.SnapshotView, error) {
	return &sizedView{p.size, p.commands.Load()}, nil
}

func (p *sizedMachine) RestoreFrom(ctx context.Context, r io.Reader) error {
	if p.slow != nil {
		if err := p.slow(ctx); err != nil {
			return err
		}
	}
	state, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	if len(state) != p.size+8 {
		return fmt.Errorf("%d bytes of a state of %d", len(state), p.size+8)
	}
	for at := 0; at < p.size; at += 8 {
		if n := binary.BigEndian.Uint64(state[at:]); n != uint64(at) {
			return fmt.Errorf("%d stands at %d", n, at)
		}
	}
	p.commands.Store(int64(binary.BigEndian.Uint64(state[p.size:])))
	p.restored.Add(1)
	return nil
}

type sizedView struct {
	size     int
	commands int64
}

func (v *sizedView) WriteTo(ctx context.Context, w io.Writer) error {
	const block = 64 << 10
	var b []byte
	for at := 0; at < v.size; at += 8 {
		if b = binary.BigEndian.AppendUint64(b, uint64(at)); len(b) < block {
			continue
		}
		if _, err := w.Write(b); err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
		b = b[:0]
	}
	_, err := w.Write(binary.BigEndian.AppendUint64(b, uint64(v.commands)))
	return err
}

func (v *sizedView) Close() error { return nil }

func sizedMachines(size int) func(raft.NodeID) raft.StateMachine {
	return func(raft.NodeID) raft.StateMachine { return &sizedMachine{size: size} }
}

func sizedMachineOf(c *fixture.Cluster, id raft.NodeID) *sizedMachine {
	return c.Members[id].Machine.(*sizedMachine)
}

// startBehind starts three nodes with a state of size bytes. The node behind is down, and the others have
// compacted the entries that it lacks.
func startBehind(t *testing.T, size int, configure func(*raft.Config)) (c *fixture.Cluster, leader, other, behind raft.NodeID) {
	c = fixture.StartCluster(t, 3, fixture.Options{Machine: sizedMachines(size), Configure: func(config *raft.Config) {
		config.TrailingEntries = 5
		configure(config)
	}})
	leader = c.Leader()
	behind, other = c.Others(leader)[0], c.Others(leader)[1]
	c.Kill(behind)
	time.Sleep(2 * electionTimeout)
	c.ProposeMany(leader, 0, 60)
	for _, id := range []raft.NodeID{leader, other} {
		c.Eventually(convergeTime, "all of it applied", func() bool { return c.Status(id).AppliedIndex == c.Status(leader).LastIndex })
		_, err := c.Node(id).TakeSnapshot(t.Context())
		require.NoError(t, err)
	}
	return c, leader, other, behind
}

// chunksTo counts the bytes of snapshots that are sent to a node.
func chunksTo(c *fixture.Cluster, to raft.NodeID) *atomic.Int64 {
	sent := new(atomic.Int64)
	c.Network.Intercept(func(_, receiver raft.NodeID, message any) raft.Verdict {
		if m, ok := message.(*raft.InstallSnapshot); ok && receiver == to {
			sent.Add(int64(len(m.Data)))
		}
		return raft.Verdict{}
	})
	return sent
}

// received returns how many bytes of a snapshot have come to a node.
func received(c *fixture.Cluster, id raft.NodeID) uint64 {
	if r := c.Status(id).Receiving; r != nil {
		return r.Done
	}
	return 0
}

// awaitCaughtUp waits until a node has applied what another one has.
func awaitCaughtUp(c *fixture.Cluster, within time.Duration, id, with raft.NodeID) {
	c.T.Helper()
	c.Eventually(within, fmt.Sprintf("%s has what %s has", id, with), func() bool {
		return sizedMachineOf(c, id).count() == sizedMachineOf(c, with).count() && c.Status(id).AppliedIndex == c.Status(with).AppliedIndex
	})
}

// A snapshot is sent at SnapshotRate, even in an idle cluster.
func TestSnapshotRateIsKept(t *testing.T) {
	t.Parallel()
	for _, rate := range []int{1 << 20, 64 << 20} {
		t.Run(fmt.Sprint(rate>>20), func(t *testing.T) {
			size := testenv.Size(4, 16) << 20
			synctest.Test(t, func(t *testing.T) {
				c, leader, _, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
				c.Network.Delay("", "", time.Millisecond, time.Millisecond)
				sent := chunksTo(c, behind)
				c.Start(behind)
				c.Eventually(10*time.Second, "the first bytes", func() bool { return sent.Load() > 0 })
				began, first := time.Now(), sent.Load()
				awaitCaughtUp(c, time.Minute, behind, leader)
				took := time.Since(began)
				should := time.Duration(int64(size)-first) * time.Second / time.Duration(rate)
				require.GreaterOrEqual(t, took, should-should/20)
				require.LessOrEqual(t, took, should+should/5+heartbeat)
			})
		})
	}
}

// A transfer makes up for no time before its start. Otherwise many small snapshots would exceed the rate of their host.
func TestSnapshotIsNeverAheadOfItsRate(t *testing.T) {
	t.Parallel()
	const size, rate = 2 << 20, 8 << 20
	synctest.Test(t, func(t *testing.T) {
		c, leader, _, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
		var began, ahead atomic.Int64
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if m, ok := message.(*raft.InstallSnapshot); ok {
				now := time.Now().UnixNano()
				began.CompareAndSwap(0, now)
				ahead.Store(max(ahead.Load(), began.Load()+int64(m.Offset)*int64(time.Second)/rate-now))
			}
			return raft.Verdict{}
		})
		c.Start(behind)
		awaitCaughtUp(c, time.Minute, behind, leader)
		require.NotZero(t, began.Load())
		require.Less(t, time.Duration(ahead.Load()), time.Millisecond)
	})
}

func TestSnapshotThatTheMajorityNeedsIgnoresTheRate(t *testing.T) {
	requireRateIsLifted(t, func(c *fixture.Cluster, other raft.NodeID) { c.Kill(other) })
}

// The follower whose disk hangs still answers, and has all that is committed.
func TestSnapshotIgnoresTheRateBesideAHungDisk(t *testing.T) {
	requireRateIsLifted(t, func(c *fixture.Cluster, other raft.NodeID) { c.Disk(other).Stall() })
}

// requireRateIsLifted harms one follower while the other gets a slow snapshot, and requires a prompt commit.
func requireRateIsLifted(t *testing.T, harm func(*fixture.Cluster, raft.NodeID)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, leader, other, behind := startBehind(t, 2<<20, func(config *raft.Config) { config.SnapshotRate = 1 << 10 })
		sent := chunksTo(c, behind)
		c.Start(behind)
		c.Eventually(convergeTime, "the first bytes", func() bool { return sent.Load() > 0 })
		harm(c, other)
		began := time.Now()
		c.Propose(leader, "needs the snapshot")
		require.Less(t, time.Since(began), 2*electionTimeout)
	})
}

// What a follower got at full speed is not held against it once the majority can do without it.
func TestSnapshotAtFullSpeedLeavesNoDebt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size, rate, atFullSpeed = 16 << 20, 1 << 20, 12 << 20
		c, leader, other, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
		var isHeld, hasArrived atomic.Bool
		isHeld.Store(true)
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			m, ok := message.(*raft.InstallSnapshot)
			if ok && m.Offset >= atFullSpeed {
				hasArrived.Store(true)
				return raft.Verdict{Drop: isHeld.Load()}
			}
			return raft.Verdict{}
		})
		c.Start(behind)
		c.Kill(other)
		c.Eventually(convergeTime, "most of the snapshot", hasArrived.Load)
		c.Start(other)
		c.Propose(leader, "needs the other")
		isHeld.Store(false)
		awaitCaughtUp(c, 2*(size-atFullSpeed)/rate*time.Second, behind, leader)
	})
}

// The leader retains the entries after a snapshot while it sends it. The follower needs no second snapshot,
// although newer ones are taken.
func TestFollowerNeedsOneSnapshotOnly(t *testing.T) {
	t.Parallel()
	const rate = 1 << 20
	size := testenv.Size(2<<20, 4<<20)
	synctest.Test(t, func(t *testing.T) {
		c, leader, _, behind := startBehind(t, size, func(config *raft.Config) {
			fixture.FrequentSnapshots(config)
			config.SnapshotRate = rate
		})
		before := c.Status(leader).SnapshotIndex
		c.Start(behind)
		for i := 0; sizedMachineOf(c, behind).restored.Load() == 0; i++ {
			c.Propose(leader, fmt.Sprintf("%0200000d", i)) // 2 MB a second
			time.Sleep(heartbeat)
			require.Less(t, i, 1000)
		}
		require.Greater(t, c.Status(leader).SnapshotIndex, before, "newer ones were taken meanwhile")
		awaitCaughtUp(c, convergeTime, behind, leader)
		require.EqualValues(t, 1, sizedMachineOf(c, behind).restored.Load())
		c.Eventually(time.Minute, "nothing is kept for it any more", func() bool {
			c.Propose(leader, fmt.Sprintf("%0200000d", 0))
			s := c.Status(leader)
			return s.LastIndex-s.FirstIndex < 60
		})
	})
}

func TestRateHoldsForALearnerWhileCommitsWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size, rate = 4 << 20, 256 << 10
		c, leader, other, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
		learner := raft.Member{ID: behind, Address: c.Addresses()[behind], Role: raft.Learner}
		_, err := c.Node(leader).ChangeMembers(t.Context(), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: learner})
		require.NoError(t, err)
		sent := chunksTo(c, behind)
		c.Start(behind)
		c.Eventually(convergeTime, "the first bytes", func() bool { return sent.Load() > 0 })
		began, first := time.Now(), sent.Load()
		c.Disk(other).Stall()
		ended := c.ProposeLater(t.Context(), leader, "x")
		time.Sleep(electionTimeout * 3 / 2)
		c.Disk(other).Resume()
		require.NoError(t, c.AwaitOutcome(ended).Err)
		require.LessOrEqual(t, sent.Load()-first, int64(time.Since(began).Seconds()*rate)+512<<10)
	})
}
