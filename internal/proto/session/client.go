package session

import "sync"

// Client numbers the commands of one session. Its methods may be called from any goroutine.
type Client struct {
	mu           sync.Mutex
	next         uint64        // the sequence number of the next command
	firstAwaited uint64        // every lower number has ended
	ended        [Window]bool  // a ring: which higher numbers have ended
	moved        chan struct{} // closed when firstAwaited grows; nil: nobody waits for that
}

// NewClient returns the client of a new session.
func NewClient() *Client { return &Client{next: 1, firstAwaited: 1} }

// Begin assigns the next sequence number to a command. Members remember only [Window] numbers, so it
// assigns none while the oldest pending command is that far back. It then returns a channel that is closed
// when a retry may succeed.
func (c *Client) Begin() (sequence, firstAwaited uint64, full <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.next-c.firstAwaited >= Window {
		if c.moved == nil {
			c.moved = make(chan struct{})
		}
		return 0, 0, c.moved
	}
	c.next++
	return c.next - 1, c.firstAwaited, nil
}

// End records that no caller waits for a command any more. It may be called again for the same one.
func (c *Client) End(sequence uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sequence < c.firstAwaited {
		return
	}
	c.ended[sequence%Window] = true
	if sequence != c.firstAwaited {
		return
	}
	for ; c.ended[c.firstAwaited%Window]; c.firstAwaited++ {
		c.ended[c.firstAwaited%Window] = false
	}
	if c.moved != nil {
		close(c.moved)
		c.moved = nil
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
