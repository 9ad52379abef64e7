package snapshot

import (
	"errors"
	"fmt"
	"io"

	"github.com/raft/raft/internal/store/vfs"
)

// CopyFor durably copies a snapshot for a cluster with another fingerprint. The copy has no
// effect yet. It replaces the snapshot when the directory is opened with that fingerprint.
// With any other fingerprint, Clean removes it.
func (s *Store) CopyFor(fingerprint [16]byte, id ID) error {
	raw, err := s.Raw(id)
	if err != nil {
		return err
	}
	return errors.Join(s.copyFor(fingerprint, raw), raw.Close())
}

func (s *Store) copyFor(fingerprint [16]byte, raw *Raw) error {
	copied := raw.layout
	copied.fingerprint = fingerprint
	temp := tempName(copied.id, s.options.Random())
	file, err := s.fs.Create(s.path(temp))
	if err != nil {
		return err
	}
	err = s.writeCopy(file, copied, raw)
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, s.remove(temp))
	}
	if err := s.fs.Rename(s.path(temp), s.path(copyName(copied.id))); err != nil {
		return err
	}
	return s.fs.SyncDir(s.dir)
}

// writeCopy writes a copy, which differs from the snapshot only in its header, and reads all of it back.
func (s *Store) writeCopy(file vfs.File, copied layout, raw *Raw) error {
	rest := io.NewSectionReader(raw, headerBytes, copied.size-headerBytes)
	if _, err := file.WriteAt(copied.encode(), 0); err != nil {
		return err
	}
	if _, err := io.Copy(io.NewOffsetWriter(file, headerBytes), rest); err != nil {
		return err
	}
	w := newWalker(file, raw.name, copied)
	for more := true; more; {
		var err error
		if _, more, err = w.next(w.size); err != nil {
			return fmt.Errorf("copy of %w", err)
		}
	}
	return file.Sync()
}

// promoteCopies renames the copies that were made for the store's cluster, so that they replace
// their snapshots. It reports whether these files include such a copy.
func (s *Store) promoteCopies(names []string) (promoted bool, err error) {
	for _, name := range names {
		id, ok := parseCopy(name)
		if !ok {
			continue
		}
		if own, err := s.isForThisCluster(name); err != nil {
			return promoted, err
		} else if !own {
			continue
		}
		if s.options.ReadOnly {
			s.copies[id] = true
			continue
		}
		if err := s.fs.Rename(s.path(name), s.path(fileName(id))); err != nil {
			return promoted, err
		}
		promoted = true
	}
	return promoted, nil
}

// isForThisCluster reports whether a copy was made for the store's cluster.
func (s *Store) isForThisCluster(name string) (bool, error) {
	file, err := s.fs.Open(s.path(name))
	if err != nil {
		return false, err
	}
	defer file.Close()
	b := make([]byte, headerBytes)
	var corrupt *vfs.CorruptError
	if err := readFull(file, s.path(name), b, 0); errors.As(err, &corrupt) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	h, err := decodeHeader(b)
	return err == nil && h.fingerprint == s.options.Fingerprint, nil
}
