package main

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/raft/raft"
)

// The refusals of the table. configure lists them, so that errors.Is finds them on every member.
var (
	errHeld    = errors.New("the lock is held by another owner")
	errNotHeld = errors.New("the lock is not held with this token")
	errInvalid = errors.New("invalid command: want a name and an owner in UTF-8, and a duration of up to 24 hours")
)

type command struct {
	Op          string // "acquire", "release" or "tick"
	Name, Owner string
	Token       raft.Index    // to release
	TTL         time.Duration // to acquire
	Now         time.Duration // of a tick
}

func (c command) valid() bool {
	text := func(s string) bool { return s != "" && utf8.ValidString(s) } // JSON changes other bytes
	return c.Op == "tick" || c.Op == "release" && text(c.Name) ||
		c.Op == "acquire" && text(c.Name) && text(c.Owner) && c.TTL > 0 && c.TTL <= 24*time.Hour
}

// A lock is free if it is zero.
type lock struct {
	Owner   string
	Token   raft.Index    // of the command that granted the lock, so each holder has a higher one
	Pending time.Duration // a TTL that starts at the next tick, because that tick includes time before the grant
	Expires time.Duration // on the clock of the state
}

type state struct {
	Now   time.Duration // only ticks advance it
	Locks map[string]lock
}

// table is the state machine.
type table struct {
	mu    sync.Mutex
	state state
	freed chan struct{} // closed and replaced when a lock may have become free
}

func newTable() *table {
	return &table{state: state{Locks: map[string]lock{}}, freed: make(chan struct{})}
}

// Apply is never called, because the table has ApplyBatch, which gets the indexes.
func (t *table) Apply([]byte) ([]byte, error) { panic("a node calls ApplyBatch") }

// ApplyBatch answers each command with the lock as the command leaves it.
func (t *table) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, entry := range commands {
		var c command
		results[i].Err = errInvalid
		if json.Unmarshal(entry.Data, &c) == nil && c.valid() {
			results[i].Err = t.execute(c, entry.Index)
		}
		results[i].Response, _ = json.Marshal(t.state.Locks[c.Name]) // strings and numbers cannot fail
	}
}

func (t *table) execute(c command, index raft.Index) error {
	switch l, held := t.state.Locks[c.Name]; {
	case c.Op == "tick":
		t.advance(c.Now)
	case c.Op == "release" && held && l.Token == c.Token:
		delete(t.state.Locks, c.Name)
		t.wake()
	case c.Op == "release":
		return errNotHeld
	case !held:
		t.state.Locks[c.Name] = lock{Owner: c.Owner, Token: index, Pending: c.TTL}
	case l.Owner == c.Owner:
		l.Pending = max(l.Pending, c.TTL)
		t.state.Locks[c.Name] = l
	default:
		return errHeld
	}
	return nil
}

func (t *table) advance(now time.Duration) {
	if now <= t.state.Now {
		return
	}
	t.state.Now = now
	for name, l := range t.state.Locks {
		l.Expires, l.Pending = max(l.Expires, now+l.Pending), 0
		t.state.Locks[name] = l
		if l.Expires <= now {
			delete(t.state.Locks, name)
			t.wake()
		}
	}
}

func (t *table) wake() {
	close(t.freed)
	t.freed = make(chan struct{})
}

// watch returns a lock, and a channel that is closed once it may have become free.
func (t *table) watch(name string) (lock, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state.Locks[name], t.freed
}

// clock returns the time of the state, and whether any lock depends on it.
func (t *table) clock() (now time.Duration, needed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state.Now, len(t.state.Locks) > 0
}

func (t *table) Snapshot() ([]byte, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return json.Marshal(t.state)
}

func (t *table) Restore(snapshot []byte) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.wake() // the snapshot may stand for the command that freed a lock
	t.state = state{Locks: map[string]lock{}}
	return json.Unmarshal(snapshot, &t.state)
}

// Checksum sums the snapshot, which is equal for equal states because JSON sorts the keys of a map.
func (t *table) Checksum() (uint64, error) {
	snapshot, err := t.Snapshot()
	return uint64(crc32.ChecksumIEEE(snapshot)), err
}
