package rafttest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raft/raft"
)

const (
	maxMembers = 15
	waitLimit  = time.Minute
)

// Cluster is a cluster of real nodes in one process. Members are numbered from 0, and member 0 has the ID "m0".
// Call the methods of a Cluster from the goroutine of the test, because they fail the test on an error or after
// waiting for a minute. The nodes may be used from any goroutine.
type Cluster struct {
	t        testing.TB
	open     opener
	root     string
	network  network
	changes  []func(int, *raft.Config)
	services []func(ctx context.Context, member int)
	ledger   *ledger
	members  []*member
}

type member struct {
	storage raft.Storage // nil until it starts, and after Wipe
	dir     string
	joins   bool // it has lost its data
	joining bool // and has not been seen as a voter since

	node    *raft.Node
	replica *replica
	kill    context.CancelFunc // nil while it is down
}

// NewCluster starts 1 to 15 members, waits for a leader, and stops them when the test ends. Their logs
// and their network are in memory. In a testing/synctest bubble time is virtual, so elections cost
// nothing: pass the t of the bubble.
//
// The nodes have default settings, and admit members that return after losing their data. The view of a
// [raft.StreamingStateMachine] is written before the next command is applied.
//
// With default settings a short test takes no snapshot, and so restores none, even after [Cluster.Wipe].
// To test restores, set SnapshotEntries and TrailingEntries to a few entries with [WithConfig].
func NewCluster(t testing.TB, members int, open func(dir string) (raft.StateMachine, error), options ...Option) *Cluster {
	t.Helper()
	if members < 1 || members > maxMembers {
		t.Fatalf("rafttest: %d members: want 1 to %d", members, maxMembers)
	}
	c := &Cluster{t: t, open: open, root: t.TempDir(), network: memoryNetwork{raft.NewMemoryNetwork()}, ledger: newLedger()}
	for _, option := range options {
		if option != nil {
			option(c)
		}
	}
	if _, sockets := c.network.(*socketNetwork); sockets && inBubble() {
		t.Fatalf("rafttest: WithSockets needs real time: use it outside synctest.Test")
	}
	for i := range members {
		c.members = append(c.members, new(member))
		t.Cleanup(func() {
			if err := c.members[i].end(false); err != nil {
				t.Errorf("rafttest: member %d: %v", i, err)
			}
		})
	}
	for i := range members {
		c.Restart(i)
	}
	c.awaitApplied()
	return c
}

// Node returns the node of a member, which has stopped if the member is down. Restart makes a new one.
func (c *Cluster) Node(i int) *raft.Node {
	c.t.Helper()
	return c.member(i).node
}

// Machine returns the state machine that open last returned for a member. The member's node may be applying
// commands to it.
func (c *Cluster) Machine(i int) raft.StateMachine {
	c.t.Helper()
	return c.member(i).replica.user
}

// Leader waits for a leader that a majority confirms, and returns it.
func (c *Cluster) Leader() (leader int) {
	c.t.Helper()
	c.await("a leader", func() bool {
		leader = slices.IndexFunc(c.members, (*member).leads)
		return leader >= 0
	})
	return leader
}

// Propose proposes a command at the leader, and returns the result. It retries while leadership changes, and never
// applies the command twice. Other errors fail the test, including those of the state machine.
func (c *Cluster) Propose(command []byte) raft.Result {
	c.t.Helper()
	result, refusal := c.TryPropose(command)
	if refusal != nil {
		c.t.Fatalf("rafttest: %v. Use TryPropose for a command that may be refused", refusal)
	}
	return result
}

// TryPropose is [Cluster.Propose] for a command that the state machine may refuse. It returns the refusal
// as a [*raft.ApplyError], together with the result.
func (c *Cluster) TryPropose(command []byte) (result raft.Result, refusal error) {
	c.t.Helper()
	c.await("a leader that accepts the command", func() bool {
		c.t.Helper()
		ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
		defer cancel()
		var err error
		leader := c.Leader()
		result, err = c.Node(leader).Propose(ctx, command)
		if errors.As(err, new(*raft.ApplyError)) {
			refusal = err
			return true
		}
		if errors.Is(err, raft.ErrNotLeader) && errors.Is(err, raft.ErrNotAccepted) {
			return false
		}
		c.check(leader, err)
		return true
	})
	return result, refusal
}

// Stop stops a member as [raft.Node.Stop] does, and closes its machine. It does nothing if the member
// is down.
func (c *Cluster) Stop(i int) {
	c.t.Helper()
	if m := c.member(i); m.kill != nil {
		ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
		defer cancel()
		c.check(i, m.node.Stop(ctx))
		c.check(i, m.end(false))
	}
}

// Crash ends a member between two calls of its machine, without handing over leadership. The machine
// loses what it has not written to its directory. Crash does nothing if the member is down.
func (c *Cluster) Crash(i int) {
	c.t.Helper()
	c.check(i, c.member(i).end(true))
}

// Wipe ends a member if it is running, and discards its log and its directory. After Restart the member asks to
// rejoin, which needs a majority of the voters without that member.
func (c *Cluster) Wipe(i int) {
	c.t.Helper()
	m := c.member(i)
	c.check(i, m.end(false))
	m.storage, m.joins, m.joining = nil, true, true
}

// Restart starts a member with the data that it has kept, and waits until it has applied what it knew to be
// committed. A running member is stopped first.
func (c *Cluster) Restart(i int) {
	c.t.Helper()
	c.Stop(i)
	m := c.member(i)
	var err error
	if m.storage == nil {
		m.storage = raft.NewMemoryStorage()
		m.dir, err = os.MkdirTemp(c.root, "")
		c.check(i, err)
	}
	state, err := m.storage.Load()
	c.check(i, err)
	m.replica, err = openReplica(c.open, m.dir, false, i, c.ledger)
	c.check(i, err)
	node, err := c.newNode(i)
	if err != nil {
		c.check(i, errors.Join(err, m.replica.close()))
	}
	ctx, kill := context.WithCancel(context.Background())
	m.node, m.kill = node, kill
	go node.Run(ctx) // Err has the result
	c.await(fmt.Sprint("the start of member ", i), func() bool {
		s := node.Status()
		return node.Err() != nil || !slices.Contains(s.Causes, raft.CauseStarting) && s.AppliedIndex >= state.Commit
	})
	for _, start := range c.services {
		start(ctx, i)
	}
}

func (c *Cluster) newNode(i int) (*raft.Node, error) {
	m := c.members[i]
	config := configOf(i, len(c.members), m.joins)
	config.Storage = m.storage
	config.Admit = func(context.Context, raft.JoinRequest) error { return nil }
	for _, change := range c.changes {
		change(i, &config)
	}
	if _, err := m.replica.Checksum(); errors.Is(err, errNoChecksum) {
		config.CompareInterval = -1
	}
	transport, err := c.network.transport(config)
	if err != nil {
		return nil, err
	}
	node, err := raft.NewNode(config, m.replica.forNode(), transport)
	if err != nil {
		return nil, errors.Join(err, transport.Close())
	}
	return node, nil
}

// Cut cuts the link between two members, in both directions, until Heal.
func (c *Cluster) Cut(i, j int) {
	c.t.Helper()
	if c.member(i) != c.member(j) {
		c.network.cut(i, j)
		c.network.cut(j, i)
	}
}

// Heal mends all links. It starts no member.
func (c *Cluster) Heal() { c.network.Heal() }

// WaitEqual waits until all running members have applied the leader's whole log, and wiped members vote again. So
// proposals must pause, and no running member may be cut off. WaitEqual fails the test if the checksums then
// differ, or if the replies to any command ever differed.
func (c *Cluster) WaitEqual() {
	c.t.Helper()
	c.await("a pause between proposals", func() bool {
		c.t.Helper()
		last, sums := c.awaitApplied(), newLedger()
		for _, m := range c.running() {
			if sum, err := m.replica.Checksum(); err == nil {
				sums.checksum(m.replica.name, last, sum)
			}
		}
		if !c.allAt(last) {
			return false
		}
		if err := errors.Join(c.ledger.err(), sums.err()); err != nil {
			c.t.Fatalf("rafttest: the members are not equal: %v", err)
		}
		return true
	})
}

// awaitApplied waits until all running members have applied the leader's log, and returns its last index.
func (c *Cluster) awaitApplied() (last raft.Index) {
	c.t.Helper()
	c.await("all running members to apply the leader's log", func() bool {
		c.t.Helper()
		s := c.Node(c.Leader()).Status()
		last = s.LastIndex
		return c.allAt(last) && !slices.ContainsFunc(c.running(), func(m *member) bool {
			m.joining = m.joining && !isVoter(s, m.node.Status().ID)
			return m.joining
		})
	})
	return last
}

func (c *Cluster) allAt(index raft.Index) bool {
	return !slices.ContainsFunc(c.running(), func(m *member) bool {
		s := m.node.Status()
		return s.AppliedIndex != index || s.CommitIndex != index
	})
}

func (c *Cluster) running() []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.kill == nil || m.node.Err() != nil })
}

// await polls a condition. A node that has stopped with an error fails the test.
func (c *Cluster) await(what string, holds func() bool) {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(time.Millisecond + min(time.Since(began)/8, 100*time.Millisecond)) {
		done := holds()
		for i, m := range c.members {
			if m.kill != nil && m.node.Err() != nil {
				c.check(i, m.end(false))
			}
		}
		if done {
			return
		}
		if time.Since(began) > waitLimit {
			var states []string
			for _, m := range c.running() {
				states = append(states, describe(m.node.Status()))
			}
			c.t.Fatalf("rafttest: waited %v for %s, with %d of %d members running\n%s",
				waitLimit, what, len(states), len(c.members), strings.Join(states, "\n"))
		}
	}
}

func describe(s raft.Status) string {
	return fmt.Sprintf("%s: %v in term %d, applied %d of %d. %s", s.ID, s.Role, s.Term, s.AppliedIndex, s.LastIndex, s.Reason)
}

func (c *Cluster) member(i int) *member {
	c.t.Helper()
	if i < 0 || i >= len(c.members) {
		c.t.Fatalf("rafttest: no member %d: want 0 to %d", i, len(c.members)-1)
	}
	return c.members[i]
}

func (c *Cluster) check(i int, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("rafttest: member %d: %v", i, err)
	}
}

func (m *member) leads() bool {
	if m.kill == nil || m.node.Status().Role != raft.Leader {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := m.node.Read(ctx, raft.ReadOptions{Level: raft.ReadConfirmed})
	return err == nil && m.node.Status().Role == raft.Leader
}

// end ends the node and the machine, and returns what went wrong with either.
func (m *member) end(crash bool) (err error) {
	if m.kill == nil {
		return nil
	}
	m.kill()
	m.kill = nil
	<-m.node.Done()
	if crash {
		m.dir, err = m.replica.crash()
	} else {
		err = m.replica.close()
	}
	if errors.Is(m.node.Err(), raft.ErrRemoved) {
		return err
	}
	return errors.Join(m.node.Err(), err)
}
