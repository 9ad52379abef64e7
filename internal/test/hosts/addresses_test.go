package hosts_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Machine d runs a second host with the ID c. Group 2 keeps the connections at the first.
func TestEnsureMemberFailsWhileTheOldHostAnswers(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*fleet){
		"running": func(*fleet) {},
		"stopped": func(f *fleet) { require.NoError(f.t, f.node("c", 1).Stop(f.context())) },
		"stopped, and b leads the other group": func(f *fleet) {
			f.makeLeader(2, "b")
			require.NoError(f.t, f.node("c", 1).Stop(f.context()))
		},
		"stopped, and c leads the other group": func(f *fleet) {
			f.makeLeader(2, "c")
			require.NoError(f.t, f.node("c", 1).Stop(f.context()))
		},
		"deleted": func(f *fleet) { f.remove("c", 1) },
		"removed": func(f *fleet) {
			require.NoError(f.t, f.node("a", 1).RemoveMember(f.context(), "c"))
			f.remove("c", 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := options{connect: overPipes(testenv.NewPipeNetwork()), configure: func(c *raft.HostConfig) { c.ID = min(c.ID, "c") }}
			inBubble(t, 4, o, func(t *testing.T, f *fleet) {
				for _, group := range f.found(2) {
					f.makeLeader(group, "a")
				}
				prepare(f)
				leader, moved := f.node("a", 1), raft.Member{ID: "c", Address: fixture.AddressOf("d")}
				before := leader.Status().Members
				for range 2 {
					err := leader.EnsureMember(f.context(), moved)
					require.ErrorIs(t, err, raft.ErrOtherDisk)
					require.ErrorContains(t, err, "still answers at "+fixture.AddressOf("c"))
					require.NotErrorIs(t, err, raft.ErrOutcomeUnknown)
					require.Equal(t, before, leader.Status().Members)
				}
				f.stop("c")
				require.NoError(t, leader.EnsureMember(f.context(), moved))
				require.Equal(t, []string{"first"}, f.awaitEqual(1, "a", "b", "d"))
			})
		})
	}
}

// The other group keeps the host at the old address for a while, so the first questions arrive there.
func TestEnsureMemberPassesOverAnotherClusterAtTheOldAddress(t *testing.T) {
	t.Parallel()
	o := options{connect: overPipes(testenv.NewPipeNetwork())}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(2))
		f.stop("c")
		o.configure = func(c *raft.HostConfig) { c.Cluster = "another" }
		newFleet(t, 3, o).start("c")
		f.machines["c"].address, f.machines["c"].disk = "elsewhere", vfs.NewMemory()
		f.start("c")
		time.Sleep(2 * electionTimeout)
		require.NoError(t, f.node("a", 1).EnsureMember(f.context(), raft.Member{ID: "c", Address: "elsewhere"}))
		require.Equal(t, []string{"first"}, f.awaitEqual(1, abc...))
	})
}

// Group 2 keeps the old address of its former founder, and asks it from time to time whether it is in another cluster.
func TestRefusalsInOneGroupKeepTheAddressOfAnotherGroupsLeader(t *testing.T) {
	t.Parallel()
	o := options{connect: overPipes(testenv.NewPipeNetwork()), configure: func(c *raft.HostConfig) { c.ForwardProposals = true }}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.found(2)
		require.NoError(t, f.makeLeader(2, "b").RemoveMember(f.context(), "c"))
		f.remove("c", 2)
		f.makeLeader(1, "a")
		f.stop("c")
		f.machines["c"].address = "elsewhere"
		f.start("c")
		time.Sleep(convergeTime)
		f.makeLeader(1, "c")
		for range 4 {
			time.Sleep(convergeTime)
			_, err := f.node("a", 1).Propose(f.context(), []byte("forwarded"))
			require.NoError(t, err)
		}
	})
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
