package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

func TestCompactionOvertakesAWriteThatHasFoundNoRoom(t *testing.T) {
	for _, isInThatWrite := range []bool{false, true} {
		r := afterFailedSnapshot(t)
		b, to := r.node("b"), proto.EntryID{Index: 20, Term: 1}
		refuse := func() proto.SaveBatch {
			batch := *b.saving
			b.saving = nil
			r.do("b", SaveRefused{batch})
			return batch
		}
		r.stall("b")
		if isInThatWrite {
			r.core("b").CompactLog(r.now, to.Index, to.Index)
		}
		answer := r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 20, PrevLogTerm: 1, Entries: proto.MakeEntries(commandOf(21, 10)), LeaderCommit: 20})
		require.Equal(t, isInThatWrite, refuse().Compacted == to)
		if !isInThatWrite {
			r.core("b").CompactLog(r.now, to.Index, to.Index)
		}

		r.measure(512<<10, "b")
		require.Equal(t, proto.SaveBatch{Compacted: to}, refuse(), "it may find no room either")
		r.measure(512<<10, "b")
		r.measure(512<<10, "b")
		require.Equal(t, &proto.SaveBatch{Compacted: to}, b.saving)
		r.finishWrite("b")
		require.Nil(t, answer.response, "the entry is not durable yet")
		require.EqualValues(t, 20, r.core("b").Log().Durable())

		r.measure(512<<10, "b")
		require.EqualValues(t, 21, b.saving.Entries.First())
		r.finishWrite("b")
		require.NotNil(t, answer.response)
		require.Nil(t, b.saving)
	}
}
