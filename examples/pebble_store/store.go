package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/raft/raft"
)

var errDeleting = errors.New("the replica is being deleted")

// store is the database of a host, with the state machines of its replicas.
type store struct{ db *pebble.DB }

// quietLogger passes on only errors.
type quietLogger struct{ pebble.Logger }

func (quietLogger) Infof(string, ...any) {}

func openStore(dir string, fs vfs.FS) (*store, error) {
	options := &pebble.Options{
		FS: fs, Logger: quietLogger{pebble.DefaultLogger},
		FormatMajorVersion:    pebble.FormatColumnarBlocks,
		FlushDelayDeleteRange: 10 * time.Second, // otherwise an idle host keeps the space of a deleted replica
	}
	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10) // each command looks up an old value, which may not exist
	db, err := pebble.Open(dir, options)
	if err != nil {
		return nil, fmt.Errorf("open the database in %s: %w", dir, err)
	}
	return &store{db: db}, nil
}

// open is HostConfig.Open.
func (s *store) open(group raft.GroupID, isNew bool, _ *raft.Config) (raft.StateMachine, error) {
	if _, isDeleting, err := lookUp(s.db, groupKey(kindDeletion, group)); err != nil {
		return nil, fmt.Errorf("open group %d: %w", group, err)
	} else if isDeleting {
		return nil, errDeleting
	}
	m := s.machine(group)
	if isNew {
		if err := m.clear(pebble.Sync); err != nil {
			return nil, fmt.Errorf("discard the old state of group %d: %w", group, err)
		}
	}
	return m, nil
}

// machine returns the state machine of a group, which keeps nothing in memory.
func (s *store) machine(group raft.GroupID) *machine { return &machine{db: s.db, group: group} }

// beginDeletion durably marks a group. Until endDeletion, open refuses the group, so no new replica loses its keys.
func (s *store) beginDeletion(group raft.GroupID) error {
	return update(s.db, pebble.Sync, func(b *pebble.Batch) error { return b.Set(groupKey(kindDeletion, group), nil, nil) })
}

// endDeletion drops the keys of a group together with its mark.
func (s *store) endDeletion(group raft.GroupID) error {
	return update(s.db, pebble.Sync, func(b *pebble.Batch) error {
		return errors.Join(clearGroup(b, group), b.Delete(groupKey(kindDeletion, group), nil))
	})
}

// deletions returns the groups that are marked.
func (s *store) deletions() (groups []raft.GroupID, err error) {
	err = scan(s.db, []byte{kindDeletion}, []byte{kindDeletion + 1}, func(key, _ []byte) error {
		groups = append(groups, raft.GroupID(binary.BigEndian.Uint64(key[1:])))
		return nil
	})
	return groups, err
}

// close must follow Host.Stop, which waits for all readers. A closed database panics.
func (s *store) close() error { return s.db.Close() }
