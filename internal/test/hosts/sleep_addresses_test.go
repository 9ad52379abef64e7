package hosts_test

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// c has moved long ago. It is down during a write, and returns empty at the address that the log has.
func TestSleepersAwaitAHostAtItsLoggedAddress(t *testing.T) {
	t.Parallel()
	for _, writes := range testenv.Size([]int{1}, []int{0, 1, 2}) {
		t.Run(fmt.Sprint(writes), func(t *testing.T) {
			inBubble(t, 3, options{connect: overPipes(testenv.NewPipeNetwork()), configure: admitAll}, func(t *testing.T, f *fleet) {
				groups := f.found(3)
				f.sleepOn("a", groups)
				f.stop("c")
				f.machines["c"].address = "elsewhere"
				f.start("c")
				time.Sleep(30 * electionTimeout)
				require.Equal(t, "elsewhere", f.node("a", 1).Status().Members[2].Address)
				f.stop("c")
				for range writes {
					for _, g := range groups {
						f.propose(g, "more")
					}
					time.Sleep(10 * electionTimeout)
				}
				f.machines["c"].disk = vfs.NewMemory()
				f.start("c")
				time.Sleep(convergeTime)
				require.Equal(t, 3, f.host("c").Status().Groups, "readiness of c: %v", f.unready("c"))
			})
		})
	}
}

// overHangingPipes connects hosts by a network in which a dial hangs where nobody listens, as for a machine that is off.
func overHangingPipes() func(raft.Config) raft.Transport {
	network := testenv.NewPipeNetwork()
	return func(c raft.Config) raft.Transport {
		return overPipes(network, raft.WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := network.Dialer(c.Address)(ctx, address)
			if err != nil {
				<-ctx.Done()
			}
			return conn, err
		}))(c)
	}
}

func TestLeaderFindsAHostWhileManyCallsHangAtItsOldAddress(t *testing.T) {
	t.Parallel()
	longTimeout := func(c *raft.HostConfig) { c.ElectionTimeout = 20 * heartbeat }
	for i := 0; i < 16; i += testenv.Size(7, 1) {
		inBubble(t, 3, options{configure: longTimeout, connect: overHangingPipes()}, func(_ *testing.T, f *fleet) {
			group := raft.GroupID(i % 2)
			for _, id := range abc {
				f.create(id, group, abc...)
			}
			time.Sleep(2 * convergeTime)
			f.makeLeader(group, "a")
			time.Sleep(time.Second)
			f.stop("c")
			f.machines["c"].address = "elsewhere"
			time.Sleep(time.Duration(i) * heartbeat * 2 / 3)
			f.start("c")
			time.Sleep(convergeTime)
			f.awaitReady("c")
		})
	}
}

// startCopies starts copies of hosts under another name, at their own addresses.
func (f *fleet) startCopies(ids ...raft.NodeID) *fleet {
	addresses, o := map[raft.NodeID]string{}, f.options
	o.configure = func(c *raft.HostConfig) {
		c.Cluster, c.Peers, c.HeartbeatInterval = "copy", addresses, electionTimeout/10
	}
	copies := newFleet(f.t, len(f.ids), o)
	for _, id := range ids {
		addresses[id] = "copy of " + string(id)
		copies.machines[id].address, copies.machines[id].disk = addresses[id], f.machines[id].disk.CrashClone(vfs.CrashLose, 0)
	}
	copies.start(ids...)
	return copies
}

// The originals answer pulses at the addresses in the logs of the copies.
func TestCopiesFindEachOtherBesideTheirOriginals(t *testing.T) {
	t.Parallel()
	for count := range testenv.Size(1, 4) {
		inBubble(t, 3, options{connect: overPipes(testenv.NewPipeNetwork())}, func(t *testing.T, f *fleet) {
			groups := f.found(1 + count)
			f.awaitAsleep(groups, abc...)
			copies := f.startCopies(abc...)
			time.Sleep(2 * convergeTime)
			for _, id := range abc {
				for _, n := range copies.host(id).Nodes() {
					copies.eventually("a copy reads", func() bool { _, err := n.ReadIndex(f.context()); return err == nil })
				}
			}
			f.awaitAsleep(groups, abc...)
		})
	}
}

func TestCopyDoesNotDelayTheReadinessOfAnOriginal(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{connect: overPipes(testenv.NewPipeNetwork())}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(2))
		f.startCopies("c")
		f.stop("b")
		f.start("b")
		time.Sleep(6 * electionTimeout)
		require.NoError(t, f.unready("b"))
	})
}
