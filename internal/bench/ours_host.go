package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/raft/raft"
)

// ourHost is a Host of this library, with its defaults.
type ourHost struct {
	*raft.Host
	options  options
	peers    map[raft.NodeID]string
	machines []machine // by group, which counts from 1; the last is for stepBegin
}

func openOurHost(o options) (host, error) {
	config, transport, err := ourSettings(o)
	if err != nil {
		return nil, err
	}
	h := &ourHost{options: o, machines: make([]machine, 2+o.Groups)}
	return h, h.start(config, transport, func(group raft.GroupID, _ bool, _ *raft.Config) (raft.StateMachine, error) {
		return ourMachine{&h.machines[group]}, nil
	})
}

func (h *ourHost) start(config raft.Config, transport raft.Transport, open func(raft.GroupID, bool, *raft.Config) (raft.StateMachine, error)) (err error) {
	h.peers, config.Peers = config.Peers, nil // each group names its own
	if h.Host, err = raft.NewHost(raft.HostConfig{Config: config, Open: open}, transport); err != nil {
		return err
	}
	return h.Start(context.Background())
}

func (h *ourHost) Create(ctx context.Context, group int) (replica, error) {
	n, err := h.Host.Create(ctx, raft.GroupID(group), h.peers)
	if err != nil {
		return nil, err
	}
	return &ourNode{Node: n, machine: &h.machines[group], session: newOurSession(h.options)}, nil
}

func (h *ourHost) AwaitSleep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for group, n := range h.Nodes() {
		for !n.Status().Asleep {
			if err := pause(ctx, groupHeartbeat); err != nil {
				return fmt.Errorf("group %d does not sleep: %w", group, err)
			}
		}
	}
	return pause(ctx, groupElectionTimeout) // timers that were set before still fire
}

// Rouse does nothing, because the host wakes the followers of a lost leader.
func (h *ourHost) Rouse(int) error { return nil }

func (h *ourHost) Close() error { return cmp.Or(h.Stop(context.Background()), h.Err()) }

// plainHost stands in for a host of one group. Its replica is a Node with its own log and transport.
type plainHost struct{ *ourNode }

func openPlain(o options) (host, error) {
	n, err := openOurs(o)
	if err != nil {
		return nil, err
	}
	return plainHost{n.(*ourNode)}, nil
}

func (h plainHost) Create(context.Context, int) (replica, error) { return h.ourNode, nil }
