package store

import (
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/raft/raft"
)

// Machine is the state machine of one shard. Its whole state is in the database that all shards of the host share.
type Machine struct {
	raft.Unimplemented
	store *Store
	db    *database
	group raft.GroupID

	header   atomic.Pointer[Header] // as in the database
	position atomic.Int64           // of its last batch there
}

// The node finds these by type assertion, so it would ignore a method with a wrong signature.
var _ interface {
	raft.TransactionalStateMachine
	raft.StreamingStateMachine
	raft.DurableStateMachine
	raft.ChecksumStateMachine
	raft.BackupChecker
} = (*Machine)(nil)

// Header returns the present one, which must not be changed.
func (m *Machine) Header() *Header { return m.header.Load() }

// applier is one batch of commands.
type applier struct {
	Header
	store  *Store
	limits *Limits
	batch  *pebble.Batch
	group  raft.GroupID
}

// ApplyTransaction stores the effects of the commands and the last index in one atomic batch. Small commands can write a
// lot, so it may take several. After an error a node stops, and its next start goes on from the stored index.
func (m *Machine) ApplyTransaction(commands []raft.Command, results []raft.ApplyResult) error {
	for len(commands) > 0 {
		count, err := m.applyBatch(commands, results)
		if err != nil {
			return err
		}
		commands, results = commands[count:], results[count:]
	}
	return nil
}

// applyBatch applies the first commands, and returns how many.
func (m *Machine) applyBatch(commands []raft.Command, results []raft.ApplyResult) (count int, err error) {
	batch := m.db.NewIndexedBatch() // a command reads what the earlier ones have written
	defer batch.Close()
	a := &applier{Header: *m.Header(), store: m.store, limits: &m.store.options.Limits, batch: batch, group: m.group}
	for ; count < len(commands) && batch.Len() < flushBytes; count++ {
		reply, err := a.apply(commands[count])
		if err != nil {
			return 0, err // the database has failed, so the replica stops
		}
		results[count].Response = reply.AppendTo(nil)
	}
	return count, m.commit(batch, a.Header)
}

// commit stores a batch together with the header that describes the state after it.
func (m *Machine) commit(batch *pebble.Batch, h Header) error {
	if err := h.write(batch, m.group); err != nil {
		return err
	}
	size := batch.Len()
	position, err := m.db.commit(batch)
	if err != nil {
		return err
	}
	m.position.Store(position)
	m.header.Store(&h)
	m.store.room.Add(-int64(size))
	if h.Events > 0 {
		m.store.options.OnEvents(m.group)
	}
	return nil
}

func (a *applier) apply(command raft.Command) (Reply, error) {
	c, err := DecodeCommand(command.Data)
	if err != nil {
		return Reply{}, err
	}
	if a.Applied == 0 || command.Index-a.Applied >= historyGap {
		a.beginHistory(&c)
	}
	a.Applied = command.Index
	switch c.Op {
	case OpExecute:
		a.Table, a.Shard = c.Table, c.Shard
		return a.execute(&c)
	case OpDelivered:
		err = a.removeEvents(c.Number)
	case OpClose:
		a.IsClosed = true
	case OpLoad, opBareSeal, OpSeal:
		return a.load(&c)
	}
	return Reply{Code: Done}, err
}

// put stores what the application has made, or deletes the key if value is nil. The checksum is a sum, so the order of
// the writes of one command does not matter, and it needs no old value.
func (a *applier) put(key, value []byte) error {
	var hash xxhash.Digest
	hash.ResetWithSeed(uint64(a.Applied)<<17 ^ uint64(len(key)))
	_, _ = hash.Write(key[groupBytes:])
	_, _ = hash.Write(value)
	if value == nil {
		a.Checksum -= hash.Sum64()
		return a.batch.Delete(key, nil)
	}
	a.Checksum += hash.Sum64()
	return a.batch.Set(key, value, nil)
}

// AppliedIndex returns the index of the last command that the database has kept.
func (m *Machine) AppliedIndex() (raft.Index, error) { return m.Header().Applied, nil }

// Sync flushes the database, unless an earlier flush has covered this shard.
func (m *Machine) Sync() (raft.Index, error) {
	applied := m.Header().Applied
	return applied, m.db.sync(m.position.Load())
}

// Checksum reads nothing, however large the state is.
func (m *Machine) Checksum() (uint64, error) { return m.Header().Checksum, nil }
