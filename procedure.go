package raft

import (
	"errors"
	"fmt"
	"time"
)

// procedure is a task of several steps, such as adding a voter or repairing a disk. It is a plain value,
// like the core: each step gets the outcome of the last action and returns the next one. A replica carries
// the actions out, in a Node and in the simulation alike.
type procedure interface {
	step(m *moment) action
}

// procedureSettings are the parts of Config that procedures need.
type procedureSettings struct {
	self              Member // with the Priority and Metadata of Config, and no role
	cluster           string
	peers             map[NodeID]string
	join              bool
	forwardsAll       bool
	hasAdmit          bool
	heartbeatInterval time.Duration
	electionTimeout   time.Duration

	// checkAddress reports why the transport cannot dial one of the members' addresses.
	checkAddress func(address string, all []string) error
}

// moment is what a procedure knows in one step, and what it has to say besides its next action.
type moment struct {
	*procedureSettings
	now  time.Duration
	last actionResult

	// ended is why the caller has stopped waiting, or the node has stopped; nil: neither. From then on
	// every action fails, unless it is lasting.
	ended error

	// Zero between two disks.
	view
	standing

	callers []call // between two disks: the last call from each cluster since the step before

	stepResults
}

type stepResults struct {
	alarm     time.Duration // when to step again, even if the action is still under way; 0: never
	deadline  time.Duration // if not 0, when the caller stops waiting
	isLasting bool          // the action goes on if the caller stops waiting
	events    []driverEvent // for the driver
	notes     []note
	hindrance *string // why the node is not taken in or repaired, for Status; nil: as before
}

// actionResult is how an action has ended.
type actionResult struct {
	index    Index
	response *ForwardResponse
	err      error

	isDue       bool // the alarm has come first
	isAbandoned bool // the action had begun when moment.ended was set, and may still take effect
}

// action is what a procedure asks for. Any action but keepWaiting replaces the one under way.
type action interface{ isAction() }

type (
	// keepWaiting goes on waiting for the action under way.
	keepWaiting struct{}
	// pause waits for the alarm.
	pause struct{}
	// finish ends the procedure.
	finish struct {
		result Result
		err    error
	}
	// askDriver passes an event to the driver, and waits for its result.
	askDriver struct {
		event     func(done) driverEvent
		cancel    driverEvent // the event that tells the driver that nobody waits any more; may be nil
		isAChange bool        // so its outcome is unknown if it is abandoned
	}
	// askPeer makes a call at another node. The timeout applies unless the caller has a deadline.
	askPeer struct {
		request *ForwardRequest
		timeout time.Duration
		address string // where to call between two disks
	}
	// askAdmit calls Config.Admit.
	askAdmit struct{ request JoinRequest }
	// checkFiles gets the result of a pass over the files at full speed, which has ended within maxAge.
	checkFiles struct{ maxAge time.Duration }
)

func (keepWaiting) isAction() {}
func (pause) isAction()       {}
func (finish) isAction()      {}
func (askDriver) isAction()   {}
func (askPeer) isAction()     {}
func (askAdmit) isAction()    {}
func (checkFiles) isAction()  {}

func fail(err error) action { return finish{err: err} }

func (m *moment) pause(d time.Duration) action {
	m.alarm = m.now + d
	return pause{}
}

func (m *moment) tell(event driverEvent) { m.events = append(m.events, event) }

func (m *moment) explain(hindrance string) { m.hindrance = &hindrance }

func (m *moment) warn(action string, peer NodeID, fact string) {
	m.notes = append(m.notes, note{action: action, peer: peer, fact: fact, term: m.term, isWarning: true})
}

// refusal returns the error of a call that has ended before it changed anything.
func (m *moment) refusal() error {
	if errors.Is(m.ended, ErrStopped) {
		return m.ended
	}
	return notInLog(m.ended)
}

// answer returns the outcome of askPeer.
func (m *moment) answer(peer NodeID) (Result, error) {
	if m.last.err != nil {
		return Result{}, m.last.err
	}
	return forwardedOutcome(m.last.response, peer)
}

// headerTo returns the header of a request to any node. It names the disk only of the leader.
func (m *moment) headerTo(peer NodeID) Header {
	h := m.header
	if h.To != peer {
		h.To, h.Disk = peer, 0
	}
	return h
}

// settledSeat returns a seat if this node leads and its configuration is committed. Otherwise the members
// might be rolled back, and a call that finds nothing to do would promise too much.
func (m *moment) settledSeat(id NodeID) (seat, error) {
	switch {
	case m.role != Leader:
		return seat{}, &NotLeaderError{Leader: m.leader, Address: m.leaderAddress}
	case !m.isSettled:
		return seat{}, fmt.Errorf("%w: the configuration of entry %d is joint or not committed yet", ErrChangeInProgress, m.configuration.index)
	default:
		return m.configuration.seat(id), nil
	}
}

// change asks the driver for a change of the members.
func (m *moment) change(e changeWanted) action {
	if err := m.checkAddresses(e.changes); err != nil {
		return fail(err)
	}
	return askDriver{event: func(done done) driverEvent { e.done = done; return e }, cancel: changeCancelled{e.changes}, isAChange: true}
}

// checkAddresses returns an error if some member could not be dialed after the changes.
func (m *moment) checkAddresses(changes []MemberChange) error {
	after := map[NodeID]string{}
	for _, member := range m.configuration.members {
		after[member.ID] = member.Address
	}
	for _, change := range changes {
		if after[change.Member.ID] = change.Member.Address; change.Kind == ChangeRemove {
			delete(after, change.Member.ID)
		}
	}
	var all []string
	for _, id := range sortedKeys(after) {
		all = append(all, after[id])
	}
	for _, change := range changes {
		if err := m.checkAddress(change.Member.Address, all); err != nil && change.Kind != ChangeRemove {
			return fmt.Errorf("%w: %s: %w", ErrInvalidChange, change.Member.ID, err)
		}
	}
	return nil
}

func observe(id NodeID, goal observationGoal) action {
	return askDriver{event: func(done done) driverEvent { return observationWanted{id, goal, done} }}
}

func awaitIntent(e intentAwaited) action {
	return askDriver{event: func(done done) driverEvent { e.done = done; return &e }, cancel: intentWaitCancelled{&e}}
}

func awaitRead(w *readWait) action {
	return askDriver{event: func(done done) driverEvent { w.done = done; return w }, cancel: readCancelled{w}}
}

func transferTo(id NodeID) action {
	return askDriver{event: func(done done) driverEvent { return transferWanted{id, done} }}
}

// isMismatch reports whether a change was refused because the configuration has changed since it was looked at.
func isMismatch(err error) bool { return errors.As(err, new(*ConfigurationMismatchError)) }

// afterChange returns the error of a call that has changed something before it failed. It names no entry,
// because none decides the whole call.
func afterChange(err error) error {
	switch unknown, isOwn := err.(*OutcomeUnknownError); {
	case isOwn:
		return &OutcomeUnknownError{Cause: unknown.Cause}
	case err == nil || errors.Is(err, ErrOutcomeUnknown):
		return err
	default:
		return &OutcomeUnknownError{Cause: err}
	}
}

// sequence takes procedures in turn, until one fails.
type sequence struct{ rest []procedure }

func (p *sequence) step(m *moment) action {
	for ; len(p.rest) > 0; p.rest, m.last = p.rest[1:], (actionResult{}) {
		next := p.rest[0].step(m)
		if end, isOver := next.(finish); !isOver || end.err != nil {
			return next
		}
	}
	return finish{}
}

// oneAction is the procedure that takes a single action, and ends with its outcome.
type oneAction struct {
	begin    func(*moment) action
	hasBegun bool
}

func (p *oneAction) step(m *moment) action {
	if p.hasBegun {
		return finish{Result{Index: m.last.index}, m.last.err}
	}
	p.hasBegun = true
	return p.begin(m)
}
