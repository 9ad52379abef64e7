package raft

import (
	"time"
)

// ReadLevel says what a read may miss and what it relies on.
type ReadLevel uint8

// The levels of reads. docs/guide/writes-and-reads.md has a table of what each guarantees and costs.
const (
	ReadLinearizable ReadLevel = 0 // sees everything committed when it began; relies on the leader's clock if that has Config.LeaseReads
	ReadConfirmed    ReadLevel = 1 // the same, without relying on any clock
	ReadLocal        ReadLevel = 2 // sees what this member has applied, without a message
)

// ReadOptions mirrors the type of that name in package raft, which documents it.
type ReadOptions struct {
	Level        ReadLevel
	MinIndex     Index
	MaxStaleness time.Duration
	Retry        bool
}
