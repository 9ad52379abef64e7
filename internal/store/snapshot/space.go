package snapshot

import "context"

// Usage says how many bytes the files of a store take.
type Usage struct {
	Newest     int64
	Older      int64 // what DropOlder would free
	Unfinished int64 // of snapshots that are being written or received
}

// Usage returns how many bytes the files take. It calls measure before any of them is replaced or dropped, so that
// no space counts both as used and as free.
func (s *Store) Usage(measure func()) Usage {
	s.naming.Lock()
	defer s.naming.Unlock()
	defer measure()
	s.mu.Lock()
	defer s.mu.Unlock()
	var u Usage
	for _, info := range []*Info{&s.written, &s.streamed, s.partial} {
		if info != nil && s.checkNewer(info.ID) == nil {
			u.Unfinished += info.Size
		}
	}
	for _, info := range s.files {
		if u.Newest > 0 {
			u.Older += info.Size
		} else if info.Err == nil {
			u.Newest = info.Size
		}
	}
	return u
}

// setUnfinished records how far a growing file is.
func (s *Store) setUnfinished(file *Info, info Info) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*file = info
}

// DropOlder removes the snapshots that are older than one. It reads that one first, and removes nothing unless
// it is intact.
func (s *Store) DropOlder(ctx context.Context, than ID) error {
	if err := s.Verify(ctx, than); err != nil {
		return err
	}
	return s.RemoveOlder(than)
}

// RemoveOlder removes the snapshots that are older than an entry. The removals need not be durable.
func (s *Store) RemoveOlder(than ID) error {
	s.naming.Lock()
	defer s.naming.Unlock()
	for _, info := range s.List() {
		if info.Compare(than) >= 0 {
			continue
		}
		if err := s.remove(fileName(info.ID)); err != nil {
			return err
		}
		s.forget(info)
	}
	return nil
}
