package main

import (
	"context"
	"time"

	"github.com/raft/raft"
)

// awaitHTTPAddress returns the HTTP address of a leader, or "" if it stays unknown. A node with -join writes
// its own address to the log, so a cluster's first leader briefly leads without one.
func (a *api) awaitHTTPAddress(ctx context.Context, leader raft.NodeID) string {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for {
		s := a.node.Status()
		if address, isMember := a.httpAddresses(s.Members)[leader]; address != "" || !isMember || s.Leader != leader {
			return address
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ""
		}
	}
}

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
