package vfs

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// Memory is an in-memory disk for tests, which can crash and fail.
//
// It keeps two states: what the running process sees, and what is durable. An ordered list of pending
// changes leads from one to the other. Sync makes durable the changes of one file that were pending when
// it was called. SyncDir does the same for the names in one directory. Neither does the other's work. A
// file without a durable name is lost with its bytes, and a durable name may belong to a file whose bytes
// were lost.
//
// A crash keeps or loses each pending change, as its [CrashMode] says. In every mode:
//
//   - What was durable stays, unless a change since then replaced it.
//   - A file is made of sectors of 512 bytes. Of each sector a crash leaves the
//     durable content or what one of the changes since then made of it, and
//     the sectors do not depend on each other. Only in a torn write can the
//     border between old and new bytes lie within a sector.
//   - The size is the durable one, or one that the file had since. It does not
//     depend on the content: where the file grew and a sector was lost, there
//     are zeros, or bytes of files that were removed.
//   - Creating, renaming and removing are atomic, so a renamed
//     file has its old or its new name. Changes which have neither a file nor a
//     name in common do not depend on each other, even in one directory; of
//     those that have, the later one implies the earlier.
//   - A directory that loses its name loses everything in it.
//
// A disk that damages a durable sector while it writes to it is not modelled;
// [Memory.Corrupt] does such damage.
//
// A Memory may be used by many goroutines at once, and it never waits for time
// to pass. The same operations in the same order and the same seed of a crash
// yield the same disk.
type Memory struct {
	// mu guards everything below, including the nodes and open files. No hook runs under it, and nothing
	// blocks under it.
	mu       sync.Mutex
	root     *node
	names    []nameChange // not durable yet, oldest first
	sequence uint64       // the number of the last change
	nodes    uint64       // how many were made
	stale    []*sector    // of removed and cut files

	operations int
	failAt     int // 0 for never
	crashed    bool
	inject     func(Op) error
	capacity   int64 // 0 for unlimited, as are the next two
	quota      int64
	inodes     int64
	keepFailed bool
}

// ErrCrashed is returned by every operation on a Memory after its crash.
var ErrCrashed = errors.New("machine has crashed")

// maxStale bounds how many sectors of removed files are remembered.
const maxStale = 64

// node is a file or a directory.
type node struct {
	number uint64

	// entries is nil for a file. The names in both maps have no slashes.
	entries, durableEntries map[string]*node
	locked                  *memoryLock

	content, durable image
	changes          []change // from durable to content, oldest first
}

func (n *node) isDir() bool { return n.entries != nil }

// dirEntry is a name in a directory. The zero value means none.
type dirEntry struct {
	dir  *node
	name string
}

// nameChange moves a node. from is zero for a creation, and to is zero for a removal.
type nameChange struct {
	number   uint64
	node     *node
	from, to dirEntry
}

func (c *nameChange) touches(dir *node) bool { return c.from.dir == dir || c.to.dir == dir }

// dependsOn reports whether the change requires an earlier one. It ignores the
// history of the source name: an earlier change put the node there, and that change
// depends on the history.
func (c *nameChange) dependsOn(earlier *nameChange) bool {
	return c.node == earlier.node ||
		c.to.dir != nil && (c.to == earlier.from || c.to == earlier.to)
}

// apply makes the change durable.
func (c *nameChange) apply() {
	if c.from.dir != nil {
		delete(c.from.dir.durableEntries, c.from.name)
	}
	if c.to.dir != nil {
		c.to.dir.durableEntries[c.to.name] = c.node
	}
}

// NewMemory returns an empty disk with a root directory.
func NewMemory() *Memory {
	m := &Memory{}
	m.root = m.newNode(true)
	return m
}

func (m *Memory) newNode(dir bool) *node {
	m.nodes++
	n := &node{number: m.nodes}
	if dir {
		n.entries = make(map[string]*node)
		n.durableEntries = make(map[string]*node)
	}
	return n
}

// clean returns the path from the root, whose own path is empty. Relative paths also begin at the root.
func clean(name string) string {
	if name != "." && fs.ValidPath(name) {
		return name // allocate nothing
	}
	return path.Clean("/" + name)[1:]
}

// find returns the node of a path.
func (m *Memory) find(name string) (*node, error) {
	n := m.root
	for part := range strings.SplitSeq(clean(name), "/") {
		if part == "" {
			continue
		}
		next := n.entries[part]
		if next == nil {
			return nil, fs.ErrNotExist
		}
		n = next
	}
	return n, nil
}

func (m *Memory) findDir(name string) (*node, error) {
	n, err := m.find(name)
	if err == nil && !n.isDir() {
		err = errNotDirectory
	}
	return n, err
}

func (m *Memory) findFile(name string) (*node, error) {
	n, err := m.find(name)
	if err == nil && n.isDir() {
		err = errIsDirectory
	}
	return n, err
}

var (
	errNotDirectory = syscall.ENOTDIR
	errIsDirectory  = errors.New("is a directory")
)

// findEntry returns the directory entry of a path, which need not exist.
func (m *Memory) findEntry(name string) (dirEntry, error) {
	dir, base := path.Split(clean(name))
	if base == "" {
		return dirEntry{}, errIsDirectory
	}
	parent, err := m.findDir(dir)
	return dirEntry{parent, base}, err
}

// move changes a name at once. SyncDir makes the change durable.
func (m *Memory) move(n *node, from, to dirEntry) {
	if from.dir != nil {
		delete(from.dir.entries, from.name)
	}
	if to.dir != nil {
		if replaced := to.dir.entries[to.name]; replaced != nil {
			m.recycle(replaced.content.sectors)
		}
		to.dir.entries[to.name] = n
	} else {
		m.recycle(n.content.sectors)
	}
	m.sequence++
	m.names = append(m.names, nameChange{number: m.sequence, node: n, from: from, to: to})
}

// recycle remembers some sectors of a file that is being removed.
func (m *Memory) recycle(sectors []*sector) {
	const most = 16
	for i := 0; i < len(sectors); i += 1 + len(sectors)/most {
		if sectors[i] != nil {
			m.stale = append(m.stale, sectors[i])
		}
	}
	if spare := len(m.stale) - maxStale; spare > 0 {
		m.stale = slices.Delete(m.stale, 0, spare)
	}
}

// MkdirAll counts as two operations for each new directory: creating it and syncing
// its parent. The directory that already exists costs one sync.
func (m *Memory) MkdirAll(dir string) error {
	dir = clean(dir)
	if dir == "" {
		return nil
	}
	m.mu.Lock()
	_, err := m.findDir(dir)
	m.mu.Unlock()
	parent := path.Dir(dir)
	switch {
	case err == nil:
		return m.SyncDir(parent)
	case !errors.Is(err, fs.ErrNotExist):
		return &fs.PathError{Op: OpMkdir.String(), Path: dir, Err: err}
	}
	if err := m.MkdirAll(parent); err != nil {
		return err
	}
	if err := m.mkdir(dir); err != nil {
		return err
	}
	return m.SyncDir(parent)
}

func (m *Memory) mkdir(dir string) error {
	return m.do(Op{Kind: OpMkdir, Name: dir}, func() error {
		at, err := m.findEntry(dir)
		if err != nil {
			return err
		}
		if old := at.dir.entries[at.name]; old != nil {
			if !old.isDir() {
				return fs.ErrExist
			}
			return nil // another goroutine was faster
		}
		if m.lacksInodes() {
			return errNoSpace
		}
		m.move(m.newNode(true), dirEntry{}, at)
		return nil
	})
}

// Create implements FS.
func (m *Memory) Create(name string) (File, error) {
	var file *memoryFile
	err := m.do(Op{Kind: OpCreate, Name: name}, func() error {
		at, err := m.findEntry(name)
		if err != nil {
			return err
		}
		if at.dir.entries[at.name] != nil {
			return fs.ErrExist
		}
		if m.lacksInodes() {
			return errNoSpace
		}
		file = &memoryFile{disk: m, node: m.newNode(false), name: name}
		m.move(file.node, dirEntry{}, at)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return file, nil
}

// Open implements FS.
func (m *Memory) Open(name string) (File, error) {
	var file *memoryFile
	err := m.do(Op{Kind: OpOpen, Name: name}, func() error {
		n, err := m.findFile(name)
		file = &memoryFile{disk: m, node: n, name: name}
		return err
	})
	if err != nil {
		return nil, err
	}
	return file, nil
}

// Rename implements FS.
func (m *Memory) Rename(from, to string) error {
	return m.do(Op{Kind: OpRename, Name: from, To: to}, func() error {
		n, err := m.findFile(from)
		if err != nil {
			return err
		}
		old, err := m.findEntry(from)
		if err != nil {
			return err
		}
		at, err := m.findEntry(to)
		if err != nil {
			return err
		}
		if replaced := at.dir.entries[at.name]; replaced != nil && replaced.isDir() {
			return errIsDirectory
		}
		if old != at {
			m.move(n, old, at)
		}
		return nil
	})
}

// Remove implements FS.
func (m *Memory) Remove(name string) error { return m.remove(name, m.findFile) }

// RemoveDir implements FS.
func (m *Memory) RemoveDir(dir string) error { return m.remove(dir, m.findDir) }

func (m *Memory) remove(name string, find func(string) (*node, error)) error {
	return m.do(Op{Kind: OpRemove, Name: name}, func() error {
		n, err := find(name)
		if err != nil {
			return err
		}
		if len(n.entries) > 0 || n.locked != nil {
			return fs.ErrExist
		}
		at, err := m.findEntry(name)
		if err != nil {
			return err
		}
		m.move(n, at, dirEntry{})
		return nil
	})
}

// List implements FS.
func (m *Memory) List(dir string) ([]string, error) { return m.list(dir, false) }

// ListAll implements FS.
func (m *Memory) ListAll(dir string) ([]string, error) { return m.list(dir, true) }

func (m *Memory) list(dir string, all bool) ([]string, error) {
	names := []string{}
	err := m.do(Op{Kind: OpList, Name: dir}, func() error {
		n, err := m.findDir(dir)
		if err != nil {
			return err
		}
		for name, entry := range n.entries {
			if all || !entry.isDir() {
				names = append(names, name)
			}
		}
		slices.Sort(names)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return names, nil
}

// SyncDir implements FS. If it fails, the changes stay pending.
func (m *Memory) SyncDir(dir string) error {
	last := m.lastChange()
	return m.do(Op{Kind: OpSyncDir, Name: dir}, func() error {
		n, err := m.findDir(dir)
		if err != nil {
			return err
		}
		m.persistNames(func(c *nameChange) bool { return c.number <= last && c.touches(n) })
		return nil
	})
}

// lastChange returns the number of the last change.
func (m *Memory) lastChange() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sequence
}

// persistNames makes durable the changes that keep selects, and those they depend
// on. The others stay pending.
func (m *Memory) persistNames(keep func(*nameChange) bool) {
	kept := make([]bool, len(m.names))
	for i := range slices.Backward(m.names) {
		if kept[i] = kept[i] || keep(&m.names[i]); !kept[i] {
			continue
		}
		for j := range i {
			kept[j] = kept[j] || m.names[i].dependsOn(&m.names[j])
		}
	}
	var waiting []nameChange
	for i, c := range m.names {
		if kept[i] {
			c.apply()
		} else {
			waiting = append(waiting, c)
		}
	}
	m.names = waiting
}

// Lock implements FS. It leaves no file behind.
func (m *Memory) Lock(dir string) (io.Closer, error) {
	var lock *memoryLock
	err := m.do(Op{Kind: OpLock, Name: dir}, func() error {
		n, err := m.findDir(dir)
		if err != nil {
			return err
		}
		if n.locked != nil {
			return ErrLocked
		}
		lock = &memoryLock{disk: m, dir: n, name: dir}
		n.locked = lock
		return nil
	})
	if err != nil {
		return nil, err
	}
	return lock, nil
}

type memoryLock struct {
	disk *Memory
	dir  *node
	name string
}

func (l *memoryLock) Close() error {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	if l.dir.locked != l {
		return &fs.PathError{Op: "close", Path: l.name, Err: fs.ErrClosed}
	}
	l.dir.locked = nil
	return nil
}

// memoryFile is an open file.
type memoryFile struct {
	disk   *Memory
	node   *node
	name   string
	closed bool
}

// do is Memory.do for an operation on an open file.
func (f *memoryFile) do(op Op, effect func(injected error) error) error {
	op.Name = f.name
	return f.disk.attempt(op, func(injected error) error {
		switch {
		case f.closed:
			return fs.ErrClosed
		case op.Offset < 0 || op.Length < 0:
			return fs.ErrInvalid
		}
		return effect(injected)
	})
}

func (f *memoryFile) ReadAt(p []byte, offset int64) (n int, err error) {
	var end error
	err = f.do(Op{Kind: OpRead, Offset: offset, Length: int64(len(p))}, func(injected error) error {
		if injected == nil {
			n, end = f.node.content.readAt(p, offset)
		}
		return injected
	})
	if err == nil {
		err = end
	}
	return n, err
}

func (f *memoryFile) WriteAt(p []byte, offset int64) (n int, err error) {
	err = f.do(Op{Kind: OpWrite, Offset: offset, Length: int64(len(p))}, func(injected error) error {
		fits := min(int64(len(p)), max(0, f.disk.room(f.node)-offset))
		if injected == nil && fits < int64(len(p)) {
			injected = f.disk.refusal()
		} else if injected != nil {
			var short *ShortWrite
			if !errors.As(injected, &short) {
				return injected
			}
			fits = max(0, min(fits, int64(short.Bytes)))
		}
		if n = int(fits); n > 0 {
			f.record(f.node.content.write(p[:n], offset))
		}
		return injected
	})
	return n, err
}

// WritevAt is one write, which a crash tears as a whole.
func (f *memoryFile) WritevAt(pieces [][]byte, offset int64) (int, error) {
	return f.WriteAt(slices.Concat(pieces...), offset)
}

// record keeps a change until it is durable.
func (f *memoryFile) record(c change) {
	f.disk.sequence++
	c.number = f.disk.sequence
	f.node.changes = append(f.node.changes, c)
}

// Sync implements File. If it fails, the pending bytes are lost for good, and later calls succeed without
// them.
func (f *memoryFile) Sync() error {
	last := f.disk.lastChange()
	return f.do(Op{Kind: OpSync}, func(injected error) error {
		n := f.node
		if injected != nil {
			n.changes = nil
			if !f.disk.keepFailed {
				n.content = n.durable.clone()
			}
			return injected
		}
		synced := 0
		for synced < len(n.changes) && n.changes[synced].number <= last {
			n.changes[synced].apply(&n.durable)
			synced++
		}
		n.changes = slices.Clone(n.changes[synced:])
		return nil
	})
}

func (f *memoryFile) Allocate(size int64) error {
	return f.resize(OpAllocate, size, func(old int64) bool { return size > old })
}

func (f *memoryFile) Truncate(size int64) error {
	return f.resize(OpTruncate, size, func(old int64) bool { return size != old })
}

func (f *memoryFile) resize(kind OpKind, size int64, needed func(old int64) bool) error {
	return f.do(Op{Kind: kind, Length: size}, func(injected error) error {
		n := f.node
		switch {
		case injected != nil:
			return injected
		case !needed(n.content.size):
			return nil
		case size > f.disk.room(n):
			return f.disk.refusal()
		}
		if keep := int(size / sectorSize); keep < len(n.content.sectors) {
			f.disk.recycle(n.content.sectors[keep:])
		}
		f.record(n.content.resize(size))
		return nil
	})
}

func (f *memoryFile) Size() (size int64, err error) {
	err = f.do(Op{Kind: OpSize}, func(injected error) error {
		size = f.node.content.size
		return injected
	})
	return size, err
}

func (f *memoryFile) Lost(name string, size int64) bool {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	named, _ := f.disk.find(name)
	return named != f.node || named.content.size < size
}

func (f *memoryFile) Close() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.closed {
		return &fs.PathError{Op: "close", Path: f.name, Err: fs.ErrClosed}
	}
	f.closed = true
	return nil
}

// room returns how long a file may become.
func (m *Memory) room(n *node) int64 {
	bound := m.capacity
	if m.isQuotaLower() {
		bound = m.quota
	}
	if bound == 0 {
		return math.MaxInt64
	}
	return n.content.size + max(0, bound-m.root.bytes())
}

func (m *Memory) isQuotaLower() bool { return m.quota > 0 && (m.capacity == 0 || m.quota < m.capacity) }

// refusal returns the error of a file that exceeds its room.
func (m *Memory) refusal() error {
	if m.isQuotaLower() {
		return errQuota
	}
	return errNoSpace
}

func (m *Memory) lacksInodes() bool { return m.inodes > 0 && m.root.count() >= m.inodes }

// count returns the number of inodes of a file, or of a directory with all below it.
func (n *node) count() int64 {
	sum := int64(1)
	for _, entry := range n.entries {
		sum += entry.count()
	}
	return sum
}

// bytes returns the size of a file, or of all files below a directory.
func (n *node) bytes() (sum int64) {
	if !n.isDir() {
		return n.content.size
	}
	for _, entry := range n.entries {
		sum += entry.bytes()
	}
	return sum
}

// namedFile is a file and its path from the root.
type namedFile struct {
	name string
	node *node
}

// files returns all files that the process sees, sorted by name.
func (m *Memory) files() []namedFile {
	var found []namedFile
	var walk func(prefix string, dir *node)
	walk = func(prefix string, dir *node) {
		for name, n := range dir.entries {
			name = path.Join(prefix, name)
			if n.isDir() {
				walk(name, n)
			} else {
				found = append(found, namedFile{name, n})
			}
		}
	}
	walk("", m.root)
	slices.SortFunc(found, func(a, b namedFile) int { return strings.Compare(a.name, b.name) })
	return found
}
