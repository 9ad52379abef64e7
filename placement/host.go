package placement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft"
)

// Host is what an [Executor] asks of one host. [Local] is that for a host of this process. For any other, pass the calls on to
// its Local. The methods are called from several goroutines, and must return if the host is silent.
type Host interface {
	// Move makes a move through this host's replica of the group. false without an error says that the host has answered, and
	// that the move is still under way.
	Move(ctx context.Context, move Move) (isMade bool, err error)

	// DeleteRemoved deletes the replica of a group if that knows of its removal, and fails otherwise.
	DeleteRemoved(ctx context.Context, group raft.GroupID) error
}

// Local is a [Host] of this process.
type Local struct {
	Host *raft.Host

	// Delete takes the place of [raft.Host.Delete], and must call it. Set it if the state machines store anything themselves.
	Delete func(ctx context.Context, group raft.GroupID) error
}

// moveWait bounds one call of Local.Move, because a call about members waits for a leader as long as it may.
const moveWait = 30 * time.Second

// Move waits for up to 30 s, or until the deadline of ctx. A mere removal needs the leader, or Config.ForwardAll.
func (l Local) Move(ctx context.Context, move Move) (isMade bool, err error) {
	node, ok := l.Host.Node(move.Group)
	if !ok {
		return false, fmt.Errorf("%w: the host has no replica of group %d", raft.ErrNotAccepted, move.Group)
	}
	ctx, cancel := context.WithTimeout(ctx, moveWait)
	defer cancel()
	switch {
	case move.To.ID == "":
		err = node.RemoveMember(ctx, move.From)
	case move.From == "":
		move.To.Role = raft.Voter
		err = node.EnsureMember(ctx, move.To)
	default:
		err = node.ReplaceMember(ctx, move.From, move.To)
	}
	if errors.Is(err, raft.ErrOutcomeUnknown) && ctx.Err() == context.DeadlineExceeded {
		return false, nil
	}
	return err == nil, err
}

// DeleteRemoved stops no replica that runs. So Host.Delete refuses one that a leader has just added again.
func (l Local) DeleteRemoved(ctx context.Context, group raft.GroupID) error {
	node, ok := l.Host.Node(group)
	if ok && node.Err() == nil || !(ok && errors.Is(node.Err(), raft.ErrRemoved)) && !l.hasRecordedRemoval(group) {
		return fmt.Errorf("the host has no replica of group %d that knows of its removal", group)
	}
	if ok {
		if err := node.Stop(ctx); err != nil { // it waits for the readers
			return err
		}
	}
	if l.Delete != nil {
		return l.Delete(ctx, group)
	}
	return l.Host.Delete(ctx, group)
}

// hasRecordedRemoval also finds a replica that has stopped for another reason, such as damage. It looks at all groups.
func (l Local) hasRecordedRemoval(group raft.GroupID) bool {
	return slices.ContainsFunc(l.Host.Overview(raft.ReadyOptions{}).Groups, func(g raft.GroupStatus) bool {
		return g.Group == group && g.State == raft.GroupRemoved
	})
}
