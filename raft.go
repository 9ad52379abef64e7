package raft

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Role is the role of a node in its cluster (thesis §3.3).
type Role uint8

// The roles. A PreCandidate asks whether it could win an election before it starts a new term
// (§9.6).
const (
	Follower Role = iota
	PreCandidate
	Candidate
	Leader
)

func (r Role) String() string {
	switch r {
	case Follower:
		return "follower"
	case PreCandidate:
		return "pre-candidate"
	case Candidate:
		return "candidate"
	case Leader:
		return "leader"
	default:
		return fmt.Sprintf("role(%d)", uint8(r))
	}
}

// MarshalText returns the name of the role, so that it is readable in JSON.
func (r Role) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText sets the role by its name.
func (r *Role) UnmarshalText(text []byte) error {
	for role := Follower; role <= Leader; role++ {
		if role.String() == string(text) {
			*r = role
			return nil
		}
	}
	return fmt.Errorf("raft: %q is not a role", text)
}

// core is the Raft algorithm as a plain value. A step takes an event and the time, and records
// effects. It has no goroutine, lock, clock, disk, socket, logger or global random source, so equal
// states and equal events always lead to equal results. Times are durations since an arbitrary
// start.
//
// The rules of the Raft paper are methods in this file, election.go, replication.go, log.go and
// configuration.go.
type core struct {
	settings coreSettings
	chance   rand.PCG // the only source of randomness

	// Durable state, and how much of it is on disk. Methods that change it call noteChange.
	currentTerm   Term
	votedFor      NodeID
	votedDisk     uint64 // the incarnation of the disk of votedFor
	joined        bool   // this disk does not belong to a founding member
	removed       bool   // the node has learned that this disk belongs to no member
	demoted       bool   // this disk has been a voter and is a learner; the driver sets it
	lastChange    uint64 // counts the changes of these fields and of the configurations
	durableChange uint64 // the last change on disk
	writingChange uint64 // the last change in the write under way
	writingSince  time.Duration
	isWriting     bool
	configuration configuration   // in force
	earlier       []configuration // earlier ones that are still needed, oldest first
	belonged      bool            // this node was a member in a configuration that was in force
	reconfigured  uint64          // counts the changes of the configuration in force

	log         raftLog
	commitIndex Index
	marked      Index     // the last entry that was appended as a mark for a comparison; it may have been replaced
	ending      error     // why this node stops once its removal is on disk; nil if it does not
	endingAfter uint64    // the change that records the removal
	founded     uint64    // the change that records that the founding is committed
	snapshot    EntryID   // the last entry that the newest snapshot on disk covers; zero if there is none
	installing  uint64    // the change by which a snapshot replaces the log
	incoming    *transfer // the snapshot that a leader is sending
	partial     Index     // the last entry of an incomplete snapshot, perhaps from before a restart; 0 if there is none

	role          Role
	leader        NodeID // in currentTerm; empty if unknown
	leaderAddress string
	leaderDisk    uint64
	leaderContact time.Duration // when the leader was last heard from
	heardLeader   bool          // since the start, so leaderContact is valid
	quietUntil    time.Duration // no votes before, because a promise from before a restart may still hold
	failover      failover
	leaderCommit  leaderCommit

	leaderSeesOtherCluster bool // see [survey]

	handicap handicap // of this node; the driver sets it
	namedIn  Term     // the last term in which it campaigned because a caller named it

	diverged      []NodeID // members whose state is known to differ; the driver sets it
	comparedAt    Index    // the entry of the last comparison; the driver sets it
	leaderNamesAt Index    // Heartbeat.DiffersAt

	electionDeadline time.Duration // when to campaign, unless this node leads
	secondWait       time.Duration // the deadline that was set because this process was paused
	candidacy        uint64        // the change that records a candidate's own vote
	ballots          map[NodeID]ballot
	deadlock         string   // why no election can be won, until a leader is known; empty if one can
	claimed          []NodeID // members for which another disk has asked to join, until a leader is known

	leadership // zero unless this node leads

	out effects
}

// leadership is the state that only a leader has, from its election until it steps down.
type leadership struct {
	peers        []*progress   // the other members, and recently removed ones, sorted by ID
	heartbeatDue time.Duration // when the next round to all peers starts
	round        uint64        // counts rounds of heartbeats
	readRound    uint64        // the last round that was started for reads
	hedgeAt      time.Duration // when to ask the remaining voters; 0 if there is no need
	lease        lease         // the right to answer reads by the clock
	announced    Index         // commitIndex before this batch of steps, see replicate
	handover     *handover     // nil if none is under way
	handoverEnd  string        // why the last handover failed
	departure    time.Duration // when a leader that is not a voter steps down, unless it is handing over; 0 if it stays
	preferAt     time.Duration // no handover to a voter of higher priority before
	yieldAt      time.Duration // no handover because of this node's handicap before
	recompare    bool          // a diverged member may have been healed by a restart, so states are compared early
}

// coreSettings are the parts of Config that the core needs, and the identity of the node.
type coreSettings struct {
	id                  NodeID
	address             string
	cluster             string
	fingerprint         [16]byte
	incarnation         uint64
	heartbeatInterval   time.Duration
	electionTimeout     time.Duration
	lease               time.Duration // how long a leader answers reads by its clock; 0 if never
	diskStallLimit      time.Duration
	maxBatchBytes       int
	maxInflightBytes    int
	maxInflightMessages int
	join                bool // the node may start without a configuration and wait until it is added
	asksToJoin          bool // with a new disk it asks to be added
	repairs             bool // it replaces a damaged disk by itself
	snapshotRate        int  // bytes per second to one follower
	chunkBytes          int  // the size of a chunk of a snapshot
}

// ballot is the answer of a peer in the current election or pre-election.
type ballot struct {
	granted bool
	disk    uint64 // the incarnation that answered
	lost    bool   // no answer arrived
	isOther bool   // the voter came back with another disk
	reason  string // why the vote was refused, or why no answer arrived
}

// effects are the results of a batch of steps, in order. This type and [driver.release] state and
// enforce the one rule of durability: a request or a reply is sent only once its promise is on
// disk. A leader's AppendEntries, chunks of its snapshots and requests for pre-votes promise
// nothing, so they may be sent at once.
type effects struct {
	errands
	requests     []request
	replies      []reply
	wantSnapshot bool // a follower needs a newer snapshot than there is
}

// errands are effects that do not wait for the disk.
type errands struct {
	reads         []read
	snapshotReads []snapshotRead
	chunks        []snapshotChunk // to store
	needless      Index           // incomplete snapshots up to this index can go; 0: no change
	closes        []NodeID        // followers that get no more chunks, so their snapshot files can be closed
	notes         []note
	resets        []NodeID // append streams to reopen
	failure       error    // why the node must stop; nil if it need not
}

// promise is what must be durable before a message is sent: the hard state up to a change, and the
// log up to an index. A response promises its term, too, so that a node never restarts in an
// earlier term than it has used.
type promise struct {
	change uint64
	index  Index
}

// request is a message to a peer.
type request struct {
	to      NodeID
	message any // *VoteRequest, *Heartbeat, *AppendEntries, *InstallSnapshot, *TimeoutNow or *ForwardRequest
	term    Term
	role    Role // the sender's role; the request is dropped if that changes
	promise promise

	timeout time.Duration // how long to wait for the answer to entries and chunks
}

// responder sends the answer to a peer's request. The core only passes it on.
type responder func(response any, err error)

// reply is the answer to a peer's request.
type reply struct {
	respond  responder
	response any  // a response message, or an error
	term     Term // the term in which it was made; in a later term it is stale
	promise  promise
}

// read asks for entries that a follower lacks and that are not in memory. They arrive with the
// event entriesRead.
type read struct {
	peer        NodeID
	term        Term // in which this node leads
	first, last Index
	maxBytes    int
}

// note is a log line about a rare event: an action, and the fact that led to it.
type note struct {
	action string // constant
	peer   NodeID // the peer that it is about; empty if none
	fact   string
	term   Term

	isWarning bool
}

// Events of the core.
type (
	tick       struct{}                     // time has passed
	stoodStill struct{ late time.Duration } // this process was paused, so messages may be unread
	// arrived: a peer has sent a request. respond answers it.
	arrived struct {
		request peerRequest
		respond responder
	}
	// answered: a peer has answered a request of this node, or no answer arrived.
	answered struct {
		from     NodeID
		term     Term // of the request
		request  any  // nil for an AppendEntries
		response any  // nil if err is set
		err      error
	}
	// appendLost: some AppendEntries of that term, or their answers, were lost.
	appendLost struct {
		to   NodeID
		term Term
		err  error
	}
	// appendUnsent: the stream to the peer had no room for an AppendEntries.
	appendUnsent struct {
		to   NodeID
		term Term
		prev Index // its PrevLogIndex
	}
	// proposed: commands for a leader to append, encoded as entries without index and term.
	proposed struct {
		count int
		body  []byte
	}
	// written: the write under way is durable.
	written struct{}
	// entriesRead: the result of a read.
	entriesRead struct {
		read
		entries Entries
		err     error // instead of entries
	}
)

// newCore returns a follower with the state that a storage has kept. For an election timeout it
// neither campaigns nor grants votes, because it may have promised a leader to be quiet.
//
// A new disk has promised nothing, but may have replaced a lost one. It waits three heartbeat
// intervals before it grants votes, so that a living leader can tell it so.
func newCore(settings coreSettings, state StorageState, seed uint64, now time.Duration) (*core, error) {
	c := &core{
		settings:    settings,
		chance:      *rand.NewPCG(seed, settings.incarnation),
		currentTerm: state.HardState.Term,
		votedFor:    state.HardState.VotedFor,
		votedDisk:   state.HardState.VotedDisk,
		joined:      state.HardState.Joined,
		demoted:     state.HardState.Demoted,
		log:         newLog(state),
		ballots:     map[NodeID]ballot{},
	}
	if err := state.check(); err != nil {
		return nil, fmt.Errorf("raft: storage of node %q does not fit together: %w", settings.id, err)
	}
	c.commitIndex = state.Commit
	if err := c.loadConfigurations(state.HardState); err != nil {
		return nil, err
	}
	c.keepQuiet(now)
	if c.soleVoter() && c.hasLedAlone() {
		c.electionDeadline = now
	}
	c.postponeStop(now)
	return c, nil
}

// keepQuiet begins the time after a start in which the node neither campaigns nor grants votes.
func (c *core) keepQuiet(now time.Duration) {
	c.electionDeadline, c.quietUntil = now+c.drawElectionWait(), now+c.settings.electionTimeout
	if c.currentTerm <= foundingTerm {
		c.quietUntil = now + 3*c.settings.heartbeatInterval
	}
}

// hasLedAlone reports whether a sole voter may campaign as soon as it starts. It was a candidate in
// its last term, so no leader relies on its quiet. The configuration that makes it the sole voter
// is committed, so nothing has been committed without it since.
func (c *core) hasLedAlone() bool {
	return c.votedFor == c.settings.id && c.configuration.index <= c.commitIndex
}

// step handles one event. The time must not be earlier than in the step before.
func (c *core) step(now time.Duration, event any) {
	switch e := event.(type) {
	case tick:
		c.tick(now)
	case stoodStill:
		c.handleStandstill(now, e)
	case leaderGone:
		c.handleLeaderGone(now, e)
	case arrived:
		c.handleRequest(now, e)
	case answered:
		c.handleAnswer(now, e)
	case appendLost:
		c.handleAppendLost(now, e)
	case proposed:
		c.handleProposal(e)
	case written:
		c.handleWritten(now)
	case appendUnsent:
		c.handleAppendUnsent(now, e)
	case entriesRead:
		c.handleEntriesRead(now, e)
	case chunkRead:
		c.handleChunkRead(now, e)
	case chunkStored:
		c.handleChunkStored(now, e)
	case foundingWanted:
		c.found(now, e.first)
	case diskClaimed:
		c.handleDiskClaimed(e)
	case founderHeard:
		c.handleFounderHeard(now, e)
	case configurationProposed:
		c.enter(now, e.next)
	case handoverWanted:
		c.startHandover(now, e)
	case roundWanted:
		c.startRound(now)
	default:
		panic(fmt.Sprintf("raft: core has no rule for event %T", event))
	}
}

// finish ends a batch of steps. It sends each follower what has become due, merged over the whole
// batch, and returns the effects of all steps.
func (c *core) finish(now time.Duration) effects {
	if c.role == Leader {
		c.advanceHandover(now)
		for _, p := range c.peers {
			c.replicate(now, p)
		}
		c.announced = c.commitIndex
	}
	c.endNeedlessTransfer()
	out := c.out
	c.out = effects{}
	return out
}

// tick does what is due by time alone.
func (c *core) tick(now time.Duration) {
	c.advanceFailover(now)
	if c.role == Leader {
		c.checkQuorum(now)
		c.checkDisk(now)
	}
	if c.role == Leader && c.departure > 0 && now >= c.departure && c.handover == nil {
		c.becomeFollower(now, c.currentTerm, "")
	}
	if c.role == Leader {
		c.forgetRemoved(now)
		c.preferBetter(now)
		c.checkStreams(now)
		if now >= c.heartbeatDue {
			c.sendHeartbeats(now)
		}
		if c.hedgeAt > 0 && now >= c.hedgeAt {
			c.hedge(now)
		}
		return
	}
	if now >= c.electionDeadline {
		c.campaign(now)
	}
}

// deadline returns when the next tick is due.
func (c *core) deadline() time.Duration {
	if c.role != Leader {
		return c.failover.before(c.electionDeadline)
	}
	next := c.heartbeatDue // often enough for the checks in tick, too
	if c.handover != nil {
		next = min(next, c.handover.deadline)
	}
	if c.hedgeAt > 0 {
		next = min(next, c.hedgeAt)
	}
	for _, p := range c.peers {
		if t := p.transfer; t != nil && !t.busy && !p.otherDisk || p.paced {
			next = min(next, max(c.due(p), p.retryAt))
		}
	}
	return next
}

// Only the following four methods assign role.

// becomeFollower makes the node a follower of leader, which may be unknown, in the current term or
// a later one. Only a leader that steps down draws a new election wait. Other nodes keep their
// deadline, so that a stale candidate cannot keep them from campaigning by sending requests.
func (c *core) becomeFollower(now time.Duration, term Term, leader NodeID) {
	if term < c.currentTerm {
		panic(fmt.Sprintf("raft: %s would go back from term %d to %d", c.settings.id, c.currentTerm, term))
	}
	wasLeader := c.role == Leader
	if term > c.currentTerm {
		c.currentTerm, c.votedFor, c.votedDisk = term, "", 0
		c.noteChange()
		c.leader = ""
	}
	if c.leader != leader {
		c.leader, c.leaderAddress = leader, ""
	}
	if c.departure > 0 {
		c.depart()
	}
	c.role = Follower
	c.leadership = leadership{}
	clear(c.ballots)
	if wasLeader {
		c.electionDeadline = now + c.drawElectionWait()
	}
}

// becomePreCandidate starts a pre-election (§9.6). Nothing durable changes.
func (c *core) becomePreCandidate(now time.Duration) {
	c.role = PreCandidate
	c.leader, c.leaderAddress = "", ""
	clear(c.ballots)
	c.electionDeadline = now + c.drawElectionWait()
}

// becomeCandidate starts an election in the next term (§3.4). The node's own vote counts once it is
// durable, like any other vote.
func (c *core) becomeCandidate(now time.Duration) {
	c.role = Candidate
	c.leader, c.leaderAddress = "", ""
	c.currentTerm++
	c.votedFor, c.votedDisk = c.settings.id, c.settings.incarnation
	c.candidacy = c.noteChange()
	clear(c.ballots)
	c.electionDeadline = now + c.drawElectionWait()
}

// becomeLeader takes over after the node has won an election. It appends an entry of the new term
// at once, a configuration or a no-op, so that entries of earlier leaders can be committed (§3.6.2,
// §6.4). A first round of heartbeats announces the new leader.
func (c *core) becomeLeader(now time.Duration) {
	if c.role != Candidate {
		panic(fmt.Sprintf("raft: %s becomes leader as %s", c.settings.id, c.role))
	}
	c.role, c.deadlock, c.claimed = Leader, "", nil
	c.leader, c.leaderAddress = c.settings.id, c.settings.address
	c.leadership = leadership{announced: c.commitIndex, preferAt: now + 10*c.settings.electionTimeout, yieldAt: now + c.settings.electionTimeout}
	c.failover.end()
	c.followMembers(now)
	if first := c.namedByVoters(); !bytes.Equal(first.encode(), c.configuration.data) {
		c.enter(now, first)
	} else {
		c.log.appendRun(run{term: c.currentTerm, first: c.log.last() + 1, count: 1, body: appendEntry(nil, EntryNoop, nil)})
	}
	for _, p := range c.peers {
		p.granted = c.ballots[p.id].granted
	}
	clear(c.ballots)
	c.sendHeartbeats(now)
}

// noteChange counts a change of the hard state and returns its number. Whatever depends on the change
// waits until that number is durable.
func (c *core) noteChange() uint64 {
	c.lastChange++
	return c.lastChange
}

// nextWrite returns what is not durable yet. It returns false if there is nothing to write, or if a
// write is under way: changes then gather for the next one. The event written must follow.
func (c *core) nextWrite(now time.Duration) (SaveBatch, bool) {
	if c.isWriting || c.writingChange == c.lastChange && c.log.isHanded() {
		return SaveBatch{}, false
	}
	var batch SaveBatch
	batch.Compacted, batch.Entries = c.log.hand()
	batch.Commit = min(c.commitIndex, c.log.handed) // the storage never has a commit index beyond its log
	if c.writingChange != c.lastChange {
		c.forgetConfigurations(batch.Commit)
		batch.HardState = &HardState{
			ID: c.settings.id, Term: c.currentTerm, VotedFor: c.votedFor, VotedDisk: c.votedDisk,
			Incarnation: c.settings.incarnation, Fingerprint: c.settings.fingerprint,
			Contacts:       c.configuration.contacts(c.settings.id),
			Joined:         c.joined,
			Removed:        c.removed,
			Demoted:        c.demoted,
			Configurations: slices.DeleteFunc(c.configurationEntries(), func(e ConfigurationEntry) bool { return e.Index > c.log.handed }),
		}
	}
	c.isWriting, c.writingSince, c.writingChange = true, now, c.lastChange
	if c.configuration.index > c.log.handed {
		c.noteChange() // the next write includes it, together with its entry
	}
	return batch, true
}

// handleWritten handles the end of the write under way. From then on, a candidate's own vote and a
// leader's own entries count.
func (c *core) handleWritten(now time.Duration) {
	c.isWriting = false
	c.durableChange = c.writingChange
	c.log.written()
	if c.ending != nil && c.endingAfter <= c.durableChange {
		_ = c.fail(c.ending)
	}
	switch c.role {
	case Candidate:
		c.countVotes(now)
	case Leader:
		c.advanceCommit(now)
	}
}

// isDurable reports whether a promise is durable.
func (c *core) isDurable(p promise) bool {
	return p.change <= c.durableChange && p.index <= c.log.durable
}

// promised returns the promise of the current hard state, and of the log up to index.
func (c *core) promised(index Index) promise { return promise{c.lastChange, index} }

func (c *core) header(to NodeID, disk uint64) Header {
	return Header{
		Fingerprint: c.settings.fingerprint, From: c.settings.id, To: to, Incarnation: c.settings.incarnation,
		Disk: disk, Founding: c.configuration.founding,
	}
}

func (c *core) reply(respond responder, response any, p promise) {
	c.out.replies = append(c.out.replies, reply{respond, response, c.currentTerm, p})
}

func (c *core) send(to NodeID, message any, p promise) {
	c.out.requests = append(c.out.requests, request{to: to, message: message, term: c.currentTerm, role: c.role, promise: p})
}

// note records a log line about a rare event: the action, and the fact about a peer that led to it.
func (c *core) note(action string, peer NodeID, format string, args ...any) {
	c.out.notes = append(c.out.notes, note{action: action, peer: peer, fact: fmt.Sprintf(format, args...), term: c.currentTerm})
}

// warn is note for events that an operator should look at.
func (c *core) warn(action string, peer NodeID, format string, args ...any) {
	c.note(action, peer, format, args...)
	c.out.notes[len(c.out.notes)-1].isWarning = true
}

// fail stops the node because it cannot continue without breaking a promise. It returns err.
func (c *core) fail(err error) error {
	if c.out.failure == nil {
		c.out.failure = err
	}
	return err
}

func boolToUint(v bool) uint64 {
	if v {
		return 1
	}
	return 0
}

// checkInvariants panics if the node is in a state that no correct node can reach.
func (c *core) checkInvariants() {
	must := func(ok bool, format string, args ...any) {
		if !ok {
			panic(fmt.Sprintf("raft: invariant broken on %s in term %d: ", c.settings.id, c.currentTerm) + fmt.Sprintf(format, args...))
		}
	}
	last := c.log.last()
	must(c.commitIndex <= last, "commit index %d is beyond the last entry %d", c.commitIndex, last)
	must(c.log.durable <= c.log.handed && c.log.writing <= c.log.handed && c.log.handed <= last,
		"durable %d, writing %d <= handed %d <= last %d", c.log.durable, c.log.writing, c.log.handed, last)
	must(c.durableChange <= c.writingChange && c.writingChange <= c.lastChange, "changes durable %d <= writing %d <= remembered %d", c.durableChange, c.writingChange, c.lastChange)
	must(c.log.lastTerm() <= c.currentTerm, "last entry is of the later term %d", c.log.lastTerm())
	must(!c.isInstalling() || c.role == Follower, "%s while a snapshot takes the log's place", c.role)
	must(c.commitIndex >= c.log.compacted.Index, "commit index %d is before the compacted entry %d", c.commitIndex, c.log.compacted.Index)
	c.log.checkInvariants(must)
	must((c.role == Leader) == (c.leader == c.settings.id), "role %s with leader %q", c.role, c.leader)
	must(c.role != Leader || c.votedFor == c.settings.id, "leads, having voted for %q", c.votedFor)
	must(c.role == Leader || len(c.peers) == 0 && c.round == 0 && c.handover == nil, "%s keeps what only a leader knows", c.role)
	for _, p := range c.peers {
		must(p.match < p.next && p.match <= last && p.next <= last+1, "peer %s: match %d < next %d, last %d", p.id, p.match, p.next, last)
		bytes := 0
		for _, f := range p.inflight {
			bytes += f.bytes
		}
		must(p.bytes == bytes, "peer %s: %d bytes under way, not %d", p.id, p.bytes, bytes)
	}
}

// milestone is the part of the state that checkStep compares before and after a step.
type milestone struct {
	term     Term
	votedFor NodeID
	role     Role
	commit   EntryID // the last entry known to be committed
	last     EntryID // the last entry of the log
}

func (c *core) milestone() milestone {
	term, _ := c.log.term(c.commitIndex)
	return milestone{c.currentTerm, c.votedFor, c.role, EntryID{c.commitIndex, term}, EntryID{c.log.last(), c.log.lastTerm()}}
}

// checkStep panics if a step has changed the state in a way that is never correct.
func checkStep(before milestone, after *core) {
	must := func(ok bool, format string, args ...any) {
		if !ok {
			panic(fmt.Sprintf("raft: step broke an invariant on %s: ", after.settings.id) + fmt.Sprintf(format, args...))
		}
	}
	must(after.currentTerm >= before.term, "term %d after %d", after.currentTerm, before.term)
	must(after.currentTerm > before.term || before.votedFor == "" || after.votedFor == before.votedFor,
		"vote for %q after one for %q in term %d", after.votedFor, before.votedFor, after.currentTerm)
	must(after.commitIndex >= before.commit.Index, "commit index %d after %d", after.commitIndex, before.commit.Index)
	must(before.commit.Index < after.log.compacted.Index || after.log.matches(before.commit.Index, before.commit.Term),
		"committed entry %d of term %d is gone", before.commit.Index, before.commit.Term)
	if before.role == Leader && after.role == Leader { // §3.5, Leader Append-Only
		must(after.currentTerm == before.term, "a leader changed its term from %d to %d", before.term, after.currentTerm)
		must(after.log.matches(before.last.Index, before.last.Term), "a leader lost entry %d of its log", before.last.Index)
	}
}
