package core

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// Core is the Raft algorithm as a plain value. A step takes an event and the time, and records
// effects. It has no goroutine, lock, clock, disk, socket, logger or global random source, so equal
// states and equal events always lead to equal results. Times are durations since an arbitrary
// start.
//
// The rules of the Raft paper are methods in this file, election.go, heartbeat.go, replication.go and configuration.go.
type Core struct {
	State
	random rand.PCG // the only source of randomness

	held outbox
	out  ImmediateEffects
}

// State is what a node knows. Its methods only read it, so whoever has a State cannot change the core.
type State struct {
	settings   Settings
	conditions Conditions

	// Durable state, and how much of it is on disk. Methods that change it call NoteChange.
	currentTerm      proto.Term
	votedFor         proto.NodeID
	votedIncarnation uint64 // the incarnation of votedFor
	joined           bool   // this incarnation began by waiting to be added, so it matches no blank
	removed          bool   // the node has learned that this incarnation belongs to no member
	learned          proto.Learned
	heir             proto.ClusterID // see [State.Heir]
	lastChange       uint64          // counts the changes of these fields and of the configurations
	durableChange    uint64          // the last change on disk
	writingChange    uint64          // the last change in the write under way
	writingSince     time.Duration
	isWriting        bool
	configuration    proto.Configuration   // in force
	earlier          []proto.Configuration // earlier ones that are still needed, oldest first
	belonged         bool                  // this node was a member in a configuration that was in force
	removals         Removals
	isUndecided      bool   // see [Core.suspendBootstrap]
	reconfigured     uint64 // counts the changes of the configuration in force

	log          raftlog.Log
	commitIndex  proto.Index
	marked       proto.Index   // the last entry that was appended as a mark for a comparison; it may have been replaced
	floor        proto.Index   // the highest one that a witness has found in its log
	ending       error         // why this node stops once its removal is on disk; nil if it does not
	endingAfter  uint64        // the change that records the removal
	bootstrapped uint64        // the last change that records where this node belongs, see [State.MayForgetCluster]
	snapshot     proto.EntryID // the last entry that the newest snapshot on disk covers; zero if there is none
	installing   uint64        // the change by which a snapshot replaces the log
	incoming     *Transfer     // the snapshot that a leader is sending
	partial      proto.Index   // the last entry of an incomplete snapshot, perhaps from before a restart; 0 if there is none

	deferred *proto.SnapshotMetadata // see [State.Deferred]

	role              proto.Role
	leader            proto.NodeID // in currentTerm; empty if unknown
	leaderAddress     string
	leaderIncarnation uint64
	leaderContact     time.Duration // when the leader was last heard from
	followedTerm      proto.Term    // of that leader; 0: none since the start, so leaderContact is not valid
	ledUntil          time.Duration // when a majority last answered in its last term as a leader; 0: it has not led
	quietAfterStart   time.Duration // no votes before, because a promise from before a restart may still hold
	startedAt         time.Duration
	revocableAt       time.Duration // from when on its consent to bootstrap a cluster may be revoked
	failover          failover
	resumption        resumption

	beganAlone bool // since this start, as the only initial member

	namedIn proto.Term // the last term in which it campaigned because a caller named it

	timer     electionTimer
	candidacy uint64 // the change that records a candidate's own vote
	ballots   map[proto.NodeID]ballot
	deadlock  string         // why no election can be won, until a leader is known; empty if one can
	claimed   []proto.NodeID // members for which another incarnation has asked to join, until a leader is known

	leadership // zero unless this node leads
}

// leadership is the state that only a leader has, from its election until it steps down.
type leadership struct {
	peers        []*Progress   // the other members, and recently removed ones, sorted by ID
	heartbeatDue time.Duration // when the next round to all peers starts
	contactEnds  time.Duration // an election timeout after a majority was last found in contact; 0: not yet
	round        uint64        // counts rounds of heartbeats
	readRound    uint64        // the last round that was started for reads
	hedgeAt      time.Duration // when to ask the remaining voters; 0 if there is no need
	lease        lease         // the right to answer reads by the clock
	handover     *Handover     // nil if none is under way
	handoverEnd  HandoverEnd   // why the last handover failed
	departure    time.Duration // when a leader that is not a voter steps down, unless it is handing over; 0 if it stays
}

// Settings are the parts of Config that the core needs, and the identity of the node.
type Settings struct {
	ID                  proto.NodeID
	Address             string
	Cluster             string
	Group               proto.GroupID
	Fingerprint         [16]byte
	Founding            uint64 // of the cluster that a repaired node returns to; otherwise 0
	Incarnation         uint64
	HeartbeatInterval   time.Duration
	ElectionTimeout     time.Duration
	Lease               time.Duration // how long a leader answers reads by its clock; 0 if never
	MaxBatchBytes       int
	MaxInflightBytes    int
	MaxInflightMessages int
	Begins              proto.Beginning
	NeverBootstraps     bool // its cluster is known to exist, or to have existed
	Repairs             bool // it replaces a damaged disk by itself
	DurableMachine      bool // its state machine keeps its own state
	ChunkBytes          int  // the size of a chunk of a snapshot

	// OfPeers is the fingerprint that Config.Peers leads to; zero unless they include this node.
	OfPeers [16]byte

	// OldState is the last command in the state of an earlier replica, which the state machine held at the start; 0: none.
	OldState proto.Index
	GivenUp  proto.GivenUp // with that replica
}

// ballot is the answer of a peer in the current election or pre-election.
type ballot struct {
	granted     bool
	incarnation uint64 // the incarnation that answered
	lost        bool   // no answer arrived
	isOther     bool   // the voter came back with another incarnation
	reason      string // why the vote was refused, or why no answer arrived
}

// New returns a follower with the state that a storage has kept. For an election timeout it
// neither campaigns nor grants votes, because it may have promised a leader to be quiet.
//
// A new incarnation has promised nothing, but may have replaced a lost one. It waits three heartbeat
// intervals before it grants votes, so that a living leader can tell it so.
func New(settings Settings, state proto.StorageState, seed uint64, now time.Duration) (*Core, error) {
	c := &Core{
		settings:         settings,
		random:           *rand.NewPCG(seed, settings.Incarnation),
		currentTerm:      state.HardState.Term,
		votedFor:         state.HardState.VotedFor,
		votedIncarnation: state.HardState.VotedDisk,
		joined:           state.HardState.Joined,
		startedAt:        now,
		log:              raftlog.New(state),
		ballots:          map[proto.NodeID]ballot{},
	}
	if err := cmp.Or(proto.CheckStorageState(state), c.learned.Unmarshal(state.HardState.Learned)); err != nil {
		return nil, fmt.Errorf("raft: storage of node %q does not fit together: %w", settings.ID, err)
	}
	c.commitIndex = state.Commit
	if err := c.loadConfigurations(state.HardState); err != nil {
		return nil, err
	}
	c.beginQuietPeriod(now)
	if c.SoleVoter() && c.hasLedAlone() {
		c.learned.Quiet = 0
		c.restartTimer(now, noWait)
	}
	c.postponeStop(now)
	return c, nil
}

// beginQuietPeriod begins the time after a start in which the node neither campaigns nor grants votes.
func (c *Core) beginQuietPeriod(now time.Duration) {
	c.restartTimer(now, usualWait)
	c.quietAfterStart = now + max(c.settings.ElectionTimeout, time.Duration(c.learned.Quiet))
	if c.currentTerm <= BootstrapTerm {
		c.quietAfterStart = now + 3*c.settings.HeartbeatInterval
	}
}

// hasLedAlone reports whether a sole voter may campaign as soon as it starts. It was a candidate in
// its last term, so no leader relies on its quiet period. The configuration that makes it the sole voter
// is committed, so nothing has been committed without it since.
func (c *Core) hasLedAlone() bool {
	return c.votedFor == c.settings.ID && c.configuration.Index <= c.commitIndex
}

// Step handles one event. Messages of peers go to ReceiveRequest and ReceiveResponse instead. The time must not be earlier than in the step before.
func (c *Core) Step(now time.Duration, event Event) {
	switch e := event.(type) {
	case Tick:
		c.tick(now)
	case ProcessPaused:
		c.handleProcessPaused(now, e)
	case LeaderEnded:
		c.handleLeaderEnded(now, e)
	case LeaderHeard:
		c.handleLeaderHeard(e)
	case Dismissed:
		c.handleDismissed(now, e)
	case FollowerHeard:
		c.handleFollowerHeard(e)
	case EntriesDeclined:
		c.handleEntriesDeclined(e)
	case TransferAbandoned:
		c.handleTransferAbandoned(e)
	case ViewCaptured:
		c.handleViewCaptured(now, e)
	case FirstTurnGiven:
		c.timer.deadline, c.timer.isFirstTurn = now, true
	case HeartbeatsRequested:
		c.sendHeartbeats(now)
	case MarkProposed:
		c.handleMarkProposed()
	case HandoverCancelled:
		c.endHandover(e.Because)
	case BytesMoved:
		c.handleBytesMoved(now, e)
	case AppendLost:
		c.handleAppendLost(now, e)
	case CommandsProposed:
		c.handleProposal(e)
	case SaveDone:
		c.handleSaveDone(now)
	case AppendUnsent:
		c.handleAppendUnsent(now, e)
	case EntriesRead:
		c.handleEntriesRead(now, e)
	case ChunkRead:
		c.handleChunkRead(now, e)
	case ChunkStored:
		c.handleChunkStored(now, e)
	case BlankEntryFound:
		c.handleBlankEntryFound(now, e)
	case ClusterSeen:
		c.recordCluster(e.Peer, e.Members)
	case IncarnationClaimed:
		c.handleIncarnationClaimed(e)
	case ConfigurationProposed:
		c.appendConfiguration(now, e.Next)
	case HandoverRequested:
		c.startHandover(now, e)
	case DeferralEnded:
		c.endDeferral(now)
	case Rebuilt:
		c.handleRebuilt(now, e)
	case ResignationRequested:
		c.resign(now, e)
	case RoundRequested:
		c.startRound(now)
	default:
		panic(fmt.Sprintf("raft: core has no rule for event %v", reflect.TypeOf(event))) // %T would move every event to the heap
	}
}

// Finish ends a batch of steps. It sends each follower what has become due, merged over the whole
// batch, and returns the effects of all steps. NextWrite and Release follow.
func (c *Core) Finish(now time.Duration) ImmediateEffects {
	if c.role == proto.Leader {
		c.advanceHandover(now)
		for _, p := range c.peers {
			c.replicate(now, p)
		}
	}
	c.endObsoleteTransfer()
	c.forgetLearned()
	c.recordName()
	out := c.out
	c.out = ImmediateEffects{}
	return out
}

// tick does what is due by time alone. The thesis has only the switch.
func (c *Core) tick(now time.Duration) {
	c.restartPostponedWait(now)
	c.timer.isPostponed = false // an election that is still due is claimed again below
	c.advanceFailover(now)      // only after the leader's process has ended
	c.resumeLeading(now)        // only after this node has led a restore
	switch {
	case c.role == proto.Leader:
		c.tickAsLeader(now)
	case now >= c.timer.deadline && c.owesLongerQuiet(now):
		c.timer.deadline = c.quietAfterStart + c.drawElectionWait()
	case now >= c.timer.deadline:
		c.campaign(now)
	}
}

// tickAsLeader steps down if that is due. Otherwise it keeps in contact with the followers (§3.4).
func (c *Core) tickAsLeader(now time.Duration) {
	// The others may have elected a new leader, and clients must learn that their commands may never be committed (§6.2).
	if !c.keepsMajority(now) {
		c.Info("step down", "", "no majority was in contact for %v", now-c.majorityContact(now))
		c.becomeFollower(now, c.currentTerm, "")
		return
	}
	if c.departure > 0 && now >= c.departure && c.handover == nil { // it is no voter any more (§4.2.2)
		c.becomeFollower(now, c.currentTerm, "")
		return
	}
	if c.configuration.IsJoint() {
		c.configurationCommitted(now) // it may have left the end of the phase to a successor that has failed
	}
	c.forgetRemoved(now)
	c.checkStreams(now)
	if now >= c.heartbeatDue {
		c.sendDueHeartbeats(now)
	}
	if c.hedgeAt > 0 && now >= c.hedgeAt {
		c.hedge(now)
	}
}

// keepsMajority reports whether a majority has answered within an election timeout. It counts the answers again only
// when the last result has run out.
func (c *Core) keepsMajority(now time.Duration) bool {
	if now >= c.contactEnds {
		// Heartbeats may wait behind bytes that are getting through.
		heard := c.QuorumValue(uint64(now), func(p *Progress) uint64 { return uint64(max(p.contact, p.movedAt)) })
		c.contactEnds = time.Duration(heard) + c.settings.ElectionTimeout
	}
	return now < c.contactEnds
}

// Deadline returns when the next tick is due.
func (c *State) Deadline() time.Duration {
	switch {
	case c.role == proto.Leader:
		return c.leaderDeadline()
	case c.timer.isPostponed && len(c.failover.held) > 0:
		return c.failover.heldUntil
	case c.timer.isPostponed:
		return Never
	default:
		return c.failover.before(c.timer.deadline)
	}
}

func (c *State) leaderDeadline() time.Duration {
	next := c.heartbeatDue // often enough for the checks in tick, too
	if c.handover != nil {
		next = min(next, c.handover.deadline)
	}
	if c.hedgeAt > 0 {
		next = min(next, c.hedgeAt)
	}
	for _, p := range c.peers {
		switch t := p.transfer; {
		case p.paced, t != nil && !p.otherIncarnation && c.hasChunkFor(p):
			next = min(next, max(c.due(p), p.opensAt()))
		case t != nil && !p.otherIncarnation && !t.IsBusy(): // it reads again after a pause
			next = min(next, p.opensAt())
		}
	}
	return next
}

// Only the following four methods assign role.

// becomeFollower makes the node a follower of leader, which may be unknown, in the current term or
// a later one. Only a leader that steps down draws a new election wait. Other nodes keep their
// deadline, so that a stale candidate cannot keep them from campaigning by sending requests.
func (c *Core) becomeFollower(now time.Duration, term proto.Term, leader proto.NodeID) {
	if term < c.currentTerm {
		panic(fmt.Sprintf("raft: %s would go back from term %d to %d", c.settings.ID, c.currentTerm, term))
	}
	if c.role == proto.Leader {
		c.ledUntil = c.majorityContact(now)
		c.restartTimer(now, usualWait)
		if c.handover != nil && c.handover.isUrgent {
			c.restartTimer(now, abstainingWait)
		}
	}
	if term > c.currentTerm {
		c.currentTerm, c.votedFor, c.votedIncarnation = term, "", 0
		c.NoteChange()
		c.leader = ""
	}
	if c.leader != leader {
		c.leader, c.leaderAddress = leader, ""
	}
	if c.departure > 0 {
		c.depart()
	}
	c.role = proto.Follower
	c.leadership = leadership{}
	clear(c.ballots)
}

// becomePreCandidate starts a pre-election (§9.6). Nothing durable changes.
func (c *Core) becomePreCandidate() {
	c.role = proto.PreCandidate
	c.leader, c.leaderAddress = "", ""
	clear(c.ballots)
}

// becomeCandidate starts an election in the next term (§3.4). The node's own vote counts once it is
// durable, like any other vote.
func (c *Core) becomeCandidate(now time.Duration) {
	c.role = proto.Candidate
	c.leader, c.leaderAddress = "", ""
	c.currentTerm = c.nextTerm() // one more, unless this is a copy of a cluster
	c.votedFor, c.votedIncarnation = c.settings.ID, c.settings.Incarnation
	c.candidacy = c.NoteChange()
	clear(c.ballots)
	c.restartTimer(now, usualWait)
}

// becomeLeader takes over after the node has won an election. It appends an entry of the new term
// at once, a configuration or a no-op, so that entries of earlier leaders can be committed (§3.6.2,
// §6.4). A first round of heartbeats announces the new leader.
func (c *Core) becomeLeader(now time.Duration) {
	if c.role != proto.Candidate {
		panic(fmt.Sprintf("raft: %s becomes leader as %s", c.settings.ID, c.role))
	}
	c.role, c.deadlock, c.claimed = proto.Leader, "", nil
	c.leader, c.leaderAddress = c.settings.ID, c.settings.Address
	c.failover.end()
	c.updatePeers(now)
	if first, isNew := c.firstConfiguration(); isNew {
		c.keepAlone()
		c.appendConfiguration(now, first)
	} else {
		c.log.AppendRun(proto.EntryRun{Term: c.currentTerm, First: c.log.Last() + 1, Count: 1, Body: proto.AppendEntry(nil, proto.EntryNoop, nil)})
	}
	for _, p := range c.peers {
		p.granted = c.ballots[p.id].granted
	}
	clear(c.ballots)
	c.sendHeartbeats(now)
}

// NoteChange counts a change of the hard state and returns its number. Whatever depends on the change
// waits until that number is durable.
func (c *Core) NoteChange() uint64 {
	c.lastChange++
	return c.lastChange
}

// Remember changes a fact in the hard state on which no rule of the core depends.
func (c *Core) Remember(change func(*proto.Learned)) {
	change(&c.learned)
	c.NoteChange()
}

// NextWrite returns what is not durable yet. It returns false if there is nothing to write, or if a
// write is under way: changes then gather for the next one. The event SaveDone must follow.
func (c *Core) NextWrite(now time.Duration) (proto.SaveBatch, bool) {
	if c.isWriting || c.writingChange == c.lastChange && c.log.IsSubmitted() {
		return proto.SaveBatch{}, false
	}
	var batch proto.SaveBatch
	batch.Compacted, batch.Entries = c.log.NextWrite()
	batch.Commit = min(c.commitIndex, c.log.Submitted()) // the storage never has a commit index beyond its log
	stored := max(c.log.Submitted(), c.snapshot.Index)   // a deferred snapshot has the configuration in force
	if c.writingChange != c.lastChange {
		c.forgetConfigurations(batch.Commit)
		batch.HardState = &proto.HardState{
			ID: c.settings.ID, Term: c.currentTerm, VotedFor: c.votedFor, VotedDisk: c.votedIncarnation,
			Incarnation: c.settings.Incarnation, Fingerprint: c.settings.Fingerprint,
			Contacts:       c.savedContacts(),
			Joined:         c.joined,
			Removed:        c.removed,
			Learned:        c.learned.Marshal(),
			Configurations: slices.DeleteFunc(c.configurationEntries(), func(e proto.ConfigurationEntry) bool { return e.Index > stored }),
		}
	}
	c.isWriting, c.writingSince, c.writingChange = true, now, c.lastChange
	if c.configuration.Index > stored {
		c.NoteChange() // the next write includes it, together with its entry
	}
	return batch, true
}

// handleSaveDone handles the end of the write under way. From then on, a candidate's own vote and a
// leader's own entries count.
func (c *Core) handleSaveDone(now time.Duration) {
	c.isWriting = false
	c.durableChange = c.writingChange
	c.log.Written()
	if c.ending != nil && c.endingAfter <= c.durableChange {
		_ = c.Fail(c.ending)
	}
	switch c.role {
	case proto.Candidate:
		c.countVotes(now)
	case proto.Leader:
		c.advanceCommit(now)
	}
}

// IsSaved reports whether a change of the hard state is durable.
func (c *State) IsSaved(change uint64) bool { return change <= c.durableChange }

// isDurable reports whether a promise is durable.
func (c *Core) isDurable(p promise) bool {
	return p.change <= c.durableChange && p.index <= c.log.Durable()
}

// promised returns the promise of the current hard state, and of the log up to index.
func (c *Core) promised(index proto.Index) promise { return promise{c.lastChange, index} }

func (c *State) Header(to proto.NodeID, incarnation uint64) proto.Header {
	cluster := proto.ClusterID{Fingerprint: c.settings.Fingerprint, Founding: c.configuration.Founding}
	if c.guardsOldState() {
		cluster = cmp.Or(c.heir, cluster)
	}
	return proto.Header{
		Fingerprint: cluster.Fingerprint, Group: uint64(c.settings.Group), From: c.settings.ID, To: to, Incarnation: c.settings.Incarnation,
		Disk: incarnation, Founding: cluster.Founding,
	}
}

// Info records a log line about a rare event: the action, and the fact about a peer that led to it.
func (c *Core) Info(action string, peer proto.NodeID, format string, args ...any) {
	c.out.LogLines = append(c.out.LogLines, LogLine{Action: action, Peer: peer, Fact: fmt.Sprintf(format, args...), Term: c.currentTerm})
}

// Warn is like Info, for events that an operator should look at.
func (c *Core) Warn(action string, peer proto.NodeID, format string, args ...any) {
	c.Info(action, peer, format, args...)
	c.out.LogLines[len(c.out.LogLines)-1].IsWarning = true
}

// Notes is what those who only read a [State] have to say to operators.
type Notes struct {
	LogLines []LogLine
	Failure  error // stops the node
}

// TakeNotes moves them to the effects.
func (c *Core) TakeNotes(n *Notes) {
	if len(n.LogLines) > 0 {
		c.out.LogLines, n.LogLines = append(c.out.LogLines, n.LogLines...), nil
	}
	if n.Failure != nil {
		_, n.Failure = c.Fail(n.Failure), nil
	}
}

// Fail stops the node because it cannot continue without breaking a promise. It returns the error of the node.
func (c *Core) Fail(err error) error {
	if errors.Is(err, proto.ErrRemoved) && c.hasUnprovenState() {
		err = c.UnprovenStateError()
	}
	if c.out.Failure == nil {
		c.out.Failure = err
	}
	return err
}
