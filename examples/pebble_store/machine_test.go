package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestBadCommandsAreRefused(t *testing.T) {
	t.Parallel()
	m := newMemoryStore(t).replica(1)
	state := map[string]string{"text": "a", "high": fmt.Sprint(int64(math.MaxInt64)), "low": fmt.Sprint(int64(math.MinInt64))}
	for key, value := range state {
		apply(t, m, put(key, value))
	}
	for name, c := range map[string]struct {
		data []byte
		want error
	}{
		"empty":              {nil, errMalformed},
		"operation 0":        {[]byte{0, 0}, errMalformed},
		"unknown operation":  {[]byte{byte(opAdd) + 1, 0}, errMalformed},
		"no length":          {[]byte{byte(opPut)}, errMalformed},
		"short key":          {[]byte{byte(opPut), 2, 'k'}, errMalformed},
		"length of 64 bits":  {[]byte("\x01" + strings.Repeat("\xff", 9) + "\x01"), errMalformed},
		"length of 77 bits":  {[]byte("\x01" + strings.Repeat("\xff", 10) + "\x7f"), errMalformed},
		"long key":           {put(strings.Repeat("k", maxKeyBytes+1), "").encode(), errMalformed},
		"long value":         {put("k", strings.Repeat("v", maxValueBytes+1)).encode(), errMalformed},
		"value is no number": {command{opAdd, []byte("text"), []byte("1")}.encode(), errNotNumber},
		"no amount":          {command{opAdd, []byte("new"), nil}.encode(), errNotNumber},
		"overflow":           {command{opAdd, []byte("high"), []byte("1")}.encode(), errNotNumber},
		"underflow":          {command{opAdd, []byte("low"), []byte("-1")}.encode(), errNotNumber},
	} {
		index, results := appliedIndex(t, m)+1, make([]raft.ApplyResult, 1)
		require.NoError(t, m.ApplyTransaction([]raft.Command{{Index: index, Data: c.data}}, results), name)
		require.ErrorIs(t, results[0].Err, c.want, name)
		require.Equal(t, index, appliedIndex(t, m), name)
		require.Equal(t, state, contents(t, m.db, 1), name)
	}
}

func TestCommandSeesEarlierOnesOfItsBatch(t *testing.T) {
	t.Parallel()
	m, key := newMemoryStore(t).replica(1), []byte("n")
	results := apply(t, m, put("n", "40"), command{opAdd, key, []byte("2")}, command{opDelete, key, nil}, command{opAdd, key, []byte("-1")})
	require.Equal(t, []raft.ApplyResult{{}, {Response: []byte("42")}, {}, {Response: []byte("-1")}}, results)
}

func TestChecksumIsThatOfTheKeys(t *testing.T) {
	t.Parallel()
	m, r := newMemoryStore(t).replica(1), rand.New(rand.NewPCG(1, 1))
	for index := raft.Index(1); index < 500; index += 2 {
		commands := []raft.Command{{Index: index, Data: randomCommand(r)}, {Index: index + 1, Data: randomCommand(r)}}
		require.NoError(t, m.ApplyTransaction(commands, make([]raft.ApplyResult, 2)))
		kept, err := m.Checksum()
		require.NoError(t, err)
		recomputed, err := recompute(m.db, m.group)
		require.NoError(t, err)
		require.Equal(t, recomputed, kept)
	}
	require.NotEqual(t, hashPair([]byte("ab"), []byte("c")), hashPair([]byte("a"), []byte("bc")))
}

func TestSyncOfOneGroupMakesAllDurable(t *testing.T) {
	t.Parallel()
	s := newMemoryStore(t)
	first, second := s.replica(1), s.replica(2)
	apply(t, first, put("a", "1"))
	apply(t, second, put("b", "2"), put("c", "3"))
	require.Zero(t, appliedIndex(t, s.afterPowerLoss().replica(1)), "a command waits for no sync")

	durable, err := first.Sync()
	require.NoError(t, err)
	require.Equal(t, raft.Index(1), durable)
	after := s.afterPowerLoss()
	require.Equal(t, snapshotOf(t, first), snapshotOf(t, after.replica(1)))
	require.Equal(t, snapshotOf(t, second), snapshotOf(t, after.replica(2)))
}
