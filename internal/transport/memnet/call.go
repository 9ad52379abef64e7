package memnet

import (
	"context"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport"
	"github.com/raft/raft/internal/transport/faultnet"
)

// call is a call from its start until its response is delivered. It owns both envelopes.
type call struct {
	transport *Transport // the caller's
	peer      proto.NodeID
	out, back *faultnet.Link
	result    chan callResult // holds the first result, see finish

	delivered bool // delivered to a handler, at least once
	refused   bool // the caller got ErrUnreachable, so no copy may be delivered later
}

type callResult struct {
	message any
	err     error
}

// roundTrip makes one call.
func roundTrip[Response any](ctx context.Context, t *Transport, peer proto.NodeID, request proto.PeerRequest) (*Response, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	n := t.network
	verdict := n.intercept(t.id, peer, request)
	n.Links.Lock()
	if t.closed {
		n.Links.Unlock()
		return nil, fmt.Errorf("%w: %w", proto.ErrUnreachable, t.closedError())
	}
	c := &call{
		transport: t,
		peer:      peer,
		out:       n.Links.Link(string(t.id), string(peer)),
		back:      n.Links.Link(string(peer), string(t.id)),
		result:    make(chan callResult, 1),
	}
	p := envelope{Link: c.out, Message: request, Size: bulkSize(request), owner: c}
	if probe, ok := request.(*proto.ForwardRequest); ok && probe.Kind == proto.ForwardProbe {
		p.Gauge = len(probe.Payload)
	}
	second := p
	second.copied = true
	twice := duplicates(c.out, verdict, request)
	n.depart(&p, verdict)
	if twice {
		n.depart(&second, verdict)
	}
	n.Links.Unlock()

	var r callResult
	select {
	case r = <-c.result:
	case <-ctx.Done():
		r = c.abandon(ctx.Err())
	case <-t.ctx.Done():
		r = c.abandon(t.closedError())
	}
	if r.err != nil {
		return nil, r.err
	}
	return r.message.(*Response), nil
}

// abandon ends the call with err, unless its result arrived at the same time.
func (c *call) abandon(err error) callResult {
	n := c.transport.network
	n.Links.Lock()
	defer n.Links.Unlock()
	n.withdraw(c.out, c)
	c.finish(nil, err)
	return <-c.result
}

// finish ends the call. Only the first result counts.
func (c *call) finish(message any, err error) {
	select {
	case c.result <- callResult{message, err}:
	default:
	}
}

func (c *call) arrive(p *envelope) {
	if p.answer {
		if err, failed := p.Message.(*proto.RemoteError); failed {
			c.finish(nil, err)
		} else {
			c.finish(p.Message, nil)
		}
		return
	}
	n := c.transport.network
	server := n.serving[c.peer]
	switch {
	case server == nil && n.Links.IsCut(c.back):
		// The caller cannot be notified.
	case server == nil && c.delivered:
		c.finish(nil, resetError(c.peer))
	case server == nil:
		c.refused = true
		c.finish(nil, unreachableError(c.peer))
	case !c.refused:
		c.delivered = true
		if !p.copied {
			server.calls[c] = struct{}{}
		}
		server.running.Add(1)
		go c.serve(server, p.Message.(proto.PeerRequest), p.copied)
	}
}

// lose does nothing: the caller notices only that no response arrives.
func (c *call) lose(*envelope, bool) {}

// serve runs the handler and sends its answer back.
func (c *call) serve(server *Transport, request proto.PeerRequest, copied bool) {
	defer server.running.Done()
	response, err := transport.CallHandler(server.ctx, server.handler, request)
	if copied {
		return
	}
	n := c.transport.network
	message := answer(c.peer, response, err)
	verdict := n.intercept(c.peer, c.transport.id, message)
	n.Links.Lock()
	defer n.Links.Unlock()
	delete(server.calls, c)
	if !server.closed {
		n.depart(&envelope{Link: c.back, Message: message, answer: true, owner: c}, verdict)
	}
}
