package transport_test

import (
	"bufio"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/transport"
	"github.com/raft/raft/internal/wire"
)

// A follower allocates for each batch, not for each entry. That counts all from the frame in its socket to
// the acknowledgement: connection, loop, driver and log. Nothing is committed, so nothing is applied.
func TestFollowerAllocatesPerBatch(t *testing.T) {
	core.CheckInvariants = false // which allocates; no other test runs beside this one
	defer func() { core.CheckInvariants = true }()
	large := testenv.Size(2000, 20_000)
	allocations := func(t *testing.T, count, runs int) float64 {
		leader := newScriptedLeader(t)
		const young = 50
		frames := make([][]byte, young+runs+1) // one more is made
		for i := range frames {
			entries := count
			if i < young { // the first files of a log are small, and it often needs another one
				entries = large
			}
			frames[i] = leader.frame(t, entries)
		}
		answers, gate := bufio.NewReader(leader.conn), &wire.Gate{Scratch: make([]byte, 0, 4096)}
		var message []byte
		send := func() {
			_, err := leader.conn.Write(frames[0])
			frames = frames[1:]
			for kind := uint64(0); kind == 0 && err == nil; { // that of a receipt
				var body []byte
				if body, _, err = wire.ReadFrame(answers, gate); err == nil {
					kind, _, message, err = wire.ParseBody(body)
				}
			}
			if err != nil {
				t.Error(err)
			}
		}
		for range young {
			send()
		}
		per := testenv.AllocsPerRun(runs, send)
		var response raft.AppendResponse
		require.NoError(t, response.UnmarshalBinary(message))
		require.Equal(t, leader.last, response.Match)
		return per
	}
	// The runtime allocates now and then, and under the race detector a sync.Pool drops items at random. So small
	// frames are many, and for large ones the median of several trials counts.
	trials := make([]float64, testenv.Size(3, 7))
	for i := range trials {
		t.Run("large frames", func(t *testing.T) { trials[i] = allocations(t, large, testenv.Size(150, 50)) })
	}
	slices.Sort(trials)
	few, many := allocations(t, 2, testenv.Size(400, 1000)), trials[len(trials)/2]
	t.Logf("%v allocations for 2 entries, %v for %d", few, many, large)
	require.InDelta(t, few, many, 2, "larger frames may come in more pieces, and fill more files")
	require.LessOrEqual(t, max(few, many), 8.0)
}

// scriptedLeader sends entries to a real node over TCP.
type scriptedLeader struct {
	conn        net.Conn
	fingerprint [16]byte
	last        raft.Index
}

// observedTransport reports which node it serves.
type observedTransport struct {
	*raft.TCPTransport
	served chan raft.Local
}

func (t observedTransport) Serve(local raft.Local, handler raft.Handler) error {
	defer func() { t.served <- local }()
	return t.TCPTransport.Serve(local, handler)
}

// newScriptedLeader starts a node with a log on the disk, and connects to it as its leader.
func newScriptedLeader(t *testing.T) *scriptedLeader {
	addresses := map[raft.NodeID]string{"a": "127.0.0.1:1", "b": "127.0.0.1:2"}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	const silence = time.Minute // nothing else than what is asked for may happen in it
	transport := observedTransport{raft.NewTCPTransport(addresses, silence, raft.WithListener(listener)), make(chan raft.Local, 1)}
	config := raft.NewConfig("b", addresses["b"], addresses)
	config.DataDir, config.ElectionTimeout, config.HeartbeatInterval = t.TempDir(), silence, silence/10
	fixture.BeginBlank(t, config)
	config.Join, config.Repair = false, false
	runNode(t, config, testenv.NoMachine{}, transport)
	conn, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(silence)))
	l := &scriptedLeader{conn: conn, fingerprint: (<-transport.served).Fingerprint}
	hello := wire.Hello{
		MinVersion: wire.MinVersion, MaxVersion: wire.MaxVersion, Fingerprint: l.fingerprint,
		From: "a", To: "b", Incarnation: 5, Purpose: wire.PurposeBulk, Timeout: uint64(silence.Microseconds()),
	}
	_, err = conn.Write(hello.Append(nil))
	require.NoError(t, err)
	welcome := make([]byte, 4096)
	_, err = conn.Read(welcome) // all of it: there is nothing else to come
	require.NoError(t, err)
	return l
}

// frame is an append of the next entries.
func (l *scriptedLeader) frame(t *testing.T, count int) []byte {
	entries := make([]raft.LogEntry, count)
	for i := range entries {
		entries[i] = raft.LogEntry{Term: 1, Index: l.last + 1 + raft.Index(i), Kind: raft.EntryCommand, Data: []byte("command")}
	}
	m := raft.AppendEntries{
		Fingerprint: l.fingerprint, From: "a", To: "b", Incarnation: 5,
		Term: 1, PrevLogIndex: l.last, Entries: raft.MakeEntries(entries...),
	}
	m.PrevLogTerm = 1
	if l.last == 0 {
		m.PrevLogTerm = 0
	}
	l.last += raft.Index(count)
	return rawFrame(t, transport.KindStreamedAppend, uint64(l.last), testenv.Encode(t, &m))
}
