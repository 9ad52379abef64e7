package raft

import (
	"context"
	"iter"

	"github.com/raft/raft/internal/replica"
)

// Commands yields the commands that this member has applied, from index from on, and then waits for more. It ends with an error.
//
// These are exactly the commands that the state machine gets, in order, including those that it refuses. A command that a
// session has repeated appears once. Indexes have gaps, because other entries lie between commands. Every member yields
// the same, so a reader can go on with the last index plus 1 on any member. It may keep Data, and must not change it.
//
// Commands never skips. If this member lacks the next entry, the error matches [ErrCompacted]. That follows a compaction, a
// leader's snapshot, a recovery, or a restore. Try another member then, or take the state from [Node.Backup] with [ReadBackup] and go on
// after its index. [Node.RetainLog] keeps the entries that a reader needs. Without it, a member that has restarted may
// also refuse the commands of sessions before its snapshot.
//
// After [RecoverCluster] or [RestoreBackup] the indexes jump, so no new command gets the index of a lost one. But two clusters that
// continue one log, such as two restores of one backup, use the same indexes. So a reader that resumes first passes the
// Index and Term of its last command to [Node.Resolve], and starts over unless that returns true.
//
// Other errors are that of ctx, [ErrWitness], [ErrCorrupt], [ErrOverloaded] if 4,096 readers are waiting, and those of a
// node that has stopped or is being repaired. A reader never delays the node, and holds four times MaxBatchBytes of entries at
// most, or one larger entry. One that waits lets its group sleep.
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

// RetainLog asks this member to keep its entries from index from on, across restarts. 0 ends that. Each call replaces the one
// before, so several readers need the lowest of their indexes. RetainLog returns once the request is on the disk, which takes
// one sync. If ctx ends first, it may still take effect.
//
// The error matches [ErrCompacted] if [Node.Commands] cannot begin at from. The earlier request stays in force then.
//
// The member gives the entries up before it would refuse commands for lack of disk space. A leader's snapshot, a recovery,
// [Node.Restore], and a snapshot that replaces a damaged log or a differing state take them too. It then logs a warning, sets
// Status.RetentionLost, and retains nothing until the next call. A member that was wiped or repaired has lost the request as well.
// A recovery first copies the entries into a file, which [InspectLog] reads.
func (n *Node) RetainLog(ctx context.Context, from Index) error {
	return n.replica.RetainLog(ctx, from)
}
