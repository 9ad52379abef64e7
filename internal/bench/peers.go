package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// peer is a library that is measured, or the limit (see limit.go).
type peer struct {
	name  string // on the command line and in results
	title string // in tables
	lacks []kind // kinds of rows that it does not support

	forwards bool // a follower passes commands on to the leader

	open     func(options) (node, error) // nil: it has only rows of groups
	openHost func(options) (host, error) // nil: it has no rows of groups

	openDatabaseHost func(options, *database) (databaseHost, error) // nil: it moves no replica
}

// Ratios compare ours with the best of the other libraries, and with each baseline.
const (
	ours   = "ours"
	limit  = "limit"
	plain  = "plain"            // a Node of this library without a Host, in the row of one group
	pipe   = "pipe"             // a view that is written straight into a restore, in the rows of moves
	verify = "hashicorp-verify" // reads that are not linearizable, see [verifyingNode]
)

var baselines = []string{limit, verify, plain, pipe}

var peers = []peer{
	{name: ours, title: "this library", forwards: true, open: openOurs, openHost: openOurHost, openDatabaseHost: openOurDatabaseHost},
	{name: "hashicorp-wal", title: "hashicorp/raft, raft-wal", open: openHashicorp, lacks: []kind{followerRead, leaseRead}},
	{name: "etcdraft", title: "etcd raft, etcd wal", forwards: true, open: func(o options) (node, error) { return openEtcd(o, false) }},
	{name: "etcdraft-async", title: "etcd raft, asynchronous writes", forwards: true, open: func(o options) (node, error) { return openEtcd(o, true) }, lacks: []kind{sick}},
	{name: "dragonboat-tan", title: "dragonboat, tan", forwards: true, open: openDragonboat, lacks: []kind{leaseRead}},
	{name: "dragonboat", title: "dragonboat, best setting", forwards: true, openHost: openDragonboatHost, openDatabaseHost: openDragonboatDatabaseHost},
	{name: limit, title: "limit", open: openLimit, lacks: []kind{leaseRead, calls, election, restart, lag, beside, sick}},
	{name: verify, title: "VerifyLeader", open: openVerifying},
	{name: plain, title: "plain Node", openHost: openPlain},
	{name: pipe, title: "pipe"},
}

// libraries are all peers but the baselines, and others are those that are not ours.
func libraries() []peer { return without(peers, baselines...) }
func others() []peer    { return without(libraries(), ours) }

func without(all []peer, names ...string) []peer {
	return slices.DeleteFunc(slices.Clone(all), func(p peer) bool { return slices.Contains(names, p.name) })
}

// peerNamed returns a peer of the table.
func peerNamed(name string) (peer, error) {
	for _, p := range peers {
		if p.name == name {
			return p, nil
		}
	}
	return peer{}, fmt.Errorf("there is no peer %q", name)
}

// choosePeers returns the peers in a comma-separated list, or all if it is empty.
func choosePeers(names string) ([]peer, error) {
	if names == "" {
		return peers, nil
	}
	var chosen []peer
	for name := range strings.SplitSeq(names, ",") {
		p, err := peerNamed(name)
		if err != nil {
			return nil, err
		}
		chosen = append(chosen, p)
	}
	return chosen, nil
}

// can reports whether the peer is measured in a row.
func (p peer) can(r row) bool {
	if (r.Session || r.TLS) && p.name != ours || r.At != "" && !p.forwards {
		return false
	}
	if r.Kind == features || r.Kind == witnessSize {
		return p.name == ours
	}
	if p.name == verify {
		return r.Kind == leaderRead
	}
	if r.Kind == move {
		return p.name == ours || r.Move.isCompared() && (p.openDatabaseHost != nil || p.name == pipe)
	}
	if r.Groups > 0 {
		return p.openHost != nil && (p.name != plain || r.Groups == 1)
	}
	return p.open != nil && !slices.Contains(p.lacks, r.Kind) && (p.name == ours || !r.Kind.oursOnly())
}

// options are the settings of a node, which each peer translates into its own. No peer may change what is
// measured: the number of nodes, TCP, and synced writes.
type options struct {
	Node          int           // from 0
	Members       int           // of the cluster
	Groups        int           // on a host, which then has groupElectionTimeout and groupHeartbeat; 0 for a node
	Sleeps        bool          // idle groups should sleep, and the host is a [sleeper]
	Addresses     []string      // of all nodes
	Dir           string        // the node's own
	Bytes         int           // of a command: a hint for tuning
	ShortTimeouts bool          // elections after 150 to 300 ms, instead of the peer's own choice
	Resume        bool          // resume from the data in Dir
	LeaseReads    bool          // ReadIndex by the leader's clock
	WholeLog      bool          // no snapshots: a node that resumes applies every entry
	Ours          string        // overrides of this library's Config, in JSON
	RoundTrip     time.Duration // added between any two nodes; this library only
	Forward       bool          // followers forward commands
	Session       bool          // commands are proposed in a session; this library only
	TLS           bool          // mutual; this library only
	NoRateLimit   bool          // snapshots are sent as fast as possible, as the other libraries always do
	Witness       bool          // the last node is a witness; this library only
	CountWrites   bool          // in ourWrittenBytes; this library only
}

// node is a member of a cluster, with its own log on disk.
type node interface {
	// Leads reports whether the node can be given commands.
	Leads() bool

	// Propose returns once the command is committed, and applied by this node.
	Propose(ctx context.Context, command []byte) error

	// ProposeAsync returns as soon as the command is on its way.
	ProposeAsync(command []byte) (future, error)

	// ReadIndex returns once this node has applied all that was committed before.
	ReadIndex(ctx context.Context) error

	// State returns the state of the node's state machine.
	State() state

	// Close ends the node without handing over leadership.
	Close() error
}

// The timeouts of every peer's hosts.
const (
	groupElectionTimeout = time.Second
	groupHeartbeat       = 100 * time.Millisecond
)

// host runs one replica of each of many groups.
type host interface {
	// Create starts the replica of a group, without waiting for the other hosts. Groups count from 1.
	Create(ctx context.Context, group int) (replica, error)

	// Close ends the host and its replicas.
	Close() error
}

// replica is a member of one group. Propose and State are those of a node.
type replica interface {
	Propose(ctx context.Context, command []byte) error
	State() state

	// Leadership reports whether the replica leads, and its term.
	Leadership() (leads bool, term uint64)

	// Transfer asks a leader to hand over to the replica on another host. It need not wait for the outcome.
	Transfer(ctx context.Context, to int) error
}

// future is a pending command.
type future interface{ Wait() error }

var errNoLeader = errors.New("this node does not lead")
