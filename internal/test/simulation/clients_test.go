package simulation

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// clientTimeout is how long clients wait for an answer.
const clientTimeout = 2 * time.Second

// client makes one call after another, and sometimes many at once. It often retries a failed command as a new one.
// If the outcome was unknown, the operation may then happen twice, unless it is in a session.
type client struct {
	*simulation
	number  int
	random  *rand.Rand
	node    *node            // that it went to last
	replica *replica.Replica // that ran there
	done    []*sim.Operation // its commands outside of sessions that were done
	sent    int
	again   string         // the operation to retry, if any
	wrote   proto.Index    // of the last command that was done
	session *clientSession // nil: it has none
	active  int            // its commands under way in the session
	rush    int            // how many more commands it sends to the leader without a pause
	job     *job           // nil unless it is one
}

func startClient(s *simulation, number int) {
	if s.name != "" && s.twin != nil {
		number += firstTwinClient
	}
	c := &client{simulation: s, number: number, random: s.world.Random(fmt.Sprint("client ", number))}
	c.later()
}

func (c *client) later() {
	if c.job != nil {
		return // it keeps its own pace
	}
	pause := c.settings.thinkTime
	if c.rush > 0 {
		pause = 100 * time.Microsecond
	}
	c.world.After(time.Duration(c.random.ExpFloat64()*float64(pause)), c.act)
}

// act makes a random call on some node.
func (c *client) act() {
	if c.faultsOver {
		return
	}
	if lull := c.lullUntil - c.world.Now(); lull > 0 {
		c.world.After(lull, c.act)
		return
	}
	if c.replica != nil && c.replica.HasStopped() {
		c.callStopped(c.replica)
		c.replica = nil
	}
	if c.settings.rushes && c.continueRush() {
		return
	}
	n := c.pickNode()
	if n == nil {
		c.later()
		return
	}
	c.replica = n.replica
	switch p := c.random.IntN(32); {
	case p < 12:
		c.write(n, c.burst())
	case p < 21:
		c.read(n, c.burst())
	case p < 30:
		c.useSession(n)
	case p == 30 && len(c.done) > 0:
		c.resolveKnown(n, c.done[c.random.IntN(len(c.done))])
	default:
		n.askStatus(0, c.awaitAnswers(1))
	}
}

// continueRush sends the next command of a rush, or sometimes begins one. It reports whether it did.
func (c *client) continueRush() bool {
	leader := c.leader()
	switch {
	case leader == nil, c.rush == 0 && c.random.IntN(3) == 0:
		c.rush = 0
		return false
	case c.rush == 0:
		c.rush = c.random.IntN(16)
	default:
		c.rush--
	}
	c.write(leader, 1)
	return true
}

// pickNode returns a node that is up, or nil. It prefers the leader, and the node that the client used last.
func (c *client) pickNode() *node {
	if c.job != nil {
		return c.job.running()
	}
	leader := c.leader()
	switch c.random.IntN(6) {
	case 0:
		c.node = c.nodes[c.random.IntN(len(c.nodes))]
	case 1, 2:
		if leader != nil && !c.seeksFollowers() {
			c.node = leader
		}
	}
	if c.node == nil || c.node.driver == nil {
		c.node = cmp.Or(leader, c.nodes[c.random.IntN(len(c.nodes))])
	}
	if c.node.driver == nil {
		return nil
	}
	return c.node
}

// seeksFollowers reports whether the client makes members forward many commands together.
func (c *client) seeksFollowers() bool { return c.settings.forwards && c.number == 0 }

func (c *client) burst() int {
	if c.random.IntN(20) == 0 || c.seeksFollowers() && c.random.IntN(5) == 0 {
		return 2 + c.random.IntN(30)
	}
	return 1
}

// timeout draws when the context of a call ends. Some end before the node has seen the call.
func (c *client) timeout() time.Duration {
	if c.random.IntN(8) == 0 {
		return 20 * time.Microsecond << c.random.IntN(14)
	}
	return clientTimeout
}

// patience is timeout for a call that retries. It is mostly short, or clients would do little while there is no leader.
func (c *client) patience() time.Duration {
	if c.random.IntN(32) > 0 {
		return 20 * time.Millisecond
	}
	return c.timeout()
}

// awaitAnswers returns a function to call for each answer. The client continues after the last answer, or after a
// timeout. Its calls may still end later.
func (c *client) awaitAnswers(answers int) (answered func()) {
	continued := false
	proceed := func() {
		if !continued {
			continued = true
			c.later()
		}
	}
	c.world.After(time.Duration(c.random.Int64N(int64(clientTimeout))), proceed)
	return func() {
		if answers--; answers == 0 {
			proceed()
		}
	}
}

// write proposes commands, with callbacks or as callers that block.
func (c *client) write(n *node, burst int) {
	answered, blocks := c.awaitAnswers(burst), c.random.IntN(2) == 0
	for range burst {
		op := c.oracle.Begin(c.number, n.number, c.world.Now(), c.command())
		ended := func() {
			c.wrote = max(c.wrote, proto.Index(op.Index))
			if op.Outcome == sim.Done {
				c.done = append(c.done, op)
			} else if c.random.IntN(2) == 0 {
				_, c.again, _ = strings.Cut(op.Command, " ")
			}
			answered()
		}
		if blocks {
			c.submit(n, op, c.timeout(), ended)
		} else {
			n.propose(op, ended)
		}
	}
}

func (c *client) command() string {
	c.sent++
	words := c.again
	c.again = ""
	if words == "" {
		words = c.drawOperation()
	} else {
		c.world.Count("operations tried again")
	}
	return fmt.Sprintf("%d.%d %s", c.number, c.sent, words)
}

// drawOperation draws what a command does.
func (c *client) drawOperation() string {
	key := fmt.Sprint("k", c.random.IntN(4))
	switch c.random.IntN(4) {
	case 0:
		return "get " + key
	case 1:
		return fmt.Sprintf("cas %s %d %d", key, c.random.IntN(10), c.random.IntN(10))
	default:
		return fmt.Sprintf("put %s %d", key, c.random.IntN(10))
	}
}

// read reads without the log.
func (c *client) read(n *node, burst int) {
	answered := c.awaitAnswers(burst)
	for range burst {
		c.sent++
		options := proto.ReadOptions{Level: c.settings.levels[c.random.IntN(len(c.settings.levels))], Retry: c.random.IntN(32) == 0}
		if c.random.IntN(4) == 0 {
			options.MaxStaleness = time.Duration(c.random.Int64N(int64(2 * electionTimeout)))
		}
		if c.random.IntN(3) == 0 {
			options.MinIndex = c.wrote
		}
		timeout := c.timeout()
		if options.Retry {
			timeout = heartbeatInterval // enough for a few attempts
		}
		n.readRegister(c.number, fmt.Sprintf("%d.%d get k%d", c.number, c.sent, c.random.IntN(4)), options, timeout, answered)
	}
}
