package raft

import (
	"encoding/hex"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/wire"
)

// releasedFile has what the code of version 0.4.0 makes of releasedSamples. It never changes.
const releasedFile = "testdata/golden/messages-0.4.0.txt"

// sample is a message or a payload, with its encoding in both directions.
type sample struct {
	name   string
	value  any
	encode func() ([]byte, error)
	decode func([]byte) (any, error)
}

func sampleOf[T any](form string, value T, encode func(*T) ([]byte, error), decode func(*T, []byte) error) sample {
	return sample{reflect.TypeFor[T]().Name() + ", " + form, value,
		func() ([]byte, error) { return encode(&value) },
		func(data []byte) (any, error) {
			var got T
			err := decode(&got, data)
			return got, err
		}}
}

func messageSample[T any, P interface {
	*T
	anyMessage
}](form string, m T) sample {
	return sampleOf(form, m, func(m *T) ([]byte, error) { return P(m).MarshalBinary() },
		func(m *T, data []byte) error { return P(m).UnmarshalBinary(data) })
}

func payloadSample[T any, P interface {
	*T
	Marshal() []byte
}](form string, payload T, decode func(*T, []byte) error) sample {
	return sampleOf(form, payload, func(p *T) ([]byte, error) { return P(p).Marshal(), nil }, decode)
}

// releasedSamples returns each message and each payload of a call. The full form sets every field that version 0.4.0
// has, and the short one as few as possible, because that version leaves out zeros at the end.
func releasedSamples() []sample {
	fingerprint := [16]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	header := Header{Fingerprint: fingerprint, Group: 12, From: "node-1", To: "node-2", Incarnation: 0x0123456789abcdef, Disk: 301, Founding: 1<<63 + 1}
	short := Header{From: "a", To: "b"}
	contacts := []Contact{{ID: "node-1", Incarnation: 71}, {ID: "node-3", Incarnation: 1<<40 + 1}}
	member := Member{ID: "node-4", Address: "10.0.0.4:7000", Role: Learner, Priority: 3, Metadata: []byte("rack")}
	consent := Consent{Fingerprint: fingerprint, Members: "members", Attempt: 77}
	notices := []SleepNotice{{Group: 12, Term: 5, Offer: 2, Sleeps: true, Last: 1000, LeaderIncarnation: 71, FollowerIncarnation: 301}}
	var entries []LogEntry
	for kind := EntryNoop; kind <= EntryWitnessConfiguration; kind++ {
		entries = append(entries, LogEntry{Term: 4 + Term(kind)/3, Index: 999 + Index(kind), Kind: kind, Data: []byte("data")})
	}
	decodeJoinCall := func(c *JoinCall, data []byte) (err error) { *c, err = DecodeJoinCall(data); return err }
	decodeJoinResponse := func(r *JoinResponse, data []byte) error { *r = DecodeJoinResponse(data); return nil }
	encodeList := func(l *CommandList) ([]byte, error) {
		return append(BeginCommandList(l.Ticket, int(l.Count), len(l.Entries)), l.Entries...), nil
	}
	outcomes := AppendSuccess(nil, Result{Index: 1004, Term: 5, Response: []byte("ok")})

	return []sample{
		messageSample("full", VoteRequest{Header: header, Term: 5, LastLogIndex: 1000, LastLogTerm: 4, PreVote: true, Transfer: true, Added: 17,
			Address: "10.0.0.1:7000", Cluster: "production", Early: true, Members: &contacts, KnowsWitnesses: true}),
		messageSample("short", VoteRequest{Header: short}),
		messageSample("full", VoteResponse{Term: 6, VoteGranted: true, PreVote: true, Refusal: RefusalHasLeader, Leader: "node-3", Incarnation: 70001,
			Address: "10.0.0.2:7000", LeaderAddress: "10.0.0.3:7000", Dismissal: 998, Witness: true}),
		messageSample("short", VoteResponse{}),
		messageSample("full", Heartbeat{Header: header, Term: 5, Commit: 999, Round: 128, LeaderAddress: "10.0.0.1:7000",
			Contacts: []Contact{{ID: "node-2", Incarnation: 301}}, Configuration: 17, Match: 1000, NoLease: true, LeaderCommit: 1002, OtherCluster: true,
			DiffersAt: 900, Members: contacts, Cluster: "production", Interval: 1e8, Timeout: 1e9, CommonKind: 8, CommonVersion: 1 << 50, OthersHaveSpace: true}),
		messageSample("short", Heartbeat{Header: short}),
		messageSample("full", HeartbeatResponse{Term: 5, Round: 128, Incarnation: 301, Quiet: 5e8, Address: "10.0.0.2:7000", LastKind: EntryWitnessConfiguration,
			Handicap: 2, DiffersAt: 900, Interval: 1e8, Timeout: 1e9, DiskFull: true, Room: 1 << 30, Version: 1 << 50, Reach: 1e6, SaveWait: 2e6, ApplyWait: 3e6,
			CannotCall: true, TakesStreams: true, LacksState: true, RestoreRoom: 1 << 31, WitnessLast: 1000, WitnessRoom: 1 << 20, WitnessWindow: 1 << 16}),
		messageSample("streams", HeartbeatResponse{TakesStreams: true}),
		messageSample("short", HeartbeatResponse{}),
		messageSample("full", AppendEntries{Header: header, Term: 7, PrevLogIndex: 999, PrevLogTerm: 3, Entries: MakeEntries(entries...), LeaderCommit: 998,
			LeaderAddress: "10.0.0.1:7000"}),
		messageSample("short", AppendEntries{Header: short}),
		messageSample("full", AppendResponse{Term: 5, Success: true, Match: 1003, PrevLogIndex: 999, ConflictIndex: 900, ConflictTerm: 2, Incarnation: 301, DiskFull: true}),
		messageSample("short", AppendResponse{}),
		messageSample("full", InstallSnapshot{Header: header, Term: 5, LastIndex: 100000, LastTerm: 4, Transfer: 7, Size: 1 << 32, Offset: 1 << 20, Data: []byte("chunk")}),
		messageSample("stub", InstallSnapshot{Header: short, Data: EncodeStub(ConfigurationEntry{Index: 17, Data: []byte("members")})}),
		messageSample("full", SnapshotResponse{Term: 5, Next: 1<<20 + 5, Match: 100000, Incarnation: 301}),
		messageSample("full", TimeoutNow{Header: header, Term: 5, Named: true, HasFailed: true}),
		messageSample("short", TimeoutNow{Header: short}),
		messageSample("full", TimeoutNowResponse{Term: 5, Started: true, Incarnation: 301}),
		messageSample("full", ForwardRequest{Header: header, Kind: ForwardOutcomes, Payload: []byte("payload"), SenderTerm: 5, Stamp: NewStamp(5, 17, 2)}),
		messageSample("short", ForwardRequest{Header: short}),
		messageSample("full", ForwardResponse{Code: CodeNotAccepted, Index: 1004, Term: 5, Leader: "node-3", Address: "10.0.0.3:7000", Message: "no",
			Payload: []byte("payload"), Wrapped: []string{"not found"}, DiskFull: true}),
		messageSample("short", ForwardResponse{}),

		payloadSample("full", MemberCall{Expected: 17, Timeout: time.Second, Changes: []MemberChange{
			{Kind: ChangeUpdate, Member: member, Force: true}, {Kind: ChangeRemove, Member: Member{ID: "node-2"}}}}, (*MemberCall).unmarshal),
		payloadSample("full", JoinCall{Member: member, Incarnation: 301, Cluster: "production", IsReturning: true, Generation: 17,
			MayBeCopy: true, KeepsRole: true}, decodeJoinCall),
		payloadSample("short", JoinCall{Member: Member{ID: "a", Role: Voter}}, decodeJoinCall),
		payloadSample("full", JoinResponse{Fingerprint: fingerprint, Incarnation: 301, Members: contacts, HasListened: true}, decodeJoinResponse),
		payloadSample("short", JoinResponse{Incarnation: 1}, decodeJoinResponse),
		payloadSample("full", FoundCall{Step: FoundConsent, Consent: consent, Replaces: 76, Binds: true}, (*FoundCall).Unmarshal),
		payloadSample("full", InitialMember{Incarnation: 301, Consent: consent, IsBound: true, Cluster: ClusterID{Fingerprint: fingerprint, Founding: 77},
			FirstName: "production"}, (*InitialMember).Unmarshal),
		payloadSample("short", InitialMember{}, (*InitialMember).Unmarshal),
		payloadSample("full", StateChecksum{Index: 1000, Sum: 1 << 60, Version: "v2", DifferedAt: 900, IsUncertain: true, ReceiverDiffersAt: 800}, (*StateChecksum).Unmarshal),
		payloadSample("full", Probe{Peers: []string{"node-3"}, Padding: []byte("padding")}, (*Probe).Unmarshal),
		payloadSample("full", Pulse{Link: 9, Number: 2, Address: "10.0.0.1:7000", Unasked: 3, Notices: notices, Cluster: "production", Groups: []GroupID{12, 300}}, (*Pulse).Unmarshal),
		payloadSample("short", Pulse{}, (*Pulse).Unmarshal),
		payloadSample("full", PulseAnswer{Link: 9, IsDraining: true, Window: 64, HasMore: true, Notices: notices, IsOneWay: true, Timeout: 1e9}, (*PulseAnswer).Unmarshal),
		payloadSample("full", Roster{Version: 3, Known: 2, HasEntries: true,
			Entries: []RosterEntry{{Group: 12, Fingerprint: 1 << 60, Founding: 77, Failure: Poisoned}}}, (*Roster).Unmarshal),
		sampleOf("full", CommandList{Ticket: 1 << 60, Count: 1, Entries: AppendEntry(nil, EntryCommand, []byte("set x 1"))}, encodeList, (*CommandList).Unmarshal),
		sampleOf("empty", CommandList{}, encodeList, (*CommandList).Unmarshal),
		payloadSample("full", OutcomeList{Ticket: 1 << 60, First: 3, Outcomes: outcomes}, (*OutcomeList).Unmarshal),
		sampleOf("full", SessionOpening{MaxSessions: 4096, MaxReplyBytes: 1 << 20}, (*SessionOpening).Marshal, (*SessionOpening).Unmarshal),
		sampleOf("full", SessionCommand{Session: 900, Sequence: 7, FirstAwaited: 5, Command: []byte("set x 1")},
			(*SessionCommand).Marshal, (*SessionCommand).Unmarshal),
		sampleOf("full", SessionClosing{Session: 900}, (*SessionClosing).Marshal, (*SessionClosing).Unmarshal),
	}
}

// forEachReleased runs f with each sample, and with the bytes that version 0.4.0 sends for it.
func forEachReleased(t *testing.T, f func(t *testing.T, s sample, released []byte)) {
	text, err := os.ReadFile(releasedFile)
	require.NoError(t, err)
	lines, samples := strings.Split(strings.TrimSpace(string(text)), "\n"), releasedSamples()
	require.Len(t, samples, len(lines))
	for i, s := range samples {
		t.Run(s.name, func(t *testing.T) {
			name, digits, _ := strings.Cut(lines[i], ": ")
			require.Equal(t, name, s.name)
			released, err := hex.DecodeString(digits)
			require.NoError(t, err)
			f(t, s, released)
		})
	}
}

// splitFields returns the encoded elements of an array.
func splitFields(t *testing.T, data []byte) (fields [][]byte) {
	r := wire.NewReader(data)
	for range r.ArrayLen() {
		rest := r.Rest()
		r.Skip(1)
		fields = append(fields, rest[:len(rest)-len(r.Rest())])
	}
	require.NoError(t, r.Err())
	require.Empty(t, r.Rest())
	return fields
}

// Scenario V1.
func TestMessagesOfTheLastReleaseAreRead(t *testing.T) {
	forEachReleased(t, func(t *testing.T, s sample, released []byte) {
		got, err := s.decode(released)
		require.NoError(t, err)
		require.Equal(t, s.value, got)
	})
}

// Version 0.4.0 reads the fields that it sends itself, and skips any that follow.
//
// Scenario V1.
func TestTheLastReleaseReadsOurMessages(t *testing.T) {
	forEachReleased(t, func(t *testing.T, s sample, released []byte) {
		sent, err := s.encode()
		require.NoError(t, err)
		ours, theirs := splitFields(t, sent), splitFields(t, released)
		switch s.value.(type) {
		case MemberCall:
			theirs = theirs[:3] // it can do without the others
		case JoinCall: // we decline its invitations, and send none
			theirs = append(theirs[:7], wire.AppendBool(nil, true), theirs[8], wire.AppendBytes(nil, nil))
		case JoinResponse:
			theirs[2] = wire.AppendArrayLen(nil, 0)
		}
		require.GreaterOrEqual(t, len(ours), len(theirs))
		require.Equal(t, theirs, ours[:len(theirs)])
	})
}
