package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/raft/raft"
)

// write executes a command at most once, and returns its response. It retries until ctx ends.
func (s *server) write(ctx context.Context, group raft.GroupID, c command) ([]byte, error) {
	node, ok := s.host.Node(group)
	if !ok {
		return nil, errNoReplica
	}
	shared := s.sessions.of(group, node)
	var expired *raft.Session
	for {
		session, err := shared.otherThan(ctx, expired)
		if err != nil { // as text, because an unknown outcome is that of the session, not of the command
			return nil, fmt.Errorf("%w: open a session: %v", raft.ErrNotAccepted, err)
		}
		result, err := session.Propose(ctx, c.encode())
		if !errors.Is(err, raft.ErrSessionExpired) || !errors.Is(err, raft.ErrNotAccepted) {
			return result.Response, err
		}
		expired = session
	}
}

// sessions holds one session for each replica.
type sessions struct {
	mu      sync.Mutex // guards byGroup
	byGroup map[raft.GroupID]*sharedSession
}

// of begins anew if the replica has restarted, because a session belongs to the node that opened it.
func (s *sessions) of(group raft.GroupID, node *raft.Node) *sharedSession {
	s.mu.Lock()
	defer s.mu.Unlock()
	if shared, ok := s.byGroup[group]; ok && shared.node == node {
		return shared
	}
	if s.byGroup == nil {
		s.byGroup = map[raft.GroupID]*sharedSession{}
	}
	s.byGroup[group] = &sharedSession{node: node, turn: make(chan struct{}, 1)}
	return s.byGroup[group]
}

func (s *sessions) forget(group raft.GroupID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byGroup, group)
}

// sharedSession is the session of all writers on one replica.
type sharedSession struct {
	node    *raft.Node
	turn    chan struct{} // guards session; unlike a mutex, it lets a writer give up
	session *raft.Session
}

// otherThan opens a session if there is none, or only the expired one.
func (s *sharedSession) otherThan(ctx context.Context, expired *raft.Session) (_ *raft.Session, err error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if s.session == nil || s.session == expired {
		s.session, err = s.node.OpenSession(ctx)
	}
	return s.session, err
}
