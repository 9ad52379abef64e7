package main

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/raft/raft"
)

// fault is what is wrong with a running node.
type fault string

const (
	healthy fault = ""
	cutOff  fault = "cut off" // its connections fail at once
	frozen  fault = "frozen"  // it is silent, so calls time out; its own timers still run
)

// faults has the fault of each node, by address.
type faults struct {
	mu  sync.Mutex // guards all
	all map[string]fault
}

func newFaults() *faults {
	return &faults{all: map[string]fault{}}
}

func (f *faults) set(address string, to fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all[address] = to
}

func (f *faults) of(address string) fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all[address]
}

// dialer makes connections that fail while either end has a fault.
func (f *faults) dialer(from string) raft.TCPOption {
	return raft.WithDialer(func(ctx context.Context, to string) (net.Conn, error) {
		c := &faultyConn{faults: f, ends: [2]string{from, to}}
		err := c.check()
		if err == nil {
			c.Conn, err = new(net.Dialer).DialContext(ctx, "tcp", to)
		}
		if err != nil {
			return nil, err
		}
		return c, nil
	})
}

// faultyConn is a connection that can be cut. It only blocks requests, because no response comes without one.
type faultyConn struct {
	net.Conn
	faults *faults
	ends   [2]string
	lossy  atomic.Bool // it has dropped bytes, so the stream cannot continue
}

func (c *faultyConn) check() error {
	for _, address := range c.ends {
		if fault := c.faults.of(address); fault == cutOff {
			return fmt.Errorf("%s is %s", address, fault)
		}
	}
	return nil
}

// Write fails while an end is cut off, and drops p while an end is frozen.
func (c *faultyConn) Write(p []byte) (int, error) {
	if err := c.check(); err != nil {
		return 0, err
	}
	if c.faults.of(c.ends[0]) == frozen || c.faults.of(c.ends[1]) == frozen {
		c.lossy.Store(true)
		return len(p), nil
	}
	if c.lossy.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}
