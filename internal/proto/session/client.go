package session

import "sync"

// Client numbers the commands of one session. Its methods may be called from any goroutine.
type Client struct {
	spare sync.Pool // of *waiter; not global, because a channel made in a testing/synctest bubble must not leave it

	mu           sync.Mutex   // guards what follows, and the waiters in line
	next         uint64       // the sequence number of the next command
	firstAwaited uint64       // every lower number has ended
	ended        [Window]bool // a ring: which higher numbers have ended
	line         waiter       // closes a ring of those that wait, which is empty unless the window is full
}

// waiter is a caller of Begin that waits for a number.
type waiter struct {
	ahead, behind          *waiter
	served                 chan struct{} // gets a token once the numbers are set
	sequence, firstAwaited uint64
}

func (w *waiter) leaveLine() { w.ahead.behind, w.behind.ahead = w.behind, w.ahead }

// NewClient returns the client of a new session.
func NewClient() *Client {
	c := &Client{next: 1, firstAwaited: 1}
	c.line.ahead, c.line.behind = &c.line, &c.line
	c.spare.New = func() any { return &waiter{served: make(chan struct{}, 1)} }
	return c
}

// Begin assigns the next sequence number to a command. Members remember only [Window] numbers, so it waits in line
// while the oldest pending command is that far back. await does the waiting: it reports whether it has received from
// the channel. Begin reports false if await gives up before the command's turn.
func (c *Client) Begin(await func(<-chan struct{}) bool) (sequence, firstAwaited uint64, ok bool) {
	c.mu.Lock()
	if c.hasRoom() {
		defer c.mu.Unlock()
		return c.take(), c.firstAwaited, true
	}
	w := c.spare.Get().(*waiter)
	defer c.spare.Put(w)
	*w = waiter{ahead: c.line.ahead, behind: &c.line, served: w.served}
	w.ahead.behind, c.line.ahead = w, w
	c.mu.Unlock()
	if !await(w.served) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if w.sequence == 0 {
			w.leaveLine()
			return 0, 0, false
		}
		<-w.served // meanwhile, so it has a number that it must end
	}
	return w.sequence, w.firstAwaited, true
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
	for c.line.behind != &c.line && c.hasRoom() {
		w := c.line.behind
		w.leaveLine()
		w.sequence, w.firstAwaited = c.take(), c.firstAwaited
		w.served <- struct{}{}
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
