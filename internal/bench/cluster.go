package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// cluster is the nodes of one peer in this process. They talk TCP over loopback.
type cluster struct {
	nodes  []node // nil: closed
	leader atomic.Pointer[node]
}

// openCluster opens all nodes concurrently, because some wait for others. It returns once a leader has
// committed a command.
func (t task) openCluster(ctx context.Context) (*cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	c := &cluster{nodes: make([]node, t.Row.members())}
	err := inParallel(len(c.nodes), func(i int) (err error) {
		c.nodes[i], err = t.openNode(i)
		return err
	})
	if err != nil {
		return nil, err
	}
	return c, c.firstWrite(ctx)
}

// inParallel calls do for each number below n, at most 64 at a time.
func inParallel(n int, do func(i int) error) error {
	errs, running := make([]error, n), make(chan struct{}, 64)
	var group sync.WaitGroup
	for i := range n {
		running <- struct{}{}
		group.Go(func() {
			errs[i] = do(i)
			<-running
		})
	}
	group.Wait()
	return errors.Join(errs...)
}

// awaitLeader polls until a node leads or ctx ends.
func (c *cluster) awaitLeader(ctx context.Context) error {
	for {
		for i, n := range c.nodes {
			if n != nil && n.Leads() {
				c.leader.Store(&c.nodes[i])
				return nil
			}
		}
		if err := pause(ctx, 500*time.Microsecond); err != nil {
			return fmt.Errorf("nobody leads: %w", err)
		}
	}
}

// firstWrite returns once any leader has committed and applied a command.
func (c *cluster) firstWrite(ctx context.Context) error {
	for {
		if err := c.awaitLeader(ctx); err != nil {
			return err
		}
		err := firstWrite(ctx, *c.leader.Load())
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
}

// firstWrite proposes one command, without a retry.
func firstWrite(ctx context.Context, n node) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	err := n.Propose(ctx, []byte("the first write "))
	if err != nil {
		_ = pause(ctx, 500*time.Microsecond)
	}
	return err
}

// catchUp returns once the node has applied all that was committed before the call.
func catchUp(ctx context.Context, n node) error {
	for {
		err := n.ReadIndex(ctx)
		if err == nil {
			return nil
		}
		if pause(ctx, time.Millisecond) != nil {
			return fmt.Errorf("the node has not caught up: %w", err)
		}
	}
}

// follower returns a node that does not lead. All must be open.
func (c *cluster) follower() node {
	if c.leader.Load() == &c.nodes[0] {
		return c.nodes[1]
	}
	return c.nodes[0]
}

func (c *cluster) closeNode(i int) error {
	n := c.nodes[i]
	c.nodes[i] = nil
	return n.Close()
}

// states returns the state of each open node.
func (c *cluster) states(context.Context) ([]state, error) {
	var states []state
	for _, n := range c.nodes {
		if n != nil {
			states = append(states, n.State())
		}
	}
	return states, nil
}

func (c *cluster) close() error {
	var errs []error
	for i, n := range c.nodes {
		if n != nil {
			errs = append(errs, c.closeNode(i))
		}
	}
	return errors.Join(errs...)
}

// pause waits, or returns the error of a ctx that ends meanwhile.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
