package witness

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// entryAt returns one entry that takes so many bytes in a ledger.
func entryAt(index proto.Index, term proto.Term, bytes int) proto.Entries {
	return proto.EntriesOfRuns([]proto.EntryRun{{First: index, Term: term, Count: 1, Body: make([]byte, bytes-raftlog.RunOverhead)}})
}

func grow(t *testing.T, log *raftlog.Log, term proto.Term, sizes ...int) {
	for _, bytes := range sizes {
		require.NoError(t, log.ReplaceFrom(entryAt(log.View().Last()+1, term, bytes)))
	}
}

func TestLedgerFollowsALog(t *testing.T) {
	log := raftlog.New(proto.StorageState{Last: 4, Terms: proto.TermStarts{{First: 1, Term: 1}}})
	var l Ledger
	grow(t, &log, 2, 1000, 2000, 4000)
	l.Follow(log.View())
	require.EqualValues(t, 7000, l.Total())
	require.EqualValues(t, 6000, l.After(5))
	require.Zero(t, l.After(7))
	require.EqualValues(t, int64(Unknown), l.After(3), "it has not seen entry 4")

	require.NoError(t, log.ReplaceFrom(entryAt(6, 3, 500)))
	l.Follow(log.View())
	require.EqualValues(t, 1500, l.Total(), "replaced entries do not count")

	l.Forget(5)
	require.EqualValues(t, 500, l.Total())

	log.Compact(proto.EntryID{Index: 20, Term: 3})
	grow(t, &log, 3, 300)
	l.Follow(log.View())
	require.EqualValues(t, 300, l.Total(), "a stub has replaced the log")
}

func TestLedgerIsBoundedAndErrsOnTheHighSide(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var l Ledger
	l.Begin(proto.EntryID{})
	sums := []int64{0}
	for index := proto.Index(1); index <= 20*maxSamples; index++ {
		bytes := 200 + random.IntN(2000)
		l.Add(entryAt(index, 1, bytes))
		sums = append(sums, sums[index-1]+int64(bytes))
		require.LessOrEqual(t, len(l.samples), maxSamples)
	}
	total := sums[len(sums)-1]
	require.Equal(t, total, l.Total())
	for index, sum := range sums {
		excess := l.After(proto.Index(index)) - (total - sum)
		require.GreaterOrEqual(t, excess, int64(0))
		require.Less(t, excess, total/50)
	}
}
