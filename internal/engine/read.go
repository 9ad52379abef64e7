package engine

import (
	"context"
	"errors"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Read is raft.Node.Read.
func (n *Node) Read(ctx context.Context, options proto.ReadOptions) (proto.Index, error) {
	if ctx.Err() != nil {
		return 0, replica.ContextError(ctx)
	}
	if options.Retry {
		return n.readUntilDone(ctx, options)
	}
	if index, ok := n.Replica.ReadByLease(options); ok {
		return index, nil
	}
	if replica.SharesGroup(options) {
		return n.readTogether(ctx, options.Level)
	}
	outcomes := newOutcomes()
	cancel := n.Replica.ReadAlone(options, outcomes.send)
	return outcomes.await(ctx, cancel)
}

// readUntilDone is Read with ReadOptions.Retry.
func (n *Node) readUntilDone(ctx context.Context, options proto.ReadOptions) (proto.Index, error) {
	for options.Retry = false; ; {
		index, err := n.Read(ctx, options)
		if err == nil || errors.Is(err, proto.ErrWitness) || errors.Is(err, proto.ErrDiverged) {
			return index, err
		}
		if !n.Pause(ctx, n.settings.HeartbeatInterval/4) {
			return 0, n.StoppedWaiting(ctx)
		}
	}
}

// readTogether waits for a read as one of a group. Most reads end so soon that selecting on ctx,
// which many callers share, would be a large part of their cost. So the callers wait for the group
// alone, and look at ctx only once it is woken because the read is slow.
func (n *Node) readTogether(ctx context.Context, level proto.ReadLevel) (proto.Index, error) {
	g, soon, err := n.Replica.Inbox.JoinRead(level)
	if err != nil {
		return 0, err
	}
	defer g.NoteReturn()
	if soon {
		<-g.Woken
	} else {
		select {
		case <-g.Woken:
		case <-ctx.Done():
			return n.cancelGroupRead(ctx, g)
		}
	}
	if g.Ended == nil {
		return g.Index, g.Err
	}
	select {
	case <-g.Ended:
		return g.Index, g.Err
	case <-ctx.Done():
		return n.cancelGroupRead(ctx, g)
	}
}

// cancelGroupRead ends a read of a group because its ctx has ended.
func (n *Node) cancelGroupRead(ctx context.Context, g *replica.ReadGroup) (proto.Index, error) {
	n.Replica.Inbox.LeaveGroup(g)
	return 0, replica.ContextError(ctx)
}

// View is raft.Node.View.
func (n *Node) View(ctx context.Context, options proto.ReadOptions, read func(context.Context) error) error {
	for gate := &n.Replica.Gate; ; {
		since, wasClosed := gate.Epoch()
		if _, err := n.Read(ctx, options); err != nil {
			return err
		}
		if isDone, err := gate.Pass(ctx, since, read); isDone {
			return err
		}
		if epoch, _ := gate.Epoch(); wasClosed && epoch == since { // reads do not wait while a host discards a state that is not durable
			n.Pause(ctx, n.settings.HeartbeatInterval/4)
		}
	}
}
