package session

import "sync"

// Client numbers the commands of one session. Its methods may be called from any goroutine.
type Client struct {
	mu           sync.Mutex
	next         uint64              // the sequence number of the next command
	firstAwaited uint64              // every lower number has ended
	ended        map[uint64]struct{} // higher numbers that have ended
	moved        chan struct{}       // closed and replaced when firstAwaited grows
}

// NewClient returns the client of a new session.
func NewClient() *Client {
	return &Client{next: 1, firstAwaited: 1, ended: map[uint64]struct{}{}, moved: make(chan struct{})}
}

// Begin assigns the next sequence number to a command. Members remember only [Window] numbers, so it
// assigns none while the oldest pending command is that far back. It then returns a channel that is closed
// when a retry may succeed.
func (c *Client) Begin() (sequence, firstAwaited uint64, full <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.next-c.firstAwaited >= Window {
		return 0, 0, c.moved
	}
	c.next++
	return c.next - 1, c.firstAwaited, nil
}

// End records that no caller waits for a command any more.
func (c *Client) End(sequence uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended[sequence] = struct{}{}
	if sequence != c.firstAwaited {
		return
	}
	for range len(c.ended) {
		if _, ok := c.ended[c.firstAwaited]; !ok {
			break
		}
		delete(c.ended, c.firstAwaited)
		c.firstAwaited++
	}
	close(c.moved)
	c.moved = make(chan struct{})
}
