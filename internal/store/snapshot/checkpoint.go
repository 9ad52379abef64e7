package snapshot

import (
	"errors"
	"io"
	iofs "io/fs"
	"math"

	"github.com/raft/raft/internal/store/vfs"
)

// checkpointName is the file with the metadata of a state that a durable state machine keeps itself.
const checkpointName = "checkpoint"

// WriteCheckpoint durably replaces the checkpoint. After an error a crash may leave the old one or the new one.
func (s *Store) WriteCheckpoint(id ID, metadata []byte) error {
	s.checkpointing.Lock()
	defer s.checkpointing.Unlock()
	if err := s.replace(s.path(checkpointName), id, metadata, func(io.Writer) error { return nil }); err != nil {
		return err
	}
	s.checkpoint = id
	return s.fs.SyncDir(s.dir)
}

// replace writes a file in the format of a snapshot, and then gives it its name, which is not durable yet.
func (s *Store) replace(path string, id ID, metadata []byte, data func(io.Writer) error) error {
	temp := tempName(ID{}, s.options.Random())
	err := vfs.WriteFile(s.fs, s.path(temp), func(file io.Writer) error {
		e := s.NewEncoder(id, file)
		if err := e.Begin(metadata); err != nil {
			return err
		}
		if err := data(e); err != nil {
			return err
		}
		return e.End()
	})
	if err == nil {
		err = s.fs.Rename(s.path(temp), path)
	}
	if err != nil {
		return errors.Join(err, s.remove(temp))
	}
	return nil
}

// ReadCheckpoint returns the checkpoint, or zeros if there is none. Damage is a *vfs.CorruptError. It ignores the
// fingerprint, which changes in a recovery: the caller compares the entry with its log.
func (s *Store) ReadCheckpoint() (id ID, metadata []byte, err error) {
	s.checkpointing.Lock()
	defer s.checkpointing.Unlock()
	name := s.path(checkpointName)
	file, err := s.fs.Open(name)
	switch isMissing := errors.Is(err, iofs.ErrNotExist); {
	case isMissing && s.checkpoint != ID{}:
		return ID{}, nil, vfs.Corruptf(name, 0, "it has vanished")
	case isMissing:
		return ID{}, nil, nil
	case err != nil:
		return ID{}, nil, err
	}
	defer file.Close() // it was only read
	stream, err := NewStream(io.NewSectionReader(file, 0, math.MaxInt64), name)
	if err == nil {
		_, err = io.Copy(io.Discard, stream) // this checks the trailer
	}
	if err != nil {
		return ID{}, nil, err
	}
	s.checkpoint = stream.ID
	return stream.ID, stream.Metadata, nil
}

// RemoveCheckpointBefore removes the checkpoint if it is known to be of an earlier entry. That need not be durable.
func (s *Store) RemoveCheckpointBefore(index uint64) error {
	s.checkpointing.Lock()
	defer s.checkpointing.Unlock()
	if s.checkpoint == (ID{}) || s.checkpoint.Index >= index {
		return nil
	}
	s.checkpoint = ID{}
	return s.remove(checkpointName)
}
