package main

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/raft/raft"
)

// machine is the state machine of one group. Its whole state is in the database that all groups of the host share.
type machine struct {
	raft.Unimplemented
	db    *pebble.DB
	group raft.GroupID
}

// The node finds these by type assertion, so it would ignore a method with a wrong signature.
var _ interface {
	raft.TransactionalStateMachine
	raft.StreamingStateMachine
	raft.DurableStateMachine
	raft.ChecksumStateMachine
	raft.BackupChecker
} = (*machine)(nil)

// ApplyTransaction stores the effects of the commands, the last index and the checksum in one atomic batch.
func (m *machine) ApplyTransaction(commands []raft.Command, results []raft.ApplyResult) error {
	batch := m.db.NewIndexedBatch() // a command reads what the earlier ones have written
	defer batch.Close()
	h, err := readHeader(batch, m.group)
	if err != nil {
		return err
	}
	for i, command := range commands {
		if results[i], err = m.execute(batch, &h, command.Data); err != nil {
			return err
		}
		h.applied = command.Index
	}
	if err := batch.Set(groupKey(kindHeader, m.group), h.encode(), nil); err != nil {
		return err
	}
	return commit(batch, pebble.NoSync) // the log keeps the commands until Sync
}

// execute adds a command to a batch. A bad command is refused in the result, because all replicas refuse it alike.
// The error is a failure of this host's database.
func (m *machine) execute(batch *pebble.Batch, h *header, data []byte) (result raft.ApplyResult, err error) {
	c, refusal := decodeCommand(data)
	if refusal != nil {
		return raft.ApplyResult{Err: refusal}, nil
	}
	key := dataKey(m.group, c.key)
	old, found, err := lookUp(batch, key)
	if err != nil {
		return result, err
	}
	if c.op == opAdd {
		if c.value, refusal = add(old, c.value); refusal != nil {
			return raft.ApplyResult{Err: refusal}, nil
		}
		result.Response = c.value
	}
	if found {
		h.checksum -= hashPair(c.key, old)
	}
	if c.op == opDelete {
		return result, batch.Delete(key, nil)
	}
	h.checksum += hashPair(c.key, c.value)
	return result, batch.Set(key, c.value, nil)
}

// AppliedIndex returns the index of the last command that the database has kept.
func (m *machine) AppliedIndex() (raft.Index, error) {
	h, err := readHeader(m.db, m.group)
	return h.applied, err
}

// Sync syncs Pebble's write-ahead log, and with it all earlier batches of all groups.
func (m *machine) Sync() (raft.Index, error) {
	applied, err := m.AppliedIndex()
	if err != nil {
		return 0, err
	}
	return applied, update(m.db, pebble.Sync, func(b *pebble.Batch) error { return b.LogData(nil, nil) })
}

// Checksum reads one key, however large the state is.
func (m *machine) Checksum() (uint64, error) {
	h, err := readHeader(m.db, m.group)
	return h.checksum, err
}
