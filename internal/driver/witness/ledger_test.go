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
