package budget

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver/part"
)

const logBytes = 1 << 20

func ledgerOf(groups int64) *Ledger {
	l := &Ledger{LogBytes: logBytes}
	l.Groups.Store(groups)
	return l
}

func TestTurnsAtTheSameInstantShareLogBytes(t *testing.T) {
	const groups, write = 32, logBytes / 5
	l := ledgerOf(groups)
	var turns sync.WaitGroup
	var taken atomic.Int64
	for key := range uint64(groups) {
		turns.Go(func() {
			bytes := min(write, l.Account(key).Take(write).Bytes)
			assert.Positive(t, bytes, "a short log always has room")
			taken.Add(bytes)
		})
	}
	turns.Wait()
	require.LessOrEqual(t, taken.Load(), int64(logBytes))

	for key := range uint64(groups) {
		l.Account(key).Hold(&part.Demand{})
	}
	require.Zero(t, l.Account(0).Take(0).All, "what was not used is returned")
}

func TestIdleGroupsLeaveTheirRoomToABusyOne(t *testing.T) {
	a := ledgerOf(1000).Account(1)
	for kept, level := range map[int64]part.Level{logBytes / 3: 0, logBytes / 5 * 2: part.LogLong, logBytes / 5 * 3: part.LogFull, logBytes / 5 * 4: part.LogOverdrawn} {
		a.Keep(kept)
		require.Equal(t, level, a.Take(0).Level, kept)
	}
}

func TestPinnedEntriesTakeNoRoomOfOthers(t *testing.T) {
	l := ledgerOf(2)
	pinned, other := l.Account(1), l.Account(2)
	before := other.Take(0).Bytes
	pinned.Hold(&part.Demand{Pinned: 4 * logBytes})
	pinned.Keep(2 * logBytes)
	require.EqualValues(t, 2*logBytes, pinned.Take(logBytes).Bytes)
	require.Equal(t, before, other.Take(0).Bytes)
	require.Equal(t, part.LogLong, pinned.Level(), "so it is compacted as soon as it can be")
}
