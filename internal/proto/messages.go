package raft

import (
	"math"
)

// Header opens every request. The receiving node checks it.
type Header struct {
	// Fingerprint identifies the cluster. It is the first bytes of a SHA-256 hash of the cluster's name and first
	// configuration, or random once the cluster was recovered.
	Fingerprint [16]byte

	Group       uint64 // the GroupID by which a host routes the request; 0 without a host
	From, To    NodeID
	Incarnation uint64 // of the sender; 0 if not stated

	// Disk is the incarnation that the sender's configuration records for the receiver, or one of the values below. Only
	// that incarnation handles the request.
	Disk uint64

	// Founding is the random number that the cluster drew when it was bootstrapped, or 0 if it is not known.
	Founding uint64
}

// Values of Header.Disk that name no incarnation. Incarnations are odd.
const (
	AnyInitialMember   uint64 = math.MaxUint64 - 1 // the log does not name this initial member yet
	WhichIncarnation   uint64 = math.MaxUint64 - 3 // a leader asks a node for its incarnation, before it adds it
	AwaitedIncarnation uint64 = math.MaxUint64 - 5 // in the log: the learner was added before it ran, and no incarnation counts
)

// NamesDiffer compares the names of two clusters. An empty name matches any.
func NamesDiffer(a, b string) bool { return a != "" && b != "" && a != b }

// IncarnationsDiffer reports whether a configuration names an incarnation for a member, and the node has another.
func IncarnationsDiffer(named, incarnation uint64) bool {
	return named > 0 && named != AnyInitialMember && named != AwaitedIncarnation && named != incarnation
}

// VoteRequest asks for a vote (thesis §3.4). With PreVote it asks whether a vote would be granted
// (§9.6). The candidate is Header.From. A leader also sends a pre-vote to ask a node for its incarnation, before it adds that node.
type VoteRequest struct {
	Header
	Term         Term // the candidate's term; in a pre-vote the one that it would campaign in
	LastLogIndex Index
	LastLogTerm  Term
	PreVote      bool
	Transfer     bool // the leader asked for this election: stickiness does not refuse it (§3.10)

	// Added, in a question for the receiver's incarnation, is the entry that has given the receiver a vacancy, if the
	// leader wants only the incarnation that it has admitted.
	Added Index

	Address string // where the sender listens
	Cluster string // its Config.Cluster, if it asks for the receiver's incarnation, or may be a copy of a member

	Early bool // a pre-vote before the election timeout: the sender has seen the leader's process end

	// Members lists the sender's members with their incarnations, in a pre-vote, for a receiver that has lost its log.
	// It is nil if there are none, and a pointer so that requests stay comparable.
	Members *[]Contact

	// KnowsWitnesses is set in a question for the receiver's incarnation. A witness of version 0.4.0 requires that.
	KnowsWitnesses bool
}

// ListedMembers returns the list that m.Members points to, or nil.
func ListedMembers(m *VoteRequest) []Contact {
	if m.Members == nil {
		return nil
	}
	return *m.Members
}

func (m *VoteRequest) fields(c *codec) {
	c.header(&m.Header)
	number(c, &m.Term)
	number(c, &m.LastLogIndex)
	number(c, &m.LastLogTerm)
	c.flag(&m.PreVote)
	c.flag(&m.Transfer)
	number(c, &m.Added)
	c.address(&m.Address)
	c.address(&m.Cluster)
	c.headerTail(&m.Header)
	c.flag(&m.Early)
	members := ListedMembers(m)
	c.contacts(&members)
	if c.reading && len(members) > 0 {
		read := members // only this one escapes
		m.Members = &read
	} else if c.reading {
		m.Members = nil
	}
	c.optionalFields()
	c.flag(&m.KnowsWitnesses)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m VoteRequest) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "VoteRequest")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *VoteRequest) UnmarshalBinary(data []byte) error {
	*m = VoteRequest{}
	c := newDecoder(data, "VoteRequest")
	m.fields(&c)
	return c.finishDecoding()
}

// VoteResponse answers a VoteRequest.
type VoteResponse struct {
	Term        Term // the responder's currentTerm
	VoteGranted bool
	PreVote     bool        // echo: this answers a pre-vote
	Refusal     VoteRefusal // why VoteGranted is false
	Leader      NodeID      // the leader that the responder follows
	Incarnation uint64      // the responder's
	Address     string      // where the responder listens

	LeaderAddress string // where that leader listens

	// Dismissal is the commit index of a leader whose members do not include the sender of a pre-vote; otherwise 0.
	Dismissal Index

	// Witness answers a question for the responder's incarnation: it is that of a witness.
	Witness bool
}

func (m *VoteResponse) fields(c *codec) {
	number(c, &m.Term)
	c.flag(&m.VoteGranted)
	c.flag(&m.PreVote)
	number(c, &m.Refusal)
	c.node(&m.Leader)
	number(c, &m.Incarnation)
	c.address(&m.Address)
	c.address(&m.LeaderAddress)
	c.optionalFields()
	number(c, &m.Dismissal)
	c.flag(&m.Witness)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m VoteResponse) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "VoteResponse")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *VoteResponse) UnmarshalBinary(data []byte) error {
	*m = VoteResponse{}
	c := newDecoder(data, "VoteResponse")
	m.fields(&c)
	return c.finishDecoding()
}

// VoteRefusal says why a vote was refused. The numbers are part of the protocol.
type VoteRefusal uint8

// The reasons of a refusal.
const (
	RefusalNone       VoteRefusal = 0 // granted, or no reason given
	RefusalStaleTerm  VoteRefusal = 1 // the responder is in a later term
	RefusalHasLeader  VoteRefusal = 2 // the responder hears from a leader (§4.2.3)
	RefusalVoted      VoteRefusal = 3 // the responder voted for another candidate in this term
	RefusalLongerLog  VoteRefusal = 4 // the responder's log is more up-to-date (§3.6.1)
	RefusalRestarted  VoteRefusal = 5 // the responder restarted less than an election timeout ago
	RefusalInstalling VoteRefusal = 6 // a snapshot is taking the place of the responder's log
)

// Heartbeat proves contact with the leader, Header.From. Commit never exceeds what the receiver has
// acknowledged in this term.
type Heartbeat struct {
	Header
	Term          Term
	Commit        Index
	Round         uint64 // counts the leader's rounds of heartbeats
	LeaderAddress string
	// Contacts holds the receiver and Header.Disk, if a configuration of the leader has named that incarnation.
	Contacts []Contact
	// Configuration is the index of the leader's configuration.
	Configuration Index
	// Match is the last entry that the leader has counted as acknowledged by this incarnation. A receiver whose log ends
	// earlier runs on an older copy of its data.
	Match Index
	// NoLease says that the leader uses no lease in this term, so the receiver promises it no quiet time.
	NoLease bool
	// LeaderCommit is the leader's commit index, by which the receiver judges its lag. It is 1 until the
	// leader has committed an entry of its term.
	LeaderCommit Index
	// OtherCluster says that the leader has found another cluster, so the receiver checks its Peers too.
	OtherCluster bool
	// DiffersAt is the last entry at which the receiver was found to differ, if the leader's [Comparison]
	// names it, and otherwise 0.
	DiffersAt Index
	// Members lists the leader's members with their incarnations, if the receiver was removed, has another incarnation, or has
	// not answered the last heartbeat. Cluster is the leader's Config.Cluster then.
	Members []Contact
	Cluster string
	// Interval and Timeout are the sender's HeartbeatInterval and ElectionTimeout, in nanoseconds.
	Interval, Timeout uint64
	// CommonKind is the last kind of entries that the members of Configuration are known to understand, or 0.
	CommonKind uint64
	// CommonVersion is the HeartbeatResponse.Version that these members have in common, or 1 if they have none.
	CommonVersion uint64
	// OthersHaveSpace says that the receiver has reported a full disk, and that the leader accepts commands without it.
	OthersHaveSpace bool
}

func (m *Heartbeat) fields(c *codec) {
	c.header(&m.Header)
	number(c, &m.Term)
	number(c, &m.Commit)
	number(c, &m.Round)
	c.address(&m.LeaderAddress)
	c.contacts(&m.Contacts)
	number(c, &m.Configuration)
	number(c, &m.Match)
	c.headerTail(&m.Header)
	c.flag(&m.NoLease)
	number(c, &m.LeaderCommit)
	c.flag(&m.OtherCluster)
	number(c, &m.DiffersAt)
	c.contacts(&m.Members)
	c.address(&m.Cluster)
	c.optionalFields()
	number(c, &m.Interval)
	number(c, &m.Timeout)
	number(c, &m.CommonKind)
	number(c, &m.CommonVersion)
	c.flag(&m.OthersHaveSpace)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m Heartbeat) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "Heartbeat")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *Heartbeat) UnmarshalBinary(data []byte) error {
	*m = Heartbeat{}
	return UnmarshalRecycledHeartbeat(m, data)
}

// HeartbeatResponse answers a Heartbeat.
type HeartbeatResponse struct {
	Term        Term
	Round       uint64 // echo
	Incarnation uint64
	Quiet       uint64 // nanoseconds for which the responder refuses votes after a heartbeat, at least; 0 with NoLease
	Address     string // where the responder listens

	// LastKind is the last kind of entries that the responder understands.
	LastKind EntryKind

	// Handicap is the responder's penalty: 0 if it could serve as leader at once, and the higher the worse it would.
	Handicap uint8

	// DiffersAt is Heartbeat.DiffersAt in the other direction: what the responder has found about the leader.
	DiffersAt Index

	Interval, Timeout uint64 // of the responder, as in a Heartbeat

	// DiskFull says that the responder has no disk space for commands.
	DiskFull bool
	// Room is for how many bytes of commands it has disk space, or can free some, at least 1. With DiskFull they must be
	// small ones. It is 0 if the responder knows no limit.
	Room uint64
	// Version is a digest of its ApplicationVersion, or 0 if that is empty.
	Version uint64

	// How fast the responder is, in nanoseconds. Reach is how long a probe of a majority takes, or the largest int64 if that
	// fails. SaveWait and ApplyWait are how long entries have lately waited for its disk and
	// its state machine.
	Reach, SaveWait, ApplyWait uint64

	// CannotCall says that the responder's probes of the leader fail.
	CannotCall bool

	// TakesStreams says that the responder takes [MaxChunks] chunks of a snapshot at once, in any order, and a snapshot
	// whose size is not known before its end. It is always set: a leader of version 0.4.0 goes by it.
	TakesStreams bool
	// LacksState says that its state machine has yet to restore a snapshot.
	LacksState bool

	// RestoreRoom is like Room, for the state of a backup.
	RestoreRoom uint64

	// A witness takes WitnessRoom bytes of entries after WitnessLast, the end of its log, until it is full. From then on
	// it takes WitnessWindow bytes after the floor, at least 1. Other members send 0.
	WitnessLast                Index
	WitnessRoom, WitnessWindow uint64
}

func (m *HeartbeatResponse) fields(c *codec) {
	number(c, &m.Term)
	number(c, &m.Round)
	number(c, &m.Incarnation)
	number(c, &m.Quiet)
	c.address(&m.Address)
	number(c, &m.LastKind)
	number(c, &m.Handicap)
	number(c, &m.DiffersAt)
	c.optionalFields()
	number(c, &m.Interval)
	number(c, &m.Timeout)
	c.flag(&m.DiskFull)
	number(c, &m.Room)
	number(c, &m.Version)
	number(c, &m.Reach)
	number(c, &m.SaveWait)
	number(c, &m.ApplyWait)
	c.flag(&m.CannotCall)
	c.flag(&m.TakesStreams)
	c.flag(&m.LacksState)
	number(c, &m.RestoreRoom)
	number(c, &m.WitnessLast)
	number(c, &m.WitnessRoom)
	number(c, &m.WitnessWindow)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m HeartbeatResponse) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "HeartbeatResponse")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *HeartbeatResponse) UnmarshalBinary(data []byte) error {
	*m = HeartbeatResponse{}
	c := newDecoder(data, "HeartbeatResponse")
	m.fields(&c)
	return c.finishDecoding()
}

// AppendEntries replicates log entries (thesis §3.5). The leader is Header.From.
type AppendEntries struct {
	Header
	Term          Term
	PrevLogIndex  Index
	PrevLogTerm   Term
	Entries       Entries // consecutive, starting at PrevLogIndex+1; may be empty
	LeaderCommit  Index
	LeaderAddress string

	forFollower ForFollower
}

func (m *AppendEntries) fields(c *codec) {
	c.header(&m.Header)
	number(c, &m.Term)
	number(c, &m.PrevLogIndex)
	number(c, &m.PrevLogTerm)
	c.entries(m.PrevLogIndex, &m.Entries)
	number(c, &m.LeaderCommit)
	c.address(&m.LeaderAddress)
	c.headerTail(&m.Header)
	c.optionalFields()
	number(c, &m.forFollower.RetainedFrom)
	c.flag(&m.forFollower.IsAwaited)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m AppendEntries) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "AppendEntries")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *AppendEntries) UnmarshalBinary(data []byte) error {
	*m = AppendEntries{}
	c := newDecoder(data, "AppendEntries")
	m.fields(&c)
	return c.finishDecoding()
}

// AppendResponse answers an AppendEntries.
type AppendResponse struct {
	Term    Term
	Success bool
	// Match, with Success, is the last index that this request verified, or a later compacted one. It is durable at the
	// responder.
	Match Index
	// Without Success, PrevLogIndex repeats that of the request. ConflictIndex is the last index at
	// which the two logs may agree, and ConflictTerm is the term of the responder's entry there.
	PrevLogIndex  Index
	ConflictIndex Index
	ConflictTerm  Term
	Incarnation   uint64
	// DiskFull, with Success, says that the responder has no disk space for the entries after Match.
	DiskFull bool
}

func (m *AppendResponse) fields(c *codec) {
	number(c, &m.Term)
	c.flag(&m.Success)
	number(c, &m.Match)
	number(c, &m.PrevLogIndex)
	number(c, &m.ConflictIndex)
	number(c, &m.ConflictTerm)
	number(c, &m.Incarnation)
	c.optionalFields()
	c.flag(&m.DiskFull)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m AppendResponse) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "AppendResponse")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *AppendResponse) UnmarshalBinary(data []byte) error {
	*m = AppendResponse{}
	c := newDecoder(data, "AppendResponse")
	m.fields(&c)
	return c.finishDecoding()
}

// InstallSnapshot carries one chunk of a snapshot (thesis §5.1).
type InstallSnapshot struct {
	Header
	Term      Term
	LastIndex Index // the last entry that the snapshot replaces
	LastTerm  Term
	Transfer  uint64 // names the transfer that the chunk belongs to
	Size      uint64 // bytes in all; 0 until the last bytes of a stream are read
	Offset    uint64 // of Data
	Data      []byte

	retained Retained
}

func (m *InstallSnapshot) fields(c *codec) {
	c.header(&m.Header)
	number(c, &m.Term)
	number(c, &m.LastIndex)
	number(c, &m.LastTerm)
	number(c, &m.Transfer)
	number(c, &m.Size)
	number(c, &m.Offset)
	c.bytes(&m.Data)
	c.headerTail(&m.Header)
	c.optionalFields()
	m.retained.Base.fields(c)
	m.retained.Retention.fields(c)
	m.retained.Idle.fields(c)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m InstallSnapshot) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "InstallSnapshot")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *InstallSnapshot) UnmarshalBinary(data []byte) error {
	*m = InstallSnapshot{}
	c := newDecoder(data, "InstallSnapshot")
	m.fields(&c)
	return c.finishDecoding()
}

// SnapshotResponse answers an InstallSnapshot.
type SnapshotResponse struct {
	Term        Term
	Next        uint64 // the offset that the responder wants next
	Match       Index  // up to here its log is committed and durable, or 0; LastIndex once it has all that the snapshot covers
	Incarnation uint64
}

func (m *SnapshotResponse) fields(c *codec) {
	number(c, &m.Term)
	number(c, &m.Next)
	number(c, &m.Match)
	number(c, &m.Incarnation)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m SnapshotResponse) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "SnapshotResponse")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *SnapshotResponse) UnmarshalBinary(data []byte) error {
	c := newDecoder(data, "SnapshotResponse")
	m.fields(&c)
	return c.finishDecoding()
}

// TimeoutNow asks the receiver to campaign at once (thesis §3.10).
type TimeoutNow struct {
	Header
	Term  Term
	Named bool // a caller has named the receiver, so it keeps leadership although it has entries to apply

	HasFailed  bool  // the leader hands over because it serves badly, so it should not get the leadership back soon
	LeaderLast Index // where the leader's log ends; a receiver with later entries ignores the request; version 0.4.0 sends none
}

func (m *TimeoutNow) fields(c *codec) {
	c.header(&m.Header)
	number(c, &m.Term)
	c.headerTail(&m.Header)
	c.flag(&m.Named)
	c.optionalFields()
	c.flag(&m.HasFailed)
	number(c, &m.LeaderLast)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m TimeoutNow) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "TimeoutNow")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *TimeoutNow) UnmarshalBinary(data []byte) error {
	*m = TimeoutNow{}
	c := newDecoder(data, "TimeoutNow")
	m.fields(&c)
	return c.finishDecoding()
}

// TimeoutNowResponse answers a TimeoutNow.
type TimeoutNowResponse struct {
	Term        Term
	Started     bool // the responder campaigns
	Incarnation uint64
}

func (m *TimeoutNowResponse) fields(c *codec) {
	number(c, &m.Term)
	c.flag(&m.Started)
	number(c, &m.Incarnation)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m TimeoutNowResponse) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "TimeoutNowResponse")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *TimeoutNowResponse) UnmarshalBinary(data []byte) error {
	c := newDecoder(data, "TimeoutNowResponse")
	m.fields(&c)
	return c.finishDecoding()
}

// ForwardKind says what a ForwardRequest asks the leader to do. The numbers are part of the protocol.
// A new kind must be listed in [IsKnownCall], and needs a case in replica/requests.go.
type ForwardKind uint8

// The calls that a node forwards to its leader.
const (
	ForwardPropose        ForwardKind = 1
	ForwardReadIndex      ForwardKind = 2
	ForwardChangeMembers  ForwardKind = 3
	ForwardTransfer       ForwardKind = 4
	ForwardOpenSession    ForwardKind = 5
	ForwardSessionCommand ForwardKind = 6
	ForwardCloseSession   ForwardKind = 7
	ForwardAddVoter       ForwardKind = 8
	ForwardAddLearner     ForwardKind = 9
	ForwardEnsureMember   ForwardKind = 10
	ForwardJoin           ForwardKind = 11
	ForwardRepair         ForwardKind = 12
	ForwardChecksum       ForwardKind = 13 // to any member
	ForwardStatus         ForwardKind = 14 // to any member
	ForwardFound          ForwardKind = 15 // to a node that waits
	ForwardPulse          ForwardKind = 16 // a host heartbeat, from host to host
	ForwardProbe          ForwardKind = 17 // a test of the link to any member, or from host to host
	ForwardReplaceMember  ForwardKind = 18
	ForwardRoster         ForwardKind = 19 // a list of groups, from host to host
	ForwardCommands       ForwardKind = 20 // several commands, with or without sessions
	ForwardOutcomes       ForwardKind = 21 // from the leader: outcomes of those that do not fit into its response
	ForwardServed         ForwardKind = 22 // which numbered calls of the sender are being served
	ForwardHostCall       ForwardKind = 23 // of the application, from host to host
)

// ForwardRequest is a call that a node forwards to its leader. A request is never sent twice. Calls that
// are safe to repeat are repeated in a new request.
type ForwardRequest struct {
	Header
	Kind    ForwardKind
	Payload []byte // the command for ForwardPropose, and otherwise the encoded arguments

	SenderTerm Term // with ForwardReadIndex: the sender's term after all its reads had begun; 0: not sent

	Stamp []byte // of a call that changes the members or the leader, which refuses it if it is late; empty: not sent

	// With commands; 0: not sent.
	KeptFrom Index  // the sender gets the large responses of entries from here on from its own state machine
	Number   uint64 // by which the answer to ForwardServed names this call
}

func (m *ForwardRequest) fields(c *codec) {
	c.header(&m.Header)
	number(c, &m.Kind)
	c.bytes(&m.Payload)
	c.headerTail(&m.Header)
	number(c, &m.SenderTerm)
	c.optionalFields()
	c.bytes(&m.Stamp)
	number(c, &m.KeptFrom)
	number(c, &m.Number)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m ForwardRequest) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "ForwardRequest")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *ForwardRequest) UnmarshalBinary(data []byte) error {
	*m = ForwardRequest{}
	c := newDecoder(data, "ForwardRequest")
	m.fields(&c)
	return c.finishDecoding()
}

// ForwardResponse answers a ForwardRequest.
type ForwardResponse struct {
	Code    ErrorCode // CodeOK, or the class of the error
	Index   Index     // that the call returns, or that its error names; 0 if there is none
	Term    Term      // likewise
	Leader  NodeID    // with CodeNotLeader: the leader that the responder knows
	Address string    // and where it listens
	Message string    // the error in words
	Payload []byte    // the state machine's response, or the encoded answer to another call

	Wrapped []string // with CodeApply: the texts of those in Config.ApplyErrors that the error wraps

	DiskFull bool // with CodeNotAccepted: the error matches ErrDiskFull

	OmitsPayload bool // see ForwardRequest.KeptFrom
	NeedsForce   bool // with CodeInvalidChange: MemberChange.Force overrides the refusal
	ForWitness   bool // with CodeInvalidChange: the reason is that a member is a witness
}

func (m *ForwardResponse) fields(c *codec) {
	number(c, &m.Code)
	number(c, &m.Index)
	number(c, &m.Term)
	c.node(&m.Leader)
	c.address(&m.Address)
	c.text(&m.Message, math.MaxInt)
	c.bytes(&m.Payload)
	c.optionalFields()
	c.texts(&m.Wrapped, maxApplyErrors, maxApplyErrorText)
	c.flag(&m.DiskFull)
	c.flag(&m.OmitsPayload)
	c.flag(&m.NeedsForce)
	c.flag(&m.ForWitness)
}

// AppendBinary appends the encoded message to dst. The error matches [ErrInvalidMessage].
func (m ForwardResponse) AppendBinary(dst []byte) ([]byte, error) {
	c := newEncoder(dst, "ForwardResponse")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalBinary reads what AppendBinary wrote. The message aliases data.
func (m *ForwardResponse) UnmarshalBinary(data []byte) error {
	*m = ForwardResponse{}
	c := newDecoder(data, "ForwardResponse")
	m.fields(&c)
	return c.finishDecoding()
}
