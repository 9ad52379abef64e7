package main

import (
	"context"

	"github.com/raft/raft"
)

// leaderOnly is a node that refuses writes and changes unless it leads, so that the API redirects its
// clients. The node itself would forward them, because the live page needs Config.ForwardAll.
type leaderOnly struct{ *raft.Node }

func (n leaderOnly) checkLeader() error {
	if s := n.Status(); s.Role != raft.Leader {
		return &raft.NotLeaderError{Leader: s.Leader, Address: s.LeaderAddress}
	}
	return nil
}

func (n leaderOnly) Propose(ctx context.Context, command []byte) (raft.Result, error) {
	if err := n.checkLeader(); err != nil {
		return raft.Result{}, err
	}
	return n.Node.Propose(ctx, command)
}

func (n leaderOnly) OpenSession(ctx context.Context) (*raft.Session, error) {
	if err := n.checkLeader(); err != nil {
		return nil, err
	}
	return n.Node.OpenSession(ctx)
}

func (n leaderOnly) AddVoter(ctx context.Context, m raft.Member) error {
	if err := n.checkLeader(); err != nil {
		return err
	}
	return n.Node.AddVoter(ctx, m)
}

func (n leaderOnly) AddLearner(ctx context.Context, m raft.Member) error {
	if err := n.checkLeader(); err != nil {
		return err
	}
	return n.Node.AddLearner(ctx, m)
}

func (n leaderOnly) RemoveMember(ctx context.Context, id raft.NodeID) error {
	if err := n.checkLeader(); err != nil {
		return err
	}
	return n.Node.RemoveMember(ctx, id)
}

func (n leaderOnly) ChangeMembers(ctx context.Context, expected raft.Index, changes ...raft.MemberChange) (raft.Index, error) {
	if err := n.checkLeader(); err != nil {
		return 0, err
	}
	return n.Node.ChangeMembers(ctx, expected, changes...)
}

func (n leaderOnly) TransferLeadership(ctx context.Context, to raft.NodeID) error {
	if err := n.checkLeader(); err != nil {
		return err
	}
	return n.Node.TransferLeadership(ctx, to)
}
