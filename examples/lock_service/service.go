package main

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/raft/raft"
)

// configure sets what the service needs on every member.
func configure(config *raft.Config) {
	config.ApplyErrors = []error{errHeld, errNotHeld, errInvalid}
}

// service offers locks on one member, to any number of goroutines.
type service struct {
	node  *raft.Node
	table *table
}

func newService(node *raft.Node, t *table) *service { return &service{node: node, table: t} }

// A lease is a lock as its holder sees it. Unless it is released, nobody else gets the lock before Until, as long
// as clocks run at the same rate. A holder may pause for longer, so what the lock guards must check Token.
type lease struct {
	Token raft.Index
	Until time.Time
}

// TryAcquire takes a lock for at least ttl, or returns errHeld. For its holder it extends the lock, with the same
// token. Each client needs its own name as owner. While replies take longer than ttl, it asks again.
func (s *service) TryAcquire(ctx context.Context, name, owner string, ttl time.Duration) (lease, error) {
	for {
		until := time.Now().Add(ttl)
		l, err := s.propose(ctx, command{Op: "acquire", Name: name, Owner: owner, TTL: ttl})
		if err != nil {
			return lease{}, err
		}
		if time.Now().Before(until) { // otherwise the reply is so late that the lock may have expired
			return lease{l.Token, until}, nil
		}
	}
}

// Acquire is TryAcquire that waits while another owner holds the lock. Waiters are served in any order.
func (s *service) Acquire(ctx context.Context, name, owner string, ttl time.Duration) (lease, error) {
	for {
		if granted, err := s.TryAcquire(ctx, name, owner, ttl); !errors.Is(err, errHeld) {
			return granted, err
		}
		for l, freed := s.table.watch(name); l.Owner != "" && l.Owner != owner; l, freed = s.table.watch(name) {
			select {
			case <-freed:
			case <-ctx.Done():
				return lease{}, ctx.Err()
			case <-s.node.Done():
				return lease{}, raft.ErrStopped
			}
		}
	}
}

// Release frees a lock, or returns errNotHeld.
func (s *service) Release(ctx context.Context, name string, token raft.Index) error {
	_, err := s.propose(ctx, command{Op: "release", Name: name, Token: token})
	return err
}

// Holder returns the present state of a lock. It waits while there is no leader.
func (s *service) Holder(ctx context.Context, name string) (lock, error) {
	if _, err := s.node.Read(ctx, raft.ReadOptions{Level: raft.ReadConfirmed, Retry: true}); err != nil {
		return lock{}, err
	}
	l, _ := s.table.watch(name)
	return l, nil
}

// propose has a command executed at most once.
func (s *service) propose(ctx context.Context, c command) (l lock, err error) {
	if !c.valid() {
		return l, errInvalid
	}
	data, _ := json.Marshal(c)
	result, err := s.node.Execute(ctx, data)
	if err == nil {
		err = json.Unmarshal(result.Response, &l)
	}
	return l, err
}
