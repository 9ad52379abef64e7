package driver

import (
	"errors"
	"slices"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// The network.

func (r *rig) put(p *packet) {
	if r.sent != nil {
		r.sent(p)
	}
	if r.blocked[p.link] {
		r.lose(p)
		return
	}
	r.inFlight = append(r.inFlight, p)
}

// lose drops a message. The node that waits for the answer gets an error, as from a timeout or a broken stream.
func (r *rig) lose(p *packet) {
	asker := p.from
	if p.answer != nil || p.err != nil {
		asker = p.to
	}
	if !p.lost && r.nodes[asker].started {
		r.inFlight = append(r.inFlight, &packet{link: p.link, run: p.run, request: p.request, lost: true})
	}
}

// disconnect drops all messages in both directions, those under way included.
func (r *rig) disconnect(a, b proto.NodeID) { r.block(a, b); r.block(b, a) }

// block drops all messages in one direction.
func (r *rig) block(from, to proto.NodeID) {
	r.blocked[link{from, to}] = true
	for _, p := range r.remove(func(p *packet) bool { return p.link == link{from, to} && !p.lost }) {
		r.lose(p)
	}
}

// isolate disconnects a node from all others.
func (r *rig) isolate(id proto.NodeID) {
	for _, other := range r.ids {
		if other != id {
			r.disconnect(id, other)
		}
	}
}

// heal ends disconnections and holds.
func (r *rig) heal() {
	clear(r.blocked)
	clear(r.held)
}

// hold keeps messages in one direction in flight until release.
func (r *rig) hold(from, to proto.NodeID) { r.held[link{from, to}] = true }

func (r *rig) release(from, to proto.NodeID) { delete(r.held, link{from, to}) }

// remove takes messages out of the network.
func (r *rig) remove(which func(*packet) bool) []*packet {
	var removed []*packet
	r.inFlight = slices.DeleteFunc(r.inFlight, func(p *packet) bool {
		if which(p) {
			removed = append(removed, p)
			return true
		}
		return false
	})
	return removed
}

// take takes the messages from one node to another out of the network: requests as
// they are, and answers.
func (r *rig) take(from, to proto.NodeID) []any {
	var messages []any
	for _, p := range r.remove(func(p *packet) bool { return p.link == link{from, to} && !p.lost }) {
		if p.answer != nil {
			messages = append(messages, p.answer)
		} else {
			messages = append(messages, p.request)
		}
	}
	return messages
}

// takeSent takes the messages of one kind from one node to another out of the network.
func takeSent[M any](r *rig, from, to proto.NodeID) []M {
	var messages []M
	for _, p := range r.remove(func(p *packet) bool {
		_, isRequest := p.request.(M)
		_, isAnswer := p.answer.(M)
		return p.link == link{from, to} && !p.lost && (isAnswer || p.answer == nil && isRequest)
	}) {
		if m, ok := p.answer.(M); ok {
			messages = append(messages, m)
		} else {
			messages = append(messages, p.request.(M))
		}
	}
	return messages
}

// deliver hands a message to its receiver.
func (r *rig) deliver(p *packet) {
	switch {
	case p.lost:
		r.deliverLoss(p)
	case p.answer != nil || p.err != nil:
		r.deliverAnswer(p)
	default:
		r.deliverRequest(p)
	}
}

func (r *rig) deliverRequest(p *packet) {
	n := r.nodes[p.to]
	if n.driver == nil {
		r.lose(p)
		return
	}
	run := n.run
	respond := func(response proto.PeerResponse, err error) {
		if n.run == run {
			if err == nil {
				n.checkAnswer(p.from, response)
			}
			r.put(&packet{link: link{p.to, p.from}, run: p.run, request: p.request, answer: response, err: err})
		}
	}
	n.advance([]core.Event{&core.RequestReceived{Request: p.request, Respond: respond}}, nil)
}

func (r *rig) deliverAnswer(p *packet) {
	n := r.nodes[p.to]
	if n.driver == nil || n.run != p.run || !n.endCall(p.request) {
		return
	}
	n.advance([]core.Event{endOfCall(p.from, p.request, p.answer, p.err)}, nil)
}

// endOfCall is the event of an answer, or of an error in place of one.
func endOfCall(from proto.NodeID, request proto.PeerRequest, answer proto.PeerResponse, err error) core.Event {
	term := termOf(request)
	if _, ok := request.(*proto.AppendEntries); ok && err != nil {
		return core.AppendLost{To: from, Term: term, Err: err}
	}
	return &core.ResponseReceived{From: from, Term: term, Request: request, Response: answer, Err: err}
}

func termOf(request proto.PeerRequest) proto.Term {
	switch m := request.(type) {
	case *proto.Heartbeat:
		return m.Term
	case *proto.AppendEntries:
		return m.Term
	case *proto.InstallSnapshot:
		return m.Term
	case *proto.TimeoutNow:
		return m.Term
	default: // the core ignores the term
		return 0
	}
}

// The events of answers to requests of which only a few things matter.

func voteAnswered(from proto.NodeID, term proto.Term, preVote bool, response *proto.VoteResponse, err error) *core.ResponseReceived {
	return answerTo(from, term, &proto.VoteRequest{Term: term, PreVote: preVote}, response, err)
}

func diskAnswered(from proto.NodeID, question proto.Index, response *proto.VoteResponse) *core.ResponseReceived {
	return answerTo(from, 0, &proto.VoteRequest{Disk: proto.WhichIncarnation, LastLogIndex: question}, response, nil)
}

func heartbeatAnswered(from proto.NodeID, term proto.Term, response *proto.HeartbeatResponse, err error) *core.ResponseReceived {
	return answerTo(from, term, &proto.Heartbeat{Term: term}, response, err)
}

func appendAnswered(from proto.NodeID, term proto.Term, response *proto.AppendResponse) *core.ResponseReceived {
	return answerTo(from, term, nil, response, nil)
}

func snapshotAnswered(from proto.NodeID, term proto.Term, id proto.EntryID, response *proto.SnapshotResponse, err error) *core.ResponseReceived {
	return answerTo(from, term, &proto.InstallSnapshot{Term: term, LastIndex: id.Index, LastTerm: id.Term}, response, err)
}

func timeoutNowAnswered(from proto.NodeID, term proto.Term, response *proto.TimeoutNowResponse, err error) *core.ResponseReceived {
	return answerTo(from, term, &proto.TimeoutNow{Term: term}, response, err)
}

func forwardAnswered(from proto.NodeID, request *proto.ForwardRequest, response *proto.ForwardResponse, err error) *core.ResponseReceived {
	return answerTo(from, 0, request, response, err)
}

func answerTo[R interface {
	*M
	proto.PeerResponse
}, M any](from proto.NodeID, term proto.Term, request proto.PeerRequest, response R, err error) *core.ResponseReceived {
	e := &core.ResponseReceived{From: from, Term: term, Request: request, Err: err}
	if response != nil {
		e.Response = response
	}
	return e
}

var errUnreachableInRig = errors.New("no route")

func (r *rig) deliverLoss(p *packet) {
	asker, other := p.from, p.to
	if !p.isFrom(asker) {
		asker, other = p.to, p.from
	}
	n := r.nodes[asker]
	if n.driver != nil && n.run == p.run && n.endCall(p.request) {
		n.advance([]core.Event{endOfCall(other, p.request, nil, errUnreachableInRig)}, nil)
	}
}

// isFrom reports whether id sent the request.
func (p *packet) isFrom(id proto.NodeID) bool {
	switch m := p.request.(type) {
	case *proto.VoteRequest:
		return m.From == id
	case *proto.Heartbeat:
		return m.From == id
	case *proto.AppendEntries:
		return m.From == id
	case *proto.InstallSnapshot:
		return m.From == id
	case *proto.TimeoutNow:
		return m.From == id
	case *proto.ForwardRequest:
		return m.From == id
	}
	return false
}

// deliverable reports whether a message can be delivered now.
func (r *rig) deliverable(p *packet) bool {
	receiver := p.to
	if p.lost && !p.isFrom(p.to) {
		receiver = p.from
	}
	return !r.held[p.link] && r.nodes[receiver].started && !r.nodes[receiver].frozen
}
