package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft"
)

// retainInterval is how often a reader tells its member which entries it still needs.
const retainInterval = 100 * time.Millisecond

// followFeed starts a reader that applies all commands of a node to a machine of its own. finish fails unless the
// reader arrives at the node's state within a second, because one that falls behind costs less.
func followFeed(ctx context.Context, n *ourNode) (finish func() error, err error) {
	if err := n.RetainLog(ctx, 1); err != nil {
		return nil, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	var copied machine
	var last atomic.Uint64
	var running sync.WaitGroup
	running.Go(func() {
		for command, err := range n.Commands(ctx, 1) {
			if err != nil {
				fail(err)
				return
			}
			copied.apply(command.Data)
			last.Store(uint64(command.Index))
		}
	})
	running.Go(func() {
		for pause(ctx, retainInterval) == nil {
			if err := n.RetainLog(ctx, raft.Index(last.Load()+1)); err != nil {
				fail(err)
			}
		}
	})
	return func() error {
		defer running.Wait()
		defer fail(nil)
		limited, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		for copied.state() != n.State() {
			if pause(limited, time.Millisecond) != nil {
				return fmt.Errorf("the reader has %v, and its member %v: %w", copied.state(), n.State(), context.Cause(limited))
			}
		}
		return nil
	}, nil
}
