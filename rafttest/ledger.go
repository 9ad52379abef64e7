package rafttest

import (
	"fmt"
	"sync"

	"github.com/raft/raft"
)

// ledger keeps the first reply and checksum seen at each index, and compares later ones with them.
type ledger struct {
	mu      sync.Mutex
	replies map[raft.Index]string
	sums    map[raft.Index]uint64
	first   error // the first difference
}

func newLedger() *ledger {
	return &ledger{replies: map[raft.Index]string{}, sums: map[raft.Index]uint64{}}
}

// difference says that two machines are not equal at an index.
type difference struct {
	index raft.Index
	text  string
}

func (d *difference) Error() string { return d.text }

func (l *ledger) reply(name string, c raft.Command, result raft.ApplyResult) {
	got := replyOf(result)
	l.mu.Lock()
	defer l.mu.Unlock()
	if want, seen := l.replies[c.Index]; !seen {
		l.replies[c.Index] = got
	} else if got != want && l.first == nil {
		text := fmt.Sprintf("replies to %.200q at index %d differ: %s says %.400s, another said %.400s", c.Data, c.Index, name, got, want)
		l.first = &difference{c.Index, text}
	}
}

func (l *ledger) checksum(name string, index raft.Index, got uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if want, seen := l.sums[index]; !seen {
		l.sums[index] = got
	} else if got != want && l.first == nil {
		l.first = &difference{index, fmt.Sprintf("checksums at index %d differ: %s has %#x, another had %#x", index, name, got, want)}
	}
}

func (l *ledger) err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first
}
