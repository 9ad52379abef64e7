// Package store keeps the shards of one host in Pebble.
//
//   - store.go: opening and closing, and which database has which shard. replicas.go: the life of a replica's state.
//   - database.go: one Pebble directory, and its flushes. volume.go: what happens when its writes fail.
//   - damage.go: how much of a damaged directory is opened.
//   - machine.go: the state machine of a shard. header.go, keys.go, command.go, reply.go: its formats.
//   - requests.go: why a request runs once. application.go, tx.go: Apply and Query. events.go: what waits for Deliver.
//   - snapshot.go: the state as a stream. load.go: how a restore fills a shard.
//
// A host has one database, in a directory with a number. If that is damaged, new replicas go to one with the next number.
// The others go on voting until they are replaced, and then the damaged directory is removed.
package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/raft/raft"
)

// Options are what a store needs.
type Options struct {
	FS           vfs.FS
	Logger       *zap.Logger // should limit its lines, because a client can repeat a panic
	Apply, Query Function
	Errors       []error            // raft.Config.ApplyErrors
	OnEvents     func(raft.GroupID) // is told of a shard that has events, and must not block
	Limits       Limits
}

// Limits bound what a shard keeps beside its data. All replicas must have the same.
type Limits struct {
	ChosenFor, DrawnFor time.Duration // how long replies stay, by who has made the id
	ReplyBytes          uint64        // for each of these two kinds
	EventBytes          uint64
}

// DefaultLimits are those of every fleet. Only tests have others.
var DefaultLimits = Limits{ChosenFor: 24 * time.Hour, DrawnFor: 10 * time.Minute, ReplyBytes: 64 << 20, EventBytes: 64 << 20}

const (
	reserveName  = "reserve" // allocated space that lets a database open on a full volume
	reserveBytes = 4 << 20
	trashName    = "trash" // a database that is being removed
	maxMargin    = 1 << 30 // of free space that commands leave, at most a quarter of the volume
)

// Store has the state of all shards of a host.
type Store struct {
	options Options
	dir     string
	volume  *volume
	room    atomic.Int64 // bytes that may still be written before the margin of the volume is reached

	Interrupt func() // ends all waits for space, so that the replicas can stop

	mu        sync.RWMutex // guards what follows
	databases []*database  // the oldest first
	last      int          // the number of the newest
	replicas  map[raft.GroupID]*replica
	knowsAll  bool // replicas has every group of which the host has a log
}

// Open opens or creates the store in dir, whose parent must exist.
func Open(dir string, options Options) (_ *Store, err error) {
	s := &Store{options: options, dir: dir, volume: newVolume(options.FS), replicas: map[raft.GroupID]*replica{}}
	s.Interrupt = sync.OnceFunc(func() { close(s.volume.impatient) })
	if err := s.openAll(); err != nil {
		return nil, errors.Join(fmt.Errorf("fleet: cannot open the database in %s: %w", dir, classify(err)), s.Close())
	}
	s.volume.isPatient.Store(true)
	s.measure()
	return s, nil
}

func (s *Store) path(name string) string { return s.options.FS.PathJoin(s.dir, name) }

func (s *Store) openAll() error {
	fs := s.options.FS
	if err := fs.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	_ = fs.Remove(s.path(reserveName)) // there may be none
	defer s.reserve()
	names, err := fs.List(s.dir)
	if err = cmp.Or(err, syncDir(fs, fs.PathDir(s.dir)), fs.RemoveAll(s.path(trashName))); err != nil {
		return err
	}
	var numbers []int
	for _, name := range names {
		if n, err := strconv.Atoi(name); err == nil {
			numbers = append(numbers, n)
		}
	}
	if slices.Sort(numbers); len(numbers) == 0 {
		numbers = []int{1}
	}
	for _, n := range numbers {
		if err := s.addDatabase(n); err != nil {
			return err
		}
	}
	return s.volume.err()
}

// addDatabase opens a database that takes the place of the newest one.
func (s *Store) addDatabase(n int) error {
	d, err := openDatabase(s.path(strconv.Itoa(n)), s.volume, s.options.Logger)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, older := range s.databases {
		older.isDamaged.Store(true)
	}
	s.databases, s.last = append(s.databases, d), n
	s.findMarks(d)
	return nil
}

func (s *Store) newest() *database { return s.databases[len(s.databases)-1] }

// reserve does what it can. A volume without that space is reported as full anyway.
func (s *Store) reserve() {
	if file, err := s.options.FS.Create(s.path(reserveName), vfs.WriteCategoryUnspecified); err == nil {
		_ = file.Preallocate(0, reserveBytes)
		_ = file.Close()
	}
}

// measure keeps a margin on the volume, so that flushes, compactions and deletions go on when commands are refused.
// The host's log takes no entry either without room for about five of its files, each up to 1/32 of the volume.
func (s *Store) measure() {
	usage, err := s.options.FS.GetDiskUsage(s.dir)
	if err != nil { // a refused write still shows
		s.room.Store(1 << 62)
		return
	}
	room := int64(min(usage.AvailBytes, 1<<62)) - int64(min(usage.TotalBytes/4, maxMargin))
	for _, d := range s.databases {
		room -= d.unflushed()
	}
	if room < 0 { // only a flush shows how much the newest batches take, and lets deletions free space
		s.newest().wantFlush()
	}
	s.room.Store(room)
}

var errNearlyFull = fmt.Errorf("%w: the volume of the database is nearly full", raft.ErrDiskFull)

// Full returns why the store should get no more data, or nil.
func (s *Store) Full() error {
	if _, err := s.volume.trouble(); err != nil {
		return classify(err)
	} else if s.room.Load() < 0 {
		return errNearlyFull
	}
	return nil
}

// IsDamaged reports whether some database is.
func (s *Store) IsDamaged() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.databases[0].isDamaged.Load()
}

// Tend does what is due, and must be called about once a second. held returns the groups of which the host has a log.
func (s *Store) Tend(held func() []raft.GroupID) error {
	s.mu.RLock()
	s.measure()
	hasWork := s.databases[0].isDamaged.Load() || s.hasLooseEnds()
	s.mu.RUnlock()
	if !hasWork {
		return nil
	}
	return errors.Join(s.tidyReplicas(held), s.replaceDamaged(held()))
}

// replaceDamaged begins a database in place of a damaged one, and removes that once no replica needs it. Only it changes
// the list of databases, so it holds mu for no wait.
func (s *Store) replaceDamaged(held []raft.GroupID) (err error) {
	if s.newest().isDamaged.Load() {
		if err = s.Full(); err == nil {
			err = s.addDatabase(s.last + 1)
		}
	}
	oldest := s.takeUnneeded(held)
	if oldest == nil {
		return err
	}
	_ = oldest.close() // nothing of it is needed
	s.options.Logger.Info("remove the damaged database", zap.String("because", "its replicas are replaced"))
	return errors.Join(s.options.FS.Rename(oldest.dir, s.path(trashName)), syncDir(s.options.FS, s.dir), s.options.FS.RemoveAll(s.path(trashName)))
}

// takeUnneeded takes the oldest database off the list if that is damaged and has no replica, or returns nil.
func (s *Store) takeUnneeded(held []raft.GroupID) *database {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.knowsAll = s.knowsAll || !slices.ContainsFunc(held, func(group raft.GroupID) bool { return s.replicas[group] == nil })
	oldest := s.databases[0]
	if len(s.databases) == 1 || !s.knowsAll {
		return nil
	}
	for _, r := range s.replicas {
		if r.db == oldest || r.db == nil {
			return nil
		}
	}
	s.databases = s.databases[1:]
	return oldest
}

// Fail makes the store behave as if its process had crashed.
func (s *Store) Fail(err error) { s.volume.fail(err) }

// Failed returns a channel that is closed once the store cannot go on.
func (s *Store) Failed() <-chan struct{} { return s.volume.failed }

// Err returns why.
func (s *Store) Err() error { return s.volume.err() }

// Close must follow the stop of all replicas. It flushes what it can, and their logs have the rest.
func (s *Store) Close() (err error) {
	s.Interrupt()
	for _, d := range s.databases {
		_ = d.sync(d.written.Load())
		err = errors.Join(err, d.close())
	}
	return err
}
