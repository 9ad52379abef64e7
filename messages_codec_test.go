package raft

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/crc32c"
	"github.com/raft/raft/internal/invariants"
	"github.com/raft/raft/internal/rpc"
	"github.com/raft/raft/internal/testenv"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
	"github.com/raft/raft/internal/wire"
)

// rewrite makes tests that compare with files under testdata write these
// instead.
var rewrite = flag.Bool("rewrite", false, "write the files under testdata anew")

// goldenData are data directories as a version of the format has them. They are
// made once: a later version reads them back, and makes others of its own.
const (
	goldenClosed = "testdata/golden/data-1-closed" // of a node that was stopped
	goldenKilled = "testdata/golden/data-1-killed" // of one that was not
)

// saveGolden saves what the golden directories hold. It never changes.
func saveGolden(t *testing.T, s Storage) {
	hard := someHardState
	hard.Term, hard.VotedFor = 1, ""
	vote := func(term Term, id NodeID) *HardState {
		h := hard
		h.Term, h.VotedFor = term, id
		return &h
	}
	configuration := LogEntry{Term: 1, Index: 1, Kind: EntryConfiguration, Data: hard.Configurations[0].Data}
	noop := func(term Term, index Index) Entries {
		return MakeEntries(LogEntry{Term: term, Index: index, Kind: EntryNoop})
	}
	for _, batch := range []SaveBatch{
		{HardState: &hard, Entries: MakeEntries(configuration), Commit: 1},
		{HardState: vote(2, "a")},
		{Entries: noop(2, 2)},
		{Entries: commands(2, 3, 20, 40), Commit: 2},
		{Entries: commands(2, 23, 20, 300), Commit: 10}, // more than a file
		{HardState: vote(4, "b-1"), Entries: noop(3, 30), Commit: 12},
		{Entries: commands(4, 31, 5, 10)}, // instead of what was there
	} {
		require.NoError(t, s.Save(batch))
	}
	require.NoError(t, s.Save(SaveBatch{Compacted: EntryID{8, 2}}))
	require.NoError(t, s.Save(SaveBatch{HardState: vote(5, ""), Commit: 31}))
	require.NoError(t, s.Save(SaveBatch{Entries: commands(5, 36, 1, 5000)})) // larger than a file
}

// openGolden opens a directory in which equal calls lead to equal files.
func openGolden(t *testing.T, dir string) *diskStorage {
	salt := uint64(0)
	s, err := openDiskStorage(vfs.OS(), filepath.ToSlash(dir), wal.Options{SegmentBytes: 4 << 10, Inline: true, Random: func() uint64 { salt++; return salt }})
	require.NoError(t, err)
	return s
}

// The golden directories hold what was saved, and can be gone on with.
func TestV1GoldenDirectories(t *testing.T) {
	want := NewMemoryStorage()
	saveGolden(t, want)
	state, err := want.Load()
	require.NoError(t, err)
	entries, err := want.Entries(state.Compacted.Index+1, state.Last, math.MaxInt)
	require.NoError(t, err)
	for _, golden := range []string{goldenClosed, goldenKilled} {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, os.DirFS(golden)))
		for _, more := range []Index{0, 1} {
			s := openGolden(t, dir)
			got, err := s.Load()
			require.NoError(t, err)
			require.Equal(t, state.Last+more, got.Last)
			got.Last = state.Last
			require.Equal(t, state, got, golden)
			var list []LogEntry
			for next := got.Compacted.Index + 1; next <= got.Last; {
				e, err := s.Entries(next, got.Last, math.MaxInt)
				require.NoError(t, err)
				list = append(list, listOf(e)...)
				next = lastIndex(e) + 1
			}
			require.Equal(t, listOf(entries), list, golden)
			if more == 0 {
				require.NoError(t, s.Save(SaveBatch{Entries: commands(5, state.Last+1, 1, 10)}))
			}
			require.NoError(t, s.Close())
		}
	}
}

// What is written today is, byte for byte, what the golden directories have.
func TestV1GoldenDirectoriesAreWhatIsWritten(t *testing.T) {
	dir := t.TempDir()
	s := openGolden(t, dir)
	saveGolden(t, s)
	compareGolden(t, goldenKilled, dir)
	require.NoError(t, s.Close())
	compareGolden(t, goldenClosed, dir)
}

func compareGolden(t *testing.T, golden, dir string) {
	written := contents(t, dir)
	if _, err := os.Stat(golden); *rewrite && errors.Is(err, fs.ErrNotExist) {
		require.NoError(t, os.MkdirAll(golden, 0o755))
		for name, data := range written {
			require.NoError(t, os.WriteFile(filepath.Join(golden, name), []byte(data), 0o644))
		}
	}
	require.Equal(t, contents(t, golden), written, golden)
}

// contents returns the files of a directory, but for its lock.
func contents(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, entry := range entries {
		if entry.Name() == "LOCK" {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		require.NoError(t, err)
		files[entry.Name()] = string(data)
	}
	return files
}

// summedRun is a run of so many entries with some bytes each.
func summedRun(r *rand.Rand, term Term, first Index, count, size int) run {
	made := run{term: term, first: first, count: count}
	for range count {
		data := make([]byte, size)
		for i := range data {
			data[i] = byte(r.Uint32())
		}
		made.body = appendEntry(made.body, EntryCommand, data)
	}
	return made
}

// framed is the frame of a message behind other bytes, and the bodies that were left out of it.
func framed(t *testing.T, m *AppendEntries, mayLeaveOut bool) (frame []byte, leftOut [][]byte) {
	t.Helper()
	const start = 100
	request := summedAppend{m}
	buffer, known, err := request.AppendSummed(wire.BeginFrame(make([]byte, start), kindStreamedAppend, 1<<40), mayLeaveOut)
	require.NoError(t, err)
	require.NoError(t, wire.EndFrame(buffer, start, known))
	if known.Apart {
		leftOut = request.AppendLeftOut(nil)
		buffer = slices.Concat(buffer[:known.At], bytes.Join(leftOut, nil), buffer[known.At:])
	}
	return buffer[start:], leftOut
}

// broughtBy is what the peer makes of a message. Its frame is the same whether large bodies
// were copied for it or are written from where they are.
func broughtBy(t *testing.T, m *AppendEntries) *AppendEntries {
	t.Helper()
	data, copied := framed(t, m, false)
	require.Empty(t, copied)
	again, leftOut := framed(t, m, true)
	require.True(t, bytes.Equal(data, again), "the frame has other bytes")
	part := m.Entries.part()
	require.Equal(t, part.Size > 0 && part.Size >= apartBytes*len(m.Entries.runs), len(leftOut) > 0)
	if len(leftOut) > 0 {
		require.Same(t, &m.Entries.runs[0].body[0], &leftOut[0][0], "it was copied")
	}
	f := new(rpc.Frame)
	var err error
	f.Body, f.Sum, err = wire.ReadFrame(bufio.NewReader(bytes.NewReader(data)), &wire.Gate{})
	require.NoError(t, err, "the frame has a wrong checksum")
	_, _, f.Message, err = wire.ParseBody(f.Body)
	require.NoError(t, err)
	read := new(AppendEntries)
	require.NoError(t, unmarshalAppendFrame(read, f.Message, f))
	return read
}

// However entries were batched, frames with them have the right checksum, and who receives
// them knows that of the entries without reading them again: a log with another one could
// not be opened any more.
func TestChecksumsOfEntriesAreShared(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	for round := range 300 {
		m := &AppendEntries{
			Header: Header{From: NodeID(bytes.Repeat([]byte("a"), 1+r.IntN(60))), To: "b"}, Term: 9,
			PrevLogIndex: Index(r.Uint64N(1 << (1 + r.IntN(60)))), PrevLogTerm: 1, LeaderCommit: Index(r.Uint64()),
			LeaderAddress: string(bytes.Repeat([]byte("x"), r.IntN(200))),
		}
		next, terms := m.PrevLogIndex+1, r.IntN(8) == 0
		for i := range 1 + r.IntN(4) {
			term, size := Term(3), r.IntN(8000)
			if terms {
				term += Term(i)
			}
			if round == 0 {
				size = 300_000 // such a frame is not read in one piece
			}
			made := summedRun(r, term, next, 1+r.IntN(20), size)
			if r.IntN(3) > 0 {
				made = made.summed()
			}
			m.Entries.runs, next = append(m.Entries.runs, made), made.last()+1
		}
		read := broughtBy(t, m)
		require.Equal(t, m.Entries.Len(), read.Entries.Len())
		require.Equal(t, m.Entries.Size(), read.Entries.Size())
		for _, got := range read.Entries.runs {
			shared := len(read.Entries.runs) == 1 && len(got.body) >= summedBytes
			require.Equal(t, shared, got.known, "round %d: %d bytes", round, len(got.body))
			if got.known {
				require.Equal(t, crc32c.Checksum(got.body), got.sum, "round %d: %d bytes", round, len(got.body))
			}
		}
	}
}

// Fields that a later release adds to messages and frames are no part of the entries.
func TestChecksumsWithFieldsOfALaterRelease(t *testing.T) {
	t.Parallel()
	sent := &AppendEntries{Header: Header{From: "a", To: "b"}, Term: 1, PrevLogIndex: 7, Entries: Entries{[]run{summedRun(rand.New(rand.NewPCG(3, 4)), 1, 8, 3, 20_000)}}}
	message, err := sent.AppendBinary(nil)
	require.NoError(t, err)
	require.Equal(t, byte(0x9d), message[0], "an array of thirteen")
	message[0]++
	message = wire.AppendString(message, "more in the message")

	body := wire.AppendArrayLen(make([]byte, 0, 1<<20), 4)
	body = append(wire.AppendUint(wire.AppendUint(body, kindStreamedAppend), 1), message...)
	body = wire.AppendString(body, "more in the frame")
	f := &rpc.Frame{Body: body, Sum: crc32c.Checksum(body)}
	_, _, f.Message, err = wire.ParseBody(body)
	require.NoError(t, err)
	require.Len(t, f.Message, len(message))
	read := new(AppendEntries)
	require.NoError(t, unmarshalAppendFrame(read, f.Message, f))
	got := read.Entries.runs[0]
	assert.True(t, got.known)
	assert.Equal(t, crc32c.Checksum(sent.Entries.runs[0].body), got.sum)
}

// A part of a run has another checksum than all of it.
func TestPartsOfRunsHaveNoChecksum(t *testing.T) {
	whole := summedRun(rand.New(rand.NewPCG(5, 6)), 1, 1, 10, 10_000).summed()
	require.True(t, whole.known)
	log := newLog(StorageState{})
	log.appendRun(whole)
	for from := Index(1); from <= 10; from++ {
		for _, got := range log.from(from, 35_000).runs {
			assert.False(t, got.known, fmt.Sprint(from))
		}
	}
	assert.Equal(t, whole, log.from(1, 1<<20).runs[0])
	assert.False(t, entriesUpTo(Entries{log.runs}, 9).runs[0].known)
}

// What a member has on its disk can be read after a restart, whoever has computed the
// checksums.
func TestLargeCommandsSurviveARestart(t *testing.T) {
	t.Parallel()
	dir := filepath.ToSlash(t.TempDir())
	storage, err := openDiskStorage(vfs.OS(), dir, wal.Options{SegmentBytes: 1 << 20})
	require.NoError(t, err)
	r := rand.New(rand.NewPCG(7, 8))
	own := Entries{[]run{summedRun(r, 1, 1, 3, 50_000).summed(), summedRun(r, 1, 4, 1, 100)}}
	require.NoError(t, storage.Save(SaveBatch{Entries: own}))
	read := broughtBy(t, &AppendEntries{Header: Header{From: "a", To: "b"}, Term: 1, PrevLogIndex: 4, PrevLogTerm: 1, Entries: Entries{[]run{summedRun(r, 1, 5, 3, 50_000)}}})
	require.True(t, read.Entries.runs[0].known)
	require.NoError(t, storage.Save(SaveBatch{Entries: read.Entries}))
	require.NoError(t, storage.Close())

	storage, err = openDiskStorage(vfs.OS(), dir, wal.Options{SegmentBytes: 1 << 20})
	require.NoError(t, err)
	entries, err := storage.Entries(1, 7, 1<<20)
	require.NoError(t, err)
	require.Equal(t, slices.Concat(slices.Collect(own.All()), slices.Collect(read.Entries.All())), slices.Collect(entries.All()))
	require.NoError(t, storage.Close())
}

// summedStorage counts the runs with many bytes that were saved with and without a checksum.
type summedStorage struct {
	*diskStorage
	summed, others atomic.Int64
}

func (s *summedStorage) Save(batch SaveBatch) error {
	for _, r := range batch.Entries.runs {
		switch {
		case r.known:
			s.summed.Add(1)
		case len(r.body) >= summedBytes:
			s.others.Add(1)
		}
	}
	return s.diskStorage.Save(batch)
}

// Large commands are committed over TCP, and what all members have on their disks can be
// read again. No member computes a checksum when it writes them.
func TestLargeCommandsOverTCPAreOnAllDisks(t *testing.T) {
	t.Parallel()
	root := filepath.ToSlash(t.TempDir())
	open := func(id NodeID) *diskStorage {
		s, err := openDiskStorage(vfs.OS(), root+"/"+string(id), wal.Options{SegmentBytes: 1 << 20})
		require.NoError(t, err)
		return s
	}
	storages := map[NodeID]*summedStorage{}
	peers, newTransport := loopbackPeers(t)
	testClusterWith(t, peers, newTransport, 40_000, func(id NodeID) Storage {
		storages[id] = &summedStorage{diskStorage: open(id)}
		return storages[id]
	})
	logs := map[NodeID][]LogEntry{}
	var whole []LogEntry
	for id, s := range storages {
		assert.LessOrEqual(t, s.others.Load(), int64(1), "%s: but for what came with another term's", id)
		require.NoError(t, s.Close())
		opened := open(id)
		state, err := opened.Load()
		require.NoError(t, err)
		entries, err := opened.Entries(1, min(22, state.Last), 64<<20)
		require.NoError(t, err)
		logs[id] = slices.Collect(entries.All())
		require.NoError(t, opened.Close())
		if len(logs[id]) == 22 {
			assert.GreaterOrEqual(t, s.summed.Load(), int64(19), id)
			whole = logs[id]
		}
	}
	require.NotNil(t, whole, "no disk has all entries")
	shorter := 0
	for id, log := range logs {
		require.Equal(t, whole[:len(log)], log, id)
		if len(log) < len(whole) {
			shorter++
		}
	}
	require.LessOrEqual(t, shorter, 1, "the leader may have been stopped before its own disk had what the others had committed")
}

// Entries come as they were sent, in order: over sockets, where large bodies are written from
// where they are but with race detection, small ones are copied, and under TLS, where all are.
func TestTCPBodiesWrittenFromWhereTheyAre(t *testing.T) {
	t.Parallel()
	for name, options := range map[string][]TCPOption{"plain": nil, "TLS": {WithTLS(testCertificate(t))}} {
		t.Run(name, func(t *testing.T) {
			a, b := startTCPPair(t, 5*time.Second, options...)
			received := make(chan *AppendEntries, 100)
			b.handler.begin = func(m *AppendEntries, respond func(*AppendResponse, error)) {
				received <- m
				respond(&AppendResponse{Success: true}, nil)
			}
			stream, _ := openTestStream(a.transportNode, b.id)
			defer stream.Close()
			r := rand.New(rand.NewPCG(11, 12))
			var sent []*AppendEntries
			for i := range Index(30) {
				m := &AppendEntries{Header: a.headerTo(b.transportNode), Term: 3, PrevLogIndex: 2 * i, PrevLogTerm: 3, Entries: Entries{[]run{
					summedRun(r, 3, 2*i+1, 1, r.IntN(200_000)).summed(), summedRun(r, 3, 2*i+2, 1, r.IntN(100)).summed(),
				}}}
				sent = append(sent, m)
				require.True(t, stream.Send(m))
			}
			for _, m := range sent {
				got := testenv.Await(t, received, "an append")
				require.Equal(t, m.PrevLogIndex, got.PrevLogIndex)
				want, _ := m.Entries.AppendBinary(nil)
				have, _ := got.Entries.AppendBinary(nil)
				require.True(t, bytes.Equal(want, have))
			}
		})
	}
}

// What a follower's driver allocates for a batch of entries does not depend on how many
// there are, from the message until its acknowledgement may leave.
func TestFollowerAllocatesForBatchesOnly(t *testing.T) {
	allocations := func(count int) float64 {
		r := follower(t, at{log: "1 1 2", term: 2, commit: 1})
		d, incarnation := r.node("b").driver, r.nodes["a"].incarnation
		d.verify = false
		last := d.core.log.last()
		const runs = 200
		var messages [][]byte
		for i := range runs + 1 { // one more is made
			first := last + 1 + Index(i*count)
			var entries []LogEntry
			for j := range count {
				entries = append(entries, LogEntry{Term: 2, Index: first + Index(j), Kind: EntryCommand, Data: []byte("command")})
			}
			header := Header{Fingerprint: d.core.settings.fingerprint, From: "a", To: "b", Incarnation: incarnation}
			messages = append(messages, encode(t, &AppendEntries{
				Header: header, Term: 2, PrevLogIndex: first - 1, PrevLogTerm: 2, LeaderCommit: first - 1, Entries: MakeEntries(entries...),
			}))
		}
		acknowledged := Index(0)
		now, events := r.now, make([]driverEvent, 1)
		respond := func(response peerResponse, err error) {
			require.NoError(t, err)
			acknowledged = response.(*AppendResponse).Match
		}
		return allocationsPerRun(runs, func() {
			m := new(AppendEntries)
			if err := m.UnmarshalBinary(messages[0]); err != nil {
				t.Error(err)
			}
			messages = messages[1:]
			now += time.Millisecond
			events[0] = arrived{m, respond}
			d.advance(now, events, nil)
			events[0] = written{}
			w := d.advance(now, events, nil)
			for _, reply := range w.replies {
				reply.send()
			}
			if acknowledged != m.PrevLogIndex+Index(count) {
				t.Error("not acknowledged")
			}
		})
	}
	few, many := allocations(2), allocations(2000)
	t.Logf("%v allocations for 2 entries, %v for 2000", few, many)
	require.InDelta(t, few, many, 0.5)
	require.Less(t, max(few, many), 7.0, "and connection and disk need some more")
}

// Nor does what a whole follower allocates, from the frame in its socket to the
// acknowledgement in the leader's: connection, loop, driver, log on the disk and answer.
// Nothing is committed, and so nothing applied.
func TestFollowersProcessAllocatesForBatchesOnly(t *testing.T) {
	invariants.Checked = false // which allocates; no other test runs beside this one
	defer func() { invariants.Checked = true }()
	allocations := func(t *testing.T, count int) float64 {
		leader := leadByHand(t)
		const runs, young = 50, 50
		frames := make([][]byte, young+runs+1) // one more is made
		for i := range frames {
			entries := count
			if i < young { // the first files of a log are small, and it often needs another one
				entries = 20_000
			}
			frames[i] = leader.frame(t, entries)
		}
		answer := make([]byte, 4096)
		var last []byte
		send := func() {
			_, err := leader.conn.Write(frames[0])
			frames = frames[1:]
			n := 0
			if err == nil {
				n, err = leader.conn.Read(answer)
			}
			if last = answer[:n]; err != nil {
				t.Error(err)
			}
		}
		for range young {
			send()
		}
		per := allocationsPerRun(runs, send)
		_, _, message, err := wire.ParseBody(last[8:])
		require.NoError(t, err)
		var response AppendResponse
		require.NoError(t, response.UnmarshalBinary(message))
		require.Equal(t, leader.last, response.Match)
		return per
	}
	trials := make([]float64, 3) // the median counts, because the runtime allocates now and then
	for i := range trials {
		t.Run("large frames", func(t *testing.T) { trials[i] = allocations(t, 20_000) })
	}
	slices.Sort(trials)
	few, many := allocations(t, 2), trials[len(trials)/2]
	t.Logf("%v allocations for 2 entries, %v for 20,000", few, many)
	require.InDelta(t, few, many, 1, "a larger frame may come in more pieces")
	require.LessOrEqual(t, max(few, many), 8.0)
}

// allocationsPerRun is testing.AllocsPerRun with what is behind the point.
func allocationsPerRun(runs int, f func()) float64 {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	f()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range runs {
		f()
	}
	runtime.ReadMemStats(&after)
	return float64(after.Mallocs-before.Mallocs) / float64(runs)
}

// leaderByHand sends entries to a real node over TCP.
type leaderByHand struct {
	conn        net.Conn
	fingerprint [16]byte
	last        Index
}

// observedTransport tells which node it serves.
type observedTransport struct {
	*TCPTransport
	served chan Local
}

func (t observedTransport) Serve(local Local, handler Handler) error {
	defer func() { t.served <- local }()
	return t.TCPTransport.Serve(local, handler)
}

// leadByHand starts a node with a log on the disk, and connects to it as its leader.
func leadByHand(t *testing.T) *leaderByHand {
	addresses := map[NodeID]string{"a": "127.0.0.1:1", "b": "127.0.0.1:2"}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	const silence = time.Minute // nothing else than what is asked for may happen in it
	transport := observedTransport{NewTCPTransport(addresses, silence, WithListener(listener)), make(chan Local, 1)}
	config := NewConfig("b", addresses["b"], addresses)
	config.DataDir, config.ElectionTimeout, config.HeartbeatInterval = t.TempDir(), silence, silence/10
	node, err := NewNode(config, noMachine{}, transport)
	require.NoError(t, err)
	ran := make(chan error, 1)
	go func() { ran <- node.Run(context.Background()) }()
	t.Cleanup(func() {
		require.NoError(t, node.Stop(context.Background()))
		require.NoError(t, <-ran)
	})
	conn, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(silence)))
	l := &leaderByHand{conn: conn, fingerprint: (<-transport.served).Fingerprint}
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
func (l *leaderByHand) frame(t *testing.T, count int) []byte {
	entries := make([]LogEntry, count)
	for i := range entries {
		entries[i] = LogEntry{Term: 1, Index: l.last + 1 + Index(i), Kind: EntryCommand, Data: []byte("command")}
	}
	m := AppendEntries{
		Header: Header{Fingerprint: l.fingerprint, From: "a", To: "b", Incarnation: 5},
		Term:   1, PrevLogIndex: l.last, Entries: MakeEntries(entries...),
	}
	if m.PrevLogTerm = 1; l.last == 0 {
		m.PrevLogTerm = 0
	}
	l.last += Index(count)
	return rawFrame(t, kindStreamedAppend, uint64(l.last), encode(t, &m))
}

func BenchmarkAppendEntries(b *testing.B) {
	request := &AppendEntries{Header: Header{From: "node-1", To: "node-2"}, Term: 9, PrevLogIndex: 99, LeaderAddress: "10.0.0.1:7000"}
	var entries []LogEntry
	for i := range 1000 {
		entries = append(entries, LogEntry{Term: 9, Index: Index(100 + i), Kind: EntryCommand, Data: make([]byte, 128)})
	}
	request.Entries = MakeEntries(entries...)
	data := encode(b, request)
	b.Run("encode", func(b *testing.B) {
		b.ReportAllocs()
		b.SetBytes(int64(len(data)))
		for b.Loop() {
			_, _ = request.AppendBinary(data[:0])
		}
	})
	b.Run("decode", func(b *testing.B) {
		b.ReportAllocs()
		b.SetBytes(int64(len(data)))
		var m AppendEntries
		for b.Loop() {
			_ = m.UnmarshalBinary(data)
		}
	})
	b.Run("iterate", func(b *testing.B) {
		b.ReportAllocs()
		n := 0
		for b.Loop() {
			for entry := range request.Entries.All() {
				n += len(entry.Data)
			}
		}
		_ = n
	})
}

// fuzz decodes arbitrary bytes as a message of the kind of m.
func fuzz(f *testing.F, m anyMessage) {
	for _, g := range golden() {
		if nameOf(g) == nameOf(m) {
			f.Add(encode(f, g))
		}
	}
	f.Add(encode(f, minimal(newLike(m))))
	f.Fuzz(func(t *testing.T, data []byte) {
		got := newLike(m)
		if err := got.UnmarshalBinary(data); err != nil {
			require.ErrorIs(t, err, ErrInvalidMessage)
			return
		}
		requireStable(t, got)
	})
}

// A call about members comes from another node, too.
func TestCallsAboutMembersAreChecked(t *testing.T) {
	one := MemberChange{ChangeUpdate, Member{"a", "a:1", Learner, 7, []byte("x")}, true}
	whole := memberCall{expected: 5, changes: []MemberChange{one, {Kind: ChangeRemove, Member: Member{ID: "b"}}}}
	var c memberCall
	require.NoError(t, c.unmarshal(whole.marshal()))
	require.Equal(t, whole, c)
	for n := range len(whole.marshal()) {
		require.ErrorIs(t, new(memberCall).unmarshal(whole.marshal()[:n]), ErrInvalidMessage, "%d bytes", n)
	}
	many := memberCall{changes: slices.Repeat([]MemberChange{one}, 2*maxContacts)}
	require.NoError(t, new(memberCall).unmarshal(many.marshal()))
	many.changes = append(many.changes, one)
	require.ErrorIs(t, new(memberCall).unmarshal(many.marshal()), ErrInvalidMessage)

	said := joinAnswer{[16]byte{1, 2}, 3, []Contact{{"a", 4}, {"b", 5}}, []Contact{{"c", 6}}}
	require.Equal(t, said, decodeJoinAnswer(said.marshal()))
	for n := range len(said.marshal()) {
		require.Equal(t, joinAnswer{}, decodeJoinAnswer(said.marshal()[:n]), "%d bytes", n)
	}

	asked := joinRequest{member: one.Member, disk: 9, cluster: "prod", isReturning: true, generation: 7}
	got, err := decodeJoinRequest(asked.marshal())
	require.NoError(t, err)
	require.Equal(t, asked, got)
	for n := range len(asked.marshal()) {
		_, err := decodeJoinRequest(asked.marshal()[:n])
		require.ErrorIs(t, err, ErrInvalidMessage, "%d bytes", n)
	}

	asked.mayBeCopy = true
	short := asked.marshal()
	short[0]-- // the length of the array, which now ends before declines
	got, err = decodeJoinRequest(short[:len(short)-1])
	require.NoError(t, err)
	require.Equal(t, asked, got)
}

func FuzzCallsAboutMembers(f *testing.F) {
	f.Add(callAbout(Member{ID: "a", Address: "a:1"}).marshal())
	f.Add(joinAnswer{disk: 3, invited: []Contact{{"a", 4}}}.marshal())
	f.Add(joinRequest{member: Member{ID: "a"}, disk: 3, isReturning: true}.marshal())
	f.Fuzz(func(t *testing.T, data []byte) {
		var c memberCall
		if c.unmarshal(data) == nil {
			var again memberCall
			require.NoError(t, again.unmarshal(c.marshal()))
			require.Equal(t, c, again)
		}
		decodeJoinAnswer(data)
		_, _ = decodeJoinRequest(data)
	})
}

func FuzzVoteRequest(f *testing.F)        { fuzz(f, &VoteRequest{}) }
func FuzzVoteResponse(f *testing.F)       { fuzz(f, &VoteResponse{}) }
func FuzzHeartbeat(f *testing.F)          { fuzz(f, &Heartbeat{}) }
func FuzzHeartbeatResponse(f *testing.F)  { fuzz(f, &HeartbeatResponse{}) }
func FuzzAppendEntries(f *testing.F)      { fuzz(f, &AppendEntries{}) }
func FuzzAppendResponse(f *testing.F)     { fuzz(f, &AppendResponse{}) }
func FuzzInstallSnapshot(f *testing.F)    { fuzz(f, &InstallSnapshot{}) }
func FuzzSnapshotResponse(f *testing.F)   { fuzz(f, &SnapshotResponse{}) }
func FuzzTimeoutNow(f *testing.F)         { fuzz(f, &TimeoutNow{}) }
func FuzzTimeoutNowResponse(f *testing.F) { fuzz(f, &TimeoutNowResponse{}) }
func FuzzForwardRequest(f *testing.F)     { fuzz(f, &ForwardRequest{}) }
func FuzzForwardResponse(f *testing.F)    { fuzz(f, &ForwardResponse{}) }
