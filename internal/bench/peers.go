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
	open  func(options) (node, error)
	lacks []kind // kinds of rows that it does not support
}

// Ratios compare ours with limit, and with the best of the other libraries.
const (
	ours  = "ours"
	limit = "limit"
)

var peers = []peer{
	{ours, "this library", openOurs, nil},
	{"hashicorp-wal", "hashicorp/raft, raft-wal", openHashicorp, []kind{followerRead, leaseRead}},
	{"etcdraft", "etcd raft, etcd wal", func(o options) (node, error) { return openEtcd(o, false) }, nil},
	{"etcdraft-async", "etcd raft, asynchronous writes", func(o options) (node, error) { return openEtcd(o, true) }, nil},
	{"dragonboat-tan", "dragonboat, tan", openDragonboat, []kind{leaseRead}},
	{limit, "limit", openLimit, []kind{leaseRead, election, restart, lag, beside}},
}

// libraries are all peers but the limit, and others are those that are not ours.
func libraries() []peer { return without(peers, limit) }
func others() []peer    { return without(libraries(), ours) }

func without(all []peer, name string) []peer {
	return slices.DeleteFunc(slices.Clone(all), func(p peer) bool { return p.name == name })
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

// can reports whether the peer has rows of a kind.
func (p peer) can(k kind) bool {
	return !slices.Contains(p.lacks, k) && (p.name == ours || !k.oursOnly())
}

// options are the settings of a node, which each peer translates into its own. No peer may change what is
// measured: the number of nodes, TCP, and synced writes.
type options struct {
	Node          int           // from 0
	Members       int           // of the cluster
	Addresses     []string      // of all nodes
	Dir           string        // the node's own
	Bytes         int           // of a command: a hint for tuning
	ShortTimeouts bool          // elections after 150 to 300 ms, instead of the peer's own choice
	Resume        bool          // resume from the data in Dir
	LeaseReads    bool          // ReadIndex by the leader's clock
	WholeLog      bool          // no snapshots: a node that resumes applies every entry
	Ours          string        // overrides of this library's Config, in JSON
	RoundTrip     time.Duration // added between any two nodes; this library only
	Forward       bool          // followers forward commands; this library only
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

// future is a pending command.
type future interface{ Wait() error }

var errNoLeader = errors.New("this node does not lead")
