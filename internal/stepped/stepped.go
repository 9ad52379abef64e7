// Package stepped lets package rafttest reach a node without goroutines, which package raft does not
// export. Its host supplies time, chance, disk and network, so a run can be repeated exactly.
package stepped

import (
	"time"

	"github.com/raft/raft/internal/vfs"
)

// Start is set by package raft. Its type names types of that package, which this one cannot import:
//
//	func(Config, StateMachine, Host) (Node[Status, Result, MemberChange], error)
var Start any

// Node is one process of a member. To end it, its host ceases to call it and its functions.
type Node[Status, Result, Change any] interface {
	// Turn is a turn of the event loop. The next is due at the deadline, or after Host.Wake. An
	// error ends the process.
	Turn() (deadline time.Duration, err error)
	Receive(request any, respond func(response any, err error))
	Propose(command []byte, done func(Result, error))
	Status() Status

	// Only Status shows the outcome of these.
	TakeSnapshot()
	TransferLeadership()
	ChangeMembers(expected uint64, change Change)
}

// Host is all that a Node knows of the world. It calls the functions that it gets later, one at a time.
type Host interface {
	Now() time.Duration
	Random() uint64
	Disk() vfs.FS
	Wake()
	Later(kind Work, do func())
	// Call passes a request to Receive of a peer, and calls done once.
	Call(peer string, request any, timeout time.Duration, done func(response any, err error))
}

// Work is what a real node does on another goroutine.
type Work int

// The kinds of work.
const (
	Save  Work = iota // a write to the log
	Files             // any other use of the disk
	Apply             // a call of the state machine
)
