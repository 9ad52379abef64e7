// Package stepped runs a replica without goroutines, for package rafttest. Its host supplies time,
// randomness, disk and network, so a run can be repeated exactly.
package stepped

import (
	"time"

	"github.com/raft/raft/internal/ops/hooks"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/vfs"
)

// Settings are a Config and a StateMachine in the form that a replica takes.
type Settings struct {
	Replica      replica.Settings
	Machine      replica.MachineFuncs
	SegmentBytes int64
}

// Convert returns those that a Node would use. The type arguments are raft.Config and raft.StateMachine.
func Convert[Config, Machine any](config Config, sm Machine) (s Settings) {
	s.Replica, s.Machine, s.SegmentBytes = hooks.ReplicaOf.(func(Config, Machine) (replica.Settings, replica.MachineFuncs, int64))(config, sm)
	return s
}

// Host is all that a Node knows of the world. It calls the functions that it gets later, one at a time.
type Host interface {
	Now() time.Duration
	Random() uint64
	Disk() vfs.FS
	Wake()
	Later(kind Work, do func())
	// Call passes a request to Receive of a peer, and calls done once.
	Call(peer proto.NodeID, request proto.PeerRequest, timeout time.Duration, done func(proto.PeerResponse, error))
}

// Work is what a real node does on another goroutine.
type Work int

// The kinds of work.
const (
	Save  Work = iota // a write to the log
	Files             // any other use of the disk
	Apply             // a call of the state machine
)
