package engine

import (
	"context"
	"slices"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/transport"
)

// sender sends the messages of a leader or a candidate to one peer. Heartbeats and votes are
// separate calls, so that nothing delays them. Entries go through a separate stream. Only the loop
// uses a sender.
type sender struct {
	loop       *loop
	peer       proto.NodeID
	heartbeats atomic.Int32 // under way

	stream *peerStream
	call   *appendCall
}

// peerStream is an append stream of one term.
type peerStream struct {
	transport.Stream
	term   proto.Term
	broken atomic.Bool
}

// appendCall is a CallAppend under way. Once it is given up its result is ignored, because it must
// not disturb the call that replaced it.
type appendCall struct {
	cancel  context.CancelFunc
	givenUp atomic.Bool
}

// maxHeartbeats bounds the heartbeats under way to one peer. There are fewer, because of their
// deadline, unless the transport ignores that.
const maxHeartbeats = 16

func (l *loop) sender(id proto.NodeID) *sender {
	for _, s := range l.senders {
		if s.peer == id {
			return s
		}
	}
	s := &sender{loop: l, peer: id}
	l.senders = append(l.senders, s)
	return s
}

// forgetSenders removes the senders of nodes that are not among peers.
func (l *loop) forgetSenders(peers map[proto.NodeID]proto.Candidates) {
	l.senders = slices.DeleteFunc(l.senders, func(s *sender) bool {
		_, stays := peers[s.peer]
		if !stays {
			s.reset()
		}
		return !stays
	})
}

func (l *loop) CloseStream(peer proto.NodeID) { l.sender(peer).reset() }

func (l *loop) CloseStreams() {
	for _, s := range l.senders {
		s.reset()
	}
}

func (l *loop) Send(r replica.Request) {
	s := l.sender(r.To)
	switch m := r.Message.(type) {
	case *proto.Heartbeat:
		s.heartbeat(r)
	case *proto.AppendEntries:
		s.append(r, m)
	default:
		s.ask(r)
	}
}

// background makes a call on a new goroutine, once the transport knows where the peer listens.
func (s *sender) background(r replica.Request, done proto.Responder) context.CancelFunc {
	ctx, cancel := context.WithCancel(s.loop.ctx)
	newBook := s.loop.newBook
	s.loop.workers.Go(func() {
		defer cancel()
		if newBook != nil {
			s.loop.Wait(r.Timeout, newBook, ctx.Done(), nil)
		}
		var moved func()
		if _, isChunk := r.Message.(*proto.InstallSnapshot); isChunk {
			moved = func() { s.replica().BytesMoved(r.To, r.Term) }
		}
		done(s.loop.node.transport.CallWithin(ctx, r.To, r.Message, r.Timeout, moved))
	})
	return cancel
}

func (s *sender) replica() *replica.Replica { return s.loop.replica }

// start makes the transport's call for a request without waiting, and passes the answer to done.
func (s *sender) start(r replica.Request, done proto.Responder) {
	message := r.Message
	if proto.AsksForIncarnation(message) { // its answer counts for the table's address, which may have changed between two turns
		s.loop.newBook = s.loop.home.addresses().undelivered()
	}
	_, isVote := message.(*proto.VoteRequest)
	if awaitsAddress := isVote && s.loop.newBook != nil; !awaitsAddress && s.loop.node.transport.Start(s.peer, message, r.Timeout, done) {
		return
	}
	if _, isHeartbeat := message.(*proto.Heartbeat); isHeartbeat || isVote {
		if err := s.backOffError(false); err != nil {
			done(nil, err)
			return
		}
	}
	s.background(r, done)
}

// backOffError spares each of a host's replicas a goroutine for every call to a host that is down.
func (s *sender) backOffError(isBulk bool) error {
	if s.loop.newBook != nil {
		return nil
	}
	return s.loop.node.transport.BackOffError(s.peer, isBulk)
}

// ask sends a request, and posts the answer.
func (s *sender) ask(r replica.Request) {
	s.start(r, func(response proto.PeerResponse, err error) { s.replica().Answered(r, response, err) })
}

func (s *sender) heartbeat(r replica.Request) {
	if s.heartbeats.Load() >= maxHeartbeats {
		return
	}
	s.heartbeats.Add(1)
	s.start(r, func(response proto.PeerResponse, err error) {
		s.heartbeats.Add(-1)
		s.replica().Answered(r, response, err)
	})
}

func (s *sender) append(r replica.Request, m *proto.AppendEntries) {
	if s.stream == nil || s.stream.term != m.Term || s.stream.broken.Load() {
		if !s.loop.node.transport.HasStreams() {
			s.appendByCall(r)
			return
		}
		s.reset()
		if err := s.backOffError(true); err != nil {
			s.replica().AppendLost(s.peer, m.Term, err)
			return
		}
		s.stream = s.open(m.Term)
	}
	if !s.stream.Send(m) { // a broken stream reports that itself
		s.replica().AppendUnsent(s.peer, m)
	}
}

func (s *sender) open(term proto.Term) *peerStream {
	stream, r, peer := &peerStream{term: term}, s.replica(), s.peer
	stream.Stream = s.loop.node.transport.OpenStream(s.peer,
		func(response *proto.AppendResponse) {
			if response == nil {
				r.AppendLost(peer, term, transport.ErrNoResponse)
				return
			}
			r.AppendAnswered(peer, term, response)
		},
		func(err error) {
			stream.broken.Store(true)
			r.AppendLost(peer, term, err)
		},
		func() { r.BytesMoved(peer, term) })
	return stream
}

// appendByCall sends entries through a transport without streams.
func (s *sender) appendByCall(r replica.Request) {
	s.reset()
	call := new(appendCall)
	s.call = call
	call.cancel = s.background(r, func(response proto.PeerResponse, err error) {
		switch {
		case call.givenUp.Load():
		case err != nil:
			s.replica().AppendLost(s.peer, r.Term, err)
		default:
			s.replica().AppendAnswered(s.peer, r.Term, response.(*proto.AppendResponse))
		}
	})
}

// reset gives up the stream or the call under way.
func (s *sender) reset() {
	if s.stream != nil {
		s.stream.Close()
		s.stream = nil
	}
	if s.call != nil {
		s.call.givenUp.Store(true)
		s.call.cancel()
		s.call = nil
	}
}
