package session

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// randomTable returns a table after random operations of each kind.
func randomTable(seed uint64) *Table {
	random, t := rand.New(rand.NewPCG(seed, 7)), New()
	for i := uint64(1); i <= 20*(1+seed); i++ {
		at := Entry{i, 1 + i/8}
		var step Step
		switch random.IntN(8) {
		case 0:
			step = t.Open(at, i, 1+random.Uint64N(4), random.Uint64N(1000))
		case 1:
			step = t.Close(at, random.Uint64N(i))
		default:
			step = t.Execute(at, Command{Session: t.opened, Sequence: 1 + random.Uint64N(9), FirstAwaited: 1 + random.Uint64N(3)})
		}
		reply := Reply{Response: []byte("reply")}
		if i%2 == 0 {
			reply.Refusal = &Refusal{Text: "refusal"}
		}
		t.Finish(&step, &reply)
	}
	return t
}

// A table from a disk may have arbitrary bytes.
func TestDamagedTableIsRefused(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 7))
	good := randomTable(5).Encode()
	table, _ := Split(good) // which is whole without its details
	for n := range good {
		if n > 0 && n != len(table) {
			_, err := Decode(good[:n])
			require.Error(t, err, "cut at %d", n)
		}
		bad := slices.Clone(good)
		bad[n] ^= 1 << random.IntN(8)
		if table, err := Decode(bad); err == nil {
			table.Encode()
		}
	}
	_, err := Decode(append(good, 0))
	require.Error(t, err)
}

// FuzzTable decodes a table from arbitrary bytes, such as those of a leader's snapshot. The table keeps
// its bounds, encodes stably, and is empty once its sessions are closed.
func FuzzTable(f *testing.F) {
	for seed := range uint64(4) {
		f.Add(randomTable(seed).Encode())
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		table, err := Decode(data)
		if err != nil {
			return
		}
		once := table.Encode()
		again, err := Decode(once)
		require.NoError(t, err)
		require.Equal(t, once, again.Encode())
		require.Equal(t, table.replyBytes, again.replyBytes)
		table.evictReplies()
		require.LessOrEqual(t, table.replyBytes, table.maxReplyBytes)
		for table.order.Len() > 0 {
			s := table.order.Front().Value.(*session)
			require.LessOrEqual(t, len(s.slots), Window)
			step := table.Close(Entry{}, s.id)
			table.Finish(&step, nil)
		}
		require.Zero(t, table.replyBytes)
		require.Zero(t, table.replied)
	})
}

// The ring grows, wraps around, and reuses its executions. A map stands for what it must remember.
func TestWindowRemembersWhatAMapDoes(t *testing.T) {
	random, table := rand.New(rand.NewPCG(1, 2)), New()
	step := table.Open(Entry{1, 1}, 1, 10, MaxReplyBytes)
	table.Finish(&step, nil)
	executed, acked := map[uint64]uint64{}, uint64(1)
	for index := uint64(2); index < 20_000; index++ {
		reach := uint64(1) << random.IntN(9)
		c := Command{Session: 1, FirstAwaited: max(acked+random.Uint64N(4), 3) - 2}
		if random.IntN(500) == 0 {
			c.FirstAwaited += random.Uint64N(2 * Window)
		}
		c.Sequence, acked = c.FirstAwaited+random.Uint64N(reach), max(acked, c.FirstAwaited)
		step := table.Execute(Entry{index, 1}, c)
		table.Finish(&step, &Reply{Response: fmt.Append(nil, index)})
		if c.Sequence < acked {
			require.Equal(t, Forgotten, step.Status)
			continue
		}
		require.Equal(t, executed[c.Sequence] == 0, step.Executes)
		executed[c.Sequence] = cmp.Or(executed[c.Sequence], index)
		first, reply := step.Reply()
		require.Equal(t, executed[c.Sequence], first.Index)
		require.Equal(t, fmt.Sprint(first.Index), string(reply.Response))
		if index%1000 == 0 {
			var err error
			table, err = Decode(table.Encode())
			require.NoError(t, err)
		}
	}
}

func TestCommandMayEndTwice(t *testing.T) {
	c := NewClient()
	for want := uint64(1); want < 3*Window; want++ {
		sequence, firstAwaited, _ := c.Begin(nil)
		require.Equal(t, [2]uint64{want, want}, [2]uint64{sequence, firstAwaited})
		c.End(sequence)
		c.End(sequence)
	}
}
