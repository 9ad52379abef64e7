package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// buttons are what the example adds to the page.
type buttons struct {
	*cluster
	endTour func()
	turn    chan struct{} // holds a token while neither the tour nor a button is changing the nodes
}

func newButtons(c *cluster, endTour func()) *buttons {
	return &buttons{cluster: c, endTour: endTour, turn: make(chan struct{}, 1)}
}

func (b *buttons) enable()  { b.turn <- struct{}{} }
func (b *buttons) disable() { <-b.turn }

func (b *buttons) actions() []admin.Action {
	wipe := b.forNode("wipe", func(raft.NodeID) error { return nil }, b.wipeNode)
	wipe.Confirm = "Delete this node's data and restart it? It can rejoin only while the others are a majority."
	return []admin.Action{
		b.forNode("stop", b.mayStop, b.ensureStopped),
		b.forNode("start", b.mayStart, b.startNode),
		b.forFault("freeze", healthy, frozen),
		b.forFault("thaw", frozen, healthy),
		b.forFault("cut off", healthy, cutOff),
		b.forFault("reconnect", cutOff, healthy),
		wipe,
		{Name: "propose", Enabled: b.hasLeader, Do: func(ctx context.Context, _ raft.NodeID) error {
			_, err := b.propose(ctx, "deposit 1 coin")
			return err
		}},
	}
}

// forNode returns a button that is enabled while check passes. A press ends the tour, waits for its turn and
// records an event.
func (b *buttons) forNode(name string, check, do func(raft.NodeID) error) admin.Action {
	enabled := func(id raft.NodeID) bool { return check(id) == nil }
	return admin.Action{Name: name, ForMember: true, Enabled: enabled, Do: func(ctx context.Context, id raft.NodeID) error {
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
		if err := check(id); err != nil {
			return err
		}
		event := raft.Event{Time: time.Now(), Node: id, Level: "warn", Action: name, Because: "a button was pressed"}
		if err := do(id); err != nil {
			return err
		}
		b.events.add(event)
		return nil
	}}
}

func (b *buttons) hasLeader(raft.NodeID) bool {
	m := b.bestNode()
	return m != nil && m.node.Leader().IsSelf
}

// isUp reports whether a node runs. A removed node stops by itself.
func (b *buttons) isUp(id raft.NodeID) bool {
	m := b.running(id)
	return m != nil && m.node.Err() == nil
}

func (b *buttons) mayStop(id raft.NodeID) error {
	if !b.isUp(id) {
		return fmt.Errorf("%s is already stopped", id)
	}
	return nil
}

func (b *buttons) mayStart(id raft.NodeID) error {
	if b.isUp(id) {
		return fmt.Errorf("%s already runs", id)
	}
	return nil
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
	if err := b.ensureStopped(id); err != nil {
		return err
	}
	b.mu.Lock()
	newest := b.newestConfiguration()
	b.mu.Unlock()
	if err := b.start(id); err != nil {
		return err
	}
	if !slices.ContainsFunc(newest.Members, func(m raft.Member) bool { return m.ID == id }) {
		go b.restartAfterOldRemoval(id, b.running(id), newest.ConfigurationIndex)
	}
	return nil
}

// restartAfterOldRemoval is for a node that was removed while it was stopped, at the entry known or before. It learns that
// only now, and stops. At its next start it asks to join.
func (b *buttons) restartAfterOldRemoval(id raft.NodeID, m *member, known raft.Index) {
	<-m.node.Done()
	if !errors.Is(m.node.Err(), raft.ErrRemoved) || m.node.Status().ConfigurationIndex > known {
		return
	}
	b.disable()
	defer b.enable()
	if b.running(id) != m { // a button was quicker
		return
	}
	if err := b.startNode(id); err != nil {
		b.events.add(raft.Event{Time: time.Now(), Node: id, Level: "error", Action: "stay stopped", Because: err.Error()})
	}
}

// wipeNode restarts a node with an empty disk. It rejoins by itself.
func (b *buttons) wipeNode(id raft.NodeID) error {
	if err := b.ensureStopped(id); err != nil {
		return err
	}
	if err := os.RemoveAll(b.dataDir(id)); err != nil {
		return err
	}
	return b.start(id)
}

// forFault returns a button that changes the fault of a node.
func (b *buttons) forFault(name string, from, to fault) admin.Action {
	check := func(id raft.NodeID) error {
		switch present := b.faults.of(b.peers[id]); {
		case !b.isUp(id):
			return fmt.Errorf("%s is stopped", id)
		case present == from:
			return nil
		case present == healthy:
			return fmt.Errorf("%s is not %s", id, from)
		default:
			return fmt.Errorf("%s is %s", id, present)
		}
	}
	return b.forNode(name, check, func(id raft.NodeID) error {
		b.faults.set(b.peers[id], to)
		return nil
	})
}
