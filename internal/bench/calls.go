package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// The rows of calls propose as a service does: each call has its own deadline, and may come to any member.

// site is where the callers of a row are, unless that is the leader.
type site string

const (
	onFollower site = "follower"
	onAll      site = "all"
)

// callTimeout is the deadline of each call.
const callTimeout = 10 * time.Second

func callRows() (all []row) {
	for _, base := range []row{{Callers: 256}, {Callers: 1024, Groups: 256}} {
		base.Kind, base.Bytes = calls, 128
		for _, at := range []site{"", onFollower, onAll} {
			for _, session := range []bool{false, true} {
				r := base
				r.At, r.Session = at, session
				all = append(all, r)
			}
		}
		base.TLS = true
		all = append(all, base)
	}
	return all
}

func (r row) callName() string {
	name := fmt.Sprintf("%s/nodes/leader", r.Kind)
	if r.Groups > 0 {
		name = fmt.Sprintf("%s/hosts/leader", r.Kind)
	}
	if r.At != "" {
		name = strings.TrimSuffix(name, "leader") + string(r.At)
	}
	if r.Session {
		name += "/session"
	}
	if r.TLS {
		name += "/tls"
	}
	return name
}

func (r row) callLabel() string {
	label := map[site]string{"": "on the leader", onFollower: "on a follower", onAll: "on all members"}[r.At]
	if r.Session {
		label += ", in a session"
	}
	if r.TLS {
		label += ", mutual TLS"
	}
	if r.Groups > 0 {
		label = counted(r.Groups, "group") + ", " + label
	}
	return label
}

// plainCall returns the row that a row of calls is compared with.
func (r row) plainCall() row {
	r.At, r.Session, r.TLS = "", false, false
	return r
}

func (t task) calls(ctx context.Context, p peer, s samples) error {
	if t.Row.Groups > 0 {
		return t.groups(ctx, s)
	}
	return t.steady(ctx, p, s)
}

// callAt returns the operation of the row's callers in a cluster of nodes.
func (r row) callAt(c *cluster) (operation, error) {
	follower, err := c.follower()
	return withDeadline(func(ctx context.Context, caller int, command []byte) error {
		switch r.At {
		case onFollower:
			return c.nodes[follower].Propose(ctx, command)
		case onAll:
			return c.nodes[caller%len(c.nodes)].Propose(ctx, command)
		default:
			return (*c.leader.Load()).Propose(ctx, command)
		}
	}), err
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
	switch r.At {
	case onFollower:
		return host == r.homeOf(caller%r.Groups+1)
	case onAll: // the callers of a group take the hosts in turn, and each group begins at another distance from its leader
		group := caller % r.Groups
		return host == r.homeOf(group+group/r.members()+caller/r.Groups)
	default:
		return true
	}
}

var callRates = table{"Calls with a deadline each: commands per second", "callers",
	slices.DeleteFunc(linesOf(rate, 0, calls), func(l line) bool { return l.row.Session || l.row.TLS })}

// writeCallCosts compares each row of calls of this library with the plain one of the same round.
func writeCallCosts(w io.Writer, rs results) {
	var body strings.Builder
	for _, r := range callRows() {
		base := r.plainCall().name()
		share, isMeasured := divided(r.name(), rate, rs.byRound(), func(of results) (float64, bool) { return of.median(base, ours, rate) })
		if !isMeasured {
			continue
		}
		figure := func(name string, m metric) float64 { return medianOf(rs.values(name, ours, m)) }
		fmt.Fprintf(&body, "| %s | %s | %s | %s | %s |\n", r.label(), grouped(figure(r.name(), rate), 0), times(share, true),
			grouped(figure(r.name(), p50), 0), grouped(figure(r.name(), allocations), 1))
	}
	if body.Len() > 0 {
		writeHead(w, "This library: by where and how it is called",
			[]string{"callers", "commands per second", "times the plain call on the leader", "median latency, µs", "allocations per command"})
		fmt.Fprint(w, body.String())
	}
}
