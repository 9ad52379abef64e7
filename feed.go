package raft

import (
	"context"
	"iter"

	"github.com/raft/raft/internal/replica"
)

// Commands yields the commands that this member has applied, from index from on, and then waits for more. It ends with
// an error. These are exactly the commands that the state machine gets, including those that it refuses. Indexes have
// gaps, and are the same on every member, so a reader can resume anywhere at its last index plus 1. It may keep Data,
// and never delays the node.
//
// Commands never skips. If this member may lack the next command, the error matches [ErrCompacted]. Then try another member,
// or start over from [Node.Backup] and [ReadBackup]. [Node.RetainLog] keeps the entries that a reader needs.
//
// Two restores or recoveries of one log use the same indexes. So before you resume, pass the Index and Term of the last
// command to [Node.Resolve], and start over unless it returns true.
//
// Other errors are that of ctx, [ErrWitness], [ErrCorrupt], [ErrOverloaded] beyond 4,096 waiting readers, and those of
// a node that has stopped or is being repaired.
func (n *Node) Commands(ctx context.Context, from Index) iter.Seq2[Command, error] {
	return func(yield func(Command, error) bool) {
		err := n.replica.ReadFeed(ctx, from, func(piece replica.Piece) bool {
			for entry := range piece.Commands {
				if ctx.Err() != nil {
					break // ReadFeed returns its error
				}
				if !yield(Command{Index: entry.Index, Term: entry.Term, Data: entry.Data}, nil) {
					return false
				}
			}
			return true
		})
		if err != nil {
			yield(Command{}, err)
		}
	}
}

// RetainLog makes this member keep its entries from index from on, across restarts, for [Node.Commands]. 0 ends that.
// Each call replaces the previous one, so several readers need their lowest index. It returns once the request is on
// disk, and may take effect even if ctx ends. If [Node.Commands] could not begin at from, the error matches
// [ErrCompacted] and the previous request stays.
//
// A new, wiped or repaired member follows the request of its leader until it gets its own, and gets those entries before it votes. A member
// still drops the entries if its disk fills, in a restore or a recovery, or if it needs a snapshot from a leader that does not
// retain them. It then sets Status.RetentionLost.
func (n *Node) RetainLog(ctx context.Context, from Index) error {
	return n.replica.RetainLog(ctx, from)
}
