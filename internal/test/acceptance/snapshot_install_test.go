package raft_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Followers that are brought up to date by a snapshot, over links that are slow or cut, and from
// leaders that change.

// A follower whose missing entries were compacted catches up by a snapshot, then by the log (§5.1).
func TestFollowerThatIsFarBehindComesBackBySnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: frequentSnapshots})
		leader := c.leader()
		away := c.others(leader)[0]
		c.proposeMany(leader, 0, 10)
		c.kill(away)
		time.Sleep(2 * electionTimeout) // nothing is kept for it any more
		c.proposeMany(leader, 10, 200)
		require.Greater(t, c.status(leader).FirstIndex, raft.Index(50), "the log is compacted")
		term := c.status(leader).Term
		c.start(away)
		c.awaitEqual()
		require.Len(t, c.applied(away), 210)
		require.Equal(t, 1, c.restoreCount(away))
		require.Equal(t, term, c.status(leader).Term)
		c.proposeMany(leader, 210, 10)
		require.Len(t, c.awaitEqual(), 220)
		require.Equal(t, 1, c.restoreCount(away), "the log is enough")
	})
}

// A follower that was away for several snapshots gets the newest one, and no other.
func TestFollowerGetsTheNewestSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.TrailingEntries = 5 }})
		leader := c.leader()
		away := c.others(leader)[0]
		c.kill(away)
		time.Sleep(2 * electionTimeout)
		var newest raft.Index
		for i := range 2 {
			c.proposeMany(leader, 20*i, 20)
			var err error
			newest, err = c.node(leader).TakeSnapshot(t.Context())
			require.NoError(t, err)
			time.Sleep(2 * electionTimeout) // the leader tries to send it
		}
		c.start(away)
		c.awaitEqual()
		require.Equal(t, 1, c.restoreCount(away))
		require.Equal(t, newest, c.status(away).SnapshotIndex)
	})
}

// N1: a snapshot of up to 100 MB over a link of 1 MB/s does not delay heartbeats.
//
// Scenario N1.
func TestSnapshotOverASlowLink(t *testing.T) {
	t.Parallel()
	mib := testenv.Size(5, 100)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, clusterOptions{
			configure: func(config *raft.Config) { config.TrailingEntries = 5 },
			machine:   func(raft.NodeID) raft.StateMachine { return &zeroMachine{size: mib << 20} },
		})
		c.start(c.ids...)
		leader := c.leader()
		away := c.others(leader)[0]
		c.kill(away)
		time.Sleep(2 * electionTimeout)
		c.proposeMany(leader, 0, 60)
		_, err := c.node(leader).TakeSnapshot(t.Context())
		require.NoError(t, err)
		term := c.status(leader).Term
		c.network.Bandwidth(leader, away, 1<<20)
		c.start(away)
		began := time.Now()
		c.eventually(3*time.Minute, "the snapshot installed", func() bool { return c.status(away).AppliedIndex >= c.status(leader).SnapshotIndex })
		require.Greater(t, time.Since(began), time.Duration(mib)*time.Second*9/10)
		require.Equal(t, term, c.status(leader).Term)
		c.requireStableLeader(leader, 2*electionTimeout, "after the transfer")
	})
}

// zeroMachine is a state machine whose state is size zeros.
type zeroMachine struct{ size int }

func (b *zeroMachine) Apply([]byte) ([]byte, error) { return nil, nil }
func (b *zeroMachine) Snapshot() ([]byte, error)    { return make([]byte, b.size), nil }
func (b *zeroMachine) Restore(state []byte) error {
	if len(state) != b.size {
		return fmt.Errorf("%d bytes to restore, not %d", len(state), b.size)
	}
	return nil
}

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

func (c *cluster) sizedMachine(id raft.NodeID) *sizedMachine {
	return c.members[id].machine.(*sizedMachine)
}

// startBehind starts three nodes with a state of size bytes. The node behind is down, and the others have
// compacted the entries that it lacks.
func startBehind(t *testing.T, size int, configure func(*raft.Config)) (c *cluster, leader, other, behind raft.NodeID) {
	c = startCluster(t, 3, clusterOptions{machine: sizedMachines(size), configure: func(config *raft.Config) {
		config.TrailingEntries = 5
		configure(config)
	}})
	leader = c.leader()
	behind, other = c.others(leader)[0], c.others(leader)[1]
	c.kill(behind)
	time.Sleep(2 * electionTimeout)
	c.proposeMany(leader, 0, 60)
	for _, id := range []raft.NodeID{leader, other} {
		c.eventually(convergeTime, "all of it applied", func() bool { return c.status(id).AppliedIndex == c.status(leader).LastIndex })
		_, err := c.node(id).TakeSnapshot(t.Context())
		require.NoError(t, err)
	}
	return c, leader, other, behind
}

// chunksTo counts the bytes of snapshots that are sent to a node.
func (c *cluster) chunksTo(to raft.NodeID) *atomic.Int64 {
	sent := new(atomic.Int64)
	c.network.Intercept(func(_, receiver raft.NodeID, message any) raft.Verdict {
		if m, ok := message.(*raft.InstallSnapshot); ok && receiver == to {
			sent.Add(int64(len(m.Data)))
		}
		return raft.Verdict{}
	})
	return sent
}

// received returns how many bytes of a snapshot have come to a node.
func (c *cluster) received(id raft.NodeID) uint64 {
	if r := c.status(id).Receiving; r != nil {
		return r.Done
	}
	return 0
}

// awaitCaughtUp waits until a node has applied what another one has.
func (c *cluster) awaitCaughtUp(within time.Duration, id, with raft.NodeID) {
	c.t.Helper()
	c.eventually(within, fmt.Sprintf("%s has what %s has", id, with), func() bool {
		return c.sizedMachine(id).count() == c.sizedMachine(with).count() && c.status(id).AppliedIndex == c.status(with).AppliedIndex
	})
}

// S15: the receiver restarts during a transfer, which resumes after the synced part.
//
// Scenario S15.
func TestReceiverRestartsInATransfer(t *testing.T) {
	t.Parallel()
	const size, rate = 24 << 20, 4 << 20
	synctest.Test(t, func(t *testing.T) {
		c, leader, _, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
		term := c.status(leader).Term
		sent := c.chunksTo(behind)
		c.start(behind)
		c.eventually(10*time.Second, "much of it received", func() bool { return c.received(behind) > 20<<20 })
		require.Equal(t, leader, c.status(behind).Receiving.Peer)
		require.Equal(t, c.status(leader).SnapshotIndex, c.status(behind).Receiving.Index)
		require.Greater(t, c.status(behind).Receiving.Total, uint64(size))
		require.InDelta(t, rate, c.status(behind).Receiving.BytesPerSecond, rate/5)
		c.kill(behind)
		before := sent.Load()
		c.start(behind)
		began := time.Now()
		c.eventually(10*time.Second, "it goes on", func() bool { return c.received(behind) > 0 })
		time.Sleep(time.Second) // the rate is computed from several chunks
		require.InDelta(t, rate, c.status(behind).Receiving.BytesPerSecond, rate/5, "the resumed part does not count")
		c.awaitCaughtUp(10*time.Second, behind, leader)
		require.EqualValues(t, 1, c.sizedMachine(behind).restored.Load())
		require.Less(t, sent.Load()-before, int64(size-16<<20+1<<20), "two syncs of 8 MiB each were there")
		require.Less(t, time.Since(began), 5*time.Second)
		require.Equal(t, term, c.status(leader).Term)
		require.Nil(t, c.status(behind).Receiving)
		c.requireStableLeader(leader, 2*electionTimeout, "afterwards")
	})
}

// S15: the leader is gone in the middle of a transfer. Another one begins anew, with
// its own snapshot.
//
// Scenario S15.
func TestLeaderChangesInATransfer(t *testing.T) {
	t.Parallel()
	size, rate := testenv.Size(2<<20, 8<<20), testenv.Size(1<<20, 4<<20)
	for name, end := range sample(map[string]func(*cluster, ...raft.NodeID){
		"killed":  (*cluster).kill,
		"cut off": func(c *cluster, ids ...raft.NodeID) { c.network.Isolate(ids...) },
		"stopped": (*cluster).stop,
	}, "killed") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, leader, other, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
				c.start(behind)
				c.eventually(10*time.Second, "some of it received", func() bool { return c.received(behind) > uint64(size/2) })
				end(c, leader)
				require.Equal(t, other, c.leaderOf(other, behind), "the log of %s is too short", behind)
				c.awaitCaughtUp(10*time.Second, behind, other)
				require.EqualValues(t, 1, c.sizedMachine(behind).restored.Load())
				c.network.Heal()
				if !c.isRunning(leader) {
					c.start(leader)
				}
				c.propose(c.leader(), "afterwards")
				c.awaitCaughtUp(10*time.Second, behind, other)
				c.awaitCaughtUp(10*time.Second, leader, other)
			})
		})
	}
}

// S15: transfers from two leaders overlap, because chunks of the first arrive late.
//
// Scenario S15.
func TestTransfersOfTwoLeadersOverlap(t *testing.T) {
	t.Parallel()
	size, rate := testenv.Size(2<<20, 8<<20), testenv.Size(1<<20, 4<<20)
	synctest.Test(t, func(t *testing.T) {
		c, leader, other, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
		c.start(behind)
		c.eventually(10*time.Second, "some of it received", func() bool { return c.received(behind) > uint64(size/4) })
		c.network.Hold(leader, behind)
		c.network.Cut(leader, other)
		c.eventually(10*time.Second, "another leader sends", func() bool {
			r := c.status(behind).Receiving
			return c.isLeader(other) && r != nil && r.Peer == other && r.Done > uint64(size/4)
		})
		held := c.network.Held(leader, behind)
		require.True(t, slices.ContainsFunc(held, func(m any) bool { _, ok := m.(*raft.InstallSnapshot); return ok }))
		c.network.Heal() // what was held arrives
		c.awaitCaughtUp(10*time.Second, behind, other)
		require.EqualValues(t, 1, c.sizedMachine(behind).restored.Load())
		require.Equal(t, other, c.leader())
		c.requireStableLeader(other, 2*electionTimeout, "afterwards")
		c.awaitCaughtUp(10*time.Second, leader, other)
	})
}

// A snapshot is sent at SnapshotRate, even in an idle cluster.
func TestSnapshotRateIsKept(t *testing.T) {
	t.Parallel()
	for _, rate := range firstOf(1, []int{1 << 20, 64 << 20}) {
		t.Run(fmt.Sprint(rate>>20), func(t *testing.T) {
			size := testenv.Size(4, 16) << 20
			synctest.Test(t, func(t *testing.T) {
				c, leader, _, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
				c.network.Delay("", "", time.Millisecond, time.Millisecond)
				sent := c.chunksTo(behind)
				c.start(behind)
				c.eventually(10*time.Second, "the first bytes", func() bool { return sent.Load() > 0 })
				began, first := time.Now(), sent.Load()
				c.awaitCaughtUp(time.Minute, behind, leader)
				took := time.Since(began)
				should := time.Duration(int64(size)-first) * time.Second / time.Duration(rate)
				require.GreaterOrEqual(t, took, should-should/20)
				require.LessOrEqual(t, took, should+should/5+heartbeat)
			})
		})
	}
}

// A transfer over a very slow link completes, because the leader extends its timeout.
func TestSnapshotOverAVerySlowLink(t *testing.T) {
	t.Parallel()
	const size, bandwidth = 2 << 20, 50_000
	synctest.Test(t, func(t *testing.T) {
		c, leader, _, behind := startBehind(t, size, func(*raft.Config) {})
		term := c.status(leader).Term
		c.network.Bandwidth(leader, behind, bandwidth)
		c.start(behind)
		c.awaitCaughtUp(4*size/bandwidth*time.Second, behind, leader)
		require.Equal(t, term, c.status(leader).Term)
		c.network.Heal()
		c.requireStableLeader(leader, 2*electionTimeout, "afterwards")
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
			frequentSnapshots(config)
			config.SnapshotRate = rate
		})
		before := c.status(leader).SnapshotIndex
		c.start(behind)
		for i := 0; c.sizedMachine(behind).restored.Load() == 0; i++ {
			c.propose(leader, fmt.Sprintf("%0200000d", i)) // 2 MB a second
			time.Sleep(heartbeat)
			require.Less(t, i, 1000)
		}
		require.Greater(t, c.status(leader).SnapshotIndex, before, "newer ones were taken meanwhile")
		c.awaitCaughtUp(convergeTime, behind, leader)
		require.EqualValues(t, 1, c.sizedMachine(behind).restored.Load())
		c.eventually(time.Minute, "nothing is kept for it any more", func() bool {
			c.propose(leader, fmt.Sprintf("%0200000d", 0))
			s := c.status(leader)
			return s.LastIndex-s.FirstIndex < 60
		})
	})
}

// A follower goes down during a transfer, and returns after the log behind that snapshot is compacted. It installs
// only the newer snapshot.
func TestFollowerThatWasAwayInATransferGetsTheNewerSnapshot(t *testing.T) {
	t.Parallel()
	size, rate := testenv.Size(2<<20, 8<<20), testenv.Size(1<<20, 4<<20)
	synctest.Test(t, func(t *testing.T) {
		c, leader, _, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
		c.start(behind)
		c.eventually(10*time.Second, "some of it received", func() bool { return c.received(behind) > uint64(size/2) })
		c.kill(behind)
		time.Sleep(2 * electionTimeout)
		c.proposeMany(leader, 60, 60)
		newest, err := c.node(leader).TakeSnapshot(t.Context())
		require.NoError(t, err)
		time.Sleep(2 * electionTimeout)
		c.start(behind)
		c.awaitCaughtUp(10*time.Second, behind, leader)
		require.EqualValues(t, 1, c.sizedMachine(behind).restored.Load())
		require.Equal(t, newest, c.status(behind).SnapshotIndex)
	})
}

// During a slow restore a follower still responds and acknowledges entries, and a leader still leads.
func TestSlowRestoreCostsNoLeadership(t *testing.T) {
	t.Parallel()
	// The restores end between two heartbeats of a host. A leader hands over if it learns that a follower has finished first.
	takes := testenv.Size(12*time.Second, 30*time.Second) + heartbeat/2
	slow := func(ctx context.Context) error { return sleep(ctx, takes) }
	t.Run("follower", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c, leader, _, behind := startBehind(t, 1<<20, func(*raft.Config) {})
			c.options.machine = func(raft.NodeID) raft.StateMachine { return &sizedMachine{size: 1 << 20, slow: slow} }
			term := c.status(leader).Term
			c.start(behind)
			c.eventually(convergeTime, "it restores", func() bool { return c.status(behind).Reason != "" && c.status(behind).SnapshotIndex > 0 })
			require.Contains(t, c.status(behind).Reason, "the state machine is restoring the snapshot of entry ")
			began := time.Now()
			for time.Since(began) < takes-time.Second {
				c.propose(leader, "meanwhile")
				time.Sleep(heartbeat)
				for _, p := range c.status(leader).Peers {
					require.LessOrEqual(t, p.LastContact, heartbeat+heartbeat/2)
				}
			}
			require.Equal(t, term, c.status(leader).Term)
			require.Equal(t, c.status(leader).LastIndex, c.status(behind).LastIndex, "the log goes on")
			require.Zero(t, c.sizedMachine(behind).count())
			c.awaitCaughtUp(2*time.Second, behind, leader)
		})
	})
	t.Run("leader", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3, clusterOptions{machine: sizedMachines(1 << 20)})
			c.proposeMany(c.leader(), 0, 10)
			for _, id := range c.ids {
				_, err := c.node(id).TakeSnapshot(t.Context())
				require.NoError(t, err)
			}
			c.kill(c.ids...)
			c.options.machine = func(raft.NodeID) raft.StateMachine { return &sizedMachine{size: 1 << 20, slow: slow} }
			began := time.Now()
			c.start(c.ids...)
			c.eventually(convergeTime, "a leader", func() bool { return c.status("a").Leader != "" && c.isLeader(c.status("a").Leader) })
			leader := c.status("a").Leader
			term := c.status(leader).Term
			pending := c.proposeLater(t.Context(), leader, "waits for the state machine")
			time.Sleep(20 * electionTimeout)
			require.Empty(t, pending)
			require.Equal(t, c.status(leader).LastIndex, c.status(leader).CommitIndex, "it is committed")
			require.NoError(t, (<-pending).err)
			require.InDelta(t, takes, time.Since(began), float64(time.Second))
			require.Equal(t, term, c.status(leader).Term)
			require.Equal(t, 11, c.sizedMachine(leader).count())
		})
	})
}

// W1: a node that returns with an empty disk is sent no snapshot, because it would not count anyway.
//
// Scenario W1.
func TestEmptyDiskIsSentNoSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, leader, other, behind := startBehind(t, 1<<20, func(*raft.Config) {})
		c.options.ended = mayLoseDisk
		c.start(behind)
		c.awaitCaughtUp(convergeTime, behind, leader)
		c.kill(behind)
		c.members[behind].disk = newDisk()
		sent := c.chunksTo(behind)
		c.start(behind)
		c.requireStableLeader(leader, 10*electionTimeout, "the other two go on")
		require.Zero(t, sent.Load())
		require.Zero(t, c.status(behind).SnapshotIndex)
		require.Zero(t, c.sizedMachine(behind).count())

		c.kill(other)
		pending := c.proposeLater(t.Context(), leader, "with the empty disk alone")
		time.Sleep(20 * electionTimeout)
		requireUnknown(t, receive(t, pending, "the outcome").err)
		require.NotEqual(t, raft.Leader, c.status(behind).Role)
	})
}

// D17: a follower needs a snapshot that is damaged on the leader's disk. The leader detects that and stops without
// sending a byte, and the next leader sends its own.
//
// Scenario D17.
func TestDamagedSnapshotIsNotSpread(t *testing.T) {
	t.Parallel()
	options := directories(t)
	options.ended = anyExit
	options.configure = func(config *raft.Config) { config.TrailingEntries = 5 }
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, options)
		leader := c.leader()
		behind, other := c.others(leader)[0], c.others(leader)[1]
		c.stop(behind)
		time.Sleep(2 * electionTimeout)
		c.proposeMany(leader, 0, 100)
		for _, id := range []raft.NodeID{leader, other} {
			c.eventually(convergeTime, "all of it applied", func() bool { return len(c.applied(id)) == 100 })
			_, err := c.node(id).TakeSnapshot(t.Context())
			require.NoError(t, err)
		}
		name := snapshotsIn(t, c.replicaDir(leader))[0]
		flipAt(t, name, 500)
		sent := c.chunksTo(behind)
		c.start(behind)
		<-c.members[leader].ended
		require.Zero(t, sent.Load(), "not a byte left")
		require.ErrorIs(t, c.members[leader].err, raft.ErrCorrupt)
		require.ErrorContains(t, c.members[leader].err, filepath.ToSlash(name))
		require.ErrorContains(t, c.members[leader].err, "cannot read its snapshot of entry ")
		c.checkExit(c.members[leader])
		require.Equal(t, other, c.leader())
		require.Len(t, c.awaitEqual(), 100)
		require.Equal(t, 1, c.restoreCount(behind))
	})
}
