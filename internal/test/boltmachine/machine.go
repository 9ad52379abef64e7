// Package boltmachine is a durable state machine on bbolt. Its tests check that package rafttest accepts it.
package boltmachine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
)

// values is the only bucket. Its sequence number is the index of the last command.
var values = []byte("values")

type machine struct {
	raft.Unimplemented
	path string
	db   *bbolt.DB
}

// Open opens the machine in a directory. The command "key=value" sets a key, and "key" deletes it. The
// response is the previous value.
func Open(dir string) (raft.StateMachine, error) {
	m := &machine{path: filepath.Join(dir, "state.db")}
	if err := m.open(); err != nil {
		return nil, err
	}
	return m, nil
}

func (m *machine) open() error {
	db, err := bbolt.Open(m.path, 0o600, &bbolt.Options{Timeout: time.Second})
	if err == nil {
		m.db = db
	}
	return err
}

func (m *machine) Close() error { return m.db.Close() }

func (m *machine) ApplyTransaction(commands []raft.Command, results []raft.ApplyResult) error {
	return m.db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(values)
		if err != nil {
			return err
		}
		for i, c := range commands {
			key, value, sets := bytes.Cut(c.Data, []byte("="))
			results[i].Response = bytes.Clone(b.Get(key))
			if sets {
				results[i].Err = b.Put(key, value) // refuses a bad key, on every member alike
			} else {
				results[i].Err = b.Delete(key)
			}
		}
		return b.SetSequence(uint64(commands[len(commands)-1].Index))
	})
}

func (m *machine) AppliedIndex() (index raft.Index, err error) {
	err = m.db.View(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(values); b != nil {
			index = raft.Index(b.Sequence())
		}
		return nil
	})
	return index, err
}

// Sync writes nothing, because each transaction is durable.
func (m *machine) Sync() (raft.Index, error) { return m.AppliedIndex() }

func (m *machine) CaptureSnapshot() (raft.SnapshotView, error) {
	tx, err := m.db.Begin(false)
	return view{tx}, err
}

// RestoreFrom replaces the file of the database. Closing the old one waits for an open view.
func (m *machine) RestoreFrom(_ context.Context, r io.Reader) error {
	f, err := os.Create(m.path + ".new")
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	if err := errors.Join(err, f.Sync(), f.Close(), m.db.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), m.path); err != nil {
		return err
	}
	return errors.Join(vfs.OS().SyncDir(filepath.Dir(m.path)), m.open())
}

type view struct{ tx *bbolt.Tx }

func (v view) WriteTo(_ context.Context, w io.Writer) error {
	_, err := v.tx.WriteTo(w)
	return err
}

func (v view) Checksum(ctx context.Context) (sum uint64, err error) {
	h := fnv.New64a()
	if b := v.tx.Bucket(values); b != nil {
		err = b.ForEach(func(key, value []byte) error {
			fmt.Fprintf(h, "%q%q", key, value)
			return ctx.Err()
		})
	}
	return h.Sum64(), err
}

func (v view) Close() error { return v.tx.Rollback() }
