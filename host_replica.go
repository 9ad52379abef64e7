package raft

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/guard"
	"github.com/raft/raft/internal/host"
	"github.com/raft/raft/internal/replica"
)

// openReplica has the application open a replica, and returns the inside of its Node.
func (h *Host) openReplica(t *host.Tenant, peers map[NodeID]string, ask host.AskFunc, newEngine engine.NodeMaker) (*engine.Node, error) {
	var sm StateMachine
	var config Config
	var admit latestAdmit
	given := h.config.groupConfig(peers)
	machine, err := t.OpenMachine(func(isNew bool) (_ replica.MachineFuncs, err error) {
		if sm, config, err = h.openMachine(t.Group, isNew, given); err != nil {
			return replica.MachineFuncs{}, err
		}
		admit.follow(&config)
		return funcsOf(sm, config.ApplyErrors), nil
	}, ask)
	if err != nil {
		return nil, err
	}
	n := newNode(&h.given, config, sm, h.transport, newEngine)
	n.tuning.fields = tunableOnHost
	return n.engine, n.replica.ReplaceMachine(machine)
}

// nodeOf returns the Node around what openReplica has returned.
func nodeOf(n *engine.Node) *Node { return n.Handler.(*Node) }

// openMachine calls HostConfig.Open, and checks the state machine and the settings that it leaves.
func (h *Host) openMachine(group GroupID, isNew bool, given Config) (StateMachine, Config, error) {
	config := given.clone()
	sm, err := guard.Get("HostConfig.Open", func() (StateMachine, error) { return h.config.Open(group, isNew, &config) })
	if err != nil {
		return nil, config, fmt.Errorf("raft: host %s cannot open group %d: %w", given.ID, group, err)
	}
	config = config.withDefaults()
	if err := checkOpened(given, config); err != nil {
		return nil, config, err
	}
	if sm == nil && !config.Witness {
		return nil, config, fmt.Errorf("%w of host %q: Open has returned no state machine for group %d", ErrConfig, given.ID, group)
	}
	if err := checkMachine(&config, sm); err != nil {
		return nil, config, err
	}
	return sm, config, nil
}

// latestAdmit is the Config.Admit of the last call of HostConfig.Open that has left one. That of an earlier call may read
// a state machine which is out of use.
type latestAdmit struct {
	admit atomic.Pointer[func(context.Context, JoinRequest) error]
}

// follow takes the Admit of a config, and leaves one there that follows later calls too.
func (l *latestAdmit) follow(config *Config) {
	if admit := config.Admit; admit != nil {
		l.admit.Store(&admit)
		config.Admit = func(ctx context.Context, request JoinRequest) error { return (*l.admit.Load())(ctx, request) }
	}
}

// groupConfig returns the Config that Open gets for a replica.
func (c *HostConfig) groupConfig(peers map[NodeID]string) Config {
	config := c.Config
	config.Peers, config.Storage, config.RequireExisting = peers, nil, false
	return config.withDefaults()
}

// checkOpened returns an error if Open has changed a setting of the host.
func checkOpened(before, after Config) error {
	var changed []string
	keep := func(name string, isSame bool) {
		if !isSame {
			changed = append(changed, name)
		}
	}
	keep("ID", before.ID == after.ID)
	keep("Address", before.Address == after.Address)
	keep("Cluster", before.Cluster == after.Cluster)
	keep("DataDir", before.DataDir == after.DataDir)
	keep("Storage", after.Storage == nil)
	keep("RequireExisting", before.RequireExisting == after.RequireExisting)
	keep("SegmentBytes", before.SegmentBytes == after.SegmentBytes)
	keep("Peers", maps.Equal(before.Peers, after.Peers))
	keep("Join", before.Join == after.Join)
	keep("HeartbeatInterval", before.HeartbeatInterval == after.HeartbeatInterval)
	keep("ElectionTimeout", before.ElectionTimeout == after.ElectionTimeout)
	keep("DiskStallLimit", before.DiskStallLimit == after.DiskStallLimit)
	keep("ScrubInterval", before.ScrubInterval == after.ScrubInterval)
	keep("ScrubRate", before.ScrubRate == after.ScrubRate)
	keep("SnapshotRate", before.SnapshotRate == after.SnapshotRate)
	if len(changed) > 0 {
		return fmt.Errorf("%w of host %q: Open has changed %s, which a group cannot choose", ErrConfig, before.ID, strings.Join(changed, ", "))
	}
	return after.validate()
}
