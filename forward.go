package raft

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Calls that one member makes for a caller on another.

// HandleForward answers a call that another member has forwarded to its leader. It is for the
// transport. It never forwards a call again. An error means that nothing was accepted. All other
// outcomes are in the response.
func (n *Node) HandleForward(ctx context.Context, request *ForwardRequest) (*ForwardResponse, error) {
	response, err := await[*ForwardResponse](ctx, n, request)
	switch {
	case err == nil && request.Kind == ForwardJoin:
		return forwardResponse(n.takeIn(ctx, request, response.Leader)), nil
	case err != nil || response.Code != CodeOK || request.Kind == ForwardReadIndex || request.Kind == ForwardChecksum:
		return response, err
	}
	if request.Kind == ForwardRepair || request.Kind == ForwardStatus {
		return forwardResponse(n.answer(ctx, request)), nil
	}
	if request.Kind.isAboutMembers() {
		return forwardResponse(n.changeFor(ctx, request)), nil
	}
	return forwardResponse(n.proposeFor(ctx, request)), nil
}

// ask makes a call without a payload at the node that header names.
func (n *Node) ask(ctx context.Context, header Header, kind ForwardKind) (Result, error) {
	answer, err := callPeer(ctx, n.transport, header.To, &ForwardRequest{Header: header, Kind: kind})
	if err != nil {
		return Result{}, err
	}
	return answer.(*ForwardResponse).outcome(header.To)
}

// answer serves such a call.
func (n *Node) answer(ctx context.Context, request *ForwardRequest) (Result, error) {
	switch {
	case len(request.Payload) > 0:
		return Result{}, fmt.Errorf("%w: a call of kind %d has a payload", ErrInvalidMessage, request.Kind)
	case request.Kind == ForwardRepair:
		return n.grantTicket(ctx, request.From)
	default:
		return n.statusForPeer()
	}
}

// forwardKinds maps the kind of an entry to that of the request which forwards its proposal. The
// payload is the data of the entry.
var forwardKinds = map[EntryKind]ForwardKind{
	EntryCommand:        ForwardPropose,
	EntryOpenSession:    ForwardOpenSession,
	EntrySessionCommand: ForwardSessionCommand,
	EntryCloseSession:   ForwardCloseSession,
}

// proposeFor proposes for another member. The limits of this node apply, not that member's.
func (n *Node) proposeFor(ctx context.Context, request *ForwardRequest) (Result, error) {
	kind, data, err := EntryCommand, request.Payload, error(nil)
	switch request.Kind {
	case ForwardPropose:
		err = n.checkCommand(data)
	case ForwardOpenSession:
		kind = EntryOpenSession
		data, err = n.sessionOpening()
	case ForwardSessionCommand:
		var c sessionCommand
		kind, err = EntrySessionCommand, c.unmarshal(data)
		err = cmp.Or(err, n.checkCommand(c.command))
	case ForwardCloseSession:
		kind, err = EntryCloseSession, new(sessionClosing).unmarshal(data)
	}
	if err != nil {
		return Result{}, err
	}
	return n.propose(ctx, kind, data)
}

// forward proposes at the leader, once, and waits until the entry is also applied on this node.
func (n *Node) forward(ctx context.Context, leader NodeID, kind ForwardKind, data []byte) (Result, error) {
	timeout := 10 * n.config.ElectionTimeout
	isLong := kind.isAboutMembers() && kind != ForwardTransfer // a new voter may have a lot to catch up with
	if isLong {
		timeout = 24 * time.Hour
	}
	asking, cancel := withoutCause(ctx, timeout)
	defer cancel()
	if isLong {
		go n.cancelWithLeadership(asking, leader, cancel)
	}
	// The payload is cloned because the request may be under way for longer than ctx lasts.
	request := &ForwardRequest{Header: *n.replica.identity.Load(), Kind: kind, Payload: bytes.Clone(data)}
	if request.To != leader { // the leader has changed since
		request.To, request.Disk = leader, 0
	}
	answer, err := callPeer(asking, n.transport, leader, request)
	if err != nil {
		return Result{}, commandError(ctx, err)
	}
	response := answer.(*ForwardResponse)
	result, err := response.outcome(leader)
	if response.Code != CodeOK && response.Code != CodeApply && response.Code != CodeReplyDropped {
		return Result{}, commandError(ctx, err)
	}
	if kind.isAboutMembers() { // the change is committed, even if this node is removed or cut off before it applies it
		_ = n.awaitForwarded(asking, result.Index)
		return result, err
	}
	if lost := n.awaitForwarded(ctx, result.Index); lost != nil {
		return Result{}, &OutcomeUnknownError{Index: result.Index, Term: result.Term, Cause: lost}
	}
	return result, err
}

// awaitForwarded waits until this node has applied an entry that the leader has committed for it, or
// until it is clear that the entry does not arrive.
func (n *Node) awaitForwarded(ctx context.Context, index Index) error {
	_, err := n.readAlone(ctx, &readWait{options: ReadOptions{Level: ReadLocal, MinIndex: index}, forwarded: true})
	return err
}

// cancelWithLeadership ends a call one election timeout after this node has lost contact with the
// leader, or has seen another term.
func (n *Node) cancelWithLeadership(ctx context.Context, leader NodeID, cancel context.CancelFunc) {
	for term := n.Status().Term; n.pause(ctx, n.config.HeartbeatInterval); {
		own, _ := n.lookUp(ctx, n.config.ID)
		if s := n.Status(); !own.follows || s.Leader != leader || s.Term != term {
			break
		}
	}
	if n.pause(ctx, n.config.ElectionTimeout) {
		cancel()
	}
}

// forwards are asynchronous commands on their way to the leader.
type forwards struct {
	underWay atomic.Int64
	group    sync.WaitGroup
}

// maxForwards bounds these commands. It is the most that a leader serves for one member at once.
const maxForwards = 1024

// forwardAsync proposes at the leader without waiting for the outcome.
func (n *Node) forwardAsync(leader NodeID, command []byte, done func(Result, error)) error {
	if n.forwards.underWay.Add(1) > maxForwards {
		n.forwards.underWay.Add(-1)
		return ErrOverloaded
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.replica.inbox.closedBecause() != nil { // finish waits for the group
		n.forwards.underWay.Add(-1)
		return n.replica.inbox.closedBecause()
	}
	n.forwards.group.Go(func() {
		result, err := n.forward(context.Background(), leader, ForwardPropose, command)
		n.forwards.underWay.Add(-1)
		n.callbacks.add(func() { done(result, err) })
	})
	return nil
}

// withoutCause returns a context that ends with ctx but has no cause, because the cause of ctx may
// be how another command ended. If ctx has no deadline, it gets one after timeout. Otherwise the
// transport would set its own, which is meant for short calls.
func withoutCause(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(timeout)
	}
	bare, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	stop := context.AfterFunc(ctx, cancel)
	return bare, func() { stop(); cancel() }
}

// commandError assigns the error of a forwarded command to one of the two classes. If the leader
// refused the call, the command was not accepted. Otherwise the outcome is unknown.
func commandError(ctx context.Context, err error) error {
	var mismatch *ConfigurationMismatchError
	if errors.Is(err, ErrNotAccepted) || errors.Is(err, ErrOutcomeUnknown) || err == ErrSessionExpired || errors.As(err, &mismatch) {
		return err
	}
	if refusal, ok := refusalIn(err); ok && refusal.Unwrap() != nil {
		return fmt.Errorf("%w: %w", ErrNotAccepted, err)
	}
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		<-ctx.Done() // the call had the same deadline, and its timer may fire first
	}
	if ctx.Err() != nil {
		err = contextError(ctx)
	}
	return &OutcomeUnknownError{Cause: err}
}

// changeFor changes the members or the leader for another member.
func (n *Node) changeFor(ctx context.Context, request *ForwardRequest) (Result, error) {
	c, err := memberCallIn(request)
	if err != nil {
		return Result{}, err
	}
	if _, isMember := (configuration{members: n.Status().Members}).member(request.From); !isMember {
		return Result{}, fmt.Errorf("%w: %s, which asks for a change", ErrUnknownMember, request.From)
	}
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	index, err := n.changeHere(ctx, request.Kind, c)
	return Result{Index: index}, err
}

// changeHere makes a call about members on this node.
func (n *Node) changeHere(ctx context.Context, kind ForwardKind, c memberCall) (Index, error) {
	switch kind {
	case ForwardTransfer:
		return 0, n.transferLeadership(ctx, c.changes[0].Member.ID)
	case ForwardAddVoter:
		return 0, n.addVoter(ctx, c.changes[0].Member)
	case ForwardAddLearner:
		return 0, n.addLearner(ctx, c.changes[0].Member)
	case ForwardEnsureMember:
		return 0, n.ensureMember(ctx, c.changes[0].Member)
	default:
		if slices.ContainsFunc(c.changes, func(change MemberChange) bool { return change.Kind == changeVacate }) {
			return 0, fmt.Errorf("%w: unknown kind of change %d", ErrInvalidChange, changeVacate)
		}
		return n.changeMembers(ctx, c.expected, c.changes)
	}
}

// changeAnywhere makes a call about members on this node or, with ForwardAll, on the leader.
func (n *Node) changeAnywhere(ctx context.Context, kind ForwardKind, c memberCall) (Index, error) {
	if n.config.ForwardAll {
		if s := n.Status(); s.Role != Leader && s.Leader != "" {
			return n.forwardChange(ctx, s.Leader, kind, c)
		}
	}
	return n.changeHere(ctx, kind, c)
}

// forwardChange makes a call about members on the leader, under the deadline of ctx.
func (n *Node) forwardChange(ctx context.Context, leader NodeID, kind ForwardKind, c memberCall) (Index, error) {
	if ctx.Err() != nil {
		return 0, leftQueue(ctx)
	}
	if deadline, ok := ctx.Deadline(); ok {
		c.timeout = max(1, time.Until(deadline))
	}
	result, err := n.forward(ctx, leader, kind, c.marshal())
	return result.Index, err
}
