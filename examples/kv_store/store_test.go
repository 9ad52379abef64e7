package main

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// apply executes commands on s and returns their replies as text. A command without an operation is a read.
func apply(t *testing.T, s *store, commands ...command) (replies []string) {
	for _, c := range commands {
		if c.op == 0 {
			r := reply{outcome: outcomeAbsent}
			if value, exists, _ := s.read(c.key); exists {
				r = reply{outcome: outcomeDone, value: value}
			}
			replies = append(replies, show(r))
			continue
		}
		response, err := s.Apply(c.encode())
		require.NoError(t, err)
		r, err := decodeReply(response)
		require.NoError(t, err)
		require.Equal(t, checksum(c.encode()), r.command)
		replies = append(replies, show(r))
	}
	return replies
}

func show(r reply) string {
	name := map[outcome]string{outcomeDone: "done", outcomeAbsent: "absent", outcomeConflict: "conflict"}[r.outcome]
	if len(r.value) > 0 {
		name += " " + string(r.value)
	}
	return name
}

func get(key string) command        { return command{key: key} }
func set(key, value string) command { return command{op: opSet, key: key, value: []byte(value)} }
func swap(key, old, value string) command {
	return command{op: opSwap, key: key, old: []byte(old), value: []byte(value)}
}

// A read returns the index of the last command, also after a restore.
func TestReadsReturnTheIndex(t *testing.T) {
	s := newStore()
	commands := []raft.Command{{Index: 7, Data: set("k", "v").encode()}, {Index: 9, Data: []byte("nonsense")}}
	results := make([]raft.ApplyResult, 2)
	s.ApplyBatch(commands, results)
	require.NoError(t, results[0].Err)
	require.Error(t, results[1].Err)
	_, exists, index := s.read("k")
	require.True(t, exists)
	require.Equal(t, raft.Index(9), index)

	snapshot, err := s.Snapshot()
	require.NoError(t, err)
	again := newStore()
	require.NoError(t, again.Restore(snapshot))
	value, _, index := again.read("k")
	require.Equal(t, "v", string(value))
	require.Equal(t, raft.Index(9), index)
	require.NoError(t, again.Restore([]byte{0x81, 0xa1, 'k', 0xa1, 'w'}), "of an earlier version")
	value, _, _ = again.read("k")
	require.Equal(t, "w", string(value))
}

func TestStoreRefusesMalformedCommands(t *testing.T) {
	whole := swap("key", "old", "value").encode()
	bad := map[string][]byte{
		"unknown operation":  command{op: 99, key: "k"}.encode(),
		"no operation":       command{key: "k"}.encode(),
		"reserved operation": command{op: 1, key: "k"}.encode(),
		"too few fields":     encode(uint8(opSet), []byte("k")),
		"not an array":       {0x01},
		"one byte more":      append(bytes.Clone(whole), 0),
		"huge length":        {0x94, 0x01, 0xc6, 0xff, 0xff, 0xff, 0xff},
	}
	for i := range whole {
		bad[fmt.Sprintf("first %d bytes", i)] = whole[:i]
	}
	for name, data := range bad {
		t.Run(name, func(t *testing.T) {
			s := newStore()
			s.values["key"] = []byte("old")
			response, err := s.Apply(data)
			require.ErrorContains(t, err, "command: ")
			require.Nil(t, response)
			require.Equal(t, map[string][]byte{"key": []byte("old")}, s.values)
		})
	}
}

func FuzzStore(f *testing.F) {
	f.Add(swap("key", "old", "value").encode())
	f.Add([]byte{0x81, 0xa1, 'x', 0xa1, '1'})
	f.Add([]byte{0x07, 0x81, 0xa1, 'x', 0xa1, '1'})
	f.Fuzz(func(t *testing.T, data []byte) {
		s := newStore()
		s.Apply(data) // no panic
		if s.Restore(data) != nil {
			return
		}
		snapshot, err := s.Snapshot()
		require.NoError(t, err)
		again := newStore()
		require.NoError(t, again.Restore(snapshot))
		require.Equal(t, s.values, again.values)
		require.Equal(t, s.index, again.index)
	})
}
