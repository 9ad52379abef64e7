package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/plan"
)

// deleteReplica stops a replica, and deletes its log and its state. If there is a proof, that is asked once the replica
// has stopped and while none can be opened. So no leader can add this one between the proof and the deletion.
func (f *Fleet) deleteReplica(ctx context.Context, group raft.GroupID, proof func(was raft.Status) error) error {
	if group == catalogGroup {
		return f.host.Delete(ctx, group)
	}
	hasStopped := false
	err := f.store().Delete(group, func() error {
		var was raft.Status
		if node, ok := f.host.Node(group); ok {
			was = node.Status()
			hasStopped = !slices.Contains(was.Causes, raft.CauseStopped)
			atOnce, cancel := context.WithCancel(ctx) // no successor is needed
			cancel()
			_ = node.Stop(atOnce)
			select {
			case <-node.Done():
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if proof != nil {
			if err := proof(was); err != nil {
				return err
			}
		}
		return f.host.Delete(ctx, group)
	})
	if err != nil && hasStopped && proof != nil {
		_, _ = f.host.Create(f.ctx, group, nil) // if that fails, the planner finds the replica stopped
	}
	return err
}

// deletionOrder is the planner's word that this host is no member of a group. That may be out of date.
type deletionOrder struct {
	Group  raft.GroupID
	Leader raft.NodeID
}

func (f *Fleet) serveDeletion(ctx context.Context, order deletionOrder) (nothing, error) {
	if order.Group == catalogGroup {
		return nothing{}, errors.New("the planner deletes no replica of the catalog")
	}
	return nothing{}, f.deleteReplica(ctx, order.Group, func(was raft.Status) error {
		m, err := ask[confirmedMembers](ctx, f, order.Leader, 4, callMembers, order.Group)
		switch {
		case err != nil:
			return fmt.Errorf("%s does not confirm the members: %w", order.Leader, err)
		case !plan.SameCluster(was.Fingerprint, was.Founding, m.Fingerprint, m.Founding):
			return fmt.Errorf("the replica on %s is of another cluster", order.Leader)
		case slices.Contains(m.IDs, f.config.Host.ID):
			return errors.New("it is a member")
		default:
			return nil
		}
	})
}

// confirmedMembers were committed at some moment during the call.
type confirmedMembers struct {
	IDs                   []raft.NodeID
	Fingerprint, Founding string
}

func (f *Fleet) serveMembers(ctx context.Context, group raft.GroupID) (confirmedMembers, error) {
	node, ok := f.host.Node(group)
	if !ok {
		return confirmedMembers{}, errors.New("it has no replica")
	}
	if _, err := node.Read(ctx, raft.ReadOptions{Level: raft.ReadConfirmed, Retry: true}); err != nil {
		return confirmedMembers{}, err
	}
	s := node.Status()
	if s.Joint || s.ConfigurationIndex > s.CommitIndex || len(s.Members) == 0 {
		return confirmedMembers{}, errors.New("they are changing")
	}
	voters, learners := rolesOf(s.Members)
	return confirmedMembers{append(voters, learners...), s.Fingerprint, s.Founding}, nil
}
