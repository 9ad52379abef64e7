// Package testhosts runs three hosts in memory, for the tests of the tools that operate them.
package testhosts

import (
	"context"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
)

// Hosts are the hosts a, b and c. They stop when the test ends.
type Hosts struct {
	ByID    map[raft.NodeID]*raft.Host
	Network *raft.MemoryNetwork
	t       *testing.T
}

var peers = map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}

// Start starts hosts without groups.
func Start(t *testing.T, config raft.Config) *Hosts {
	return start(t, config, func() raft.StateMachine { return stateless{} })
}

// FirstDataGroup is the first group for which no host opens a witness.
const FirstDataGroup raft.GroupID = 100

// StartWithWitness is Start with c as the witness of the groups before [FirstDataGroup].
func StartWithWitness(t *testing.T, config raft.Config) *Hosts {
	config.Admit = func(context.Context, raft.JoinRequest) error { return nil }
	return start(t, config, func() raft.StateMachine { return stateless{} }, "c")
}

func start(t *testing.T, config raft.Config, newMachine func() raft.StateMachine, witnesses ...raft.NodeID) *Hosts {
	h := &Hosts{ByID: map[raft.NodeID]*raft.Host{}, Network: raft.NewMemoryNetwork(), t: t}
	open := func(group raft.GroupID, _ bool, config *raft.Config) (raft.StateMachine, error) {
		if config.Witness = group < FirstDataGroup && slices.Contains(witnesses, config.ID); config.Witness {
			return nil, nil
		}
		return newMachine(), nil
	}
	for id, address := range peers {
		config.ID, config.Address, config.Storage, config.SegmentBytes = id, address, disk{fs: vfs.NewMemory()}, 256<<10
		host, err := raft.NewHost(raft.HostConfig{Config: config, Open: open}, h.Network.Transport(id))
		require.NoError(t, err)
		require.NoError(t, host.Start(t.Context()))
		t.Cleanup(func() { require.NoError(t, host.Stop(context.Background())) })
		h.ByID[id] = host
	}
	return h
}

// Found creates groups with consecutive numbers on all hosts. It does not wait for their leaders.
func (h *Hosts) Found(first raft.GroupID, count int) {
	for i := range raft.GroupID(count) {
		for _, host := range h.ByID {
			_, err := host.Create(h.t.Context(), first+i, peers)
			require.NoError(h.t, err)
		}
	}
}

// disk lets a host use a file system in memory.
type disk struct {
	raft.Storage
	fs vfs.FS
}

func (d disk) FileSystem() vfs.FS { return d.fs }

type stateless struct{}

func (stateless) Apply([]byte) ([]byte, error) { return nil, nil }
func (stateless) Snapshot() ([]byte, error)    { return nil, nil }
func (stateless) Restore([]byte) error         { return nil }

func (stateless) CheckBackup(context.Context, io.Reader) (raft.Index, error) { return 0, nil }
