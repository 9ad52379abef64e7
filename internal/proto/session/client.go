package session

import (
	"container/list"
	"sync"
)

// Client numbers the commands of one session. Its methods may be called from any goroutine.
type Client struct {
	mu           sync.Mutex
	next         uint64       // the sequence number of the next command
	firstAwaited uint64       // every lower number has ended
	ended        [Window]bool // a ring: which higher numbers have ended
	line         list.List    // of *waiter; empty unless the window is full
}

// waiter is a caller of Begin that waits for a number.
type waiter struct {
	served                 chan struct{} // closed once the numbers are set
	sequence, firstAwaited uint64
}

// NewClient returns the client of a new session.
func NewClient() *Client { return &Client{next: 1, firstAwaited: 1} }

// Begin assigns the next sequence number to a command. Members remember only [Window] numbers, so it waits in line
// while the oldest pending command is that far back. It reports false if giveUp is closed before its turn.
func (c *Client) Begin(giveUp <-chan struct{}) (sequence, firstAwaited uint64, ok bool) {
	c.mu.Lock()
	if c.hasRoom() {
		defer c.mu.Unlock()
		return c.take(), c.firstAwaited, true
	}
	w := &waiter{served: make(chan struct{})}
	place := c.line.PushBack(w)
	c.mu.Unlock()
	select {
	case <-w.served:
	case <-giveUp:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.line.Remove(place) // it may have been served meanwhile, and then has a number that it must end
	}
	return w.sequence, w.firstAwaited, w.sequence > 0
}

func (c *Client) hasRoom() bool { return c.next-c.firstAwaited < Window }

func (c *Client) take() uint64 {
	c.next++
	return c.next - 1
}

// End records that no caller waits for a command any more. It may be called again for the same one. Each number that
// becomes free goes to the first caller in line, and wakes no other.
func (c *Client) End(sequence uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sequence < c.firstAwaited {
		return
	}
	c.ended[sequence%Window] = true
	for ; c.ended[c.firstAwaited%Window]; c.firstAwaited++ {
		c.ended[c.firstAwaited%Window] = false
	}
	for c.line.Len() > 0 && c.hasRoom() {
		w := c.line.Remove(c.line.Front()).(*waiter)
		w.sequence, w.firstAwaited = c.take(), c.firstAwaited
		close(w.served)
	}
}

// Pending is a command that has begun. The zero value is one that no Client has numbered.
type Pending struct {
	Client   *Client
	Sequence uint64
}

// End is [Client.End].
func (p Pending) End() {
	if p.Client != nil {
		p.Client.End(p.Sequence)
	}
}
