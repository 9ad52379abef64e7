package core

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// promise is what must be durable before a message leaves (thesis §3.8). Otherwise a crash could make the node
// forget what it has told a peer. [Core.Release] holds each message until then.
//
//   - Every response of the core waits for the hard state, which includes the term and the vote. So a node never votes twice
//     in a term, and never restarts in an earlier term than it has used.
//   - A successful AppendResponse and a SnapshotResponse also wait for the log up to the index that they
//     acknowledge.
//   - A vote request waits for the new term, the candidate's own vote and its whole log.
//   - A pre-vote request waits only for the first entry of a cluster that Node.Found has made.
//   - Errors and the requests of a leader wait for nothing. A leader sends entries while it
//     writes them, but counts its own copy only once that is durable, see [Core.advanceCommit].
type promise struct {
	change uint64      // the hard state up to this change, see [Core.NoteChange]
	index  proto.Index // the log up to this entry
}

// Request is a message to a peer.
type Request struct {
	To      proto.NodeID
	Message proto.PeerRequest
	Term    proto.Term
	role    proto.Role // the sender's role; the request is dropped if that changes
	promise promise

	Timeout time.Duration // how long to wait for the answer to entries and chunks
	Address string        // where it goes; the replica fills that in
}

// Reply is the answer to a peer's request.
type Reply struct {
	Respond  proto.Responder // nil after [Core.NoteAckTaken]
	Response proto.PeerResponse
	Err      error      // in place of a response
	term     proto.Term // the term in which it was made; in a later term it is stale
	promise  promise
}

// Send passes the reply to the peer.
func (r Reply) Send() {
	if r.Respond != nil {
		r.Respond(r.Response, r.Err)
	}
}

// outbox holds messages until their promises are durable, each list in order.
type outbox struct {
	requests      []Request
	replies       []Reply
	appendReplies []Reply
}

func (c *Core) send(to proto.NodeID, message proto.PeerRequest, p promise) {
	c.held.requests = append(c.held.requests, Request{To: to, Message: message, Term: c.currentTerm, role: c.role, promise: p})
}

// sendWithin sends a leader's entries or chunk, and says how long to wait for the answer.
func (c *Core) sendWithin(timeout time.Duration, to proto.NodeID, message proto.PeerRequest) {
	c.held.requests = append(c.held.requests, Request{To: to, Message: message, Term: c.currentTerm, role: c.role, Timeout: timeout})
}

func (c *Core) reply(respond proto.Responder, response proto.PeerResponse, p promise) {
	list := &c.held.replies
	if _, isOfAppend := response.(*proto.AppendResponse); isOfAppend {
		list = &c.held.appendReplies
	}
	*list = append(*list, Reply{Respond: respond, Response: response, term: c.currentTerm, promise: p})
}

// replyError refuses a request. An error promises nothing.
func (c *Core) replyError(respond proto.Responder, err error) {
	c.held.replies = append(c.held.replies, Reply{Respond: respond, Err: err, term: c.currentTerm})
}

// Messages are what may leave.
type Messages struct {
	Requests []Request
	Replies  []Reply
}

// Release moves the held messages whose [promise] is durable to out. Every message of the
// core leaves through here, or as a [ReadyAck].
//
//   - A request is dropped if the term or this node's role has changed since it was made. For example, a
//     candidate's request may describe entries that a leader has replaced since.
//   - A reply of an earlier term is replaced by one that only states the new term, because the peer waits for an
//     answer.
//   - Replies to AppendEntries keep their order. Any other message may overtake those that still wait.
func (c *Core) Release(out *Messages) {
	c.boundReplies(&c.held.replies, MaxHeldReplies, out)
	c.boundReplies(&c.held.appendReplies, proto.MaxWindow, out)
	c.held.requests = slices.DeleteFunc(c.held.requests, func(r Request) bool {
		stale := r.Term != c.currentTerm || r.role != c.role
		ready := !stale && c.isDurable(r.promise)
		if ready {
			out.Requests = append(out.Requests, r)
		}
		return stale || ready
	})
	c.held.replies = slices.DeleteFunc(c.held.replies, func(r Reply) bool {
		return c.releaseReply(r, out)
	})
	sent := 0
	for sent < len(c.held.appendReplies) && c.releaseReply(c.held.appendReplies[sent], out) {
		sent++
	}
	c.held.appendReplies = slices.Delete(c.held.appendReplies, 0, sent)
}

// releaseReply hands out a reply if it may leave. An error is valid in any term.
func (c *Core) releaseReply(r Reply, out *Messages) bool {
	if r.term != c.currentTerm && r.Err == nil {
		r.Response, r.promise = c.staleResponse(r.Response), c.promised(0)
	}
	if !c.isDurable(r.promise) {
		return false
	}
	out.Replies = append(out.Replies, r)
	return true
}

// MaxHeldReplies bounds the replies that wait for the disk. Peers give up and ask again long before a
// hung disk answers, so the replies would pile up. Replies to AppendEntries have the bound
// MaxWindow, because a leader may have a whole window under way.
const MaxHeldReplies = 1024

// boundReplies answers the oldest replies with an error if there are more than most.
func (c *Core) boundReplies(replies *[]Reply, most int, out *Messages) {
	for n := len(*replies) - most; n > 0; n-- {
		err := fmt.Errorf("raft: node %s: too many answers wait for its disk", c.settings.ID)
		out.Replies = append(out.Replies, Reply{Respond: (*replies)[0].Respond, Err: err})
		*replies = (*replies)[1:]
	}
}

// RefuseAcks returns an error in place of each answer to entries or to a chunk that waits for the disk.
func (c *Core) RefuseAcks(err error) (refusals []Reply) {
	refuse := func(r Reply) bool {
		switch r.Response.(type) {
		case *proto.AppendResponse, *proto.SnapshotResponse:
			refusals = append(refusals, Reply{Respond: r.Respond, Err: err})
			return true
		default:
			return false
		}
	}
	c.held.appendReplies, c.held.replies = slices.DeleteFunc(c.held.appendReplies, refuse), slices.DeleteFunc(c.held.replies, refuse)
	return refusals
}

// RefuseAll returns an error for each request that a node which stops has not answered.
func (c *Core) RefuseAll(err error) (refusals []Reply) {
	for _, r := range slices.Concat(c.held.replies, c.held.appendReplies) {
		refusals = append(refusals, Reply{Respond: r.Respond, Err: err})
	}
	for _, e := range c.failover.held {
		refusals = append(refusals, Reply{Respond: e.Respond, Err: err})
	}
	return refusals
}

// ReadyAck is a follower's acknowledgement that waits for nothing but the write under way. Whoever sees that write
// succeed may send it, before the driver is advanced or stopped. That saves the follower every second batch of steps.
type ReadyAck struct {
	Respond  proto.Responder // nil: there is none
	Response proto.PeerResponse
}

// ReadyAck returns what Release would hand out after SaveDone, if that is one acknowledgement and no write would follow.
func (c *Core) ReadyAck() ReadyAck {
	isWritingOnlyEntries := c.isWriting && c.IsSaved(c.lastChange) && c.log.IsSubmitted()
	if len(c.held.appendReplies) != 1 || len(c.held.replies) > 0 || !isWritingOnlyEntries {
		return ReadyAck{}
	}
	r := &c.held.appendReplies[0]
	if r.term != c.currentTerm || r.promise.index > c.log.Writing() {
		return ReadyAck{}
	}
	return ReadyAck{r.Respond, r.Response}
}

// NoteAckTaken records that the last [ReadyAck] is being sent. It keeps its place until SaveDone, so that no later one
// overtakes it.
func (c *Core) NoteAckTaken() { c.held.appendReplies[0].Respond = nil }
