package store

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/rafttest"
)

// model is a shard in a map.
type model struct {
	data   map[string]string
	events []string
}

func (m *model) Set(key, value []byte) { m.data[string(key)] = string(value) }
func (m *model) Delete(key []byte)     { delete(m.data, string(key)) }
func (m *model) Emit(event []byte)     { m.events = append(m.events, string(event)) }

func (m *model) Get(key []byte) ([]byte, error) {
	if value, ok := m.data[string(key)]; ok {
		return []byte(value), nil
	}
	return nil, nil
}

func (m *model) Scan(from, to []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		data := maps.Clone(m.data)
		for _, key := range slices.Sorted(maps.Keys(data)) {
			if key >= string(from) && (len(to) == 0 || key < string(to)) && !yield([]byte(key), []byte(data[key])) {
				return
			}
		}
	}
}

// run keeps the effects only of a script that succeeds.
func (m *model) run(script string) (code Code, read string) {
	defer func() {
		if recover() != nil {
			code = Refused
		}
	}()
	changed := &model{maps.Clone(m.data), slices.Clone(m.events)}
	data, err := runScript(changed, []byte(script))
	if err != nil {
		return Refused, string(data)
	}
	*m = *changed
	return Done, string(data)
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func randomScript(r *rand.Rand) string {
	word := func() string { return pick(r, "", "\x00", "a", "aa", "b", "c", "\xff", "\xff\xff") }
	var steps []string
	for range r.IntN(7) {
		steps = append(steps, pick(r, "set", "set", "delete", "delete", "get", "scan", "first", "grow", "emit")+":"+word()+":"+word())
	}
	return strings.Join(append(steps, pick(r, "", "", "", "", "", "", "fail", "panic")), " ")
}

func TestCommandsActAsOnAMap(t *testing.T) {
	t.Parallel()
	for seed := range sized[uint64](3, 100) {
		r, s, want := rand.New(rand.NewPCG(seed, 0)), newStore(t), model{data: map[string]string{}}
		before, m, after := s.shard(255), s.shard(256), s.shard(257)
		before.run("set:\xff:foreign")
		after.run("set::foreign")
		for range 300 {
			script := randomScript(r)
			code, read := want.run(script)
			reply := m.apply(m.next(script))
			require.Equal(t, []any{code, read}, []any{reply.Code, string(reply.Data)}, "seed %d: %q", seed, script)
			if r.IntN(30) == 0 {
				m.sync()
			}
		}
		_, all := want.run("scan")
		require.Equal(t, all, m.query("scan"))
		events, err := m.Events()
		require.NoError(t, err)
		require.Len(t, events, len(want.events))
		for i, e := range events {
			require.Equal(t, Event{events[0].Sequence + uint64(i), []byte(want.events[i])}, e)
		}
	}
}

// tightLimits are reached by a few random commands.
var tightLimits = Limits{ChosenFor: 40 * time.Millisecond, DrawnFor: 10 * time.Millisecond, ReplyBytes: 1000, EventBytes: 500}

// randomCommand may have an id that is repeated, old or early.
func randomCommand(r *rand.Rand, step int) Command {
	c := request(time.Duration(step+r.IntN(30)-20)*time.Millisecond, randomScript(r))
	c.Time, c.Number = epoch.UnixMicro()+1000*int64(step), r.Uint64N(2)
	c.Flags = pick(r, MayEmit, MayEmit, MayEmit|IsDrawn, MayEmit|IsDrawn, MayEmit|LacksSpace, 0)
	if r.IntN(15) == 0 {
		return Command{Op: OpDelivered, Time: c.Time, Number: uint64(epoch.UnixMicro()) + r.Uint64N(uint64(step+1))}
	}
	return c
}

func TestBatchesAndSnapshotsChangeNoResult(t *testing.T) {
	t.Parallel()
	options, codes := optionsOn(vfs.NewMem()), map[Code]bool{}
	options.Limits = tightLimits
	s := openWith(t, options)
	for seed := range sized[raft.GroupID](3, 100) {
		r, single, batched, spare := rand.New(rand.NewPCG(uint64(seed), 0)), s.shard(3*seed+1), s.shard(3*seed+2), s.shard(3*seed+3)
		for step := 0; step < 400; {
			var batch []Command
			var want []Reply
			for end := step + 1 + r.IntN(20); step < end; step++ {
				c := randomCommand(r, step)
				reply := single.apply(c)
				batch, want, codes[reply.Code] = append(batch, c), append(want, reply), true
			}
			replies, err := batched.try(batch...)
			require.NoError(t, err)
			require.Equal(t, want, replies, "seed %d", seed)
			require.Equal(t, single.Header(), batched.Header(), "seed %d", seed)
			require.Equal(t, single.snapshot(), batched.snapshot(), "seed %d", seed)
			if r.IntN(3) == 0 {
				require.NoError(t, spare.restore(batched.snapshot()))
				batched, spare = spare, batched
			}
		}
		requireExactCounts(t, batched)
	}
	require.Equal(t, []Code{Done, Refused, Reused, Forgotten, Overloaded, NoSpace}, slices.Sorted(maps.Keys(codes)))
}

func requireExactCounts(t *testing.T, m shard) {
	h := m.Header()
	for kind, want := range map[byte]uint64{kindChosen: h.Chosen.Bytes, kindDrawn: h.Drawn.Bytes, kindEvent: h.EventBytes} {
		var size uint64
		require.NoError(t, scanKind(m.db, m.group, kind, nil, func(_, value []byte) error {
			size += uint64(len(value) + recordOverhead)
			return nil
		}))
		require.Equal(t, want, size, "of kind %c", kind)
	}
}

func TestChecksumShowsEachDifference(t *testing.T) {
	t.Parallel()
	s, seen := newStore(t), map[uint64]string{}
	for i, script := range []string{"", "set:a:", "delete:a", "set:a:b", "set:ab:", "set::ab", "set:a:c", "emit:a", "emit:a emit:b", "emit:b emit:a"} {
		m := s.shard(raft.GroupID(i + 1))
		m.run(script)
		checksum, err := m.Checksum()
		require.NoError(t, err)
		require.NotContains(t, seen, checksum, script)
		seen[checksum] = script
	}
}

// Pebble panics for a batch of 4 GiB, which small commands can fill.
func TestBatchOfCommandsIsStoredInParts(t *testing.T) {
	t.Parallel()
	options, stored := optionsOn(vfs.NewMem()), 0
	options.OnEvents = func(raft.GroupID) { stored++ }
	m := openWith(t, options).shard(1)
	large := fmt.Sprintf("emit fill:a:%d fill:b:%[1]d", flushBytes/2)
	replies, err := m.try(request(1, large), request(2, "set:c:d"), request(1, large), request(3, "get:c"))
	require.NoError(t, err)
	require.Equal(t, 2, stored)
	require.Equal(t, replies[0], replies[2])
	require.Equal(t, Reply{Code: Done, Number: 4, Data: []byte("c=d ")}, replies[3])
}

// sole has a store to itself, which package rafttest closes through it.
type sole struct{ *Machine }

func (m sole) Close() error { return m.store.Close() }

func TestMeetsTheRequirementsOnAStateMachine(t *testing.T) {
	t.Parallel()
	if sized(true, false) {
		t.Skip("it runs with RAFT_TEST_FULL=1")
	}
	synctest.Test(t, func(t *testing.T) {
		open := func(dir string) (raft.StateMachine, error) {
			options := optionsOn(vfs.Default)
			options.Limits = tightLimits
			s, err := Open(filepath.Join(dir, "shards"), options)
			if err != nil {
				return nil, err
			}
			m, err := s.OpenMachine(1, false)
			if err != nil {
				return nil, errors.Join(err, s.Close())
			}
			return sole{m}, nil
		}
		rafttest.TestStateMachine(t, open, func(r *rand.Rand) []byte {
			c := randomCommand(r, r.IntN(60))
			return c.AppendTo(nil)
		})
	})
}
