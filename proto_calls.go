package raft

import "time"

// Result is the result of a command.
type Result struct {
	Index    Index  // its place in the log
	Term     Term   // of its entry
	Response []byte // what the state machine returned
}

// ReadLevel says what a read may miss and what it relies on.
type ReadLevel uint8

// The levels of reads. docs/reads.md has a table of what each guarantees and costs.
const (
	ReadLinearizable ReadLevel = 0 // sees everything committed when it began; relies on the leader's clock if that has Config.LeaseReads
	ReadConfirmed    ReadLevel = 1 // the same, without relying on any clock
	ReadLocal        ReadLevel = 2 // sees what this member has applied, without a message
)

// ReadOptions are the options of [Node.Read]. With the zero value it does the same as
// [Node.ReadIndex].
type ReadOptions struct {
	Level ReadLevel

	// MinIndex makes the read wait until this member has applied this entry. With the Index of a
	// Result, a client reads its own writes at any level.
	MinIndex Index

	// MaxStaleness lets the read miss what was committed less than this long before it began. If
	// this member has confirmed a read within that time, it asks no other member. Only the clock of
	// this member counts. ReadLocal ignores MaxStaleness.
	MaxStaleness time.Duration
}
