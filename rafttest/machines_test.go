package rafttest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raft/raft"
)

func draw(r *rand.Rand) []byte { return []byte{'a' + byte(r.IntN(6)), '0' + byte(r.IntN(10))} }

// table is a machine with at most one bug. A command is a key and a value, of a byte each. The value 0
// deletes. The reply has the previous value and the number of commands.
type table struct {
	Values map[string][]byte
	Count  int
	Index  raft.Index

	bug, dir string
	buffer   []byte
}

func opens(kind func(*table) (raft.StateMachine, error), bug string) opener {
	return func(dir string) (raft.StateMachine, error) {
		return kind(&table{Values: map[string][]byte{}, bug: bug, dir: dir})
	}
}

func plain(m *table) (raft.StateMachine, error) { return m, nil }

func (m *table) Apply(command []byte) ([]byte, error) {
	m.Count++
	key := string(command[:1])
	reply := fmt.Appendf(nil, "%s #%d", m.Values[key], m.Count)
	m.Values[key] = bytes.Clone(command[1:])
	switch m.bug {
	case "directory":
		return nil, errors.New(m.dir)
	case "chance":
		reply = fmt.Append(reply, rand.Uint64())
	case "map order":
		reply = fmt.Append(reply, slices.Collect(maps.Keys(m.Values)))
	case "clock":
		reply = fmt.Append(reply, time.Now().Hour())
	case "month":
		reply = fmt.Append(reply, time.Now().Month())
	case "keeps command":
		m.Values[key] = command[1:]
	case "changes command":
		command[0] = 0
	case "reuses response":
		m.buffer = append(m.buffer[:0], reply...)
		reply = m.buffer
	case "panic":
		panic("on purpose")
	}
	if command[1] == '0' {
		delete(m.Values, key)
	}
	return reply, nil
}

func (m *table) Snapshot() ([]byte, error) {
	if m.bug == "no snapshot" {
		return nil, errors.New("not now")
	}
	return json.Marshal(m)
}

func (m *table) Restore(snapshot []byte) error {
	if m.bug != "merges" {
		m.Values = nil
	}
	err := json.Unmarshal(snapshot, m)
	if m.bug == "forgets" {
		m.Count = 0
	}
	return err
}

// silentTable shows its state only in its checksum.
type silentTable struct{ *table }

func silent(m *table) (raft.StateMachine, error) { return silentTable{m}, nil }

func (m silentTable) Apply(command []byte) ([]byte, error) {
	_, err := m.table.Apply(command)
	return command, err
}

func (m silentTable) Checksum() (uint64, error) {
	return uint64(crc32.ChecksumIEEE(fmt.Append(nil, m.Values, m.Count))), nil
}

// fileTable is durable. It writes its file only when it must.
type fileTable struct{ *table }

func onFile(m *table) (raft.StateMachine, error) {
	data, err := os.ReadFile(filepath.Join(m.dir, "table"))
	if errors.Is(err, fs.ErrNotExist) {
		return fileTable{m}, nil
	}
	err = errors.Join(err, json.Unmarshal(data, m))
	if m.bug == "loses effects" {
		m.Count = 0
	}
	return fileTable{m}, err
}

func (m fileTable) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	for i, c := range commands {
		if m.bug == "reverses" {
			i = len(commands) - 1 - i
		}
		results[i].Response, results[i].Err = m.Apply(c.Data)
		m.Index = c.Index
		switch m.bug {
		case "batch differs":
			m.Count++
		case "tells the index": // which is no bug
			results[i].Response = fmt.Append(results[i].Response, c.Index)
		}
	}
}

func (m fileTable) AppliedIndex() (raft.Index, error) { return m.Index, nil }

func (m fileTable) Sync() (raft.Index, error) {
	if m.bug == "writes in Close" {
		return m.Index, nil
	}
	return m.Index, m.Close()
}

func (m fileTable) Close() error {
	data, err := m.Snapshot()
	return errors.Join(err, os.WriteFile(filepath.Join(m.dir, "table"), data, 0o600))
}

// journalTable is durable by a snapshot and the commands after it. It reads them in AppliedIndex. Its
// Apply is a placeholder.
type journalTable struct {
	*table
	file struct {
		Snapshot []byte
		Commands []raft.Command
	}
}

func journaled(m *table) (raft.StateMachine, error) {
	m.Values = nil
	return &journalTable{table: m}, nil
}

func (m *journalTable) Apply([]byte) ([]byte, error) { return nil, nil }

func (m *journalTable) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	fileTable{m.table}.ApplyBatch(commands, results)
	for _, c := range commands {
		if m.bug != "keeps until Sync" {
			c.Data = bytes.Clone(c.Data)
		}
		m.file.Commands = append(m.file.Commands, c)
	}
}

func (m *journalTable) Restore(snapshot []byte) error {
	m.file.Snapshot = snapshot
	if m.bug != "keeps its journal" {
		m.file.Commands = nil
	}
	return m.table.Restore(snapshot)
}

func (m *journalTable) AppliedIndex() (raft.Index, error) {
	m.Values = map[string][]byte{}
	data, err := os.ReadFile(filepath.Join(m.dir, "journal"))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	err = errors.Join(err, json.Unmarshal(data, &m.file))
	if m.file.Snapshot != nil {
		err = errors.Join(err, m.table.Restore(m.file.Snapshot))
	}
	fileTable{m.table}.ApplyBatch(m.file.Commands, make([]raft.ApplyResult, len(m.file.Commands)))
	return m.Index, err
}

func (m *journalTable) Sync() (raft.Index, error) {
	data, err := json.Marshal(m.file)
	return m.Index, errors.Join(err, os.WriteFile(filepath.Join(m.dir, "journal"), data, 0o600))
}

// viewTable has only extensions. Its replies say nothing, and its snapshots differ in their bytes.
type viewTable struct {
	raft.Unimplemented
	table *table
	mu    sync.Mutex
}

func viewed(m *table) (raft.StateMachine, error) { return &viewTable{table: m}, nil }

func (m *viewTable) ApplyTransaction(commands []raft.Command, _ []raft.ApplyResult) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	fileTable{m.table}.ApplyBatch(commands, make([]raft.ApplyResult, len(commands)))
	return nil
}

func (m *viewTable) CaptureSnapshot() (raft.SnapshotView, error) {
	if m.table.bug == "live view" {
		return view{m.table, &m.mu}, nil
	}
	frozen := *m.table
	frozen.Values = maps.Clone(frozen.Values)
	return view{&frozen, new(sync.Mutex)}, nil
}

func (m *viewTable) RestoreFrom(_ context.Context, r io.Reader) error {
	data, err := io.ReadAll(r)
	return errors.Join(err, m.table.Restore(data))
}

// streamTable is durable, and receives a snapshot in a scratch file. It knows no index while that exists.
type streamTable struct{ fileTable }

func streamed(m *table) (raft.StateMachine, error) {
	_, err := onFile(m)
	return streamTable{fileTable{m}}, err
}

func (m streamTable) scratch() string { return filepath.Join(m.dir, "scratch") }

func (m streamTable) AppliedIndex() (raft.Index, error) {
	if _, err := os.Stat(m.scratch()); err == nil && m.bug == "has no index meanwhile" {
		return 0, nil
	} else if err == nil {
		return 0, errors.New("a restore is unfinished")
	}
	return m.Index, nil
}

func (m streamTable) CaptureSnapshot() (raft.SnapshotView, error) {
	state, err := m.Snapshot()
	return bytesView(state), err
}

func (m streamTable) RestoreFrom(_ context.Context, r io.Reader) error {
	var data []byte
	if m.bug == "keeps its scratch file" {
		data, _ = os.ReadFile(m.scratch())
	}
	more, err := io.ReadAll(r)
	data = append(data, more...)
	if err = errors.Join(err, os.WriteFile(m.scratch(), data, 0o600)); err != nil {
		return err
	}
	return errors.Join(m.Restore(data), os.Remove(m.scratch()))
}

type bytesView []byte

func (v bytesView) WriteTo(_ context.Context, w io.Writer) error {
	_, err := w.Write(v)
	return err
}

func (bytesView) Close() error { return nil }

type view struct {
	table *table
	mu    *sync.Mutex
}

func (v view) WriteTo(_ context.Context, w io.Writer) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := json.NewEncoder(w)
	e.SetIndent("", strings.Repeat([]string{" ", "\t"}[rand.IntN(2)], 2))
	return e.Encode(v.table)
}

func (v view) Checksum(context.Context) (uint64, error) { return silentTable{v.table}.Checksum() }
func (v view) Close() error                             { return nil }

var rightMachines = map[string]opener{
	"plain": opens(plain, ""), "silent": opens(silent, ""), "on file": opens(onFile, ""), "viewed": opens(viewed, ""),
	"journaled": opens(journaled, ""), "streamed": opens(streamed, ""),
}
