package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"syscall"
)

// OpKind says which method of FS or File an operation is.
type OpKind int

// The kinds up to OpTruncate can change the disk, and are counted.
const (
	OpMkdir OpKind = iota // one directory of MkdirAll
	OpCreate
	OpRename
	OpRemove
	OpSyncDir
	OpWrite // WriteAt and WritevAt
	OpSync
	OpAllocate
	OpTruncate

	OpOpen
	OpList
	OpLock
	OpRead
	OpSize
)

var opNames = [...]string{
	OpMkdir: "mkdir", OpCreate: "create", OpRename: "rename", OpRemove: "remove",
	OpSyncDir: "syncdir", OpWrite: "write", OpSync: "sync", OpAllocate: "allocate",
	OpTruncate: "truncate", OpOpen: "open", OpList: "list", OpLock: "lock",
	OpRead: "read", OpSize: "size",
}

func (k OpKind) String() string {
	if k < 0 || int(k) >= len(opNames) {
		return fmt.Sprintf("OpKind(%d)", int(k))
	}
	return opNames[k]
}

// Op is an operation that is about to take effect.
type Op struct {
	Kind   OpKind
	Number int    // as Operations counts; 0 for one that is not counted
	Name   string // as it was given to the method, or to Create or Open
	To     string // the new name of OpRename
	Offset int64  // of OpRead and OpWrite
	Length int64  // of OpRead and OpWrite; the size of OpAllocate and OpTruncate
}

func (o Op) String() string {
	switch o.Kind {
	case OpRename:
		return fmt.Sprintf("%d %v %s to %s", o.Number, o.Kind, o.Name, o.To)
	case OpRead, OpWrite, OpAllocate, OpTruncate:
		return fmt.Sprintf("%d %v %s %d+%d", o.Number, o.Kind, o.Name, o.Offset, o.Length)
	default:
		return fmt.Sprintf("%d %v %s", o.Number, o.Kind, o.Name)
	}
}

// ErrIO is what a broken disk returns.
var ErrIO error = syscall.EIO

// ErrNoSpace is what a full disk returns, and ErrQuota what an exhausted quota does. [IsNoSpace] recognizes both.
var ErrNoSpace, ErrQuota = errNoSpace, errQuota

// ShortWrite is an error for a hook to return. The write then fails after its first Bytes.
type ShortWrite struct {
	Bytes int
	Err   error
}

func (e *ShortWrite) Error() string {
	return fmt.Sprintf("wrote only %d bytes: %v", e.Bytes, e.Err)
}

func (e *ShortWrite) Unwrap() error { return e.Err }

// Inject sets a hook that runs before every operation; nil removes it. The hook
// runs on the operation's goroutine without any lock, so it may block. That stalls
// only this operation, and others overtake it.
//
// If the hook returns an error, the operation returns it and has no effect. There are three exceptions. A
// failed Sync loses the pending bytes, a write with a [ShortWrite] is done in part, and ErrCrashed crashes
// the machine at this operation.
func (m *Memory) Inject(hook func(Op) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inject = hook
}

// KeepAfterFailedSync chooses whether the bytes that a failed Sync lost stay readable. By default they
// vanish at once. With true they stay until the crash, as in a page cache that considers them written.
func (m *Memory) KeepAfterFailedSync(keep bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keepFailed = keep
}

// SetCapacity bounds the total size of all files; 0 removes the bound. A write that
// exceeds it writes what fits and returns ErrNoSpace. Allocate and Truncate return
// ErrNoSpace and have no effect.
func (m *Memory) SetCapacity(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity = bytes
}

// SetQuota is like SetCapacity, but Space does not show the bound, and the error is ErrQuota.
func (m *Memory) SetQuota(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.quota = bytes
}

// SetInodes bounds the number of files and directories, including the root; 0 removes the bound. Creating one more
// returns ErrNoSpace.
func (m *Memory) SetInodes(n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inodes = n
}

// Used returns the size of all files, and the number of inodes in use.
func (m *Memory) Used() (bytes, inodes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.root.bytes(), m.root.count()
}

// FailAfter sets the first operation that returns ErrCrashed, numbered as by
// Operations. That operation and all later ones have no effect. If it is in the
// past, the machine crashes at once.
func (m *Memory) FailAfter(operation int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failAt = operation
	m.crashed = m.crashed || operation <= m.operations
}

// Operations returns the number of operations so far that can change the disk. Reads are not counted,
// because a crash at a read leaves the same as one at the next change.
func (m *Memory) Operations() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.operations
}

// Crashed reports whether operations fail with ErrCrashed.
func (m *Memory) Crashed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.crashed
}

// do runs an operation, unless the hook fails it.
func (m *Memory) do(op Op, effect func() error) error {
	return m.attempt(op, func(injected error) error {
		if injected != nil {
			return injected
		}
		return effect()
	})
}

// attempt runs an operation, and wraps its error in a *fs.PathError. The effect runs under the lock, and
// decides what the error of the hook means.
func (m *Memory) attempt(op Op, effect func(injected error) error) error {
	hook, err := m.begin(&op)
	if err == nil && hook != nil {
		err = hook(op)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crashed = m.crashed || errors.Is(err, ErrCrashed)
	if m.crashed {
		err = ErrCrashed
	} else {
		err = effect(err)
	}
	if err != nil {
		err = &fs.PathError{Op: op.Kind.String(), Path: op.Name, Err: err}
	}
	return err
}

// begin counts an operation.
func (m *Memory) begin(op *Op) (hook func(Op) error, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if op.Kind <= OpTruncate && !m.crashed {
		m.operations++
		op.Number = m.operations
		m.crashed = m.operations == m.failAt
	}
	if m.crashed {
		return nil, ErrCrashed
	}
	return m.inject, nil
}

// Nth returns a hook that fails the n-th operation of a kind, counted from 1
// and from now.
func Nth(kind OpKind, n int, err error) func(Op) error {
	var mu sync.Mutex
	seen := 0
	return func(op Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == kind {
			if seen++; seen == n {
				return err
			}
		}
		return nil
	}
}

// Gate blocks callers of Pass while it is held. The zero value is open. To stall
// the syncs of a disk:
//
//	var gate vfs.Gate
//	disk.Inject(func(op vfs.Op) error {
//		if op.Kind == vfs.OpSync {
//			gate.Pass()
//		}
//		return nil
//	})
//	gate.Hold()
//
// In a bubble of testing/synctest, Hold must be called in the bubble.
type Gate struct {
	mu      sync.Mutex
	waiting int
	closed  chan struct{} // nil while open
}

// Hold closes the gate.
func (g *Gate) Hold() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed == nil {
		g.closed = make(chan struct{})
	}
}

// Release opens the gate and wakes all waiting goroutines.
func (g *Gate) Release() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed != nil {
		close(g.closed)
		g.closed = nil
	}
}

// Waiting returns the number of goroutines blocked in Pass.
func (g *Gate) Waiting() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.waiting
}

// Pass waits until the gate is open.
func (g *Gate) Pass() {
	g.mu.Lock()
	closed := g.closed
	if closed != nil {
		g.waiting++
	}
	g.mu.Unlock()
	if closed == nil {
		return
	}
	<-closed
	g.mu.Lock()
	g.waiting--
	g.mu.Unlock()
}
