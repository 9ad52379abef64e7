package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/raft/raft/internal/transport/sockets"
	"github.com/raft/raft/internal/wire"
)

// AnyIncarnation makes AwaitEnd accept every answer. It is for a host, which has many. No storage has this
// incarnation, because theirs are odd.
const AnyIncarnation = 2

// AwaitEnd returns true once it has seen the end of a peer's process: the peer has answered at its
// address with the given incarnation, then it has closed its connections, and then that address has
// refused a new one. Silence is no such evidence. AwaitEnd returns false when ctx ends.
func (t *Transport) AwaitEnd(ctx context.Context, peer string, incarnation uint64) bool {
	var last *conn // on which the peer has answered
	for pause := minBackOff; ; pause = min(2*pause, maxBackOff) {
		if c := t.identify(ctx, peer, incarnation); c != nil && c.awaitEnd(ctx) {
			last, pause = c, minBackOff
		}
		if last != nil && last.isClosedByPeer() && t.peerClosedInbound(ctx, peer) && t.isRefused(ctx, last) {
			return true
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return false
		}
	}
}

// identify returns a connection on which a peer has just answered with that incarnation, or nil.
func (t *Transport) identify(ctx context.Context, peer string, incarnation uint64) *conn {
	ctx, cancel := context.WithTimeout(ctx, t.options.Timeout)
	defer cancel()
	link, err := t.link(peer, wire.PurposeControl)
	if err != nil {
		return nil
	}
	c, err := link.connection(ctx, false, 0)
	var answer identifyMessage
	if err != nil || c.call(ctx, &Call{Kind: kindIdentify, Request: new(identifyMessage), Response: &answer}) != nil || answer.incarnation != incarnation && incarnation != AnyIncarnation {
		return nil
	}
	return c
}

// awaitEnd waits for the end of the connection. It returns false if ctx ends first.
func (c *conn) awaitEnd(ctx context.Context) bool {
	select {
	case <-c.ended:
		return true
	case <-ctx.Done():
		return false
	}
}

// isClosedByPeer reports whether the connection broke because the peer closed it.
func (c *conn) isClosedByPeer() bool {
	return errors.Is(c.cause(), errClosedByPeer) || sockets.IsReset(c.cause())
}

// peerClosedInbound waits briefly for the connections from a peer to end. It reports whether they did, and
// the peer closed the last one.
func (t *Transport) peerClosedInbound(ctx context.Context, peer string) bool {
	ctx, cancel := context.WithTimeout(ctx, maxBackOff)
	defer cancel()
	for c := t.inboundFrom(peer); c != nil; c = t.inboundFrom(peer) {
		if !c.awaitEnd(ctx) {
			return false
		}
	}
	link, err := t.link(peer, wire.PurposeControl)
	return err == nil && !link.fellSilent.Load()
}

// inboundFrom returns one of the connections that a peer has made to this node, or nil.
func (t *Transport) inboundFrom(peer string) *conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.served {
		if c.peer == peer {
			return c
		}
	}
	return nil
}

// isRefused reports whether nothing listens where a connection led. It makes a few attempts, because an exiting
// process may close its listener last, which resets the connections accepted meanwhile.
func (t *Transport) isRefused(ctx context.Context, last *conn) bool {
	to := destination{last.peer, last.address, last.address, wire.PurposeControl}
	if !t.options.HasDialer { // the other addresses of a name say nothing about this process, and may be slow to say it
		to.dialed = last.raw.RemoteAddr().String()
	}
	for range 3 {
		c, err := t.dial(ctx, to)
		if err == nil {
			t.discard(c.raw.Conn)
			return false
		}
		if sockets.IsRefused(err) {
			return t.inboundFrom(last.peer) == nil
		}
	}
	return false
}

// identifyMessage is the request and response of kindIdentify: an array with the incarnation, which is 0 in the request.
type identifyMessage struct{ incarnation uint64 }

func (d *identifyMessage) AppendBinary(dst []byte) ([]byte, error) {
	return wire.AppendUint(wire.AppendArrayLen(dst, 1), d.incarnation), nil
}

func (d *identifyMessage) UnmarshalBinary(data []byte) error {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	d.incarnation = r.Uint()
	r.Skip(fields - 1)
	return r.Err()
}
