package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/raft/raft"
)

// A deletion stores a mark, has the host delete the log, and then drops the state with the mark. So a state without a log
// is dropped only if it is marked. Any other may be the last copy.

// replica is what the store knows of one.
type replica struct {
	db       *database // nil while that is being found
	machine  *Machine  // nil if it is not open
	isMarked bool
	isBusy   bool // it is being opened or deleted
}

// findMarks skips those that it cannot read, whose states go with their damaged database. mu is held.
func (s *Store) findMarks(d *database) {
	_ = scanKind(d, 0, kindMark, nil, func(rest, _ []byte) error {
		s.replicas[raft.GroupID(binary.BigEndian.Uint64(rest))] = &replica{db: d, isMarked: true}
		return nil
	})
}

// change runs f, which may wait for the disk, as the only one for a group. f gets a copy of the replica, and leaves its db nil
// once that has no state.
func (s *Store) change(group raft.GroupID, f func(*replica) error) error {
	s.mu.Lock()
	r := s.replicas[group]
	if r == nil {
		r = new(replica)
		s.replicas[group] = r
	}
	wasBusy, changed, databases, knowsAll := r.isBusy, *r, s.databases, s.knowsAll
	r.isBusy = true
	s.mu.Unlock()
	if wasBusy {
		return fmt.Errorf("%w: the replica of group %d is being opened or deleted", raft.ErrChangeInProgress, group)
	}
	if changed.db == nil {
		changed.db = find(databases, group, !knowsAll)
	}
	err := f(&changed)
	s.mu.Lock()
	defer s.mu.Unlock()
	if *r = changed; r.db == nil {
		delete(s.replicas, group)
	}
	return err
}

// find returns the database that has or may have the state of a group, or else the newest. What damage hides counts only
// for a replica with a log, because a new one would otherwise have to wait until that database is gone.
func find(databases []*database, group raft.GroupID, mayHaveLog bool) *database {
	for _, d := range slices.Backward(databases) {
		if h, err := readHeader(d, group); h.Applied > 0 || err != nil && (mayHaveLog || !d.isDamaged.Load()) {
			return d
		}
	}
	return databases[len(databases)-1]
}

// OpenMachine is raft.HostConfig.Open.
func (s *Store) OpenMachine(group raft.GroupID, isNew bool) (m *Machine, err error) {
	if isNew {
		if err := s.change(group, func(r *replica) error { return r.discard(group) }); err != nil {
			return nil, err
		}
	}
	err = s.change(group, func(r *replica) error {
		h, err := readHeader(r.db, group)
		if err == nil && r.isMarked { // the deletion has not happened
			_, err = r.db.update(func(b *pebble.Batch) error { return b.Delete(markKey(group), nil) })
		}
		if err != nil {
			return err
		}
		m = &Machine{store: s, db: r.db, group: group}
		m.header.Store(&h)
		if h.Applied > 0 { // an earlier run of the replica may have left batches in memory
			m.position.Store(r.db.written.Load())
		}
		r.machine, r.isMarked = m, false
		return nil
	})
	if err == nil && m.Header().Events > 0 {
		s.options.OnEvents(group)
	}
	return m, err
}

// discard durably drops the state and the mark.
func (r *replica) discard(group raft.GroupID) error {
	if h, err := readHeader(r.db, group); err != nil || h.Applied > 0 || r.isMarked {
		r.isMarked = true // so that a second attempt syncs too
		err := r.db.updateDurably(func(b *pebble.Batch) error { return errors.Join(clearGroup(b, group), b.Delete(markKey(group), nil)) })
		if err != nil {
			return err
		}
	}
	*r = replica{}
	return nil
}

// Delete drops the state of a group once deleteLog has succeeded, which must stop the replica. None is opened meanwhile.
func (s *Store) Delete(group raft.GroupID, deleteLog func() error) error {
	return s.change(group, func(r *replica) error {
		r.isMarked = true
		if err := r.db.updateDurably(func(b *pebble.Batch) error { return b.Set(markKey(group), nil, nil) }); err != nil {
			return err
		}
		if err := deleteLog(); err != nil {
			return err
		}
		return r.discard(group)
	})
}

// isLooseEnd reports whether an error or a crash may have left a replica without its log.
func (r *replica) isLooseEnd() bool { return !r.isBusy && (r.isMarked || r.machine == nil) }

// hasLooseEnds is called with mu held.
func (s *Store) hasLooseEnds() bool {
	for _, r := range s.replicas {
		if r.isLooseEnd() {
			return true
		}
	}
	return false
}

// tidyReplicas completes the deletions whose logs are gone, and forgets the replicas that could not be opened and have no log.
func (s *Store) tidyReplicas(held func() []raft.GroupID) (err error) {
	loose := map[raft.GroupID]replica{}
	s.mu.RLock()
	for group, r := range s.replicas {
		if r.isLooseEnd() {
			loose[group] = *r
		}
	}
	s.mu.RUnlock()
	for _, group := range held() {
		delete(loose, group)
	}
	for group, seen := range loose {
		err = errors.Join(err, s.change(group, func(r *replica) error {
			switch {
			case *r != seen:
			case r.isMarked:
				return r.discard(group)
			default:
				r.db = nil
			}
			return nil
		}))
	}
	return err
}

// Machine returns the state machine that was opened last for a group, or nil.
func (s *Store) Machine(group raft.GroupID) *Machine {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if r := s.replicas[group]; r != nil {
		return r.machine
	}
	return nil
}

// IsInDamaged reports whether the state of a group is in a damaged database.
func (s *Store) IsInDamaged(group raft.GroupID) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	r := s.replicas[group]
	return r != nil && r.db != nil && r.db.isDamaged.Load()
}
