package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// loadNodes measures commands or reads on nodes in this process.
func (t task) loadNodes(ctx context.Context, s samples) error {
	c, err := t.openCluster(ctx)
	if err != nil {
		return err
	}
	l := proposals(c, t.Row)
	l.duration = t.Row.duration()
	switch t.Row.Kind {
	case calls:
		l.do = t.Row.callIn(c)
	case read:
		if l.do, err = t.Row.readIn(c); err != nil {
			return err
		}
	}
	finish, err := t.Row.With.begin(ctx, c)
	if err != nil {
		return err
	}
	if err := l.run(s); err != nil {
		return err
	}
	s.add(peakMemory, processMemory("VmHWM"))
	if err := finish(); err != nil {
		return err
	}
	if err := awaitEqual(ctx, c.states); err != nil {
		return err
	}
	return c.close()
}

// readIn writes some commands, and then returns the operation of the row's readers.
func (r row) readIn(c *cluster) (operation, error) {
	few := proposals(c, row{Bytes: 128, Callers: 64})
	few.count = 2000
	if err := few.run(samples{}); err != nil {
		return nil, err
	}
	n := *c.leader.Load()
	if r.On == onFollower {
		n = c.follower()
	}
	return func(ctx context.Context, _ int, _ []byte) error { return n.ReadIndex(ctx) }, nil
}

// awaitEqual waits until the replicas agree, because a fast but wrong result does not count.
func awaitEqual(ctx context.Context, statesNow func(context.Context) ([]state, error)) error {
	deadline, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		states, err := statesNow(ctx)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(states, func(s state) bool { return s != states[0] }) {
			return nil
		}
		if pause(deadline, time.Millisecond) != nil {
			return fmt.Errorf("the replicas differ: %v", states)
		}
	}
}
