package raft

import (
	"bytes"
	"encoding"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// anyMessage is implemented by the pointer to every message.
type anyMessage interface {
	encoding.BinaryAppender
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
	msgpack.CustomEncoder
	msgpack.CustomDecoder
}

// The encoding methods have value receivers, so that a message can be nested as a value.
var _ = []interface {
	encoding.BinaryAppender
	encoding.BinaryMarshaler
	msgpack.CustomEncoder
}{
	VoteRequest{}, VoteResponse{}, Heartbeat{}, HeartbeatResponse{}, AppendEntries{}, AppendResponse{},
	InstallSnapshot{}, SnapshotResponse{}, TimeoutNow{}, TimeoutNowResponse{}, ForwardRequest{}, ForwardResponse{},
}

// emptyMessages returns an empty message of each kind.
func emptyMessages() []anyMessage {
	return []anyMessage{
		&VoteRequest{}, &VoteResponse{}, &Heartbeat{}, &HeartbeatResponse{}, &AppendEntries{}, &AppendResponse{},
		&InstallSnapshot{}, &SnapshotResponse{}, &TimeoutNow{}, &TimeoutNowResponse{}, &ForwardRequest{}, &ForwardResponse{},
	}
}

// newLike returns an empty message of the kind of m.
func newLike(m anyMessage) anyMessage {
	return reflect.New(reflect.TypeOf(m).Elem()).Interface().(anyMessage)
}

func nameOf(m anyMessage) string { return reflect.TypeOf(m).Elem().Name() }

// minimal sets the required fields, and leaves the rest at zero.
func minimal(m anyMessage) anyMessage {
	if h := reflect.ValueOf(m).Elem().FieldByName("Header"); h.IsValid() {
		h.Set(reflect.ValueOf(Header{From: "a", To: "b"}))
	}
	return m
}

// fillRandomly sets every field of m to random values, including those at which an encoding changes its length.
func fillRandomly(random *rand.Rand, m anyMessage) anyMessage {
	fillStruct(random, reflect.ValueOf(m).Elem())
	if a, ok := m.(*AppendEntries); ok {
		a.PrevLogIndex = min(a.PrevLogIndex, math.MaxUint64-100)
		a.Entries = randomEntries(random, a.PrevLogIndex+1, random.IntN(20))
	}
	return m
}

// hiddenFields returns the fields of a message that are not exported, in the order of its encoding. They come last, and are optional.
func hiddenFields(v reflect.Value) (fields []reflect.Value) {
	var pointers []any
	switch m := v.Addr().Interface().(type) {
	case *AppendEntries:
		pointers = []any{&ForFollowerIn(m).RetainedFrom, &ForFollowerIn(m).IsAwaited}
	case *InstallSnapshot:
		r := RetainedIn(m)
		pointers = []any{&r.Base.Index, &r.Base.Term, &r.From, &r.Lost, &r.KnownUpTo, &r.Repeats, &r.Idle.After.Index, &r.Idle.After.Term, &r.Idle.Last}
	}
	for _, p := range pointers {
		fields = append(fields, reflect.ValueOf(p).Elem())
	}
	return fields
}

func fillStruct(random *rand.Rand, v reflect.Value) {
	fields := hiddenFields(v)
	for declared, field := range v.Fields() {
		if declared.IsExported() {
			fields = append(fields, field)
		}
	}
	for _, field := range fields {
		switch p := field.Addr().Interface().(type) {
		case *Header:
			fillStruct(random, field)
			p.From, p.To = randomID(random), randomID(random)
		case *[16]byte:
			for i := range p {
				p[i] = byte(random.Uint32())
			}
		case *NodeID:
			*p = ""
			if random.IntN(3) > 0 {
				*p = randomID(random)
			}
		case *bool:
			*p = random.IntN(2) == 0
		case *string:
			*p = strings.Repeat("s", randomLength(random))
		case *[]byte:
			*p = nil
			if random.IntN(3) > 0 {
				*p = bytes.Repeat([]byte{byte(random.Uint32())}, 1+randomLength(random))
			}
		case *[]string:
			for range random.IntN(3) {
				*p = append(*p, strings.Repeat("w", random.IntN(40)))
			}
		case *Entries:
		case **[]Contact:
			if random.IntN(2) == 0 {
				*p = &[]Contact{{randomID(random), randomNumber(random)}}
			}
		case *[]Contact:
			for range random.IntN(4) {
				*p = append(*p, Contact{randomID(random), randomNumber(random)})
			}
		default:
			field.SetUint(randomNumber(random) & (1<<field.Type().Bits() - 1))
		}
	}
}

func randomNumber(random *rand.Rand) uint64 {
	return 1<<random.IntN(64) - 1 + uint64(random.IntN(3))
}

func randomLength(random *rand.Rand) int {
	lengths := []int{0, 1, 31, 32, 255, 256, MaxAddressBytes}
	return lengths[random.IntN(len(lengths))]
}

func randomID(random *rand.Rand) NodeID {
	id := make([]byte, []int{1, 8, 31, 32, MaxIDBytes}[random.IntN(5)])
	for i := range id {
		id[i] = "abcxyzABCXYZ0189_-"[random.IntN(18)]
	}
	return NodeID(id)
}

// forEachMessage runs f with a minimal message of each kind, and with some random ones.
func forEachMessage(t *testing.T, f func(t *testing.T, m anyMessage)) {
	for _, kind := range emptyMessages() {
		t.Run(nameOf(kind), func(t *testing.T) {
			f(t, minimal(newLike(kind)))
			random := rand.New(rand.NewPCG(1, 2))
			for range testenv.Size(4, 20) {
				f(t, fillRandomly(random, newLike(kind)))
			}
		})
	}
}

func TestMessagesRoundTrip(t *testing.T) {
	forEachMessage(t, func(t *testing.T, m anyMessage) {
		data := testenv.Encode(t, m)

		got := newLike(m)
		require.NoError(t, got.UnmarshalBinary(data))
		require.Equal(t, m, got)

		used := fillRandomly(rand.New(rand.NewPCG(3, 4)), newLike(m))
		require.NoError(t, used.UnmarshalBinary(data))
		require.Equal(t, m, used, "decoding replaces every field")

		appended, err := m.AppendBinary([]byte("before"))
		require.NoError(t, err)
		require.Equal(t, "before"+string(data), string(appended))

		marshaled, err := m.MarshalBinary()
		require.NoError(t, err)
		require.Equal(t, data, marshaled)
	})
}

// referenceEncoding encodes m with the msgpack library. It finds the fields by reflection, see wireFields.
func referenceEncoding(t *testing.T, m anyMessage) []byte {
	t.Helper()
	var b bytes.Buffer
	e := msgpack.NewEncoder(&b)
	fields := wireFields(reflect.ValueOf(m).Elem())
	require.NoError(t, e.EncodeArrayLen(len(fields)))
	for _, field := range fields {
		if field.Kind() == reflect.Pointer {
			field = reflect.ValueOf(ListedMembers(m.(*VoteRequest)))
		}
		switch v := field.Interface().(type) {
		case bool:
			require.NoError(t, e.EncodeBool(v))
		case [16]byte:
			require.NoError(t, e.EncodeBytes(v[:]))
		case []byte:
			require.NoError(t, e.EncodeBytes(append([]byte{}, v...)))
		case Entries:
			require.NoError(t, e.EncodeBytes(append([]byte{}, referenceEntries(t, v)...)))
		case []string:
			require.NoError(t, e.Encode(append([]string{}, v...)))
		case []Contact:
			require.NoError(t, e.EncodeArrayLen(len(v)))
			for _, contact := range v {
				require.NoError(t, e.EncodeArrayLen(2))
				require.NoError(t, e.EncodeString(string(contact.ID)))
				require.NoError(t, e.EncodeUint(contact.Incarnation))
			}
		default:
			if field.Kind() == reflect.String {
				require.NoError(t, e.EncodeString(field.String()))
			} else {
				require.NoError(t, e.EncodeUint(field.Uint()))
			}
		}
	}
	return b.Bytes()
}

// headerFields is how many fields of a header come first.
const headerFields = 5

// afterHeader are the fields that follow the whole header.
var afterHeader = []string{"VoteRequest.Early", "VoteRequest.Members", "Heartbeat.Members", "Heartbeat.Cluster",
	"Heartbeat.NoLease", "Heartbeat.LeaderCommit", "Heartbeat.OtherCluster", "Heartbeat.DiffersAt", "TimeoutNow.Named", "ForwardRequest.SenderTerm"}

// optional are the fields at the end that a message may lack.
var optional = []string{"Interval", "Timeout", "CommonKind", "CommonVersion", "Wrapped", "DiskFull", "NeedsForce", "ForWitness", "Room", "Version", "Stamp",
	"Dismissal", "Reach", "SaveWait", "ApplyWait", "CannotCall", "TakesStreams", "LacksState", "RestoreRoom", "HasFailed", "OthersHaveSpace",
	"KnowsWitnesses", "Witness", "WitnessLast", "WitnessRoom", "WitnessWindow", "LeaderLast"}

// wireFields returns the fields of a message in the order of its encoding. That is the order of declaration,
// except that the header's last fields and those in afterHeader come at the end. Those in optional follow them.
func wireFields(v reflect.Value) []reflect.Value {
	var fields, last, extra []reflect.Value
	for i := range v.NumField() {
		if !v.Type().Field(i).IsExported() {
			continue
		}
		if slices.Contains(optional, v.Type().Field(i).Name) {
			extra = append(extra, v.Field(i))
		} else if v.Type().Field(i).Anonymous {
			header := wireFields(v.Field(i))
			fields, last = header[:headerFields:headerFields], header[headerFields:]
		} else if slices.Contains(afterHeader, v.Type().Name()+"."+v.Type().Field(i).Name) {
			last = append(last, v.Field(i))
		} else {
			fields = append(fields, v.Field(i))
		}
	}
	return slices.Concat(fields, last, extra, hiddenFields(v))
}

// goldenMessages returns the messages whose bytes are under testdata. They may only gain fields at the end.
func goldenMessages() []anyMessage {
	header := Header{
		Fingerprint: [16]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15},
		Group:       0, From: "node-1", To: "node-2", Incarnation: 0x0123456789abcdef, Disk: 301, Founding: 1<<63 + 1,
	}
	entries := MakeEntries(
		LogEntry{Term: 3, Index: 1000, Kind: EntryCommand, Data: []byte("set x 1")},
		LogEntry{Term: 5, Index: 1001, Kind: EntryNoop},
		LogEntry{Term: 5, Index: 1002, Kind: EntryConfiguration, Data: []byte("members")},
		LogEntry{Term: 5, Index: 1003, Kind: EntryCommand, Data: bytes.Repeat([]byte{0xab}, 300)},
	)
	return []anyMessage{
		&VoteRequest{Header: header, Term: 5, LastLogIndex: 1000, LastLogTerm: 4, PreVote: true, Transfer: true,
			Address: "10.0.0.1:7000", Cluster: "production", Members: &[]Contact{{"node-1", 70}}},
		&VoteResponse{Term: 5, VoteGranted: true, PreVote: true, Refusal: RefusalNone, Incarnation: 70000},
		&VoteResponse{Term: 6, Refusal: RefusalHasLeader, Leader: "node-3", Incarnation: 70000, Address: "10.0.0.2:7000", LeaderAddress: "10.0.0.3:7000"},
		&Heartbeat{Header: header, Term: 5, Commit: 999, Round: 128, LeaderAddress: "10.0.0.1:7000",
			Contacts: []Contact{{"node-2", 300}, {"node-3", 1 << 40}}, Match: 1000, LeaderCommit: 1002,
			OtherCluster: true, DiffersAt: 900, Members: []Contact{{"node-1", 70}}, Cluster: "production"},
		&HeartbeatResponse{Term: 5, Round: 128, Incarnation: 1 << 63, Quiet: 500_000_000, Address: "10.0.0.2:7000",
			LastKind: EntryCloseSession, Handicap: 2, DiffersAt: 900},
		&AppendEntries{Header: header, Term: 5, PrevLogIndex: 999, PrevLogTerm: 3, Entries: entries, LeaderCommit: 998, LeaderAddress: "10.0.0.1:7000"},
		&AppendEntries{Header: header, Term: 5, PrevLogIndex: 999, PrevLogTerm: 3, LeaderCommit: 999},
		&AppendResponse{Term: 5, Success: true, Match: 1003, Incarnation: 255},
		&AppendResponse{Term: 5, PrevLogIndex: 999, ConflictIndex: 900, ConflictTerm: 2, Incarnation: 255},
		&InstallSnapshot{Header: header, Term: 5, LastIndex: 100000, LastTerm: 4, Transfer: 7, Size: 1 << 32, Offset: 1 << 20, Data: []byte("chunk")},
		&SnapshotResponse{Term: 5, Next: 1<<20 + 5, Match: 100000, Incarnation: 256},
		&TimeoutNow{Header: header, Term: 5, Named: true, LeaderLast: 1000},
		&TimeoutNowResponse{Term: 5, Started: true, Incarnation: 65536},
		&ForwardRequest{Header: header, Kind: ForwardPropose, Payload: []byte("set x 1")},
		&ForwardResponse{Code: CodeNotLeader, Term: 5, Leader: "node-3", Address: "10.0.0.3:7000",
			Message: "raft: not the leader: that is node-3 at 10.0.0.3:7000"},
		&ForwardResponse{Code: CodeOK, Index: 1004, Term: 5, Payload: []byte("ok")},
	}
}

const goldenFile = "testdata/golden/messages.txt"

// Scenario V1.
func TestGoldenBytesOfMessages(t *testing.T) {
	var lines []string
	for _, m := range goldenMessages() {
		lines = append(lines, fmt.Sprintf("%s: %x", nameOf(m), testenv.Encode(t, m)))
	}
	for _, m := range emptyMessages() {
		lines = append(lines, fmt.Sprintf("%s, zero: %x", nameOf(m), testenv.Encode(t, minimal(m))))
	}
	if *rewrite {
		require.NoError(t, os.MkdirAll("testdata/golden", 0o755))
		require.NoError(t, os.WriteFile(goldenFile, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	}
	text, err := os.ReadFile(goldenFile)
	require.NoError(t, err)
	want := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	require.Equal(t, want, lines, "the bytes of a message are part of the protocol")

	for i, m := range goldenMessages() {
		requireDecodes(t, want[i], m)
	}
}

// requireDecodes requires that a line of golden bytes is a message.
func requireDecodes(t *testing.T, line string, m anyMessage) {
	t.Helper()
	_, digits, _ := strings.Cut(line, ": ")
	data, err := hex.DecodeString(digits)
	require.NoError(t, err)
	got := fillRandomly(rand.New(rand.NewPCG(3, 4)), newLike(m))
	require.NoError(t, got.UnmarshalBinary(data))
	require.Equal(t, m, got)
}

// withExtraFields returns an encoded message with count more fields, which are encoded in more.
func withExtraFields(t *testing.T, data []byte, count int, more []byte) []byte {
	r := wire.NewReader(data)
	n := r.ArrayLen()
	require.NoError(t, r.Err())
	return append(append(wire.AppendArrayLen(nil, n+count), r.Rest()...), more...)
}

// Scenario V1.
func TestUnknownTrailingFieldIsSkipped(t *testing.T) {
	var later bytes.Buffer
	require.NoError(t, msgpack.NewEncoder(&later).EncodeMulti(
		7, -7, nil, true, 1.5, "text", []byte("bytes"), []any{1, []any{"nested", []any{}}}, map[string]any{"key": []any{2}},
		msgpack.RawMessage{0xd4, 1, 2}, msgpack.RawMessage{0xc7, 2, 1, 3, 4},
	))
	forEachMessage(t, func(t *testing.T, m anyMessage) {
		data := withExtraFields(t, testenv.Encode(t, m), 11, later.Bytes())
		got := newLike(m)
		require.NoError(t, got.UnmarshalBinary(data))
		require.Equal(t, m, got)

		d := msgpack.NewDecoder(bytes.NewReader(append(data, 0x2a)))
		got = newLike(m)
		require.NoError(t, got.DecodeMsgpack(d))
		require.Equal(t, m, got)
		next, err := d.DecodeUint64()
		require.NoError(t, err)
		require.EqualValues(t, 0x2a, next, "it reads no further")
	})
}

// Scenario V1.
func TestUnknownNumbersAreKept(t *testing.T) {
	for _, m := range []anyMessage{
		&VoteResponse{Refusal: 255},
		&ForwardRequest{From: "a", To: "b", Kind: 255},
		&ForwardResponse{Code: 65535},
	} {
		got := newLike(m)
		require.NoError(t, got.UnmarshalBinary(testenv.Encode(t, m)))
		require.Equal(t, m, got)
	}
}

// requireInvalid requires that both ways of decoding refuse data as a message of the kind of m.
func requireInvalid(t *testing.T, m anyMessage, data []byte, why ...any) {
	t.Helper()
	require.ErrorIs(t, newLike(m).UnmarshalBinary(data), ErrInvalidMessage, why...)
	if len(data) > 0 {
		require.ErrorIs(t, newLike(m).DecodeMsgpack(msgpack.NewDecoder(bytes.NewReader(data))), ErrInvalidMessage, why...)
	}
}

// Scenario W4.
func TestTruncatedMessagesAreRefused(t *testing.T) {
	forEachMessage(t, func(t *testing.T, m anyMessage) {
		data := testenv.Encode(t, m)
		for end := range data {
			if err := newLike(m).UnmarshalBinary(data[:end]); !errors.Is(err, ErrInvalidMessage) {
				t.Fatalf("%x: want ErrInvalidMessage, got %v", data[:end], err)
			}
		}
	})
	for _, m := range goldenMessages() {
		data := testenv.Encode(t, m)
		for end := range data {
			requireInvalid(t, m, data[:end])
		}
	}
}

// The encoder refuses the same values as the decoder. The invalid bytes come from the reference encoder.
//
// Scenario W4.
func TestValuesOutOfRangeAreRefused(t *testing.T) {
	header := Header{From: "a", To: "b"}
	badIDs := []NodeID{".a", "a b", "ä", "a/b", NodeID(strings.Repeat("a", MaxIDBytes+1))}
	var bad []anyMessage
	for _, id := range append(badIDs, "") {
		bad = append(bad,
			&TimeoutNow{From: id, To: "b"}, &TimeoutNow{From: "a", To: id},
			&VoteRequest{From: id, To: "b"}, &Heartbeat{From: "a", To: id},
			&AppendEntries{From: id, To: "b"}, &InstallSnapshot{From: id, To: "b"},
			&ForwardRequest{From: "a", To: id},
		)
	}
	for _, id := range badIDs {
		bad = append(bad, &VoteResponse{Leader: id}, &ForwardResponse{Leader: id})
	}
	long := strings.Repeat("a", MaxAddressBytes+1)
	bad = append(bad,
		&Heartbeat{Header: header, LeaderAddress: long}, &AppendEntries{Header: header, LeaderAddress: long}, &ForwardResponse{Address: long},
		&AppendEntries{Header: header, PrevLogIndex: math.MaxUint64},
		&AppendEntries{Header: header, Entries: MakeEntries(LogEntry{Term: 0, Index: 1, Kind: EntryNoop})},
	)
	for _, m := range bad {
		requireInvalid(t, m, referenceEncoding(t, m), "%+v", m)
		dst, err := m.AppendBinary([]byte("before"))
		require.ErrorIs(t, err, ErrInvalidMessage, "%+v", m)
		require.Equal(t, "before", string(dst))
		var b bytes.Buffer
		require.ErrorIs(t, m.EncodeMsgpack(msgpack.NewEncoder(&b)), ErrInvalidMessage)
		require.Zero(t, b.Len())
	}
}

// requireStable requires that a message that was decoded from arbitrary bytes is usable, and survives a round
// trip.
func requireStable(t *testing.T, m anyMessage) {
	t.Helper()
	if a, ok := m.(*AppendEntries); ok {
		requireUsable(t, a.Entries, a.PrevLogIndex+1)
	}
	data := testenv.Encode(t, m)
	again := newLike(m)
	require.NoError(t, again.UnmarshalBinary(data))
	require.Equal(t, data, testenv.Encode(t, again))
	streamed := newLike(m)
	require.NoError(t, streamed.DecodeMsgpack(msgpack.NewDecoder(bytes.NewReader(data))))
	require.Equal(t, again, streamed)
}

// Scenario W4.
func TestChangedBytesNeverPanic(t *testing.T) {
	for _, m := range goldenMessages() {
		data := testenv.Encode(t, m)
		for i, original := range data {
			for j, b := range []byte{original ^ 1, original ^ 2, original ^ 8, original ^ 0x40, original ^ 0x80,
				0x00, 0x9f, 0xc0, 0xc1, 0xc6, 0xcf, 0xdb, 0xdd, 0xdf, 0xff} {
				if (i+j)%testenv.Size(5, 1) != 0 {
					continue
				}
				data[i] = b
				got := newLike(m)
				if err := got.UnmarshalBinary(data); err != nil {
					require.ErrorIs(t, err, ErrInvalidMessage)
				} else {
					requireStable(t, got)
				}
			}
			data[i] = original
		}
	}
}

// leastAllocated returns how many bytes f allocates: the least of several
// runs, since other goroutines count too.
func leastAllocated(f func()) uint64 {
	least := uint64(math.MaxUint64)
	for range 3 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	return least
}

// The header of the message, and then each field in turn, claims a length that the data does not have.
//
// Scenario W4.
func TestClaimedLengthsAllocateLittle(t *testing.T) {
	claims := [][]byte{
		{0xc6, 0x10, 0x00, 0x00, 0x00}, {0xc6, 0xff, 0xff, 0xff, 0xff}, {0xdb, 0x7f, 0xff, 0xff, 0xff}, {0xdd, 0xff, 0xff, 0xff, 0xff},
		{0xdf, 0xff, 0xff, 0xff, 0xff}, {0xc9, 0xff, 0xff, 0xff, 0xff},
		bytes.Repeat([]byte{0xdd, 0x00, 0xff, 0xff, 0xff}, 100), bytes.Repeat([]byte{0x91}, 4096),
	}
	const little = 96 << 10 // most of it is what the msgpack library's Decoder starts with
	for _, m := range emptyMessages() {
		data := testenv.Encode(t, minimal(m))
		r := wire.NewReader(data)
		n := r.ArrayLen()
		for field := range n + 2 {
			before := []byte{}
			if field > 0 { // 0: in place of the message itself; n+1: an unknown field
				r := wire.NewReader(data)
				r.ArrayLen()
				r.Skip(field - 1)
				before = append([]byte{0x90 | byte(max(n, field))}, data[1:len(data)-len(r.Rest())]...)
			}
			for i, claim := range claims {
				if (field+i)%testenv.Size(4, 1) != 0 {
					continue
				}
				hostile := append(append([]byte{}, before...), claim...)
				require.Less(t, leastAllocated(func() { requireInvalid(t, m, hostile) }), uint64(little), "%T: %x", m, hostile[:min(100, len(hostile))])
			}
		}
	}
}

// Scenario W4.
func TestStreamedMessagesAreBounded(t *testing.T) {
	endless := io.MultiReader(bytes.NewReader([]byte{0xc6, 0xff, 0xff, 0xff, 0xff}), zeros{})
	require.Less(t, leastAllocated(func() {
		var m VoteResponse
		require.ErrorIs(t, m.DecodeMsgpack(msgpack.NewDecoder(endless)), ErrInvalidMessage)
	}), uint64(64<<10))
}

// zeros is an endless stream.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// envelope is a user's struct that holds messages as values, pointers and elements.
type envelope struct {
	Note    string
	Vote    VoteRequest
	Answer  *VoteResponse
	Nothing *Heartbeat
	Appends []AppendEntries
	Last    ForwardResponse
}

func TestMessagesNestInAUsersStruct(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	sent := envelope{Note: "note", Answer: &VoteResponse{}, Appends: make([]AppendEntries, 3)}
	fillRandomly(random, &sent.Vote)
	fillRandomly(random, sent.Answer)
	fillRandomly(random, &sent.Last)
	for i := range sent.Appends {
		fillRandomly(random, &sent.Appends[i])
	}
	data, err := msgpack.Marshal(sent)
	require.NoError(t, err)
	var got envelope
	require.NoError(t, msgpack.NewDecoder(bytes.NewReader(data)).Decode(&got))
	require.Equal(t, sent, got)

	byPointer, err := msgpack.Marshal(&sent)
	require.NoError(t, err)
	require.Equal(t, data, byPointer)
}

func TestEncodeMsgpackWritesTheSameBytes(t *testing.T) {
	forEachMessage(t, func(t *testing.T, m anyMessage) {
		data := testenv.Encode(t, m)
		var b bytes.Buffer
		e := msgpack.NewEncoder(&b)
		require.NoError(t, m.EncodeMsgpack(e))
		require.Equal(t, data, b.Bytes())
		require.NoError(t, e.Encode(m), "a second message follows the first")
		require.Equal(t, append(data, data...), b.Bytes())

		d := msgpack.NewDecoder(&b)
		for range 2 {
			got := newLike(m)
			require.NoError(t, d.Decode(got))
			require.Equal(t, m, got)
		}
		require.Equal(t, io.EOF, newLike(m).DecodeMsgpack(d))
	})
}

// Programs may compare these requests, or use them as keys.
var _ = map[VoteRequest]bool{}

// rewrite makes tests write the files under testdata that they compare with.
var rewrite = flag.Bool("rewrite", false, "write the files under testdata anew")
