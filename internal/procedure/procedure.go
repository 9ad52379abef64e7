package procedure

import (
	"errors"
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/reading"
	"github.com/raft/raft/internal/driver/standing"
	proto "github.com/raft/raft/internal/proto"
)

// Procedure is a task of several steps, such as adding a voter or repairing a disk. It is a plain value,
// like the core: each step gets the outcome of the last action and returns the next one. A replica carries
// the actions out, in a Node and in the simulation alike.
type Procedure interface {
	Step(m *StepContext) Action
}

// Settings are the parts of Config that procedures need.
type Settings struct {
	Self              proto.Member // with the Priority and Metadata of Config, and no role
	Cluster           string
	Group             proto.GroupID
	Peers             map[proto.NodeID]string
	Begins            proto.Beginning
	ReplacesLostDisk  bool // it asks to join only as the member that it was
	MayHaveLostDisk   bool // it has no Peers, and does that once a leader misses it
	IsHosted          bool // no supervisor restarts it if it stops
	ForwardsAll       bool
	HasAdmit          bool
	ApplyErrors       proto.ApplyErrors
	HeartbeatInterval time.Duration
	ElectionTimeout   time.Duration

	// CheckAddress reports why the transport cannot dial one of the members' addresses.
	CheckAddress func(address string, all []string) error
}

// OfPeers returns the fingerprint of the cluster that Peers describe, or zero if this node is not among them.
func (s *Settings) OfPeers() [16]byte {
	if !s.isInitialMember() {
		return [16]byte{}
	}
	return core.Fingerprint(s.Cluster, s.Group, core.FirstMembers(s.Peers))
}

func (s *Settings) isInitialMember() bool { return s.Peers[s.Self.ID] != "" }

// StepContext holds the input of one step, and collects the step's output other than its next action. It is
// valid only during the step.
type StepContext struct {
	*Settings
	Now    time.Duration
	Result ActionResult
	Number uint64 // no other step in this replica has it

	Confirmations *Confirmations // shared by the procedures of a replica

	// Ended is why the caller has stopped waiting, or the node has stopped; nil: neither. From then on
	// every action fails, unless IsLasting is set.
	Ended error

	// Zero between two disks.
	driver.View
	standing.MembershipView

	LeaderContacts      []LeaderContact // between two disks: the last request of a leader from each cluster since the step before
	MayGetHeartbeatSoon bool            // between two disks: sleeping groups of other hosts have yet to send heartbeats here

	stepOutput
}

// stepOutput is what a step may set.
type stepOutput struct {
	Alarm         time.Duration // when to step again, even if the action is still under way; 0: never
	Deadline      time.Duration // if not 0, when the caller stops waiting
	IsLasting     bool          // the action continues if the caller stops waiting
	Events        []core.Event  // for the driver
	LogLines      []core.LogLine
	BlockedReason *string // why the node is not admitted or repaired, for Status; nil: unchanged
}

// ActionResult is how an action has ended.
type ActionResult struct {
	Index    proto.Index
	Response *proto.ForwardResponse
	Err      error

	IsDue       bool // the alarm has come first
	IsAbandoned bool // the action had begun when StepContext.Ended was set, and may still take effect
}

// Action is what a procedure asks for. Any action but KeepWaiting replaces the one under way.
type Action interface{ isAction() }

type (
	// KeepWaiting continues to wait for the action under way.
	KeepWaiting struct{}
	// Pause waits for the alarm.
	Pause struct{}
	// Await waits for the alarm, or for the first of the things that it names. One procedure of a replica may use it.
	Await struct {
		Slot  bool // a bootstrap slot of the host. The procedure keeps it until an action other than AskPeer.
		First bool // it passes those that wait for a slot without this
		Call  bool // a heartbeat or a vote request
	}
	// Finish ends the procedure.
	Finish struct {
		Result proto.Result
		Err    error
	}
	// AskDriver passes an event to the driver, and waits for its result.
	AskDriver struct {
		Event     func(part.Done) core.Event
		Cancel    core.Event // for the driver, if the action is abandoned; may be nil
		IsAChange bool       // so its outcome is unknown if it is abandoned
	}
	// AskPeer makes a call at another node. The timeout applies unless the caller has a deadline.
	AskPeer struct {
		Request *proto.ForwardRequest
		Timeout time.Duration
		Address string // where to call between two disks

		IsRelayed bool // for another node, which sets the stamp and renews it
	}
	// AskAdmit calls Config.Admit.
	AskAdmit struct{ Request proto.JoinRequest }
	// CheckFiles gets the result of a scrub at full speed that has ended within MaxAge.
	CheckFiles struct{ MaxAge time.Duration }
)

func (KeepWaiting) isAction() {}
func (Pause) isAction()       {}
func (Await) isAction()       {}
func (Finish) isAction()      {}
func (AskDriver) isAction()   {}
func (AskPeer) isAction()     {}
func (AskAdmit) isAction()    {}
func (CheckFiles) isAction()  {}

func fail(err error) Action { return Finish{Err: err} }

func (m *StepContext) pause(d time.Duration) Action {
	m.Alarm = m.Now + d
	return Pause{}
}

func (m *StepContext) emit(event core.Event) { m.Events = append(m.Events, event) }

func (m *StepContext) setBlockedReason(reason string) { m.BlockedReason = &reason }

func (m *StepContext) warn(action string, peer proto.NodeID, fact string) {
	m.LogLines = append(m.LogLines, core.LogLine{Action: action, Peer: peer, Fact: fact, Term: m.Term, IsWarning: true})
}

// Refusal returns the error of a call that has ended before it changed anything.
func (m *StepContext) Refusal() error {
	if errors.Is(m.Ended, proto.ErrStopped) {
		return m.Ended
	}
	return proto.NotAcceptedError(m.Ended)
}

// answer returns the outcome of AskPeer.
func (m *StepContext) answer(peer proto.NodeID) (proto.Result, error) {
	if m.Result.Err != nil {
		return proto.Result{}, m.Result.Err
	}
	return proto.ForwardedOutcome(m.Result.Response, peer)
}

// headerTo returns the header of a request to any node. It names the incarnation only of the leader.
func (m *StepContext) headerTo(peer proto.NodeID) proto.Header {
	h := m.Header
	if h.To != peer {
		h.To, h.Disk = peer, 0
	}
	return h
}

// committedSlot returns a slot if this node leads and its configuration is committed. Otherwise the members
// might be rolled back, and a call that finds nothing to do would promise too much.
func (m *StepContext) committedSlot(id proto.NodeID) (proto.Slot, error) {
	switch {
	case m.Role != proto.Leader:
		return proto.Slot{}, &proto.NotLeaderError{Leader: m.Leader, Address: m.LeaderAddress}
	case !m.IsSettled:
		return proto.Slot{}, fmt.Errorf("%w: the configuration of entry %d is joint or not committed yet",
			proto.ErrChangeInProgress, m.Configuration.Index)
	default:
		return m.Configuration.Slot(id), nil
	}
}

// change asks the driver for a change of the members.
func (m *StepContext) change(e membership.ChangeRequested) Action {
	if err := m.checkAddresses(e.Changes); err != nil {
		return fail(err)
	}
	e.ID = m.Number
	return AskDriver{Event: func(done part.Done) core.Event { e.Done = done; return e }, Cancel: membership.ChangeCancelled{ID: e.ID}, IsAChange: true}
}

// checkAddresses returns an error if some member could not be dialed after the changes.
func (m *StepContext) checkAddresses(changes []proto.MemberChange) error {
	after := map[proto.NodeID]string{}
	for _, member := range m.Configuration.Members {
		after[member.ID] = member.Address
	}
	for _, change := range changes {
		after[change.Member.ID] = change.Member.Address
		if change.Kind == proto.ChangeRemove {
			delete(after, change.Member.ID)
		}
	}
	var all []string
	for _, id := range proto.SortedKeys(after) {
		all = append(all, after[id])
	}
	for _, change := range changes {
		if err := m.CheckAddress(change.Member.Address, all); err != nil && change.Kind != proto.ChangeRemove {
			return fmt.Errorf("%w: %s: %w", proto.ErrInvalidChange, change.Member.ID, err)
		}
	}
	return nil
}

func observe(id proto.NodeID, goal membership.ObservationGoal) Action {
	return AskDriver{Event: func(done part.Done) core.Event {
		return membership.ObservationRequested{ID: id, Goal: goal, Done: done}
	}}
}

func awaitIntent(e membership.IntentAwaited) Action {
	return AskDriver{Event: func(done part.Done) core.Event { e.Done = done; return &e }, Cancel: membership.IntentWaitCancelled{Wait: &e}}
}

func awaitRead(w *reading.Wait) Action {
	return AskDriver{Event: func(done part.Done) core.Event { w.Done = done; return w }, Cancel: reading.Cancelled{Wait: w}}
}

func transfer(e leading.TransferRequested) Action {
	return AskDriver{Event: func(done part.Done) core.Event { e.Done = done; return e }}
}

// isMismatch reports whether a change was refused because it expected an earlier configuration.
func isMismatch(err error) bool { return errors.As(err, new(*proto.ConfigurationMismatchError)) }

// afterChange returns the error of a call that has changed something before it failed. It names no entry,
// because none decides the whole call.
func afterChange(err error) error {
	switch unknown, isOwn := err.(*proto.OutcomeUnknownError); {
	case isOwn:
		return &proto.OutcomeUnknownError{Cause: unknown.Cause}
	case err == nil || errors.Is(err, proto.ErrOutcomeUnknown):
		return err
	default:
		return &proto.OutcomeUnknownError{Cause: err}
	}
}

// sequence runs procedures in order, until one fails.
type sequence struct{ rest []Procedure }

func (p *sequence) Step(m *StepContext) Action {
	for ; len(p.rest) > 0; p.rest, m.Result = p.rest[1:], (ActionResult{}) {
		next := p.rest[0].Step(m)
		if end, isOver := next.(Finish); !isOver || end.Err != nil {
			return next
		}
	}
	return Finish{}
}

// OneAction is the procedure that takes a single action, and ends with its outcome.
type OneAction struct {
	Begin    func(*StepContext) Action
	hasBegun bool
}

func (p *OneAction) Step(m *StepContext) Action {
	if p.hasBegun {
		return Finish{proto.Result{Index: m.Result.Index}, m.Result.Err}
	}
	p.hasBegun = true
	return p.Begin(m)
}
