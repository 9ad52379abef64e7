package raft_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
)

// The groups on each host. The bystander has no other member, so it shares the log and sends nothing.
const (
	testedGroup    raft.GroupID = 7
	bystanderGroup raft.GroupID = 3
)

// hostDir is the directory of a host on a file system in memory.
const hostDir = "host"

// replicaDirIn returns where a node with a data directory keeps all its files other than the log.
func replicaDirIn(t testing.TB, dataDir string) string {
	if isHosted(t) {
		return fmt.Sprintf("%s/groups/%d.1", dataDir, testedGroup)
	}
	return dataDir
}

// hostedProcess is a host that lives as long as its replica of testedGroup, as a process with a plain node does.
type hostedProcess struct {
	*process
	t        testing.TB
	config   raft.Config
	host     *raft.Host
	opened   chan struct{} // receives whenever the replica is opened
	isKilled atomic.Bool

	// A plain node with Join and Peers asks for admission at each start, and a replica only when Create starts it. So
	// while this is set, the replica does not start with its host.
	asksAgain atomic.Bool
}

// startHosted starts a host, and returns once that has made the node or has failed.
func startHosted(t testing.TB, config raft.Config, machine raft.StateMachine, transport raft.Transport) *process {
	noteHost(t)
	p := &hostedProcess{process: &process{ended: make(chan struct{})}, t: t, config: config, opened: make(chan struct{}, 1)}
	p.asksAgain.Store(config.Join && len(config.Peers) > 0)
	d, isFaulty := config.Storage.(*disk)
	if isFaulty {
		d.files.Inject(nil) // the faults begin with the node, because the test waits for that
	}
	open := func(group raft.GroupID, isNew bool, config *raft.Config) (raft.StateMachine, error) {
		if group == bystanderGroup {
			config.Logger = zap.NewNop()
			return new(counting), nil
		}
		if !isNew && p.asksAgain.Swap(false) {
			return nil, errors.New("it is to be started by Create")
		}
		if isFaulty {
			d.files.Inject(d.beforeOperation)
		}
		select {
		case p.opened <- struct{}{}:
		default:
		}
		return machine, nil
	}
	var err error
	memory := max(256<<20, 8*config.MaxPendingBytes) // a replica's proposals may take an eighth
	p.host, err = raft.NewHost(raft.HostConfig{Config: config, Open: open, MemoryBytes: memory}, transport)
	require.NoError(t, err)

	created := make(chan error, 1)
	go func() { created <- p.create() }()
	node := p.awaitNode(created)
	p.node, p.kill = node, func() { p.stopAtOnce(node) }
	hostedNodes.Store(p.ended, hostedNode{t, node})
	go func() {
		defer hostedNodes.Delete(p.ended)
		defer close(p.ended)
		p.err = p.awaitEnd(node, created)
	}()
	return p.process
}

// hostedNodes has a hostedNode for the channel ended of each host that runs.
var hostedNodes sync.Map

type hostedNode struct {
	t    testing.TB
	node *raft.Node
}

// awaitEmptyHosts waits for the hosts of a test whose nodes have stopped. A plain node frees its directory and its address
// before Done, and tests rely on that.
func awaitEmptyHosts(t testing.TB) {
	for ended, value := range hostedNodes.Range {
		if n := value.(hostedNode); n.t == t && n.node != nil {
			select {
			case <-n.node.Done():
				<-ended.(chan struct{})
			default:
			}
		}
	}
}

// create starts the host, and creates the replicas that its directory lacks.
func (p *hostedProcess) create() error {
	ctx := context.Background()
	if err := p.host.Start(ctx); err != nil {
		return err
	}
	if _, ok := p.host.Node(bystanderGroup); !ok {
		if _, err := p.host.Create(ctx, bystanderGroup, map[raft.NodeID]string{p.config.ID: p.config.Address}); err != nil {
			return err
		}
	}
	p.asksAgain.Store(false)
	if _, ok := p.host.Node(testedGroup); ok {
		return nil
	}
	_, err := p.host.Create(ctx, testedGroup, p.config.Peers)
	return err
}

// awaitNode returns the node as soon as the host has it, or nil. It does not wait for the node's start, which the test may
// be holding up.
func (p *hostedProcess) awaitNode(created chan error) *raft.Node {
	select {
	case <-p.opened:
	case err := <-created:
		created <- err
	}
	for ; ; runtime.Gosched() {
		isLast := len(created) > 0
		if node, ok := p.host.Node(testedGroup); ok || isLast {
			return node
		}
	}
}

// stopAtOnce stops the host without a handover.
func (p *hostedProcess) stopAtOnce(node *raft.Node) {
	p.isKilled.Store(true)
	ended, cancel := context.WithCancel(context.Background())
	if cancel(); node != nil {
		_ = node.Stop(ended) // the errors say that they are still stopping
	}
	_ = p.host.Stop(ended)
}

// awaitEnd stops the host once the node has stopped, and returns the reason. The bystander must have outlived the node.
func (p *hostedProcess) awaitEnd(node *raft.Node, created <-chan error) (err error) {
	if node != nil {
		<-node.Done()
		err = node.Err()
	}
	_ = p.host.Stop(context.Background())
	if refusal := <-created; node == nil {
		return refusal
	}
	if bystander, ok := p.host.Node(bystanderGroup); ok && p.host.Err() == nil && bystander.Err() != nil && !errors.Is(bystander.Err(), errDisk) {
		p.t.Errorf("the bystander on %s has failed: %v", p.config.ID, bystander.Err())
	}
	if err = cmp.Or(err, p.host.Err()); p.isKilled.Load() && errors.Is(err, errDisk) && p.host.Err() != nil {
		return nil // the kill has lost a stalled write
	}
	return err
}
