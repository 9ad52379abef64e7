package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Run is raft.Node.Run.
func (n *Node) Run(ctx context.Context) error {
	if err := n.claimRun(); errors.Is(err, proto.ErrStopped) {
		return nil
	} else if err != nil {
		return err
	}
	var result error
	n.run(ctx, func(err error) { result = err }) // a node with a host was claimed by it
	return result
}

// claimRun reserves the one run of the node, or reports why it cannot run.
func (n *Node) claimRun() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.ran:
		return proto.ErrAlreadyRun
	case n.stopping:
		n.ran = true
		return proto.StoppedError(n.settings.ID, nil)
	}
	n.ran = true
	n.showStarting("the node is starting: it is reading its storage")
	return nil
}

// Start is raft.Node.Start.
func (n *Node) Start(ctx context.Context) error {
	if err := n.claimRun(); err != nil {
		return err
	}
	running, giveUp := context.WithCancel(context.Background())
	go n.run(running, func(error) { giveUp() })
	err := n.awaitStart(ctx)
	if err != nil {
		giveUp()
	}
	return err
}

// awaitStart waits until the node has started.
func (n *Node) awaitStart(ctx context.Context) error {
	select {
	case <-n.started:
	case <-n.done:
	case <-ctx.Done():
		return fmt.Errorf("raft: node %s has not started: %w", n.settings.ID, replica.ContextError(ctx))
	}
	err := n.Replica.AwaitState(ctx)
	if errors.Is(err, proto.ErrStopped) {
		<-n.done
		return cmp.Or(n.Err(), err)
	}
	return err
}

// Stop is raft.Node.Stop.
func (n *Node) Stop(ctx context.Context) error {
	ctx, release := n.OutlastJobs(ctx)
	defer release()
	n.beginStop(ctx)
	return awaitStop(ctx, n.done, "node", n.settings.ID)
}

// beginStop hands over leadership, and has the node stop.
func (n *Node) beginStop(ctx context.Context) {
	n.mu.Lock()
	first, ran := !n.stopping, n.ran
	n.stopping = true
	n.mu.Unlock()
	if first && ran {
		_ = n.Replica.HandOver(ctx)
	}
	if first {
		n.loop.mustStop.Store(true)
		n.loop.Wake()
	}
	if first && !ran {
		n.Replica.Stop(nil)
		go func() { n.finish(n.home.stopListening(ctx, nil)) }()
	}
}

// awaitStop waits until a node or a host is done, or ctx ends.
func awaitStop(ctx context.Context, done <-chan struct{}, kind string, id proto.NodeID) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	select {
	case <-done:
		return nil
	default:
		return fmt.Errorf("raft: %s %s is still stopping: %w", kind, id, context.Cause(ctx))
	}
}

// Done is raft.Node.Done.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err is raft.Node.Err.
func (n *Node) Err() error { return n.Replica.StopCause() }

// run serves until the node stops: with one disk, or after repairs with one after another.
// It then calls ended with the reason. On a host it returns once the node has started.
func (n *Node) run(ctx context.Context, ended func(error)) {
	r := n.Replica
	end := func(err error) {
		err = n.release(ctx, err)
		n.finish(err)
		ended(err)
	}
	err := n.start(ctx)
	switch {
	case err == nil:
		r.Serve()
	case errors.Is(err, ctx.Err()): // ctx ended while the node was reading its storage
		err = hostFailureIn(ctx)
		r.Stop(err)
	default:
		r.Fail(err)
	}
	if r.HasStopped() {
		end(err)
		return
	}
	n.loop.serve(ctx, func() { end(r.StopCause()) })
}

// release frees what a node has used, after it has stopped with err. It returns the first error.
func (n *Node) release(ctx context.Context, err error) error {
	r, l := n.Replica, n.loop
	l.betweenDisks.Wait()
	r.UnlockDirectory()
	l.releaseDisk()
	l.closingViews.Wait()
	err = joinClose(err, n.closeStorage())
	return joinClose(err, n.home.stopListening(ctx, err))
}

// joinClose returns err, or closeErr if err is nil.
func joinClose(err, closeErr error) error {
	if err == nil {
		return closeErr
	}
	return err
}

// finish publishes that the node has stopped.
func (n *Node) finish(err error) {
	n.Replica.Finish(err)
	n.watchers.close()
	n.Replica.Gate.AwaitReaders() // the application may drop the state once the node is done
	n.loop.calls.Wait()           // their contexts have ended
	n.loop.closingViews.Wait()
	n.callbacks.close()
	switch {
	case errors.Is(err, proto.ErrRemoved):
		n.log.Info("stopped", zap.Error(err)) // not a failure
	case err != nil:
		n.log.Error("stopped", zap.Error(err))
	default:
		n.log.Info("stopped")
	}
	n.Events.close()
	n.logQueue.Flush()
	n.home.end(err)
	close(n.done)
}
