package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// buttons are what the example adds to the page.
type buttons struct {
	*cluster
	endTour func()
	turn    chan struct{} // holds a token while neither the tour nor a button changes the nodes
}

func newButtons(c *cluster, endTour func()) *buttons {
	return &buttons{cluster: c, endTour: endTour, turn: make(chan struct{}, 1)}
}

func (b *buttons) enable()  { b.turn <- struct{}{} }
func (b *buttons) disable() { <-b.turn }

func (b *buttons) actions() []admin.Action {
	return []admin.Action{
		b.forNode("stop", b.stopNode),
		b.forNode("start", b.startNode),
		b.forNode("freeze", b.changeFault(healthy, frozen)),
		b.forNode("thaw", b.changeFault(frozen, healthy)),
		b.forNode("cut off", b.changeFault(healthy, cutOff)),
		b.forNode("reconnect", b.changeFault(cutOff, healthy)),
		b.forNode("wipe", b.wipeNode),
		{Name: "propose", Do: func(ctx context.Context, _ raft.NodeID) error {
			_, err := b.propose(ctx, "deposit 1 coin")
			return err
		}},
	}
}

// forNode returns a button that ends the tour, waits for its turn and leaves an event.
func (b *buttons) forNode(name string, do func(raft.NodeID) error) admin.Action {
	return admin.Action{Name: name, ForMember: true, Do: func(ctx context.Context, id raft.NodeID) error {
		if b.peers[id] == "" {
			return fmt.Errorf("%q is none of %v", id, b.ids)
		}
		b.endTour()
		select {
		case <-b.turn:
			defer b.enable()
		case <-ctx.Done():
			return ctx.Err()
		}
		event := raft.Event{Time: time.Now(), Node: id, Level: "warn", Action: name, Because: "a button was pressed"}
		if err := do(id); err != nil {
			return err
		}
		b.events.add(event)
		return nil
	}}
}

func (b *buttons) stopNode(id raft.NodeID) error {
	if b.running(id) == nil {
		return fmt.Errorf("%s is already stopped", id)
	}
	return b.ensureStopped(id)
}

func (b *buttons) ensureStopped(id raft.NodeID) error {
	if b.running(id) != nil {
		if err := b.crash(id); !errors.Is(err, raft.ErrRemoved) {
			return err
		}
	}
	return nil
}

func (b *buttons) startNode(id raft.NodeID) error {
	if m := b.running(id); m != nil && m.node.Err() == nil {
		return fmt.Errorf("%s already runs", id)
	}
	if err := b.ensureStopped(id); err != nil {
		return err
	}
	return b.start(id)
}

// wipeNode restarts a node with an empty disk. Config.Join and Config.Admit do the rest.
func (b *buttons) wipeNode(id raft.NodeID) error {
	if err := b.ensureStopped(id); err != nil {
		return err
	}
	if err := os.RemoveAll(b.dataDir(id)); err != nil {
		return err
	}
	return b.start(id)
}

func (b *buttons) changeFault(from, to fault) func(raft.NodeID) error {
	return func(id raft.NodeID) error {
		switch present := b.faults.of(b.peers[id]); {
		case b.running(id) == nil:
			return fmt.Errorf("%s is stopped", id)
		case present == from:
			b.faults.set(b.peers[id], to)
			return nil
		case present == healthy:
			return fmt.Errorf("%s is not %s", id, from)
		default:
			return fmt.Errorf("%s is %s", id, present)
		}
	}
}
