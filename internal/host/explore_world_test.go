package host_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// The world of the exploration: machines, and a network that delivers in order and at once unless a step interferes.

const (
	group           proto.GroupID = 7
	cluster                       = "explored"
	electionTimeout               = 300 * time.Millisecond

	// quietTime is how long a world must stay the same to be at rest. The longest wait of a procedure is 10 timeouts.
	quietTime = 12 * electionTimeout
)

type world struct {
	scope    *scope
	machines []*machine
	judge    judge
	now      time.Duration
	events   int    // that have happened
	round    uint64 // with sleep, a hash of the steps so far: each makes all messages new again

	flights []*flight // in the order of their sending
	calls   []*call   // whose senders wait
	sent    []*call   // the first request of each class, for replays
	classes map[uint64]bool
	history uint64 // the sum of classes

	trace func(format string, args ...any) // nil unless a violation is being explained
}

// call is a request, and the wait for its answer.
type call struct {
	from, to *machine
	request  proto.PeerRequest
	class    uint64
	lives    int // of the receiver when it was sent
	deadline time.Duration
	done     func(proto.PeerResponse, error)
}

// flight is a request or an answer on its way.
type flight struct {
	*call
	at       time.Duration
	isAnswer bool
	response proto.PeerResponse
	err      error
	novelty  uint64 // its class if it is the first of that, and otherwise 0
}

func newWorld(s *scope, trace func(string, ...any)) *world {
	w := &world{scope: s, classes: map[uint64]bool{}, trace: trace}
	w.judge = newJudge(w)
	for i := range s.hosts {
		w.machines = append(w.machines, newMachine(w, i))
	}
	for _, m := range w.machines {
		m.boot()
	}
	s.begin(w)
	w.events = 0
	return w
}

func (w *world) machine(id proto.NodeID) *machine { return w.machines[id[0]-'a'] }

// leader returns the machine whose replica leads the latest term, or nil.
func (w *world) leader() (leader *machine) {
	for _, m := range w.machines {
		if d, ok := m.driver(); ok && d.Role() == proto.Leader && (leader == nil || d.Term() > leader.run.replica.View().Term) {
			leader = m
		}
	}
	return leader
}

// send makes a call. repetition tells equal requests apart whose number matters.
func (w *world) send(from *machine, request proto.PeerRequest, repetition int, timeout time.Duration, done func(proto.PeerResponse, error)) {
	to := w.machine(proto.HeaderOf(request).To)
	c := &call{from: from, to: to, request: request, class: classOf(request), lives: to.lives, deadline: w.now + min(timeout, 4*electionTimeout), done: done}
	if c.class != 0 && !slices.ContainsFunc(w.sent, func(old *call) bool { return old.class == c.class }) {
		w.sent = append(w.sent, c)
	}
	if c.class != 0 && repetition > 0 {
		c = &call{from, to, request, hash(c.class, uint64(repetition)), c.lives, c.deadline, done}
	}
	w.calls = append(w.calls, c)
	w.launch(&flight{call: c}, c.class)
}

func (w *world) launch(f *flight, class uint64) {
	class += w.round
	f.at = w.now
	if f.class != 0 && !w.classes[class] {
		w.classes[class], f.novelty = true, class
		w.history += class
	}
	w.flights = append(w.flights, f)
}

// deliver passes a request to its receiver, which may be a later replica than the one that the sender meant.
func (w *world) deliver(c *call) {
	disk := c.to.disk
	c.to.receive(c.request, func(response proto.PeerResponse, err error) {
		if err == nil {
			w.judge.checkAccepted(c)
		} else {
			response, err = nil, &proto.RemoteError{Peer: c.to.id, Code: proto.CodeOf(err), Message: err.Error()}
		}
		if c.to.disk == disk && slices.Contains(w.calls, c) {
			w.launch(&flight{call: c, isAnswer: true, response: response, err: err}, hash(c.class, classOfAnswer(c.request, response, err)))
		}
	})
}

// end ends a call, unless it has ended.
func (w *world) end(c *call, response proto.PeerResponse, err error) {
	if i := slices.Index(w.calls, c); i >= 0 {
		w.calls = slices.Delete(w.calls, i, i+1)
		c.done(response, err)
	}
}

// due returns the position of the next flight that arrives at the present time, or -1.
func (w *world) due() int {
	return slices.IndexFunc(w.flights, func(f *flight) bool { return f.at <= w.now })
}

// advance lets the next event happen: the start of a replica, an arrival, or the passing of time.
func (w *world) advance() {
	defer w.work()
	w.events++
	for _, m := range w.machines {
		if m.opening != nil {
			m.startReplica()
			return
		}
	}
	if i := w.due(); i >= 0 {
		f := w.flights[i]
		w.flights = slices.Delete(w.flights, i, i+1)
		w.arrive(f)
		return
	}
	next := w.now + quietTime
	for _, f := range w.flights {
		next = min(next, f.at)
	}
	for _, c := range w.calls {
		next = min(next, max(c.deadline, c.from.frozenUntil))
	}
	for _, m := range w.machines {
		next = min(next, m.alarm())
	}
	w.now = max(w.now, next)
	for _, c := range slices.Clone(w.calls) {
		if c.deadline <= w.now && !c.from.isFrozen() {
			w.end(c, nil, context.DeadlineExceeded)
		}
	}
}

func (w *world) arrive(f *flight) {
	if w.trace != nil && f.novelty != 0 {
		w.trace("    %v", f)
	}
	sender, receiver := f.from, f.to
	if f.isAnswer {
		sender, receiver = receiver, sender
	}
	switch {
	case receiver.isFrozen():
		f.at = receiver.frozenUntil
		w.flights = append(w.flights, f)
	case f.from.isIsolated || f.to.isIsolated:
		w.end(f.call, nil, proto.ErrUnreachable)
	case !sender.reaches(receiver):
	case f.isAnswer:
		w.end(f.call, f.response, f.err)
	default:
		w.deliver(f.call)
	}
}

// work lets each machine do all that needs neither time nor a message.
func (w *world) work() {
	for _, m := range w.machines {
		m.work()
	}
	w.judge.checkLeases()
}

// changes advances until the world is at rest, and yields each hash that it has not had on the way.
func (w *world) changes() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		had := map[uint64]bool{}
		for end := w.now + quietTime; w.now < end; w.advance() {
			if key := w.hash(); !had[key] {
				had[key], end = true, w.now+quietTime
				if !yield(key) {
					return
				}
			}
			if len(had) > 5000 {
				w.judge.failf("the world does not come to rest")
			}
		}
	}
}

func (w *world) settle() {
	for range w.changes() {
	}
}

// advanceUntil advances until something holds, which it must do soon.
func (w *world) advanceUntil(holds func() bool) {
	for end := w.now + 2*quietTime; !holds(); w.advance() {
		if w.now > end {
			w.judge.failf("the beginning of the scope is not reached")
		}
	}
}

func (f *flight) String() string {
	switch {
	case !f.isAnswer:
		return f.call.String()
	case f.err != nil:
		return fmt.Sprintf("%s refuses %s: %v", f.to.id, f.from.id, f.err)
	default:
		return fmt.Sprintf("%s answers %s: %.120s", f.to.id, f.from.id, fmt.Sprintf("%+v", f.response))
	}
}

func (c *call) String() string {
	what := fmt.Sprintf("%T", c.request)
	switch r := c.request.(type) {
	case *proto.VoteRequest:
		what = fmt.Sprintf("vote request of term %d, pre-vote %t,", r.Term, r.PreVote)
		if isQuestion(r) {
			what = "question"
		}
	case *proto.Heartbeat:
		what = fmt.Sprintf("heartbeat of term %d with %d members", r.Term, len(r.Members))
	case *proto.AppendEntries:
		what = fmt.Sprintf("entries of term %d after %d", r.Term, r.PrevLogIndex)
	case *proto.ForwardRequest:
		what = fmt.Sprintf("call of kind %d", r.Kind)
	}
	h := proto.HeaderOf(c.request)
	return fmt.Sprintf("%s from %s (%x) to %s (%x)", what, h.From, uint16(h.Incarnation), h.To, uint16(h.Disk))
}

func isQuestion(request proto.PeerRequest) bool {
	r, ok := request.(*proto.VoteRequest)
	return ok && r.Disk == proto.WhichIncarnation
}
