package driver

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// How a leader treats followers that lose messages, are slow, or have a full stream.

// A follower that exceeds the usual timeout gets a longer one, until it acknowledges faster.
func TestSlowFollowerGetsALongerTimeout(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	var slowness time.Duration // by which the last entries for b may exceed the time that a slow link needs
	r.watch = func(_ *rigNode, _ []core.Event, w Work) {
		for _, request := range w.Requests {
			if m, ok := request.Message.(*proto.AppendEntries); ok && request.To == "b" && m.Entries.Len() > 0 {
				slowness = (request.Timeout - 2*electionTimeout) / core.SlowLinkTime(m.Entries.Size())
			}
		}
	}
	r.stall("b")
	r.propose("a", "x")
	for _, want := range []int{2, 4} {
		r.pass(2*electionTimeout + heartbeatInterval)
		require.EqualValues(t, want, slowness)
	}
	require.Contains(t, r.peerTrouble("a", "b"), "were not acknowledged for")
	r.resume("b")
	r.proposeMany("a", 3, "fast")
	require.EqualValues(t, 1, slowness)
	require.Empty(t, r.peerTrouble("a", "b"))
}

// Entries that a full stream had no room for are sent once it has room. Those already in the stream are kept.
func TestFullStreamHoldsBackOnly(t *testing.T) {
	r := leading(t, nodeState{log: "1 1", term: 2})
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

// peerTrouble returns what a leader's status says about a peer.
func (r *rig) peerTrouble(leader, peer proto.NodeID) string {
	for _, p := range r.node(leader).driver.status(r.now).Peers {
		if p.ID == peer {
			return p.Trouble
		}
	}
	return "it is no peer"
}

// What a follower's driver allocates for a batch of entries does not depend on how many
// there are, from the message until its acknowledgement may leave.
func TestFollowerAllocatesForBatchesOnly(t *testing.T) {
	allocations := func(count int) float64 {
		r := following(t, nodeState{log: "1 1 2", term: 2, commit: 1})
		d, incarnation := r.node("b").driver, r.nodes["a"].incarnation
		NewProbe(d).CheckEachStep(false)
		last := d.core.Log().Last()
		runs := testenv.Size(50, 200)
		var messages [][]byte
		for i := range runs + 1 { // one more is made
			first := last + 1 + proto.Index(i*count)
			var entries []proto.LogEntry
			for j := range count {
				entries = append(entries, proto.LogEntry{Term: 2, Index: first + proto.Index(j), Kind: proto.EntryCommand, Data: []byte("command")})
			}
			header := proto.Header{Fingerprint: d.core.Settings().Fingerprint, From: "a", To: "b", Incarnation: incarnation}
			messages = append(messages, testenv.Encode(t, &proto.AppendEntries{
				Header: header, Term: 2, PrevLogIndex: first - 1, PrevLogTerm: 2, LeaderCommit: first - 1, Entries: proto.MakeEntries(entries...),
			}))
		}
		acknowledged := proto.Index(0)
		now, events := r.now, make([]core.Event, 1)
		respond := func(response proto.PeerResponse, err error) {
			require.NoError(t, err)
			acknowledged = response.(*proto.AppendResponse).Match
		}
		return testenv.AllocsPerRun(runs, func() {
			m := new(proto.AppendEntries)
			if err := m.UnmarshalBinary(messages[0]); err != nil {
				t.Error(err)
			}
			messages = messages[1:]
			now += time.Millisecond
			events[0] = &core.RequestReceived{Request: m, Respond: respond}
			d.Advance(now, events, nil)
			events[0] = core.SaveDone{}
			w := d.Advance(now, events, nil)
			for _, reply := range w.Replies {
				reply.Send()
			}
			if acknowledged != m.PrevLogIndex+proto.Index(count) {
				t.Error("not acknowledged")
			}
		})
	}
	few, many := allocations(2), allocations(2000)
	t.Logf("%v allocations for 2 entries, %v for 2000", few, many)
	require.InDelta(t, few, many, 0.5)
	require.Less(t, max(few, many), 7.0, "and connection and disk need some more")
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
	r := leading(t, nodeState{log: "1 1", term: 2})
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

// Each refusal costs a heartbeat interval, so a leader that kept its window would hardly get further.
func TestLeaderSendsLessAtOnceToAFollowerThatIsShortOfMemory(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	c := r.core("a")
	p := c.Peer("b")
	sendEight := func() {
		r.hold("a", "b")
		for range 8 {
			r.propose("a", "x")
			r.drain()
		}
	}
	sendEight()
	require.Equal(t, 8, p.Status(r.now).Inflight)
	r.take("a", "b")
	r.do("a", core.AppendLost{To: "b", Term: c.Term(), Err: proto.ErrOverloaded})
	r.pass(heartbeatInterval)
	r.acknowledge("a", "b", p.Match()) // ends the probe
	require.Less(t, p.Status(r.now).Inflight, 8)
	r.release("a", "b")
	r.pass(2 * c.HeartbeatInterval())
	require.Equal(t, c.Log().Last(), p.Match())
	sendEight()
	require.Equal(t, 8, p.Status(r.now).Inflight, "it has caught up, and gets the whole window again")
}
