package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/raft/raft/internal/sockets"
	"github.com/raft/raft/internal/wire"
)

// AwaitEnd returns true once it has seen the end of a peer's process: the peer has answered at its
// address with the given incarnation, then it has closed its connections, and then that address has
// refused a new one. Silence is no such evidence. AwaitEnd returns false when ctx ends.
func (t *Transport) AwaitEnd(ctx context.Context, peer string, incarnation uint64) bool {
	var last *conn // on which the peer has answered
	for pause := firstRetry; ; pause = min(2*pause, lastRetry) {
		if c := t.identified(ctx, peer, incarnation); c != nil && c.awaitEnd(ctx) {
			last, pause = c, firstRetry
		}
		if last != nil && last.isHungUp() && t.hasHungUp(ctx, peer) && t.refuses(ctx, peer, last.address) {
			return true
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return false
		}
	}
}

// identified returns a connection on which a peer has just answered with an incarnation, or nil.
func (t *Transport) identified(ctx context.Context, peer string, incarnation uint64) *conn {
	ctx, cancel := context.WithTimeout(ctx, t.options.Timeout)
	defer cancel()
	link, err := t.link(peer, wire.PurposeControl)
	if err != nil {
		return nil
	}
	c, err := link.connection(ctx, false)
	var answer disk
	if err != nil || c.call(ctx, kindIdentify, new(disk), &answer, 0) != nil || answer.incarnation != incarnation {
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

// isHungUp reports whether the connection broke because the peer closed it.
func (c *conn) isHungUp() bool {
	return errors.Is(c.cause(), errClosedByPeer) || sockets.IsReset(c.cause())
}

// hasHungUp reports whether the connections that a peer has made to this node end soon, and the last
// of them because the peer closed it.
func (t *Transport) hasHungUp(ctx context.Context, peer string) bool {
	ctx, cancel := context.WithTimeout(ctx, lastRetry)
	defer cancel()
	for c := t.servedFor(peer); c != nil; c = t.servedFor(peer) {
		if !c.awaitEnd(ctx) {
			return false
		}
	}
	link, err := t.link(peer, wire.PurposeControl)
	return err == nil && !link.fellSilent.Load()
}

// servedFor returns one of the connections that a peer has made to this node, or nil.
func (t *Transport) servedFor(peer string) *conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.served {
		if c.peer == peer {
			return c
		}
	}
	return nil
}

// refuses reports whether nothing listens at an address. A process that ends may close its listener
// last, which resets the connections that it had accepted meanwhile, so there are a few attempts.
func (t *Transport) refuses(ctx context.Context, peer, address string) bool {
	for range 3 {
		c, err := t.dial(ctx, peer, address, wire.PurposeControl)
		if err == nil {
			t.discard(c.raw)
			return false
		}
		if sockets.IsRefused(err) {
			return t.servedFor(peer) == nil
		}
	}
	return false
}

// disk is the message of kindIdentify and of its response: [incarnation], which is 0 in the request.
type disk struct{ incarnation uint64 }

func (d *disk) AppendBinary(dst []byte) ([]byte, error) {
	return wire.AppendUint(wire.AppendArrayLen(dst, 1), d.incarnation), nil
}

func (d *disk) UnmarshalBinary(data []byte) error {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	d.incarnation = r.Uint()
	r.Skip(fields - 1)
	return r.Err()
}
