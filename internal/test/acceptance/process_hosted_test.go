package raft_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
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
func replicaDirIn(dataDir string) string {
	if isHosted() {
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
	opened   chan struct{}   // receives whenever the replica is opened
	nodeDone <-chan struct{} // nil without a node
	isKilled atomic.Bool
	isUp     atomic.Bool // Start has returned
}

// startHosted starts a host, and returns once that has made the node or has failed.
func startHosted(t testing.TB, config raft.Config, machine raft.StateMachine, transport raft.Transport) *process {
	if config.Storage == nil {
		adoptInPlace(t, config.DataDir)
	}
	p := &hostedProcess{process: &process{ended: make(chan struct{})}, t: t, config: config, opened: make(chan struct{}, 1)}
	d, isFaulty := config.Storage.(*disk)
	if isFaulty {
		d.files.Inject(nil) // the faults begin with the node, because the test waits for that
	}
	awaitsCreate := needsCreate(t, config)
	open := func(group raft.GroupID, _ bool, config *raft.Config) (raft.StateMachine, error) {
		if group == bystanderGroup {
			config.Logger = zap.NewNop()
			return new(counting), nil
		}
		if awaitsCreate && !p.isUp.Load() {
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
	if node != nil {
		p.nodeDone = node.Done()
	}
	startedBy.Store(t, append(processesOf(t), p))
	go func() {
		defer close(p.ended)
		p.err = p.awaitEnd(node, created)
	}()
	return p.process
}

// adoptInPlace turns the directory of a plain node into that of a host, if it is one. RestoreBackup and earlier releases make such
// directories.
func adoptInPlace(t testing.TB, dir string) {
	if _, err := raft.InspectSurvivor(dir); err == nil {
		require.NoError(t, os.Rename(dir, dir+".plain"))
		require.NoError(t, raft.AdoptDataDir(dir, dir+".plain", testedGroup))
	}
}

// startedBy holds the processes that each test has started, oldest first.
var startedBy sync.Map

func processesOf(t testing.TB) []*hostedProcess {
	value, isKnown := startedBy.LoadOrStore(t, []*hostedProcess(nil))
	if !isKnown {
		t.Cleanup(func() { startedBy.Delete(t) })
	}
	return value.([]*hostedProcess)
}

// awaitEmptyHosts waits for the hosts of a test whose nodes have stopped. A plain node frees its directory and its address
// before Done, and tests rely on that.
func awaitEmptyHosts(t testing.TB) {
	for _, p := range processesOf(t) {
		select {
		case <-p.nodeDone:
			<-p.ended
		default:
		}
	}
}

// needsCreate reports whether a replica must not start with its host. A plain node with Join asks its Peers at each
// start and outlasts its removal, and one that has only waited takes new Peers. A replica does so only if Create starts it.
func needsCreate(t testing.TB, config raft.Config) bool {
	var hasWaited, wasRemoved bool
	for _, p := range processesOf(t) {
		if p.config.ID == config.ID {
			hasWaited = len(p.config.Peers) == 0
			select {
			case <-p.ended:
				wasRemoved = errors.Is(p.err, raft.ErrRemoved)
			default:
			}
		}
	}
	return len(config.Peers) > 0 && (config.Join || hasWaited) || config.Join && wasRemoved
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
	p.isUp.Store(true)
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
