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
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Followers that are brought up to date by a snapshot, over links that are slow or cut, and from
// leaders that change.

// A follower that was away while what it lacks was compacted comes back by a
// snapshot, and goes on with the log (§5.1).
func TestFollowerThatIsFarBehindComesBackBySnapshot(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: often})
		leader := c.leader()
		away := c.others(leader)[0]
		c.proposeMany(leader, 0, 10)
		c.kill(away)
		time.Sleep(2 * electionTimeout) // nothing is kept for it any more
		c.proposeMany(leader, 10, 200)
		require.Greater(t, c.status(leader).FirstIndex, raft.Index(50), "the log is compacted")
		term := c.status(leader).Term
		c.start(away)
		c.equal()
		require.Len(t, c.applied(away), 210)
		require.Equal(t, 1, c.restored(away))
		require.Equal(t, term, c.status(leader).Term)
		c.proposeMany(leader, 210, 10)
		require.Len(t, c.equal(), 220)
		require.Equal(t, 1, c.restored(away), "the log is enough")
	})
}

// A follower that was away for several snapshots gets the newest one, and no other.
func TestFollowerGetsTheNewestSnapshot(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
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
			time.Sleep(2 * electionTimeout) // it is tried to send it
		}
		c.start(away)
		c.equal()
		require.Equal(t, 1, c.restored(away))
		require.Equal(t, newest, c.status(away).SnapshotIndex)
	})
}

// N1: a snapshot of 20 MB, or 100 MB in the full run, over a link that carries 1 MB in a second
// does not keep heartbeats from arriving.
func TestN1SnapshotOverASlowLink(t *testing.T) {
	t.Parallel()
	mib := testenv.Size(5, 100)
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, clusterOptions{
			configure: func(config *raft.Config) { config.TrailingEntries = 5 },
			machine:   func(raft.NodeID) raft.StateMachine { return &bulky{size: mib << 20} },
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
		c.steady(leader, 2*electionTimeout, "after the transfer")
	})
}

// bulky is a state machine whose state is of a size, and no more than that.
type bulky struct{ size int }

func (b *bulky) Apply([]byte) ([]byte, error) { return nil, nil }
func (b *bulky) Snapshot() ([]byte, error)    { return make([]byte, b.size), nil }
func (b *bulky) Restore(state []byte) error {
	if len(state) != b.size {
		return fmt.Errorf("%d bytes to restore, not %d", len(state), b.size)
	}
	return nil
}

// pile is a state machine whose state is as large as a test wants, of numbers that say
// where they stand, and how many commands it has applied.
type pile struct {
	size     int // bytes, a multiple of 8
	commands atomic.Int64
	restored atomic.Int64                    // snapshots
	slow     func(ctx context.Context) error // while it is restored
}

func (p *pile) Apply([]byte) ([]byte, error) { p.commands.Add(1); return nil, nil }
func (p *pile) Snapshot() ([]byte, error)    { panic("not called") }
func (p *pile) Restore([]byte) error         { panic("not called") }
func (p *pile) count() int                   { return int(p.commands.Load()) }

func (p *pile) CaptureSnapshot() (raft.SnapshotView, error) {
	return &pileView{p.size, p.commands.Load()}, nil
}

func (p *pile) RestoreFrom(ctx context.Context, r io.Reader) error {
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

type pileView struct {
	size     int
	commands int64
}

func (v *pileView) WriteTo(ctx context.Context, w io.Writer) error {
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

func (v *pileView) Close() error { return nil }

func piles(size int) func(raft.NodeID) raft.StateMachine {
	return func(raft.NodeID) raft.StateMachine { return &pile{size: size} }
}

func (c *cluster) pile(id raft.NodeID) *pile { return c.members[id].machine.(*pile) }

// startBehind starts three nodes with a state of some size, one of which is away while
// the others write more than they keep in their logs, and have snapshots of it.
func startBehind(t *testing.T, size int, configure func(*raft.Config)) (c *cluster, leader, other, behind raft.NodeID) {
	c = startCluster(t, 3, clusterOptions{machine: piles(size), configure: func(config *raft.Config) {
		config.TrailingEntries = 5
		configure(config)
	}})
	leader = c.leader()
	behind, other = c.others(leader)[0], c.others(leader)[1]
	c.kill(behind)
	time.Sleep(2 * electionTimeout)
	c.proposeMany(leader, 0, 60)
	for _, id := range []raft.NodeID{leader, other} {
		c.eventually(soon, "all of it applied", func() bool { return c.status(id).AppliedIndex == c.status(leader).LastIndex })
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

// caughtUp waits until a node has applied what another one has.
func (c *cluster) caughtUp(within time.Duration, id, with raft.NodeID) {
	c.t.Helper()
	c.eventually(within, fmt.Sprintf("%s has what %s has", id, with), func() bool {
		return c.pile(id).count() == c.pile(with).count() && c.status(id).AppliedIndex == c.status(with).AppliedIndex
	})
}

// S15: the receiver restarts in the middle of a transfer, which goes on: what was
// synced is not sent again.
func TestS15ReceiverRestartsInATransfer(t *testing.T) {
	t.Parallel()
	const size, rate = 24 << 20, 4 << 20
	bubble(t, func(t *testing.T) {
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
		time.Sleep(time.Second) // of virtual time: a rate is told from some chunks
		require.InDelta(t, rate, c.status(behind).Receiving.BytesPerSecond, rate/5, "what was there did not come now")
		c.caughtUp(10*time.Second, behind, leader)
		require.EqualValues(t, 1, c.pile(behind).restored.Load())
		require.Less(t, sent.Load()-before, int64(size-16<<20+1<<20), "two syncs of 8 MiB each were there")
		require.Less(t, time.Since(began), 5*time.Second)
		require.Equal(t, term, c.status(leader).Term)
		require.Nil(t, c.status(behind).Receiving)
		c.steady(leader, 2*electionTimeout, "afterwards")
	})
}

// S15: the leader is gone in the middle of a transfer. Another one begins anew, with
// its own snapshot.
func TestS15LeaderChangesInATransfer(t *testing.T) {
	t.Parallel()
	size, rate := testenv.Size(2<<20, 8<<20), testenv.Size(1<<20, 4<<20)
	for name, end := range sample(map[string]func(*cluster, ...raft.NodeID){
		"killed":  (*cluster).kill,
		"cut off": func(c *cluster, ids ...raft.NodeID) { c.network.Isolate(ids...) },
		"stopped": (*cluster).stop,
	}, "killed") {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c, leader, other, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
				c.start(behind)
				c.eventually(10*time.Second, "some of it received", func() bool { return c.received(behind) > uint64(size/2) })
				end(c, leader)
				require.Equal(t, other, c.leaderOf(other, behind), "the log of %s is too short", behind)
				c.caughtUp(10*time.Second, behind, other)
				require.EqualValues(t, 1, c.pile(behind).restored.Load())
				c.network.Heal()
				if !c.isRunning(leader) {
					c.start(leader)
				}
				c.propose(c.leader(), "afterwards")
				c.caughtUp(10*time.Second, behind, other)
				c.caughtUp(10*time.Second, leader, other)
			})
		})
	}
}

// S15: two leaders' transfers to one node overlap, since what the first one sent was
// held up, and comes in between.
func TestS15TransfersOfTwoLeadersOverlap(t *testing.T) {
	t.Parallel()
	size, rate := testenv.Size(2<<20, 8<<20), testenv.Size(1<<20, 4<<20)
	bubble(t, func(t *testing.T) {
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
		c.caughtUp(10*time.Second, behind, other)
		require.EqualValues(t, 1, c.pile(behind).restored.Load())
		require.Equal(t, other, c.leader())
		c.steady(other, 2*electionTimeout, "afterwards")
		c.caughtUp(10*time.Second, leader, other)
	})
}

// A snapshot is sent as fast as SnapshotRate says, and not faster, also where nothing
// else happens.
func TestSnapshotRateIsKept(t *testing.T) {
	t.Parallel()
	for _, rate := range firstOf(1, []int{1 << 20, 64 << 20}) {
		t.Run(fmt.Sprint(rate>>20), func(t *testing.T) {
			size := testenv.Size(8, 16) << 20
			bubble(t, func(t *testing.T) {
				c, leader, _, behind := startBehind(t, size, func(config *raft.Config) { config.SnapshotRate = rate })
				c.network.Delay("", "", time.Millisecond, time.Millisecond)
				sent := c.chunksTo(behind)
				c.start(behind)
				c.eventually(10*time.Second, "the first bytes", func() bool { return sent.Load() > 0 })
				began, first := time.Now(), sent.Load()
				c.caughtUp(time.Minute, behind, leader)
				took := time.Since(began)
				should := time.Duration(int64(size)-first) * time.Second / time.Duration(rate)
				require.GreaterOrEqual(t, took, should-should/20)
				require.LessOrEqual(t, took, should+should/5+heartbeat)
			})
		})
	}
}

// A link that is slow does not keep a follower away for good: the leader gives it more
// time.
func TestSnapshotOverAVerySlowLink(t *testing.T) {
	t.Parallel()
	const size, bandwidth = 2 << 20, 50_000
	bubble(t, func(t *testing.T) {
		c, leader, _, behind := startBehind(t, size, func(*raft.Config) {})
		term := c.status(leader).Term
		c.network.Bandwidth(leader, behind, bandwidth)
		c.start(behind)
		c.caughtUp(4*size/bandwidth*time.Second, behind, leader)
		require.Equal(t, term, c.status(leader).Term)
		c.network.Heal()
		c.steady(leader, 2*electionTimeout, "afterwards")
	})
}

// What a follower will need after its snapshot is kept while it receives that: it needs
// no second one, though the others take one after the other.
func TestFollowerNeedsOneSnapshotOnly(t *testing.T) {
	t.Parallel()
	const size, rate = 4 << 20, 1 << 20
	bubble(t, func(t *testing.T) {
		c, leader, _, behind := startBehind(t, size, func(config *raft.Config) {
			often(config)
			config.SnapshotRate = rate
		})
		before := c.status(leader).SnapshotIndex
		c.start(behind)
		for i := 0; c.pile(behind).restored.Load() == 0; i++ {
			c.propose(leader, fmt.Sprintf("%0200000d", i)) // 2 MB a second
			time.Sleep(heartbeat)
			require.Less(t, i, 1000)
		}
		require.Greater(t, c.status(leader).SnapshotIndex, before, "newer ones were taken meanwhile")
		c.caughtUp(soon, behind, leader)
		require.EqualValues(t, 1, c.pile(behind).restored.Load())
		c.eventually(time.Minute, "nothing is kept for it any more", func() bool {
			c.propose(leader, fmt.Sprintf("%0200000d", 0))
			s := c.status(leader)
			return s.LastIndex-s.FirstIndex < 60
		})
	})
}

// A follower that is away in the middle of a transfer comes back when the log behind
// that snapshot is gone: it gets a newer one, and not both.
func TestFollowerThatWasAwayInATransferGetsTheNewerSnapshot(t *testing.T) {
	t.Parallel()
	size, rate := testenv.Size(2<<20, 8<<20), testenv.Size(1<<20, 4<<20)
	bubble(t, func(t *testing.T) {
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
		c.caughtUp(10*time.Second, behind, leader)
		require.EqualValues(t, 1, c.pile(behind).restored.Load())
		require.Equal(t, newest, c.status(behind).SnapshotIndex)
	})
}

// A state machine that takes long to restore does not cost its node anything but
// that: a follower answers its leader, and acknowledges entries; a leader leads.
func TestSlowRestoreCostsNoLeadership(t *testing.T) {
	t.Parallel()
	takes := testenv.Size(12*time.Second, 30*time.Second)
	slow := func(ctx context.Context) error { return sleep(ctx, takes) }
	t.Run("follower", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			c, leader, _, behind := startBehind(t, 1<<20, func(*raft.Config) {})
			c.options.machine = func(raft.NodeID) raft.StateMachine { return &pile{size: 1 << 20, slow: slow} }
			term := c.status(leader).Term
			c.start(behind)
			c.eventually(soon, "it restores", func() bool { return c.status(behind).Reason != "" && c.status(behind).SnapshotIndex > 0 })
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
			require.Zero(t, c.pile(behind).count())
			c.caughtUp(2*time.Second, behind, leader)
		})
	})
	t.Run("leader", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			c := startCluster(t, 3, clusterOptions{machine: piles(1 << 20)})
			c.proposeMany(c.leader(), 0, 10)
			for _, id := range c.ids {
				_, err := c.node(id).TakeSnapshot(t.Context())
				require.NoError(t, err)
			}
			c.kill(c.ids...)
			c.options.machine = func(raft.NodeID) raft.StateMachine { return &pile{size: 1 << 20, slow: slow} }
			began := time.Now()
			c.start(c.ids...)
			c.eventually(soon, "a leader", func() bool { return c.status("a").Leader != "" && c.isLeader(c.status("a").Leader) })
			leader := c.status("a").Leader
			term := c.status(leader).Term
			pending := c.proposeLater(t.Context(), leader, "waits for the state machine")
			time.Sleep(20 * electionTimeout)
			require.Empty(t, pending)
			require.Equal(t, c.status(leader).LastIndex, c.status(leader).CommitIndex, "it is committed")
			require.NoError(t, (<-pending).err)
			require.InDelta(t, takes, time.Since(began), float64(time.Second))
			require.Equal(t, term, c.status(leader).Term)
			require.Equal(t, 11, c.pile(leader).count())
		})
	})
}

// W1: a node that came back with an empty disk is sent no snapshot either: it does not
// count, whatever it has.
func TestW1EmptyDiskIsSentNoSnapshot(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c, leader, other, behind := startBehind(t, 1<<20, func(*raft.Config) {})
		c.options.ended = lostItsDisk
		c.start(behind)
		c.caughtUp(soon, behind, leader)
		c.kill(behind)
		c.members[behind].disk = newDisk()
		sent := c.chunksTo(behind)
		c.start(behind)
		c.steady(leader, 10*electionTimeout, "the other two go on")
		require.Zero(t, sent.Load())
		require.Zero(t, c.status(behind).SnapshotIndex)
		require.Zero(t, c.pile(behind).count())

		c.kill(other)
		pending := c.proposeLater(t.Context(), leader, "with the empty disk alone")
		time.Sleep(20 * electionTimeout)
		requireUnknown(t, receive(t, pending, "the outcome").err)
		require.NotEqual(t, raft.Leader, c.status(behind).Role)
	})
}

// D17: the snapshot of a leader rots on its disk, and a follower needs it. The leader
// finds out and stops; the follower gets the next leader's, and no byte of that one.
func TestD17DamagedSnapshotIsNotSpread(t *testing.T) {
	t.Parallel()
	options := directories(t)
	options.ended = anyExit
	options.configure = func(config *raft.Config) { config.TrailingEntries = 5 }
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, options)
		leader := c.leader()
		behind, other := c.others(leader)[0], c.others(leader)[1]
		c.stop(behind)
		time.Sleep(2 * electionTimeout)
		c.proposeMany(leader, 0, 100)
		for _, id := range []raft.NodeID{leader, other} {
			c.eventually(soon, "all of it applied", func() bool { return len(c.applied(id)) == 100 })
			_, err := c.node(id).TakeSnapshot(t.Context())
			require.NoError(t, err)
		}
		name := snapshotsIn(t, c.config(leader).DataDir)[0]
		flipAt(t, name, 500)
		sent := c.chunksTo(behind)
		c.start(behind)
		<-c.members[leader].ended
		require.Zero(t, sent.Load(), "not a byte left")
		require.ErrorIs(t, c.members[leader].err, raft.ErrCorrupt)
		require.ErrorContains(t, c.members[leader].err, filepath.ToSlash(name))
		require.ErrorContains(t, c.members[leader].err, "cannot read its snapshot of entry ")
		c.buried(c.members[leader])
		require.Equal(t, other, c.leader())
		require.Len(t, c.equal(), 100)
		require.Equal(t, 1, c.restored(behind))
	})
}

// The applier answers a command before it tells the event loop.
func TestSnapshotCoversACommandThatWasJustAnswered(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		node := startFilled(t, 1, clusterOptions{}).node("a")
		_, err := node.TakeSnapshot(t.Context())
		require.NoError(t, err)
		answered := make(chan raft.Index)
		node.ProposeAsync([]byte("x"), func(result raft.Result, _ error) {
			answered <- result.Index
			time.Sleep(heartbeat)
		})
		command := <-answered
		covered, err := node.TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Equal(t, command, covered)
	})
}
