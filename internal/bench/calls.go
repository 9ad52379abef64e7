package main

import (
	"context"
	"time"
)

// The rows of calls propose as a service does: each call has its own deadline, and may come to any member.
// A command counts once it is applied on the member that was called. The allocations include those of each call's context.
// With 256 groups, at most four commands can share a forwarded call, so forwarding costs more than between nodes.

// site is where the callers of a row are.
type site string

const (
	onLeader   site = "leader"
	onFollower site = "follower"
	onAll      site = "all"
)

// callTimeout is the deadline of each call.
const callTimeout = 10 * time.Second

// callIn returns the operation of the row's callers in a cluster of nodes.
func (r row) callIn(c *cluster) operation {
	follower := c.follower()
	return withDeadline(func(ctx context.Context, caller int, command []byte) error {
		switch r.On {
		case onFollower:
			return follower.Propose(ctx, command)
		case onAll:
			return c.nodes[caller%len(c.nodes)].Propose(ctx, command)
		default:
			return (*c.leader.Load()).Propose(ctx, command)
		}
	})
}

func withDeadline(do operation) operation {
	return func(ctx context.Context, caller int, command []byte) error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return do(ctx, caller, command)
	}
}

// runsOn reports whether a caller of a row with hosts is on a host. One that belongs on the leader is on all of them,
// see [groupLoad].
func (r row) runsOn(host, caller int) bool {
	switch r.On {
	case onFollower:
		return host == r.homeOf(caller%r.Groups+1)
	case onAll: // the callers of a group take the hosts in turn, and each group begins at another distance from its leader
		group := caller % r.Groups
		return host == r.homeOf(group+group/r.members()+caller/r.Groups)
	default:
		return true
	}
}
