package fleet

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// journal is a service with its clients. A command "KEY WORD" appends a word to a list, and returns the length. No word is
// used twice, so the lists show in the end which commands have run, and in which order. No search for that order is needed.
type journal struct {
	*cluster
	clock atomic.Int64 // orders the calls, of which many have one time

	recording  sync.Mutex
	operations []operation
}

// operation is a query, or all calls for one command.
type operation struct {
	key, word  string // a query has no word
	start, end int64  // of the first call that may have had an effect, and of the first with a reply; never if there is none
	length     int    // the reply
}

const (
	never       = math.MaxInt64
	journalKeys = 6
)

func newJournal(c *cluster) *journal { return &journal{cluster: c} }

func (j *journal) configure(config *Config) {
	config.Apply = func(tx Tx, command []byte) ([]byte, error) {
		key, word, _ := strings.Cut(string(command), " ")
		old, _ := tx.Get([]byte(key))
		list := append(strings.Fields(string(old)), word)
		tx.Set([]byte(key), []byte(strings.Join(list, " ")))
		tx.Emit(command)
		return []byte(strconv.Itoa(len(list))), nil
	}
	config.Deliver = func(ctx context.Context, events []Event) error {
		if rand.N(10) == 0 {
			return errors.New("the other system is busy")
		}
		return j.deliver(ctx, events)
	}
}

// repeatUntilStopped calls do in the background. stop waits for the last call.
func repeatUntilStopped(ctx context.Context, do func(round int)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for round := 0; ctx.Err() == nil; round++ {
			do(round)
		}
	})
	return func() { cancel(); running.Wait() }
}

func (j *journal) startClients(ctx context.Context, seed uint64, count int) (stop func()) {
	var stops []func()
	for client := range count {
		random := rand.New(rand.NewPCG(seed, uint64(1+client)))
		stops = append(stops, repeatUntilStopped(ctx, func(round int) {
			time.Sleep(time.Duration(random.Int64N(int64(500 * time.Millisecond))))
			o := operation{key: fmt.Sprint("k", random.IntN(journalKeys)), start: never, end: never}
			if random.IntN(3) == 0 {
				j.read(ctx, random, &o)
			} else {
				o.word = fmt.Sprint(client, ".", round)
				j.write(ctx, random, &o)
			}
			j.recording.Lock()
			defer j.recording.Unlock()
			j.operations = append(j.operations, o)
		}))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// onAnyHost makes one call, with a patience between some milliseconds and some seconds.
func (c *cluster) onAnyHost(ctx context.Context, random *rand.Rand, call func(context.Context, *Fleet) error) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Millisecond<<random.IntN(9))
	defer cancel()
	err := raft.ErrNotAccepted
	if running := c.running(); len(running) > 0 {
		if f := c.host(running[random.IntN(len(running))]); f != nil {
			err = call(ctx, f)
		}
	}
	if err != nil {
		assert.NotEqual(c.t, errors.Is(err, raft.ErrNotAccepted), errors.Is(err, raft.ErrOutcomeUnknown), "an error says one of the two: %v", err)
	}
	return err
}

// insist repeats a call until it succeeds, which it must.
func (c *cluster) insist(ctx context.Context, random *rand.Rand, call func(context.Context, *Fleet) error) (isDone bool) {
	var err error
	for end := time.Now().Add(5 * time.Minute); time.Now().Before(end) && ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		if err = c.onAnyHost(ctx, random, call); err == nil {
			return true
		}
	}
	if ctx.Err() == nil {
		assert.Failf(c.t, "a call never succeeds", "%v\n%+v", err, c.host(c.running()[0]).Status(ctx))
	}
	return false
}

func (j *journal) read(ctx context.Context, random *rand.Rand, o *operation) {
	_ = j.onAnyHost(ctx, random, func(ctx context.Context, f *Fleet) error {
		start := j.clock.Add(1)
		list, err := f.Query(ctx, Request{Table: "t", Key: []byte(o.key), Data: []byte(o.key)}, raft.ReadOptions{})
		if err == nil {
			o.start, o.end, o.length = start, j.clock.Add(1), len(strings.Fields(string(list)))
		}
		assert.NotErrorIs(j.t, err, raft.ErrInvalidChange)
		return err
	})
}

func randomID(random *rand.Rand) (id [16]byte) {
	binary.BigEndian.PutUint64(id[:], uint64(time.Now().UnixMilli())<<16|7<<12)
	binary.BigEndian.PutUint64(id[8:], 2<<62|random.Uint64()>>2)
	return id
}

// write repeats a command that has an id, even after a reply.
func (j *journal) write(ctx context.Context, random *rand.Rand, o *operation) {
	r, calls := Request{Table: "t", Key: []byte(o.key), Data: []byte(o.key + " " + o.word)}, 1
	if random.IntN(2) == 0 {
		r.ID, calls = randomID(random), 1+random.IntN(4)
	}
	for range calls {
		_ = j.onAnyHost(ctx, random, func(ctx context.Context, f *Fleet) error {
			start := j.clock.Add(1)
			reply, err := f.Execute(ctx, r)
			if !errors.Is(err, raft.ErrNotAccepted) {
				o.start = min(o.start, start)
			}
			if length, _ := strconv.Atoi(string(reply)); err == nil && o.end == never {
				o.end, o.length = j.clock.Add(1), length
			} else if err == nil {
				assert.Equal(j.t, o.length, length, "the replies to %q", r.Data)
			}
			assert.NotErrorIs(j.t, err, raft.ErrInvalidChange)
			return err
		})
		time.Sleep(time.Duration(random.Int64N(int64(300 * time.Millisecond))))
	}
}

// useTable takes another table through its life. A call that has an unknown outcome may take effect at any later time, so each
// life has its own name.
func (j *journal) useTable(ctx context.Context, random *rand.Rand) {
	name := fmt.Sprint("u", j.clock.Add(1))
	r := Request{Table: name, Key: []byte("k"), Data: []byte("k " + name), ID: randomID(random)}
	steps := []func(context.Context, *Fleet) error{
		func(ctx context.Context, f *Fleet) error { return f.CreateTable(ctx, name, 2) },
		func(ctx context.Context, f *Fleet) error {
			reply, err := f.Execute(ctx, r)
			assert.True(j.t, string(reply) == "1" || err != nil && !errors.Is(err, ErrNoTable), "%s answers %q, %v", name, reply, err)
			return err
		},
		func(ctx context.Context, f *Fleet) error {
			if err := f.DropTable(ctx, name); !errors.Is(err, ErrNoTable) {
				return err
			}
			return nil
		},
		func(ctx context.Context, f *Fleet) error {
			assert.True(j.t, slices.ContainsFunc(j.delivered(), func(e Event) bool { return e.Table == name }), "%s is dropped with its event", name)
			_, err := f.Execute(ctx, Request{Table: name, Key: r.Key, Data: r.Data})
			if assert.Error(j.t, err, "%s is dropped, and takes a command", name) && !errors.Is(err, ErrNoTable) {
				return err
			}
			return nil
		},
	}
	for _, step := range steps {
		if !j.insist(ctx, random, step) {
			return
		}
		time.Sleep(time.Duration(random.Int64N(int64(2 * time.Second))))
	}
}

// check compares the lists with what the clients and Deliver have seen.
func (j *journal) check() {
	host := j.running()[0]
	j.await(host, func(s Status) bool { return s.Settled && s.Tables[0].EventBytes == 0 })
	emitted, total := j.checkEvents(), 0
	for i := range journalKeys {
		key := fmt.Sprint("k", i)
		list := strings.Fields(j.get(host, key))
		require.Len(j.t, slices.Compact(slices.Sorted(slices.Values(list))), len(list), "a command has run twice: %v", list)
		require.Equal(j.t, strings.Join(list, " "), strings.Join(emitted[key], " "), "the events of %s", key)
		j.checkOrder(list, slices.DeleteFunc(slices.Clone(j.operations), func(o operation) bool { return o.key != key }))
		total += len(list)
	}
	require.NotZero(j.t, total, "no command has run")
}

// checkOrder requires that the operations on one list are linearizable.
func (j *journal) checkOrder(list []string, operations []operation) {
	ranks := map[operation]int{}
	for _, o := range operations {
		switch length := slices.Index(list, o.word) + 1; {
		case o.word == "" && o.end != never:
			require.LessOrEqual(j.t, o.length, len(list), "a query has seen a command that is lost")
			ranks[o] = 2*o.length + 1
		case o.end != never:
			require.Equal(j.t, o.length, length, "the place of %+v", o)
			ranks[o] = 2 * length
		case length > 0:
			require.NotEqual(j.t, int64(never), o.start, "%+v was not accepted, and has run", o)
			ranks[o] = 2 * length
		}
	}
	for a := range ranks {
		for b := range ranks {
			if a.end < b.start && ranks[a] > ranks[b] {
				require.Failf(j.t, "not linearizable", "%+v has ended before %+v began, in %v", a, b, list)
			}
		}
	}
}

// checkEvents requires that no event has come before its predecessor, and returns the words for each key.
func (j *journal) checkEvents() map[string][]string {
	words, seen := map[string][]string{}, map[int][]Event{}
	for _, e := range j.delivered() {
		switch earlier := seen[e.Shard]; {
		case e.Table != "t":
		case len(earlier) == 0 || e.Sequence == earlier[len(earlier)-1].Sequence+1:
			key, word, _ := strings.Cut(string(e.Data), " ")
			words[key], seen[e.Shard] = append(words[key], word), append(earlier, e)
		default:
			require.Contains(j.t, earlier, e, "an event is neither the next one nor a repetition")
		}
	}
	return words
}
