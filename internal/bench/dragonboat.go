package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/statemachine"
)

// dragonboatHost is a NodeHost of dragonboat, which calls its groups shards.
type dragonboatHost struct {
	*dragonboat.NodeHost
	options options
}

// dragonboatNode is a replica on a host.
type dragonboatNode struct {
	host           *dragonboat.NodeHost
	shard, replica uint64
	session        *client.Session
	machine        *machine
}

// dragonboatLimit is the timeout of a command. A command that an election loses ends only then, so it is
// shorter than the time for which a load waits for its callers.
const dragonboatLimit = 10 * time.Second

// dragonboatReplica returns a node's replica id, which starts at 1.
func dragonboatReplica(node int) uint64 { return uint64(node + 1) }

// dragonboatMachine adapts machine to dragonboat's interface.
type dragonboatMachine struct{ *machine }

func (m dragonboatMachine) Update(entries []statemachine.Entry) ([]statemachine.Entry, error) {
	for i := range entries {
		m.apply(entries[i].Cmd)
		entries[i].Result = statemachine.Result{Value: 1}
	}
	return entries, nil
}

func (m dragonboatMachine) Lookup(any) (any, error)       { return m.state(), nil }
func (m dragonboatMachine) PrepareSnapshot() (any, error) { return m.state(), nil }
func (m dragonboatMachine) Close() error                  { return nil }

func (m dragonboatMachine) SaveSnapshot(s any, w io.Writer, _ statemachine.ISnapshotFileCollection, _ <-chan struct{}) error {
	return s.(state).write(w)
}

func (m dragonboatMachine) RecoverFromSnapshot(r io.Reader, _ []statemachine.SnapshotFile, _ <-chan struct{}) error {
	s, err := readState(r)
	if err == nil {
		m.set(s)
	}
	return err
}

// dragonboatConfig translates options.
func dragonboatConfig(o options) config.NodeHostConfig {
	tick := groupHeartbeat
	if o.ShortTimeouts {
		tick = 15 * time.Millisecond
	}
	return config.NodeHostConfig{NodeHostDir: o.Dir, RTTMillisecond: uint64(tick.Milliseconds()), RaftAddress: o.Addresses[o.Node],
		Expert: dragonboatTuningFor(o).expert()}
}

func openDragonboatHost(o options) (host, error) {
	for _, name := range []string{"raft", "rsm", "transport", "dragonboat", "logdb", "grpc", "tan", "config", "raftpb",
		"registry", "settings", "order", "utils", "fileutil", "server", "pebblekv", "tests", "id", "gossip"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
	h, err := dragonboat.NewNodeHost(dragonboatConfig(o))
	if err != nil {
		return nil, err
	}
	return dragonboatHost{h, o}, nil
}

// openDragonboat opens a host with one replica.
func openDragonboat(o options) (node, error) {
	h, err := openDragonboatHost(o)
	if err != nil {
		return nil, err
	}
	r, err := h.Create(context.Background(), 1)
	if err != nil {
		return nil, err
	}
	return r.(*dragonboatNode), nil
}

func (h dragonboatHost) Create(_ context.Context, group int) (replica, error) {
	m := new(machine)
	create := func(uint64, uint64) statemachine.IConcurrentStateMachine { return dragonboatMachine{m} }
	if err := h.StartConcurrentReplica(dragonboatMembers(h.options.Addresses), false, create, h.replicaConfig(group)); err != nil {
		return nil, err
	}
	return h.node(group, m), nil
}

func dragonboatMembers(addresses []string) map[uint64]dragonboat.Target {
	members := map[uint64]dragonboat.Target{}
	for i, address := range addresses {
		members[dragonboatReplica(i)] = address
	}
	return members
}

func (h dragonboatHost) replicaConfig(group int) config.Config {
	return config.Config{
		ReplicaID: dragonboatReplica(h.options.Node), ShardID: uint64(group), Quiesce: h.options.Sleeps,
		ElectionRTT: uint64(groupElectionTimeout / groupHeartbeat), HeartbeatRTT: 1, CheckQuorum: true, PreVote: true}
}

// node returns a replica that was started.
func (h dragonboatHost) node(group int, m *machine) *dragonboatNode {
	shard := uint64(group)
	return &dragonboatNode{h.NodeHost, shard, dragonboatReplica(h.options.Node), h.GetNoOPSession(shard), m}
}

// AwaitSleep waits for the 20 election timeouts after which an idle shard is quiesced, and for two more. No call shows
// that state.
func (h dragonboatHost) AwaitSleep(ctx context.Context) error {
	return pause(ctx, 22*groupElectionTimeout)
}

// Rouse begins a read. A quiesced follower never misses its leader, and a proposal does not wake it.
func (h dragonboatHost) Rouse(group int) error {
	_, err := h.ReadIndex(uint64(group), groupElectionTimeout)
	return err
}

func (h dragonboatHost) Close() error {
	h.NodeHost.Close()
	return nil
}

func (n *dragonboatNode) Leads() bool {
	leader, _, known, err := n.host.GetLeaderID(n.shard)
	return err == nil && known && leader == n.replica
}

func (n *dragonboatNode) Transfer(_ context.Context, to int) error {
	return n.host.RequestLeaderTransfer(n.shard, dragonboatReplica(to))
}

func (n *dragonboatNode) Propose(_ context.Context, command []byte) error {
	f, err := n.ProposeAsync(command)
	if err != nil {
		return err
	}
	return f.Wait()
}

// ProposeAsync retries while the proposal queue is full. That wait is part of the latency.
func (n *dragonboatNode) ProposeAsync(command []byte) (future, error) {
	for began := time.Now(); ; time.Sleep(100 * time.Microsecond) {
		request, err := n.host.Propose(n.session, command, dragonboatLimit)
		if err == nil {
			return dragonboatFuture{request}, nil
		}
		if !errors.Is(err, dragonboat.ErrSystemBusy) || time.Since(began) > dragonboatLimit {
			return nil, err
		}
	}
}

type dragonboatFuture struct{ *dragonboat.RequestState }

func (f dragonboatFuture) Wait() error {
	result := <-f.ResultC()
	f.Release()
	if !result.Completed() {
		return fmt.Errorf("not completed: timeout %v, rejected %v, dropped %v, terminated %v",
			result.Timeout(), result.Rejected(), result.Dropped(), result.Terminated())
	}
	return nil
}

func (n *dragonboatNode) ReadIndex(context.Context) error {
	request, err := n.host.ReadIndex(n.shard, 5*time.Second)
	if err != nil {
		return err
	}
	return dragonboatFuture{request}.Wait()
}

func (n *dragonboatNode) State() state { return n.machine.state() }

func (n *dragonboatNode) Close() error {
	n.host.Close()
	return nil
}
