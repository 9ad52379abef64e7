package main

import (
	"context"
	"errors"
	"time"
)

// peerName is the value of /lib in the name of a cell.
type peerName string

const (
	ours           peerName = "ours"
	hashicorpWAL   peerName = "hashicorp-wal"  // hashicorp/raft with raft-wal
	etcdSync       peerName = "etcdraft"       // etcd's raft and log, in a host program that sends while it writes
	etcdAsync      peerName = "etcdraft-async" // the same with asynchronous storage writes
	dragonboatTan  peerName = "dragonboat-tan" // dragonboat with tan, its own log
	dragonboatBest peerName = "dragonboat"     // in the rows with hosts, see [dragonboatTuningFor]

	// These are baselines, and no rivals.
	limit           peerName = "limit"            // see limit.go
	hashicorpVerify peerName = "hashicorp-verify" // reads that are not linearizable, see [verifyingNode]
	plain           peerName = "plain"            // a Node of this library without a Host, in the row of one group
	pipe            peerName = "pipe"             // needs no adapter, see [task.pipe]
)

// peer has the adapters that its rows need.
type peer struct {
	open             func(options) (node, error)
	openHost         func(options) (host, error)
	openDatabaseHost func(options, *database) (databaseHost, error)
}

var peers = map[peerName]peer{
	ours:            {open: openOurs, openHost: openOurHost, openDatabaseHost: openOurDatabaseHost},
	hashicorpWAL:    {open: openHashicorp},
	etcdSync:        {open: func(o options) (node, error) { return openEtcd(o, false) }},
	etcdAsync:       {open: func(o options) (node, error) { return openEtcd(o, true) }},
	dragonboatTan:   {open: openDragonboat},
	dragonboatBest:  {openHost: openDragonboatHost, openDatabaseHost: openDragonboatDatabaseHost},
	limit:           {open: openLimit},
	hashicorpVerify: {open: openVerifying},
	plain:           {openHost: openPlain},
}

// options are the settings of a node, which each peer translates into its own. No peer may change what is
// measured: the number of nodes, TCP, and synced writes.
type options struct {
	Node          int      // from 0
	Addresses     []string // of all nodes
	Dir           string   // the node's own
	Groups        int      // on a host, which then has groupElectionTimeout and groupHeartbeat; 0 for a node
	Sleeps        bool     // idle groups should sleep, and the host is a [sleeper]
	Bytes         int      // of a command: a hint for tuning
	ShortTimeouts bool     // elections after 150 to 300 ms, instead of the peer's own choice; but see [hashicorpConfig]
	Forward       bool     // followers forward commands

	// Only this library has the others.
	Ours        string        // overrides of its Config, in JSON
	RoundTrip   time.Duration // added between any two nodes
	Session     bool          // commands are proposed in a session
	TLS         bool          // mutual
	NoRateLimit bool          // snapshots are sent as fast as possible, as the other libraries always do
	Witness     bool          // the last node is a witness
	CountWrites bool          // in ourWrittenBytes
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

// replica is a member of one group. Leads, Propose and State are those of a node.
type replica interface {
	Leads() bool
	Propose(ctx context.Context, command []byte) error
	State() state

	// Transfer asks a leader to hand over to the replica on another host. It need not wait for the outcome.
	Transfer(ctx context.Context, to int) error
}

// future is a pending command.
type future interface{ Wait() error }

var errNoLeader = errors.New("this node does not lead")
