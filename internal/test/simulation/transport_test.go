package simulation

import (
	"context"
	"encoding"
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// mustEncode returns the bytes of a message.
func mustEncode(m encoding.BinaryAppender) []byte {
	b, err := m.AppendBinary(nil)
	if err != nil {
		panic(err)
	}
	return b
}

// mustDecode decodes a message that a node has sent.
func mustDecode[M any, P interface {
	*M
	encoding.BinaryUnmarshaler
}](b []byte) *M {
	m := P(new(M))
	if err := m.UnmarshalBinary(b); err != nil {
		panic(err)
	}
	return (*M)(m)
}

func (n *node) send(r core.Request) {
	switch m := r.Message.(type) {
	case *proto.VoteRequest:
		n.find(r.To).noteCandidate(m)
		sendCall[proto.VoteRequest, proto.VoteResponse](n, r)
	case *proto.Heartbeat:
		sendCall[proto.Heartbeat, proto.HeartbeatResponse](n, r)
	case *proto.TimeoutNow:
		n.disturbHandover(r.To)
		sendCall[proto.TimeoutNow, proto.TimeoutNowResponse](n, r)
	case *proto.ForwardRequest:
		sendCall[proto.ForwardRequest, proto.ForwardResponse](n, r)
	case *proto.InstallSnapshot:
		n.find(r.To).noteOffer(n, m)
		sendCall[proto.InstallSnapshot, proto.SnapshotResponse](n, r)
	case *proto.AppendEntries:
		n.find(r.To).noteWanted(m)
		n.find(r.To).noteEntries(n, m)
		n.stream(r.To, m)
	default:
		panic(fmt.Sprintf("no way to send a %T", m))
	}
}

// sendCall sends a driver's request as a call.
func sendCall[Request, Response any, Q interface {
	*Request
	proto.PeerRequest
	encoding.BinaryUnmarshaler
}, A interface {
	*Response
	proto.PeerResponse
	encoding.BinaryUnmarshaler
}](n *node, r core.Request) {
	epoch, to := n.epoch, n.find(r.To)
	arrive := func(b []byte, respond proto.Responder) {
		request := Q(mustDecode[Request, Q](b))
		if call, isCall := any(request).(*proto.ForwardRequest); isCall && to.random.IntN(2) == 0 { // not every transport has a shortcut
			to.serveForwarded(call, r.Timeout, respond)
		} else {
			to.receive(request, respond)
		}
	}
	n.carry(to, r.Message, r.Timeout, arrive, func(b []byte, err error) {
		switch {
		case !n.isInEpoch(epoch):
		case err != nil:
			n.replica.Answered(r, nil, err)
		default:
			n.replica.Answered(r, A(mustDecode[Response, A](b)), nil)
		}
	})
}

// carry delivers a request to a node and its answer back, or reports a timeout. It does not duplicate forwarded
// calls, because a transport must deliver commands at most once.
func (n *node) carry(to *node, message proto.PeerRequest, timeout time.Duration, arrive func([]byte, proto.Responder), answer func([]byte, error)) {
	ended, arrived, request := false, false, mustEncode(message)
	self := n.id // the node may be renamed before the answer
	end := func(response []byte, err error) {
		if !ended {
			ended = true
			answer(response, err)
		}
	}
	if n.network.RefusesDials(n.number, to.number) {
		n.world.After(time.Millisecond, func() { end(nil, errRefused) })
		return
	}
	timer := n.world.After(timeout, func() { end(nil, errTimeout) })
	n.network.Send(n.number, to.number, message, func() {
		if _, isForward := message.(*proto.ForwardRequest); to.listener() == 0 || arrived && isForward {
			return
		}
		arrived = true
		theirs := to.listener()
		arrive(request, func(response proto.PeerResponse, err error) {
			if to.listener() != theirs {
				return
			}
			to.recordOtherDisk(n, message)
			var answer []byte
			var shown any = err
			if err == nil {
				answer, shown = to.answer(self, response), response
			}
			n.network.Send(to.number, n.number, shown, func() {
				timer.Cancel()
				end(answer, asReceived(message, err))
			})
		})
	})
}

// asReceived returns what a transport makes of the error with which a peer has refused a request.
func asReceived(request proto.PeerRequest, err error) error {
	if err == nil {
		return nil
	}
	return &proto.RemoteError{Peer: proto.HeaderOf(request).To, Code: proto.CodeOf(err), Message: err.Error()}
}

// listener numbers the process that takes the node's requests. It is 0 while none does.
func (n *node) listener() int {
	switch {
	case n.host != nil && n.host.shared != nil:
		return n.host.process
	case n.replica != nil:
		return n.process
	default:
		return 0
	}
}

// receive passes a request to the process that listens.
func (n *node) receive(request proto.PeerRequest, respond proto.Responder) {
	if n.host != nil {
		n.receiveHosted(request, respond)
	} else {
		n.replica.Receive(request, respond)
	}
}

// answer checks and encodes an outgoing answer.
func (n *node) answer(to proto.NodeID, response proto.PeerResponse) []byte {
	n.checkAnswer(to, response)
	return mustEncode(n.asOfItsRelease(response))
}

// stream sends entries over the stream of their term.
func (n *node) stream(id proto.NodeID, m *proto.AppendEntries) {
	p := n.peers[id]
	epoch := n.epoch
	lose := func(err error) {
		if n.isInEpoch(epoch) && n.peers[id] == p {
			n.closeStream(id)
			n.replica.AppendLost(id, m.Term, err)
		}
	}
	if p == nil || p.term != m.Term {
		n.closeStream(id)
		p = &peerStream{term: m.Term, to: n.find(id)}
		p.stream = n.network.NewStream(n.number, p.to.number, func() { lose(errTimeout) })
		if n.number%2 == 0 { // not every transport knows that
			p.stream.OnProgress = func() {
				if n.isInEpoch(epoch) {
					n.world.Count("entries that were seen to move")
					n.replica.BytesMoved(id, m.Term)
				}
			}
		}
		n.peers[id] = p
	}
	b, to := mustEncode(m), p.to
	if n.network.RefusesDials(n.number, to.number) {
		n.world.After(time.Millisecond, func() { lose(errRefused) })
		return
	}
	p.stream.Send(m, func() {
		if to.listener() == 0 || to.host == nil && to.driver == nil {
			p.stream.Break()
			return
		}
		theirs := to.epoch
		to.receive(mustDecode[proto.AppendEntries](b), func(response proto.PeerResponse, err error) {
			to.recordOtherDisk(n, m)
			switch {
			case to.epoch != theirs:
			case err != nil && to.host != nil: // the connection goes on for the other groups
				p.stream.Answer(err, func() { lose(err) })
			case err != nil:
				p.stream.Break()
			case to.mute:
			default:
				answer := to.answer(n.id, response)
				p.stream.Answer(response, func() {
					if n.isInEpoch(epoch) {
						n.replica.AppendAnswered(id, m.Term, mustDecode[proto.AppendResponse](answer))
					}
				})
			}
		})
	})
}

func (n *node) closeStream(id proto.NodeID) {
	if p := n.peers[id]; p != nil {
		p.stream.Close()
		delete(n.peers, id)
	}
}

// reportGone makes most transports report soon that this node's process has ended, if it leads.
func (n *node) reportGone(counted string) {
	if n.driver == nil || n.driver.Role() != proto.Leader {
		return
	}
	n.world.Count(counted)
	term := n.driver.Term()
	for _, other := range n.nodes {
		if epoch := other.epoch; other != n && n.random.IntN(8) > 0 {
			n.world.After(n.upTo(20*time.Millisecond), func() {
				if other.isInEpoch(epoch) {
					other.replica.LeaderEnded(term)
				}
			})
		}
	}
}

// scheduleProxyOutage makes a proxy in front of the leader close and refuse connections for a while. The leader
// keeps serving its clients.
func (s *simulation) scheduleProxyOutage() {
	s.world.After(time.Duration(s.random.Int64N(int64(3*s.settings.faultPhase))), func() {
		if leader := s.leader(); leader != nil && !s.faultsOver {
			for _, n := range s.nodes {
				s.network.Clog(leader.number, n.number, s.world.Now()+electionTimeout/2)
			}
			leader.reportGone("running leaders reported gone")
		}
	})
}

var (
	errTimeout = fmt.Errorf("no answer in time: %w", context.DeadlineExceeded)
	errRefused = fmt.Errorf("%w: the connection is refused", proto.ErrUnreachable)
)
