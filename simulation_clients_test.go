package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/testenv"
)

// The clients of a simulation.

// simPatience is how long clients wait for what may never come.
const simPatience = 2 * time.Second

// simClient does one thing after another, and now and then many at once. What was not
// done it often tries again, as a command of its own: if the outcome is unknown, that may
// happen twice, unless it is in a session.
type simClient struct {
	*simulation
	number  int
	random  *rand.Rand
	node    *simNode // that it went to last
	sent    int
	again   string   // what is to be tried again, if anything
	wrote   Index    // of the last command that was done
	session *Session // nil: it has none
	active  int      // its commands under way in that
}

func newSimClient(s *simulation, number int) {
	if s.name != "" {
		number += simTwinClients
	}
	c := &simClient{simulation: s, number: number, random: s.world.Random(fmt.Sprint("client ", number))}
	c.later()
}

func (c *simClient) later() {
	c.world.After(time.Duration(c.random.ExpFloat64()*float64(c.settings.thinks)), c.act)
}

// act does something, on some node.
func (c *simClient) act() {
	if c.over {
		return
	}
	n := c.someone()
	if n == nil {
		c.later()
		return
	}
	switch p := c.random.IntN(10); {
	case p < 4:
		c.write(n, c.burst())
	case p < 7:
		c.read(n, c.burst())
	default:
		c.useSession(n)
	}
}

// someone returns a node that is up; nil: it is down. Mostly that is the leader, or was it
// when the client came there.
func (c *simClient) someone() *simNode {
	leader := c.leader()
	switch c.random.IntN(6) {
	case 0:
		c.node = c.nodes[c.random.IntN(len(c.nodes))]
	case 1, 2:
		if leader != nil {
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

func (c *simClient) burst() int {
	if c.random.IntN(20) == 0 {
		return 2 + c.random.IntN(30)
	}
	return 1
}

// waiting returns what is to be called for each of several answers: after the last one, or
// once patience is lost, the client goes on. Its calls may still end.
func (c *simClient) waiting(answers int) (answered func()) {
	gone := false
	leave := func() {
		if !gone {
			gone = true
			c.later()
		}
	}
	c.world.After(time.Duration(c.random.Int64N(int64(simPatience))), leave)
	return func() {
		if answers--; answers == 0 {
			leave()
		}
	}
}

// write proposes commands.
func (c *simClient) write(n *simNode, burst int) {
	answered := c.waiting(burst)
	for range burst {
		op := c.oracle.Begin(c.number, n.number, c.world.Now(), c.command())
		n.propose(op, func() {
			c.wrote = max(c.wrote, Index(op.Index))
			if op.Outcome != sim.Done && c.random.IntN(2) == 0 {
				_, c.again, _ = strings.Cut(op.Command, " ")
			}
			answered()
		})
	}
}

func (c *simClient) command() string {
	c.sent++
	words := c.again
	if c.again = ""; words == "" {
		words = c.draw()
	} else {
		c.world.Count("operations tried again")
	}
	return fmt.Sprintf("%d.%d %s", c.number, c.sent, words)
}

// draw draws what a command does.
func (c *simClient) draw() string {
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
func (c *simClient) read(n *simNode, burst int) {
	answered := c.waiting(burst)
	for range burst {
		c.sent++
		options := ReadOptions{Level: c.settings.levels[c.random.IntN(len(c.settings.levels))]}
		if c.random.IntN(4) == 0 {
			options.MaxStaleness = time.Duration(c.random.Int64N(int64(2 * simElectionTimeout)))
		}
		if c.random.IntN(3) == 0 {
			options.MinIndex = c.wrote
		}
		n.readRegister(c.number, fmt.Sprintf("%d.%d get k%d", c.number, c.sent, c.random.IntN(4)), options, answered)
	}
}

// Reads in a simulation, and the clocks that some of them rely on.

// lease is how long leaders answer reads by their clocks.
func (s simSettings) lease() time.Duration {
	return Config{LeaseReads: s.leases, ElectionTimeout: simElectionTimeout, MaxClockDrift: s.clockDrift}.lease()
}

// clockBound keeps the clocks of a life to what leases rely on, if there are any: all that
// is bound together, a clock makes less of an election timeout than any other makes of a
// lease. Where clocks go beyond that, or nobody relies on them, anything may happen to them.
func (s simSettings) clockBound() sim.Bound {
	if !s.leases || s.beyond {
		return sim.Bound{}
	}
	return sim.Bound{
		Rate: s.clockDrift / 4, Leap: time.Duration(s.clockDrift / 5 * float64(simElectionTimeout)), Rest: 2 * simElectionTimeout,
	}
}

// simCommit says when something was seen committed that never was before.
type simCommit struct {
	index Index
	shown []time.Duration // by the clock of each machine
}

// noteCommitted takes note of what is committed now.
func (s *simulation) noteCommitted() {
	index := Index(s.judge.Committed())
	if index <= s.committed() {
		return
	}
	commit := simCommit{index: index}
	for _, n := range s.nodes {
		commit.shown = append(commit.shown, n.clock.Now())
	}
	s.commits = append(s.commits, commit)
}

// committed returns the last index that anybody was seen to know committed.
func (s *simulation) committed() Index {
	if len(s.commits) == 0 {
		return 0
	}
	return s.commits[len(s.commits)-1].index
}

// committedBefore returns what was committed before the clock of the machine showed a time.
func (n *simNode) committedBefore(shown time.Duration) Index {
	at, _ := slices.BinarySearchFunc(n.commits, shown, func(c simCommit, shown time.Duration) int { return int(c.shown[n.number] - shown) })
	if at == 0 {
		return 0
	}
	return n.commits[at-1].index
}

// await reads on the node, as [Node.Read] does, and gives up in time.
func (n *simNode) await(options ReadOptions, done func(Index, error)) {
	life, ended := n.life, false
	end := func(index Index, err error) {
		if !ended {
			ended = true
			done(index, err)
		}
	}
	w := &readWait{options: options, done: end}
	n.post(w)
	n.world.After(simPatience, func() {
		if !ended {
			n.postIn(life, readCancelled{w})
			end(0, errSimTimeout)
		}
	})
}

// readRegister has a client read a register, and calls back when that has ended.
func (n *simNode) readRegister(client int, command string, options ReadOptions, ended func()) {
	r := simRead{simNode: n, options: options, round: n.driver.core.round, sees: n.mustSee(options)}
	op := n.oracle.BeginRead(client, n.number, n.world.Now(), command, r.isWeak())
	n.await(options, func(index Index, err error) {
		op.Return, op.Outcome = n.world.Now(), sim.Refused
		switch {
		case err == nil:
			op.Outcome, op.Index, op.Response = sim.Done, uint64(index), n.machine.store.Apply(command)
			r.judge(command, index)
		case err == errSimTimeout:
			n.world.Count("reads given up")
		case errors.Is(err, ErrNotAccepted):
			n.world.Count("reads refused")
		default:
			n.simulation.judge.Accuse("documented errors", "a read ends with %v", err)
		}
		ended()
	})
}

// mustSee returns up to where a read that begins now is to see everything.
func (n *simNode) mustSee(o ReadOptions) Index {
	switch {
	case o.Level == ReadLocal:
		return o.MinIndex
	case o.MaxStaleness > 0:
		return max(o.MinIndex, n.committedBefore(n.clock.Now()-o.MaxStaleness))
	default:
		return max(o.MinIndex, n.committed())
	}
}

// simRead is a read under way.
type simRead struct {
	*simNode
	options ReadOptions
	round   uint64 // of the node's heartbeats, when it began
	sees    Index  // all up to there
}

// reliesOnClocks reports whether the read may see less where clocks are worse than leases
// allow for.
func (r simRead) reliesOnClocks() bool {
	return r.options.Level == ReadLinearizable && r.settings.leases && r.settings.beyond
}

func (r simRead) isWeak() bool {
	return r.options.Level == ReadLocal || r.options.MaxStaleness > 0 || r.reliesOnClocks()
}

// judge judges a read that has ended with an index, and the state machine of now.
func (r simRead) judge(command string, index Index) {
	missing, misses := r.oracle.Misses(r.machine.n, uint64(r.sees))
	stale := misses || index < r.sees
	switch {
	case stale && r.options.MinIndex < r.sees && r.reliesOnClocks():
		r.world.Count("stale reads by a lease")
	case stale:
		r.simulation.judge.Accuse("reads see what was committed",
			"%q with %+v on node %s sees what is applied at %d, and is to see all up to %d; it misses %v", command, r.options, r.id, index, r.sees, missing)
	}
	r.count()
}

// count counts what kind of a read has ended with a value.
func (r simRead) count() {
	c, o := r.driver.core, r.options
	r.world.Count([]string{"reads, linearizable", "reads, confirmed", "reads, local"}[o.Level])
	if o.MinIndex > 0 {
		r.world.Count("reads of what was written")
	}
	switch m, _ := c.configuration.member(r.id); {
	case o.Level == ReadLocal:
	case o.MaxStaleness > 0:
		r.world.Count("reads of bounded staleness")
	case m.Role == Learner:
		r.world.Count("reads on learners")
	case c.role != Leader:
		r.world.Count("reads on followers")
	case o.Level == ReadLinearizable && r.settings.leases && c.round == r.round && len(c.configuration.incoming) > 1:
		r.world.Count("reads by a lease")
	default:
		r.world.Count("reads on leaders")
	}
}

// hasReaders reports whether anybody waits for a read.
func (n *simNode) hasReaders() bool {
	return n.driver != nil && (n.driver.reads.count > 0 || len(n.driver.reads.cancelled) > 0)
}

// readAll requires of members that are well, and equal, that each of them answers reads.
func (s *simulation) readAll(stop func() bool) error {
	deadline := s.world.Now() + 10*simElectionTimeout
	answered := map[NodeID]bool{}
	lacks := func(n *simNode) bool { return !answered[n.id] }
	for s.world.Now() < deadline && !stop() && slices.ContainsFunc(s.whole(), lacks) {
		for _, n := range s.whole() {
			if lacks(n) && n.driver != nil {
				command := fmt.Sprintf("%s.%d get k0", n.id, s.world.Events())
				n.readRegister(-1, command, ReadOptions{Level: ReadConfirmed}, func() { answered[n.id] = true })
			}
		}
		s.world.RunUntil(s.world.Now()+simElectionTimeout, stop)
	}
	if !stop() && slices.ContainsFunc(s.whole(), lacks) {
		return fmt.Errorf("liveness: not all members answer reads: %v, %s", answered, s)
	}
	return s.judge.Verdict()
}

// leasingLife is the life of a seed with leases, in which the same happens to whoever leads again
// and again.
func leasingLife(seed uint64, faults ...sim.Fault) *simulation {
	var plan sim.Plan
	for at := time.Second; at < 10*time.Second; at += 3 * time.Second {
		for _, f := range faults {
			f.At, f.Leader = at+f.At, true
			plan = append(plan, f)
		}
	}
	s := newSimulation(seed, plan)
	for s.settings.nodes != 3 {
		seed += 1000
		s = newSimulation(seed, plan)
	}
	s.settings.leases, s.settings.beyond, s.settings.clockDrift = true, false, 0.1
	s.settings.faulty, s.settings.clients, s.settings.thinks = 10*time.Second, 12, 10*time.Millisecond
	s.setClocks()
	return s
}

// setClocks has the clocks be as the settings say.
func (s *simulation) setClocks() {
	for _, n := range s.nodes {
		n.clock.Bound = s.settings.clockBound()
	}
}

// LS5: where clocks differ by more than leases allow for, reads by a lease are stale, and
// those that are confirmed are not. So a judge who counts the ones, and finds none of them
// within the bound, has looked. Here a leader is cut off and stands still, its clock too, while
// the others elect another one.
func TestLS5LeasesBeyondTheBoundAreStale(t *testing.T) {
	t.Parallel()
	stale := func(levels ...ReadLevel) (stale, confirmed int) {
		for seed := range uint64(3) {
			s := leasingLife(1+seed, sim.Fault{For: 2 * time.Second, Kind: sim.Isolate}, sim.Fault{For: 3 * time.Second / 2, Kind: sim.Pause})
			s.settings.beyond, s.settings.levels = true, levels
			s.setClocks()
			require.NoError(t, s.run(), "seed %d", 1+seed)
			stale += s.world.Counts()["stale reads by a lease"]
			confirmed += s.world.Counts()["reads, confirmed"]
		}
		return stale, confirmed
	}
	some, _ := stale(ReadLinearizable, ReadConfirmed, ReadLocal)
	require.Positive(t, some)
	none, confirmed := stale(ReadConfirmed)
	require.Zero(t, none)
	require.Positive(t, confirmed)
}

// LS5: within the bound no read is stale. A leader gets the answers to its heartbeats late, and
// from then on hears and is heard no more; its clock is as slow as it may be, or leaps, or it
// stands still until the others have another leader, and only then looks at those answers.
func TestLS5LeasesWithinTheBoundAreNot(t *testing.T) {
	t.Parallel()
	var faults []sim.Fault
	for behind := 1; behind < 3+simSpares; behind++ {
		faults = append(faults,
			sim.Fault{For: simElectionTimeout / 2, Kind: sim.Clog, Peer: behind},
			sim.Fault{At: simHeartbeat, For: 2 * time.Second, Kind: sim.OneWay, Peer: behind, Seed: 1},
			sim.Fault{At: 2 * simHeartbeat, For: 2 * time.Second, Kind: sim.Clog, Peer: behind})
	}
	byLease := 0
	for i, clock := range []sim.Fault{{Kind: sim.Drift, For: 2 * time.Second}, {Kind: sim.Leap, Level: 1}, {Kind: sim.Freeze, At: 2 * simHeartbeat, For: 900 * time.Millisecond}} {
		for seed := range testenv.Size[uint64](1, 3) {
			s := leasingLife(10*uint64(1+i)+seed, append(slices.Clip(faults), clock)...)
			require.NoError(t, s.run(), "seed %d", s.seed)
			byLease += s.world.Counts()["reads by a lease"]
		}
	}
	require.Positive(t, byLease)
}

// LS5: a leader may answer by its clock while it leaves one voter. That one restarts within the
// lease, has a majority by itself, and must keep quiet all the same.
func TestLS5SoleVoterKeepsQuietAfterARestart(t *testing.T) {
	t.Parallel()
	restarts := 0
	for seed := range testenv.Size[uint64](3, 10) {
		s := leasingLife(100+seed, sim.Fault{Kind: sim.LeaveOne, Seed: seed}, sim.Fault{At: 3 * time.Second / 2, Kind: sim.Promote}, sim.Fault{At: 2 * time.Second, Kind: sim.Promote})
		require.NoError(t, s.run(), "seed %d", s.seed)
		restarts += s.world.Counts()["changes that left one voter, which restarted at once"]
	}
	require.Positive(t, restarts)
}

// Clients with sessions in a simulation. They are what [Session.Propose] is, on any node: an
// attempt that takes too long is left alone, and another one made elsewhere.

// noteSessions has the oracle compare the sessions that the node knows with those that
// others knew at the same entry.
func (n *simNode) noteSessions(event any) {
	var index Index
	switch e := event.(type) {
	case appliedUpTo:
		index = e.index
	case restored:
		index = e.id.Index
	default:
		return
	}
	table := n.replica.sessions.Encode()
	if n.settings.durable {
		table = withoutReplies(table)
	}
	if err := n.oracle.Sessions(n.number, uint64(index), table); err != nil {
		n.judge.Accuse("the clients' view", "%v", err)
	}
}

// useSession does something with the client's session, or opens one.
func (c *simClient) useSession(n *simNode) {
	switch p := c.random.IntN(30); {
	case c.session == nil:
		c.openSession(n)
	case p == 0 && c.active == 0:
		c.closeSession(n)
	case p == 1: // it has forgotten its session
		c.session, c.active = nil, 0
		c.later()
	default:
		burst := 1 + c.random.IntN(3)
		answered := c.waiting(burst)
		for range burst {
			c.inSession(n, answered)
		}
	}
}

// openSession opens a session. Members have settings of their own.
func (c *simClient) openSession(n *simNode) {
	opening := sessionOpening{uint64(c.settings.maxSessions + n.number%2), uint64(c.settings.sessionBytes)}
	answered := c.waiting(1)
	n.enqueue(EntryOpenSession, mustMarshal(&opening), func(result Result, err error) {
		if err == nil {
			c.world.Count("sessions opened")
			c.session, c.active = newSession(nil, EntryID{result.Index, result.Term}.session()), 0
		}
		answered()
	})
}

func (c *simClient) closeSession(n *simNode) {
	closing := sessionClosing{c.session.id}
	answered := c.waiting(1)
	n.enqueue(EntryCloseSession, mustMarshal(&closing), func(_ Result, err error) {
		if err == nil {
			c.world.Count("sessions closed")
		}
		answered()
	})
	c.session = nil
}

func mustMarshal(m interface{ marshal() ([]byte, error) }) []byte {
	data, err := m.marshal()
	if err != nil {
		panic(err)
	}
	return data
}

// simCommand is a command in a session.
type simCommand struct {
	*simClient
	session *Session
	place   SessionPlace
	op      *sim.Operation
	open    attempts
	tries   int
	ended   func() // nil: it has
	reply   *Result
	lives   int // recoveries of the cluster before that
}

// inSession proposes a command in the session, until its outcome is known or patience is
// lost.
func (c *simClient) inSession(n *simNode, ended func()) {
	place, err := c.session.begin(context.Background())
	if err != nil {
		panic(err)
	}
	op := c.oracle.Begin(c.number, n.number, c.world.Now(), c.command())
	command := &simCommand{simClient: c, session: c.session, place: place, op: op, ended: ended}
	c.active++
	command.try(n)
}

// simTries bounds the attempts at a command.
const simTries = 12

// try makes an attempt on a node.
func (x *simCommand) try(n *simNode) {
	x.tries++
	data, err := (&sessionCommand{x.place, []byte(x.op.Command)}).marshal()
	if err != nil {
		panic(err)
	}
	left := false
	x.world.After(x.draws(simElectionTimeout), func() {
		if !left {
			left = true
			x.goOn(Result{}, &OutcomeUnknownError{Cause: errSimTimeout})
		}
	})
	last := n.driver.core.log.last()
	n.enqueue(EntrySessionCommand, data, func(result Result, err error) {
		x.check(result, err)
		if err == nil && result.Index <= last {
			x.world.Count("retries found executed")
		}
		if !left {
			left = true
			x.goOn(result, err)
		}
	})
	if x.random.IntN(20) == 0 {
		x.world.After(x.draws(4*simElectionTimeout), func() { x.repeat(data) })
	}
}

func (x *simCommand) draws(most time.Duration) time.Duration {
	return time.Duration(x.random.Int64N(int64(most)))
}

// goOn ends the command, or tries again, after an attempt.
func (x *simCommand) goOn(result Result, err error) {
	if x.ended == nil || x.over {
		return
	}
	retry := x.open.mayRetry(context.Background(), err) || errors.Is(err, ErrNotAccepted)
	if !retry || x.tries == simTries {
		x.end(result, x.open.outcome(context.Background(), err))
		return
	}
	x.world.After(x.draws(simElectionTimeout/2), x.anew)
}

// anew makes another attempt, as soon as a node is up.
func (x *simCommand) anew() {
	switch n := x.someone(); {
	case x.ended == nil || x.over:
	case n == nil:
		x.world.After(x.draws(simElectionTimeout/2), x.anew)
	default:
		x.world.Count("retries in sessions")
		x.try(n)
	}
}

// repeat has an attempt arrive once more, late, if the command is done.
func (x *simCommand) repeat(data []byte) {
	n := x.someone()
	if x.ended != nil || x.op.Outcome != sim.Done || x.over || n == nil {
		return
	}
	n.enqueue(EntrySessionCommand, data, func(result Result, err error) {
		x.check(result, err)
		if err == nil || errors.Is(err, ErrReplyDropped) {
			x.world.Count("late copies of commands in sessions")
		}
	})
}

// check compares what an attempt has led to with what others at the command have.
func (x *simCommand) check(result Result, err error) {
	switch {
	case err != nil:
	case x.reply == nil || x.lives != len(x.members.recovered): // what it had may be lost
		x.reply, x.lives = &result, len(x.members.recovered)
	case x.reply.Index != result.Index || x.reply.Term != result.Term || string(x.reply.Response) != string(result.Response):
		x.judge.Accuse("one reply to a command in a session", "%q has %+v, and had %+v", x.op.Command, result, *x.reply)
	}
}

// end tells the client what has become of the command.
func (x *simCommand) end(result Result, err error) {
	x.session.end(x.place.Sequence)
	x.op.Return = x.world.Now()
	switch {
	case err == nil:
		x.op.Outcome, x.op.Index, x.op.Response = sim.Done, uint64(result.Index), string(result.Response)
		x.wrote = max(x.wrote, result.Index)
	case errors.Is(err, ErrNotAccepted):
		x.op.Outcome = sim.Refused
	default:
		x.op.Outcome = sim.Unknown
	}
	if errors.Is(err, ErrReplyDropped) {
		x.op.Executed = true
		x.world.Count("replies dropped")
	}
	x.world.Count("commands in sessions " + string(x.op.Outcome))
	if x.session == x.simClient.session {
		x.active--
		if errors.Is(err, ErrSessionExpired) {
			x.world.Count("sessions expired")
			x.simClient.session = nil
		}
	}
	x.ended()
	x.ended = nil
}
