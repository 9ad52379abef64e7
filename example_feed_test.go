package raft_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/raft/raft"
)

// position names the last entry that a mirror has. It is zero at first.
type position struct {
	Index raft.Index
	Term  raft.Term
}

// mirror is another system. It stores each change together with its position. Apply fails unless its
// position equals the argument after.
type mirror interface {
	Position() position
	Apply(after position, command raft.Command) error
	Replace(state []byte, at position) error
}

// follow copies the commands of a member into the mirror, from where that has stopped, until ctx ends.
func follow(ctx context.Context, node *raft.Node, to mirror) error {
	at := to.Position()
	if at.Index > 0 {
		isKept, err := node.Resolve(ctx, at.Index, at.Term)
		if err != nil {
			return err
		}
		if !isKept {
			return fmt.Errorf("%w: the cluster has lost entry %d in a recovery or a restore", raft.ErrCompacted, at.Index)
		}
	}
	for command, err := range node.Commands(ctx, at.Index+1) {
		if err == nil {
			err = to.Apply(at, command)
		}
		if err != nil {
			return err
		}
		at = position{command.Index, command.Term}
	}
	return nil // not reached, because Commands ends with an error
}

// startOver gives the mirror the whole state of a member.
func startOver(ctx context.Context, node *raft.Node, to mirror) error {
	if err := node.RetainLog(ctx, node.Status().AppliedIndex+1); err != nil { // what follows the state must not go meanwhile
		return err
	}
	if _, err := node.Read(ctx, raft.ReadOptions{Retry: true}); err != nil { // a diverged member refuses
		return err
	}
	var backup, state bytes.Buffer
	if _, err := node.Backup(ctx, &backup); err != nil {
		return err
	}
	info, err := raft.ReadBackup(&backup, &state)
	if err != nil {
		return err
	}
	return to.Replace(state.Bytes(), position{info.Index, info.Term})
}

// feed runs on every member. The one that leads feeds the mirror, and the next leader goes on where it has stopped.
func feed(ctx context.Context, node *raft.Node, to mirror) error {
	return node.WhileLeading(ctx, func(ctx context.Context) {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			err := follow(ctx, node, to)
			if errors.Is(err, raft.ErrCompacted) {
				err = startOver(ctx, node, to)
			}
			if err != nil && ctx.Err() == nil {
				log.Println("the mirror lags:", err)
			}
		}
	})
}

// retain runs on every member too, so that each has the commands that the mirror lacks.
func retain(ctx context.Context, node *raft.Node, to mirror) {
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		if err := node.RetainLog(ctx, to.Position().Index+1); err != nil && ctx.Err() == nil {
			log.Println("this member cannot feed the mirror:", err)
		}
	}
}

// A reader feeds another system, and resumes on another member when its own stops.
func ExampleNode_Commands() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	network, peers := raft.NewMemoryNetwork(), map[raft.NodeID]string{"a": "a", "b": "b", "c": "c"}
	nodes := map[raft.NodeID]*raft.Node{}
	for id := range peers {
		config := raft.NewConfig(id, string(id), peers)
		config.Storage, config.TrailingEntries, config.ElectionTimeout = raft.NewMemoryStorage(), 1, 150*time.Millisecond
		nodes[id] = mustRun(ctx, config, new(counter), network)
	}
	add := func(id raft.NodeID, number string) {
		if _, err := nodes[id].Execute(ctx, []byte(number)); err != nil {
			log.Fatal(err)
		}
	}
	for id := range nodes {
		add(id, "10")
	}
	for _, node := range nodes { // the mirror comes too late for these commands
		node.Read(ctx, raft.ReadOptions{Retry: true})
		node.TakeSnapshot(ctx)
	}

	sums := &sumMirror{changed: make(chan int, 10)}
	for _, node := range nodes {
		go feed(ctx, node, sums)
	}
	sums.await(30)
	for _, node := range nodes {
		go retain(ctx, node, sums)
	}
	leader := awaitLeader(nodes["a"], "")
	add(leader, "1")
	sums.await(31)
	nodes[leader].Stop(ctx)
	add(other(peers, leader), "2")
	sums.await(33)
	// Output:
	// the mirror has 30
	// the mirror has 31
	// the mirror has 33
}

// Two data members and a witness go on when the leader is lost.
func ExampleConfig_witness() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	network, peers := raft.NewMemoryNetwork(), map[raft.NodeID]string{"a": "a", "b": "b", "w": "w"}
	nodes := map[raft.NodeID]*raft.Node{}
	for id := range peers {
		config := raft.NewConfig(id, string(id), peers)
		config.Storage, config.ElectionTimeout = raft.NewMemoryStorage(), 100*time.Millisecond
		config.Witness = id == "w"
		var machine raft.StateMachine // nil on the witness
		if !config.Witness {
			machine = new(counter)
		}
		nodes[id] = mustRun(ctx, config, machine, network)
	}
	for nodes["w"].Status().Readiness(raft.ReadyOptions{}).Err() != nil {
		time.Sleep(10 * time.Millisecond)
	}
	_, err := nodes["w"].ReadIndex(ctx)
	fmt.Println(err)

	lost := awaitLeader(nodes["w"], "")
	nodes[lost].Stop(ctx)
	_, err = nodes[awaitLeader(nodes["w"], lost)].Read(ctx, raft.ReadOptions{Retry: true})
	fmt.Println("a read on the other data member:", err)
	// Output:
	// raft: a witness has no state: ask another member than w
	// a read on the other data member: <nil>
}

// mustRun starts a node that runs until ctx ends.
func mustRun(ctx context.Context, config raft.Config, machine raft.StateMachine, network *raft.MemoryNetwork) *raft.Node {
	node, err := raft.NewNode(config, machine, network.Transport(config.ID))
	if err != nil {
		log.Fatal(err)
	}
	go node.Run(ctx)
	return node
}

// sumMirror is a mirror of a counter.
type sumMirror struct {
	changed chan int

	mu sync.Mutex
	at position
	counter
}

func (m *sumMirror) Position() position {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.at
}

func (m *sumMirror) Apply(after position, command raft.Command) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.at != after {
		return errors.New("another member has fed it")
	}
	_, _ = m.counter.Apply(command.Data) // it refuses what the members have refused
	m.at = position{command.Index, command.Term}
	m.changed <- m.sum
	return nil
}

func (m *sumMirror) Replace(state []byte, at position) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.Restore(state); err != nil {
		return err
	}
	m.at = at
	m.changed <- m.sum
	return nil
}

func (m *sumMirror) await(sum int) {
	for <-m.changed != sum {
	}
	fmt.Println("the mirror has", sum)
}
