package driver

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire"
)

// How a leader treats followers that lose messages, are slow, or have a full stream.

// Entries that a full stream had no room for are sent once it has room. Those already in the stream are kept.
func TestFullStreamHoldsBackOnly(t *testing.T) {
	r := withLeader(t, nodeState{log: "1 1", term: 2})
	r.drain()
	c := r.core("b")
	p := c.Peer("a")
	r.acknowledge("b", "a", c.Log().Last())
	r.do("b")
	r.acknowledge("b", "a", c.Log().Last()) // the message that announced the commit index
	for i := range 4 {
		r.propose("b", fmt.Sprint(i))
	}
	r.do("b")
	last := c.Log().Last()
	require.Equal(t, 4, p.Status(r.now).Inflight)
	underWay := p.Status(r.now).InflightBytes
	takeSent[*proto.AppendEntries](r, "b", "a")

	r.do("b", core.AppendUnsent{To: "a", Term: c.Term() - 1, Prev: last - 2})
	require.Equal(t, 4, p.Status(r.now).Inflight, "that was another leadership's")
	r.do("b", core.AppendUnsent{To: "a", Term: c.Term(), Prev: last - 2}, core.AppendUnsent{To: "a", Term: c.Term(), Prev: last - 1})
	require.Equal(t, 2, p.Status(r.now).Inflight)
	require.Equal(t, underWay/2, p.Status(r.now).InflightBytes, "what was not sent takes no room of the window")
	require.Equal(t, last-1, p.Next())
	require.False(t, p.IsProbing())
	require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "a"), "there is no room yet")
	r.acknowledge("b", "a", last-3)
	sent := takeSent[*proto.AppendEntries](r, "b", "a")
	require.Len(t, sent, 1, "now there is")
	require.Equal(t, last-2, sent[0].PrevLogIndex)
	require.Equal(t, last, proto.LastIndex(sent[0].Entries))
	require.Equal(t, 2, p.Status(r.now).Inflight)
}

// The window of what is sent and not answered is bounded in messages and in
// bytes; one batch always goes.
func TestWindowIsBounded(t *testing.T) {
	for _, c := range []struct{ messages, bytes, want int }{{3, 1 << 20, 3}, {100, 100, 3}, {100, 1, 1}} {
		r := newRig(t, "a b c")
		r.tune = func(s *core.Settings) { s.MaxInflightMessages, s.MaxInflightBytes = c.messages, c.bytes }
		r.startAt("b", nodeState{log: "1 1", term: 2})
		r.appoint("b")
		r.acknowledge("b", "a", 3)
		r.take("b", "a")
		command := strings.Repeat("x", 50-wire.EntrySize(0)-1)
		for range 10 {
			r.propose("b", command)
		}
		sent := takeSent[*proto.AppendEntries](r, "b", "a")
		require.Len(t, sent, c.want)
		r.acknowledge("b", "a", 4)
		more := takeSent[*proto.AppendEntries](r, "b", "a")
		require.NotEmpty(t, more, "an answer makes room")
		require.Equal(t, proto.LastIndex(sent[len(sent)-1].Entries)+1, more[0].Entries.First())
		require.LessOrEqual(t, r.core("b").Peer("a").Status(r.now).Inflight, c.want)
	}
}

// An answer to what was asked in another term says nothing about this one.
func TestAnswersOfAnotherTermDoNotCount(t *testing.T) {
	r := withLeader(t, nodeState{log: "1 1", term: 2})
	r.finishWrite("b")
	p := r.core("b").Peer("a")
	before := *p
	r.now += heartbeatInterval / 2
	for _, term := range []proto.Term{1, 2} {
		success := &proto.AppendResponse{Term: term, Success: true, Match: 3, Incarnation: r.node("a").incarnation}
		refusal := &proto.AppendResponse{Term: term, PrevLogIndex: 2, Incarnation: r.node("a").incarnation}
		beaten := &proto.HeartbeatResponse{Term: term, Incarnation: r.node("a").incarnation}
		for _, asked := range []proto.Term{term, 3} { // the second, as if it had come on the wrong call
			r.do("b", appendAnswered("a", asked, success), appendAnswered("a", asked, refusal), heartbeatAnswered("a", asked, beaten, nil))
		}
	}
	r.do("b", heartbeatAnswered("a", 2, nil, errUnreachableInRig))
	now := appendAnswered("a", 2, &proto.AppendResponse{Term: 3, Success: true, Match: 3, Incarnation: r.node("a").incarnation})
	r.do("b", now, heartbeatAnswered("a", 2, &proto.HeartbeatResponse{Term: 3, Incarnation: r.node("a").incarnation}, nil))
	require.Equal(t, before, *p)
	require.Zero(t, r.core("b").Commit())
	now.Term = 3
	r.do("b", now)
	require.Equal(t, proto.Index(3), r.core("b").Commit())
}
