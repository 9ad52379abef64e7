package main

import (
	"bytes"
	"context"
	"net"
	"time"
)

// delayedDialer returns a dialer whose connections add roundTrip to each exchange. The whole
// delay is in one direction, so that an exchange waits for one inexact timer and not for two.
// That timer may add about 1 ms. The delay is in the process, so TCP's own window does not see it.
func delayedDialer(roundTrip time.Duration) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		return newDelayedConn(conn, roundTrip), nil
	}
}

// delayedConn delivers each write after a delay, in order. Close drops what is in flight.
type delayedConn struct {
	net.Conn
	delay    time.Duration
	inFlight chan delayedWrite
	closed   <-chan struct{}
	cancel   context.CancelFunc
}

type delayedWrite struct {
	data []byte
	due  time.Time
}

// maxWritesInFlight is far more than the callers of a row cause, so it does not limit pipelining.
const maxWritesInFlight = 4096

func newDelayedConn(conn net.Conn, delay time.Duration) *delayedConn {
	ctx, cancel := context.WithCancel(context.Background())
	c := &delayedConn{conn, delay, make(chan delayedWrite, maxWritesInFlight), ctx.Done(), cancel}
	go c.deliver()
	return c
}

func (c *delayedConn) Write(data []byte) (int, error) {
	select {
	case c.inFlight <- delayedWrite{bytes.Clone(data), time.Now().Add(c.delay)}:
		return len(data), nil
	case <-c.closed:
		return 0, net.ErrClosed
	}
}

func (c *delayedConn) deliver() {
	defer c.Close()
	for {
		select {
		case w := <-c.inFlight:
			time.Sleep(time.Until(w.due))
			if _, err := c.Conn.Write(w.data); err != nil {
				return
			}
		case <-c.closed:
			return
		}
	}
}

func (c *delayedConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}
