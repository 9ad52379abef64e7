package replica

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire"
)

// flight is one call that carries commands to the leader, from its start until each caller has its own outcome. Several
// commands travel as a [proto.CommandList]. A lone one travels in a call of its own kind, and with the context
// of its caller.
type flight struct {
	replica    *Replica
	leader     proto.NodeID
	limits     timeLimits
	passengers []passenger
	only       [1]passenger // their array, unless there are more
	bytes      int          // of their entries

	ticket     uint64 // 0: it is no list
	number     uint64 // see [proto.ForwardRequest]; 0: the transport reports losses
	leftAt     time.Duration
	isAnswered bool

	kept keptResponses // by the [responseKeeper]

	// Callers use these too.
	waiting atomic.Int32 // callers that have not left
	task    Task
	cancel  context.CancelFunc
}

// timeLimits say how long the leader has to answer. All commands of a flight have the same.
type timeLimits struct {
	timeouts    int
	hasDeadline bool
}

// passenger is a command in a flight.
type passenger struct {
	caller forwardable // nil once it is completed
	entry  []byte      // encoded
	values valueWatch

	hasOutcome    bool // from the leader
	lacksResponse bool // see [proto.ForwardResponse]
	result        proto.Result
	err           error
}

// forwardKinds maps the kind of an entry to that of the request which forwards it alone. The payload is the data of the entry.
var forwardKinds = map[proto.EntryKind]proto.ForwardKind{
	proto.EntryCommand:        proto.ForwardPropose,
	proto.EntryOpenSession:    proto.ForwardOpenSession,
	proto.EntrySessionCommand: proto.ForwardSessionCommand,
	proto.EntryCloseSession:   proto.ForwardCloseSession,
}

var sparePassengers spareSlices[passenger]

func (r *Replica) newFlight(leader proto.NodeID, limits timeLimits, first passenger) *flight {
	f := &flight{replica: r, leader: leader, limits: limits}
	f.passengers = append(f.only[:0], first)
	f.bytes = len(first.entry)
	return f
}

func (f *flight) add(p passenger) {
	if len(f.passengers) == 1 {
		f.passengers = append(sparePassengers.take(), f.only[0])
	}
	f.passengers, f.bytes = append(f.passengers, p), f.bytes+len(p.entry)
}

// start makes the call for the callers that still wait.
func (f *flight) start() {
	r, parent := f.replica, context.Background()
	if len(f.passengers) == 1 {
		parent = f.passengers[0].caller.forwarding().Context
	}
	f.task.ctx, f.cancel = context.WithCancel(parent)
	f.waiting.Store(int32(len(f.passengers)))
	for i := range f.passengers {
		f.board(&f.passengers[i])
	}
	f.passengers = slices.DeleteFunc(f.passengers, func(p passenger) bool { return p.caller == nil })
	if len(f.passengers) == 0 {
		f.task.isOver = true
		return
	}
	f.task.procedure, f.task.done, f.leftAt = procedure.NewForwardCommands(f.call()), f.end, r.env.Now()
	r.forwarder.noteCall(f)
	r.responses.begin(f)
	r.beginInTurn(f.leftAt, &f.task)
}

// board ties a caller to the flight, unless it has left. A caller in a session watches for its value itself, through all attempts.
func (f *flight) board(p *passenger) {
	if !p.caller.forwarding().flight.CompareAndSwap(nil, f) {
		f.bytes -= len(p.entry)
		p.complete(proto.Result{}, proto.NotAcceptedError(context.Canceled))
		f.leave()
		return
	}
	if kind, data, _ := wire.ReadEntry(p.entry); proto.EntryKind(kind) == proto.EntryCommand {
		p.values = f.replica.watchValues(proto.EntryCommand, data)
	}
}

// leave ends the call if no caller waits for it any longer. Any goroutine may call it.
func (f *flight) leave() {
	if f.waiting.Add(-1) == 0 {
		f.cancel()
		f.replica.interruptBegun(&f.task)
	}
}

func (f *flight) call() procedure.CommandCall {
	w := &f.replica.forwarder
	if !f.replica.settings.TransportReportsLosses {
		w.lastNumber++
		f.number = w.lastNumber
	}
	call := procedure.CommandCall{Leader: f.leader, Number: f.number, Timeouts: f.limits.timeouts, Flight: f}
	for _, p := range f.passengers {
		call.Deadline = max(call.Deadline, p.caller.forwarding().Deadline)
	}
	if len(f.passengers) == 1 {
		kind, data, _ := wire.ReadEntry(f.passengers[0].entry)
		call.Kind, call.Payload = forwardKinds[proto.EntryKind(kind)], data
		return call
	}
	if w.lists == nil {
		w.lists = map[uint64]*flight{}
	}
	f.ticket = f.replica.env.Random()
	w.lists[f.ticket] = f
	call.Kind, call.Payload = proto.ForwardCommands, proto.BeginCommandList(f.ticket, len(f.passengers), f.bytes)
	for _, p := range f.passengers {
		call.Payload = append(call.Payload, p.entry...)
	}
	return call
}

// Answered implements [procedure.Flight]. It ends the waits for the commands that the leader has not applied.
func (f *flight) Answered(response *proto.ForwardResponse) (last proto.Index, err error) {
	if f.ticket == 0 {
		f.record(&f.passengers[0], response)
	} else if err := f.readList(response); err != nil {
		return 0, err
	}
	f.isAnswered = true
	f.replica.forwarder.noteAnswer(f)
	for i := range f.passengers {
		switch p := &f.passengers[i]; {
		case !p.hasOutcome:
			f.fail(p, &proto.OutcomeUnknownError{Cause: fmt.Errorf("leader %s could not send the outcome of the command", f.leader)})
		case p.result.Index == 0:
			f.fail(p, p.err)
		default:
			way := p.caller.forwarding()
			way.term.Store(uint64(p.result.Term))
			way.index.Store(uint64(p.result.Index)) // stored last, so that term is set wherever index is
			last = max(last, p.result.Index)
		}
	}
	f.replica.responses.limit(f, last)
	return last, nil
}

// fail ends one wait before the others.
func (f *flight) fail(p *passenger, err error) {
	if p.caller.forwarding().flight.CompareAndSwap(f, nil) {
		f.leave()
	}
	p.complete(proto.Result{}, err)
}

func (f *flight) readList(response *proto.ForwardResponse) error {
	if _, err := proto.ForwardedOutcome(response, f.leader); err != nil {
		return err
	}
	var list proto.OutcomeList
	err := list.Unmarshal(response.Payload)
	if err == nil {
		err = f.recordAll(list)
	}
	if err != nil {
		return &proto.OutcomeUnknownError{Cause: err}
	}
	return nil
}

// recordAll records the outcomes of a list.
func (f *flight) recordAll(list proto.OutcomeList) (err error) {
	var response proto.ForwardResponse
	for at, rest := list.First, list.Outcomes; len(rest) > 0; at++ {
		if list.Ticket != f.ticket || at >= uint64(len(f.passengers)) {
			return fmt.Errorf("%w: an outcome of a command that was not forwarded", proto.ErrInvalidMessage)
		}
		if rest, err = proto.ReadOutcome(rest, &response); err != nil {
			return err
		}
		// A caller that keeps its response must not keep those of all others.
		if response.Payload = bytes.Clone(response.Payload); len(response.Payload) == 0 {
			response.Payload = nil
		}
		f.record(&f.passengers[at], &response)
	}
	return nil
}

func (f *flight) record(p *passenger, response *proto.ForwardResponse) {
	p.result, p.err = procedure.CommandOutcome(response, f.leader, f.replica.settings.Procedures.ApplyErrors)
	p.hasOutcome, p.lacksResponse = true, response.OmitsPayload
}

// outcomesResponder returns the function that takes the driver's answer to a ForwardOutcomes. A turn gives that answer,
// unless it is an error.
func (r *Replica) outcomesResponder(request *proto.ForwardRequest, respond proto.Responder) proto.Responder {
	return func(response proto.PeerResponse, err error) {
		if err == nil {
			err = r.receiveOutcomes(request)
		}
		if err != nil {
			response = nil
		}
		respond(response, err)
	}
}

// receiveOutcomes records the outcomes that a leader sends ahead of its response.
func (r *Replica) receiveOutcomes(request *proto.ForwardRequest) error {
	var list proto.OutcomeList
	if err := list.Unmarshal(request.Payload); err != nil {
		return err
	}
	f := r.forwarder.lists[list.Ticket]
	if f == nil || f.leader != request.From {
		return fmt.Errorf("%w: node %s does not wait for these outcomes", proto.ErrNotAccepted, r.ID())
	}
	return f.recordAll(list)
}

// end takes the end of the procedure.
func (f *flight) end(_ proto.Result, err error) {
	f.cancel()
	f.replica.forwarder.noteAnswer(f)
	kept := f.replica.responses.end(f)
	for i := range f.passengers {
		switch p := &f.passengers[i]; {
		case p.caller == nil:
		case !f.isAnswered:
			p.complete(proto.Result{}, err)
		case err != nil:
			p.complete(proto.Result{}, &proto.OutcomeUnknownError{Index: p.result.Index, Term: p.result.Term, Cause: err})
		default:
			p.complete(p.outcomeWith(kept))
		}
	}
	if f.ticket != 0 {
		sparePassengers.put(f.passengers)
		f.passengers = nil
	}
}

func (p *passenger) complete(result proto.Result, err error) {
	result.Value = p.values.End(result.Index)
	caller := p.caller
	p.caller = nil
	caller.completeInAnyOrder(result, err)
}
