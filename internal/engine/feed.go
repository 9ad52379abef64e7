package engine

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Commands passes the commands from an index on to yield. It returns why they have ended, or nil once yield returns false.
func (n *Node) Commands(ctx context.Context, from proto.Index, yield func(replica.Command) bool) error {
	var piece replica.Piece
	outcomes := newOutcomes()
	receive := func(next replica.Piece, err error) {
		piece = next
		outcomes.send(0, err)
	}
	for ctx.Err() == nil {
		piece = replica.Piece{}
		if _, err := outcomes.await(ctx, n.Replica.ReadFeed(from, receive)); err != nil {
			return err
		}
		for entry := range piece.Commands {
			if ctx.Err() != nil {
				break
			}
			if !yield(replica.Command{Index: entry.Index, Term: entry.Term, Data: entry.Data}) {
				return nil
			}
		}
		from = proto.LastIndex(piece.Entries) + 1
	}
	return replica.ContextError(ctx)
}

// RetainLog is raft.Node.RetainLog.
func (n *Node) RetainLog(ctx context.Context, from proto.Index) error {
	if ctx.Err() != nil {
		return replica.ContextError(ctx)
	}
	outcomes := newOutcomes()
	n.Replica.Retain(from, outcomes.send)
	_, err := outcomes.await(ctx, func() {})
	return err
}
