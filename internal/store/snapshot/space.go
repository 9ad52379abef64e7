package snapshot

import (
	"context"
	"errors"
	iofs "io/fs"

	"github.com/raft/raft/internal/store/vfs"
)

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
	return s.RemoveOlder(ctx, than)
}

// RemoveOlder removes the snapshots that are older than an entry. The removals need not be durable. It hurries once ctx has ended.
func (s *Store) RemoveOlder(ctx context.Context, than ID) error {
	s.removing.RLock()
	defer s.removing.RUnlock()
	retired, err := s.unlistOlder(than)
	if retired == "" {
		return err
	}
	return errors.Join(err, vfs.VolumeOf(s.fs, s.dir).RemoveInSteps(ctx, s.path(retired), s.options.SyncBytes))
}

// EraseBefore durably removes the checkpoint and the snapshots from before an entry, except for the newest snapshot. It removes
// none unless that one is intact.
func (s *Store) EraseBefore(ctx context.Context, index uint64) error {
	if files := s.List(); len(files) > 1 && files[len(files)-1].Index < index {
		newest := files[0].ID
		if err := s.Verify(ctx, newest); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
		if err := s.RemoveOlder(ctx, ID{Index: min(index, newest.Index)}); err != nil {
			return err
		}
	}
	if err := s.RemoveCheckpointBefore(index); err != nil {
		return err
	}
	s.removing.Lock() // another call may still be cutting a file
	defer s.removing.Unlock()
	return s.fs.SyncDir(s.dir)
}

// unlistOlder removes those snapshots, except for one that may be removed in steps. It returns the new name of that, or "".
func (s *Store) unlistOlder(than ID) (retired string, err error) {
	s.naming.Lock()
	defer s.naming.Unlock()
	for _, info := range s.List() {
		if info.Compare(than) >= 0 {
			continue
		}
		name, mayCut := s.retire(info)
		if mayCut {
			retired = name
		} else if err := s.remove(name); err != nil {
			return retired, err
		}
		s.forget(info)
	}
	return retired, nil
}

// retire returns the name of a file that is to be removed. It makes a large stream a temporary file, which may be cut unless
// it is being read. Other files are never cut, because a user may keep a hard link to one.
func (s *Store) retire(info Info) (name string, mayCut bool) {
	whole, temporary := fileName(info.ID), tempName(info.ID, info.Identity)
	if info.Identity != s.lastStream.Load() || info.Size <= s.options.SyncBytes || s.fs.Rename(s.path(whole), s.path(temporary)) != nil {
		return whole, false
	}
	return temporary, s.readers.Load() == 0 && s.fs.SyncDir(s.dir) == nil // or a crash could leave a cut snapshot
}
