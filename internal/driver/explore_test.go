package driver

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

var exploreStates = flag.Int("explore.states", 0,
	"how many distinct states TestExploration visits in each scope of three nodes, and a fifth of it with four; 0: 1,000, or 25,000 in the full run")

func statesToExplore() int {
	switch {
	case *exploreStates > 0:
		return *exploreStates
	case !testenv.Full():
		return 1000
	default:
		return 25_000
	}
}

// explorer visits, breadth first, every world that three or four nodes can reach from a first one, within the bounds of
// its scope. The nodes are real drivers around real cores, with their durable state. A world is the nodes, the
// messages that were sent, and the history that the properties need. A node is a function of its state and an
// action, so each of its steps is made once, and found by its hash in every other world.
//
// The network. A message stays in the world once it is sent. It may arrive now, later, several times or never, in
// any order. That covers unbounded delay, reordering, duplication and loss. A leader may consider entries lost at
// any moment, as a separate choice. Responses may even reach the next process of the node that asked, because
// terms protect it, not connections. Only responses that cannot matter any more are dropped, see
// [envelope.isObsolete].
//
// Crashes. A process ends at any moment, and the next one starts at once with
// what is durable: the write under way is lost, or has become durable as a whole.
// A node that is down for a while is one that nothing reaches meanwhile.
//
// Disks. A write ends at any moment after it was handed out, or never.
//
// Time. There is none: each wait may end at any moment. Real clocks allow less than that, and safety must not rely
// on them. In return some waits are always over:
//
//   - A voter that hears from a leader, or has restarted, refuses votes for a while. That changes neither the
//     voter nor the candidate, unless the candidate's term is over, which any other response would show too. So
//     it equals a lost request. So voters get each request as one that lifts their quiet period. A leader still
//     refuses votes.
//   - A leader whose messages were lost pauses before it sends again. That equals a leader that detects the loss
//     later.
//   - A hanging disk keeps a node from campaigning, which equals a longer wait, or from leading, which equals
//     the loss of its majority.
//
// Pre-votes. They promise nothing and leave nothing behind, so a node may get
// them at any moment. In most scopes a node whose wait is over has them at once,
// which goes far deeper; one scope has them as messages like all others.
//
// The state machines apply and the logs are read at once, and a message has one
// entry at most. Of progress only one thing is explored: that a leader can be elected, see [electionTrials].
//
// Lost disks. In some scopes a node loses its disk, and the next process starts at once with an empty one. That
// happens only after the log names the old disk and all nodes know of the cluster, because no algorithm can be
// safe earlier. In these scopes nodes report their disks as usual.
//
// Members. In some scopes a leader may be asked, up to three times, to change them. Future members already know the
// fingerprint of the cluster. A node that considers itself removed takes no more steps.
type explorer struct {
	scope
	trials *electionTrials // nil: elections are not tried

	// For tests of the explorer.
	fault fault
	skip  []string                        // properties that are not checked
	twins map[*exploredNode]*exploredNode // another node of equal hash, if set

	members       map[uint64]*exploredNode
	messages      []*envelope // by number
	messagesBySum map[uint64]*envelope
	reply         *envelope // see replied

	seen     map[uint64]struct{} // hashes of all worlds that were visited
	trails   []trail             // to them, in order
	first    world
	frontier []world // of the depth before
	next     []world // of the present depth
	full     bool    // the limit on states is reached
	found    *discovery
}

// fault tampers with a node after each step, and returns the events that it is to get next.
type fault func(*process) []core.Event

// scope says where an exploration starts and what bounds it.
type scope struct {
	name     string
	script   string // what leads from three new nodes to the first world
	preVotes bool
	commands int
	terms    proto.Term // no node campaigns in a later one
	crashes  int        // of all nodes, after the script
	window   int        // entries under way to a follower

	wipes   int                  // disks that are lost, of all nodes
	joining string               // the nodes that are not founding members and wait to be added
	changes []proto.MemberChange // that a leader may be asked to make, once, together
	second  []proto.MemberChange // that it may be asked to make after these
	third   []proto.MemberChange // likewise
}

// world is a state of the cluster.
type world struct {
	members  [exploredNodes]*exploredNode
	messages []int32 // sorted; worlds share them
	past     *past
	sums     sums  // of all of it
	number   int32 // in the order of visiting
}

// past is the part of a world's history that the properties need.
type past struct {
	commanded int        // how many commands were given
	lost      []entrySum // what was on a disk that is lost
	wiped     int        // how many are
	changed   int        // how often the members were to be changed
	crashes   int
	leaders   []int // by term, each with its disk
	committed []committedEntry
	sums      sums
}

// committedEntry is an entry that some node knew to be committed, and the term of the first such node.
type committedEntry struct {
	entrySum
	in proto.Term
}

const noLeader = -1

func (p *past) leader(term proto.Term) int {
	if int(term) < len(p.leaders) {
		return p.leaders[term]
	}
	return noLeader
}

// trail says how a world was first reached.
type trail struct {
	from int32
	node int8
	choice
}

// discovery is a violation, and the way to it.
type discovery struct {
	*violation
	depth int
	trail trail // from the last good world
}

func newExplorer(s scope) *explorer {
	return &explorer{
		scope: s, members: map[uint64]*exploredNode{}, messagesBySum: map[uint64]*envelope{}, seen: map[uint64]struct{}{},
	}
}

func (x *explorer) checks(property string) bool { return !slices.Contains(x.skip, property) }

// explore visits worlds until it has seen the given number, has seen all, or has found a violation. It logs each
// depth.
func (x *explorer) explore(states int, logf func(format string, args ...any)) {
	start := time.Now()
	x.first = x.start()
	x.visit(x.first, trail{from: -1})
	for depth := 1; len(x.next) > 0 && !x.full && x.found == nil; depth++ {
		x.frontier, x.next = x.next, x.frontier[:0]
		for i := range x.frontier {
			x.expand(&x.frontier[i])
			if x.found != nil || len(x.seen) >= states {
				x.full = true
				break
			}
		}
		if x.found != nil {
			x.found.depth = depth
		}
		note := ""
		if x.full {
			note = ", not all of them"
		}
		logf("depth %2d: %8d new states%s, %9d in all, %d states of a node, %d messages, %.1fs",
			depth, len(x.next), note, len(x.seen), len(x.members), len(x.messages), time.Since(start).Seconds())
	}
}

// expand visits all worlds that are one step away.
func (x *explorer) expand(w *world) {
	for node, m := range w.members {
		for _, c := range m.choices {
			if x.allowed(w, node, c) {
				x.follow(w, node, c)
			}
		}
	}
	for _, number := range w.messages {
		x.follow(w, x.messages[number].to, choice{delivered, number})
	}
}

// allowed reports whether a choice of a node is within the bounds.
func (x *explorer) allowed(w *world, node int, c choice) bool {
	switch c.actionKind {
	case wiped:
		return w.past.wiped < x.wipes && w.isNamed(node)
	case crashed, crashedLate:
		return w.past.crashes < x.crashes
	case commanded:
		return w.past.commanded == int(c.number)-1
	case reconfigured:
		return w.past.changed == int(c.number)
	default:
		return true
	}
}

// isNamed reports whether the log names a node's disk, committed, and all nodes have heard of
// the cluster.
func (w *world) isNamed(node int) bool {
	named := func(m *exploredNode) bool {
		c := m.core()
		return c.ConfigurationAt(c.Commit()).Origins[exploredIDs[node]].Incarnation == w.members[node].storage.hardState.Incarnation
	}
	hasHeard := func(m *exploredNode) bool { return len(m.disk) > 1 }
	return slices.ContainsFunc(w.members[:], named) && hasHeard(w.members[0]) && hasHeard(w.members[1]) && hasHeard(w.members[2])
}

// follow visits the world that a step leads to, unless it was visited before.
func (x *explorer) follow(w *world, node int, c choice) {
	if x.found != nil {
		return
	}
	to := trail{w.number, int8(node), c}
	next, b := x.after(w, node, c)
	if b != nil {
		x.found = &discovery{violation: b, trail: to}
		return
	}
	if next.past != nil {
		x.visit(next, to)
	}
}

func (x *explorer) visit(w world, from trail) {
	key := w.sums.least()
	if x.wipes+len(x.changes) > 0 { // these tell the nodes apart
		key = w.sums[0]
	}
	if _, ok := x.seen[key]; ok {
		return
	}
	x.seen[key] = struct{}{}
	w.number = int32(len(x.trails))
	x.trails = append(x.trails, from)
	x.next = append(x.next, w)
	if x.trials == nil {
		return
	}
	if b := x.trials.check(&w); b != nil {
		x.found = &discovery{violation: b, trail: from}
	}
}

// after returns the world after a step of one node, the zero world if it is the
// same as before.
func (x *explorer) after(w *world, node int, c choice) (world, *violation) {
	before := w.members[node]
	r := x.react(before, c)
	if r.broken != nil {
		return world{}, r.broken
	}
	sent := x.unknown(w, r.sent)
	if r.member == before && len(sent) == 0 {
		return world{}, nil
	}
	next := *w
	next.members[node] = r.member
	next.sums.replace(&before.sums, &r.member.sums)
	if c.actionKind == wiped {
		next.lose(before)
	}
	for _, p := range clusterProperties {
		if !x.checks(p.name) {
			continue
		}
		if b := p.check(&next, node); b != nil {
			return world{}, b
		}
	}
	next.record(node, c)
	x.updateMessages(&next, node, before, sent)
	return next, nil
}

// unknown returns those of the messages that the world does not have.
func (x *explorer) unknown(w *world, sent []*envelope) []*envelope {
	var fresh []*envelope
	for _, l := range sent {
		_, known := slices.BinarySearch(w.messages, l.number)
		if !known && !l.isObsolete(w.members[l.to]) {
			fresh = append(fresh, l)
		}
	}
	return fresh
}

// updateMessages adds the messages that a node has sent, and drops those to it that have become obsolete.
func (x *explorer) updateMessages(w *world, node int, before *exploredNode, sent []*envelope) {
	b, a := before.core(), w.members[node].core()
	stands := b.Role() == a.Role() && b.Term() == a.Term() && before.durableTerm() == w.members[node].durableTerm()
	if stands && len(sent) == 0 {
		return
	}
	letters := make([]int32, 0, len(w.messages)+len(sent))
	for _, number := range w.messages {
		if l := x.messages[number]; !stands && l.to == node && l.isObsolete(w.members[node]) {
			w.sums.replace(&l.sums, &sums{})
		} else {
			letters = append(letters, number)
		}
	}
	for _, l := range sent {
		w.sums.replace(&sums{}, &l.sums)
		letters = append(letters, l.number)
	}
	slices.Sort(letters)
	w.messages = letters
}

// lose remembers what was on a disk that is lost.
func (w *world) lose(m *exploredNode) {
	p := *w.past
	p.wiped++
	p.lost = m.disk
	p.sums = p.sum()
	w.sums.replace(&w.past.sums, &p.sums)
	w.past = &p
}

// record adds a step to the history, with any new leader or committed entry.
func (w *world) record(node int, c choice) {
	raftCore := w.members[node].core()
	leads := raftCore.Role() == proto.Leader && w.past.leader(raftCore.Term()) == noLeader
	if !c.crashes() && !leads && c.actionKind != commanded && c.actionKind != reconfigured && int(raftCore.Commit()) <= len(w.past.committed) {
		return
	}
	p := *w.past
	p.crashes += int(proto.BoolToUint(c.crashes()))
	p.commanded += int(proto.BoolToUint(c.actionKind == commanded))
	p.changed += int(proto.BoolToUint(c.actionKind == reconfigured))
	if leads {
		p.leaders = slices.Clone(p.leaders)
		for len(p.leaders) <= int(raftCore.Term()) {
			p.leaders = append(p.leaders, noLeader)
		}
		p.leaders[raftCore.Term()] = w.members[node].diskNumber()
	}
	p.committed = slices.Clip(p.committed)
	for i := len(p.committed); i < int(raftCore.Commit()); i++ {
		p.committed = append(p.committed, committedEntry{w.members[node].log[i], raftCore.Term()})
	}
	p.sums = p.sum()
	w.sums.replace(&w.past.sums, &p.sums)
	w.past = &p
}

func (p *past) sum() sums {
	words := append(make([]uint64, 0, 64),
		uint64(p.commanded), uint64(p.changed), uint64(p.crashes), uint64(len(p.leaders)), uint64(len(p.committed)), uint64(p.wiped))
	for term, leader := range p.leaders {
		if leader != noLeader {
			words = append(words, uint64(term), numberWord(leader%exploredNodes), uint64(leader/exploredNodes))
		}
	}
	for _, e := range p.lost {
		words = append(words, uint64(e.term), e.digest)
	}
	for _, e := range p.committed {
		words = append(words, uint64(e.term), e.digest, uint64(e.in))
	}
	var s sums
	s.add(words...)
	return s
}

// start returns the first world: three new nodes, and what the script makes of
// them. The crashes of the script do not count.
func (x *explorer) start() world {
	w := world{past: &past{}}
	for i := range w.members {
		w.members[i] = x.founded(i)
		w.sums.replace(&sums{}, &w.members[i].sums)
	}
	w.record(0, choice{})
	for line := range strings.SplitSeq(x.script, ";") {
		if words := strings.Fields(line); len(words) > 0 {
			w = x.perform(w, words)
		}
	}
	p := *w.past
	p.crashes = 0
	p.sums = p.sum()
	w.sums.replace(&w.past.sums, &p.sums)
	w.past = &p
	return w
}

// perform runs one line of a script, such as "write a", "append a b", which delivers such a message, or "lose
// vote", which drops all messages of a kind. For "settle abc" see [explorer.settle].
func (x *explorer) perform(w world, words []string) world {
	if words[0] == "lose" {
		return x.lose(w, words[1])
	}
	if words[0] == "settle" {
		return x.settle(w, words[1])
	}
	node := numberOf(proto.NodeID(words[len(words)-1]))
	var choices []choice
	if i := slices.Index(scriptWords, words[0]); i >= 0 {
		number := int32(w.past.commanded) + 1
		if actionKind(i) == reconfigured {
			number = int32(w.past.changed)
		}
		choices = append(choices, choice{actionKind(i), number})
	}
	for _, number := range slices.Backward(w.messages) { // the latest first
		if l := x.messages[number]; l.kind() == words[0] && l.to == node && string(exploredIDs[l.from]) == words[1] {
			choices = append(choices, choice{delivered, number})
		}
	}
	for _, c := range choices {
		next, b := x.after(&w, node, c)
		if b != nil {
			panic(fmt.Sprintf("%v: %s in\n%s", words, b.why, x.show(&w)))
		}
		if next.past != nil {
			return next
		}
	}
	panic(fmt.Sprintf("%v does nothing in\n%s", words, x.show(&w)))
}

// settle ends the writes of some nodes and delivers each message to them once, until none is left. Messages to other
// nodes are lost.
func (x *explorer) settle(w world, ids string) world {
	take := func(node int, c choice) {
		next, b := x.after(&w, node, c)
		if b != nil {
			panic(fmt.Sprintf("settle %s: %s in\n%s", ids, b.why, x.show(&w)))
		}
		if next.past != nil {
			w = next
		}
	}
	for {
		for node, id := range exploredIDs {
			for strings.Contains(ids, string(id)) && w.members[node].saving != nil {
				take(node, choice{actionKind: wroteDisk})
			}
		}
		if len(w.messages) == 0 {
			return w
		}
		l := x.messages[w.messages[0]]
		w.messages = w.messages[1:]
		w.sums.replace(&l.sums, &sums{})
		if strings.Contains(ids, string(exploredIDs[l.to])) {
			take(l.to, choice{delivered, l.number})
		}
	}
}

// lose takes all messages of a kind out of a world.
func (x *explorer) lose(w world, kind string) world {
	var left []int32
	for _, number := range w.messages {
		if l := x.messages[number]; l.kind() == kind {
			w.sums.replace(&l.sums, &sums{})
		} else {
			left = append(left, number)
		}
	}
	w.messages = left
	return w
}

// scriptWords are what scripts call the things that happen to one node.
var scriptWords = []string{wroteDisk: "write", crashed: "crash", timedOut: "timeout", beatDue: "beat", commanded: "command",
	reconfigured: "change", wiped: "wipe"}

// coverage returns the number of steps by kind of action, the highest commit index, and the number of steps that
// replaced entries.
func (x *explorer) coverage() (steps [actionKinds]int, commit proto.Index, replaced int) {
	for _, m := range x.members {
		commit = max(commit, m.core().Commit())
		for c, r := range m.reactions {
			steps[c.actionKind]++
			if n := min(len(m.log), len(r.member.log)); !c.crashes() && !slices.Equal(m.log[:n], r.member.log[:n]) {
				replaced++
			}
		}
	}
	return steps, commit, replaced
}

// kind is what scripts call such a message.
func (l *envelope) kind() string {
	kinds := [2]string{"append", "appended"}
	switch l.request.(type) {
	case *proto.VoteRequest:
		kinds = [2]string{"vote", "voted"}
	case *proto.Heartbeat:
		kinds = [2]string{"heartbeat", "heard"}
	case *proto.TimeoutNow:
		kinds = [2]string{"successor", "succeeded"}
	}
	return kinds[proto.BoolToUint(l.answer != nil)]
}

// counterexample describes the steps from the first world to a violation.
func (x *explorer) counterexample(f *discovery) string {
	var steps []trail
	for l := f.trail; l.from >= 0; l = x.trails[l.from] {
		steps = append(steps, l)
	}
	w := x.first
	var b strings.Builder
	fmt.Fprintf(&b, "%s does not hold: %s\nat first:\n%s", f.property, f.why, x.show(&w))
	for i, l := range slices.Backward(steps) {
		fmt.Fprintf(&b, "%2d. %s\n", len(steps)-i, x.describe(l.node, l.choice))
		if i > 0 {
			w, _ = x.after(&w, int(l.node), l.choice)
		} else {
			w.members[l.node] = x.react(w.members[l.node], l.choice).member
		}
		fmt.Fprintf(&b, "      %s\n", w.members[l.node])
	}
	return b.String()
}

func (x *explorer) show(w *world) string {
	var b strings.Builder
	for _, m := range w.members {
		fmt.Fprintf(&b, "      %s\n", m)
	}
	for _, number := range w.messages {
		fmt.Fprintf(&b, "      under way: %s\n", x.messages[number])
	}
	return b.String()
}

func (x *explorer) describe(node int8, c choice) string {
	id := exploredIDs[node]
	switch c.actionKind {
	case delivered:
		return x.messages[c.number].String()
	case lostMessages:
		return fmt.Sprintf("%s considers its unanswered messages to %s lost", id, exploredIDs[c.number])
	case commanded:
		return fmt.Sprintf("%s is given command %d", id, c.number)
	default:
		return fmt.Sprint(id, " ", c.actionKind)
	}
}

func (h actionKind) String() string { return actionNames[h] }

var actionNames = []string{
	delivered: "receives a message", lostMessages: "considers messages lost", commanded: "is given a command",
	wroteDisk: "ends its write", crashed: "crashes and restarts", crashedLate: "ends its write, crashes and restarts",
	timedOut: "has waited for a leader in vain", beatDue: "sends heartbeats", steppedDown: "steps down",
	reconfigured: "is to change the members", wiped: "loses its disk, and starts again",
}

func (l *envelope) String() string {
	var message any = l.request
	if l.answer != nil {
		message = l.answer
	}
	what := ""
	switch m := message.(type) {
	case *proto.VoteRequest:
		what = fmt.Sprintf("asks for a vote, pre-vote %v, its log ends with %d@%d", m.PreVote, m.LastLogIndex, m.LastLogTerm)
	case *proto.VoteResponse:
		what = fmt.Sprintf("grants the vote of term %d: %v, pre-vote %v", termIn(l.request), m.VoteGranted, m.PreVote)
	case *proto.Heartbeat:
		what = fmt.Sprintf("sends a heartbeat, commit index %d", m.Commit)
	case *proto.HeartbeatResponse:
		what = fmt.Sprintf("answers a heartbeat of term %d", termIn(l.request))
	case *proto.TimeoutNow:
		what = "asks it to campaign"
	case *proto.TimeoutNowResponse:
		what = fmt.Sprintf("campaigns as asked: %v", m.Started)
	case *proto.AppendEntries:
		what = fmt.Sprintf("sends entries of terms [%s] behind %d@%d, commit index %d", termsOf(m.Entries), m.PrevLogIndex, m.PrevLogTerm,
			m.LeaderCommit)
	case *proto.AppendResponse:
		what = fmt.Sprintf("answers entries of term %d: matches up to %d", termIn(l.request), m.Match)
		if !m.Success {
			what = fmt.Sprintf("answers entries of term %d: lacks entry %d, may agree up to %d@%d", termIn(l.request), m.PrevLogIndex,
				m.ConflictIndex, m.ConflictTerm)
		}
	}
	return fmt.Sprintf("%s to %s, in term %d: %s", exploredIDs[l.from], exploredIDs[l.to], termIn(message), what)
}

func (m *exploredNode) String() string {
	c := m.core()
	text := fmt.Sprintf("%s is a %s in term %d, vote for %q, log %s, commit index %d; on disk term %d, vote for %q, log %s",
		c.ID(), c.Role(), c.Term(), c.VotedFor(), termsIn(m.log), c.Commit(),
		m.storage.hardState.Term, m.storage.hardState.VotedFor, termsIn(m.disk))
	if len(earlier(c)) > 0 || c.Configuration().Index != 1 {
		text += fmt.Sprintf(", members %s since %d", orNothing(c.Configuration().String()), c.Configuration().Index)
	}
	if m.saving != nil {
		text += ", writing"
	}
	if m.removed {
		text += ", stopped"
	}
	return text
}

func termsIn(log []entrySum) string {
	words := make([]string, len(log))
	for i, e := range log {
		words[i] = fmt.Sprint(e.term)
	}
	return "[" + strings.Join(words, " ") + "]"
}

// The scopes of the exploration. From three new nodes even a first election takes
// many steps, so others start where it becomes interesting.
var scopes = []scope{
	{name: "new nodes, with pre-votes", preVotes: true, commands: 2, terms: 3, crashes: 1, window: 2},
	{name: "new nodes", commands: 2, terms: 3, crashes: 2, window: 2},
	{name: "a new leader", script: newLeader, commands: 2, terms: 4, crashes: 2, window: 2},
	{name: "two commands under way", script: twoCommands, commands: 2, terms: 4, crashes: 2, window: 2},
	{name: "a long old log", script: longOldLog, commands: 2, terms: 4, crashes: 2, window: 2},
	{name: "entries of three terms", script: threeTerms, commands: 2, terms: 5, crashes: 2, window: 2},

	// In these the members change. The last three begin in the middle of that.
	{name: "a third voter", script: twoVoters, commands: 1, terms: 4, crashes: 1, window: 2, joining: "c", changes: adds("c")},
	{name: "the leader is removed", script: leaderLeaves, commands: 1, terms: 4, crashes: 1, window: 2, changes: []proto.MemberChange{removes("a")}},
	{name: "a follower is replaced", script: jointPhase, commands: 1, terms: 4, crashes: 1, window: 1, joining: "c",
		changes: append(adds("c"), removes("b"))},
	{name: "the leader is replaced", script: jointEnds, commands: 1, terms: 4, crashes: 1, window: 1, joining: "c",
		changes: append(adds("c"), removes("a"))},
	{name: "one voter gives way to two", script: oneVoter, commands: 1, terms: 4, crashes: 1, window: 1, joining: "bc",
		changes: append(append(adds("b"), adds("c")...), removes("a"))},

	// In these a disk is lost, at any moment or before they begin.
	{name: "a founding member loses its disk", script: twoHaveIt, commands: 1, terms: 4, crashes: 1, window: 2, wipes: 1},
	{name: "a member is replaced", script: replaced, commands: 1, terms: 4, crashes: 1, window: 2, wipes: 1,
		changes: []proto.MemberChange{removes("b")}, second: adds("b")},

	// In these a change has reached no other node, and the next leader is elected without it.
	{name: "a promotion is interrupted", script: interrupted, terms: 4, crashes: 1, window: 1, joining: "d",
		changes: learns("d"), second: becomes("d", proto.Voter)},
	{name: "a promotion is interrupted, with pre-votes", script: learnerIsAhead, preVotes: true, terms: 4, crashes: 1,
		window: 1, joining: "d", changes: learns("d"), second: becomes("d", proto.Voter)},
	{name: "a demotion is interrupted", script: interruptedAmongFour, terms: 4, crashes: 1, window: 1, joining: "d",
		changes: adds("d"), second: becomes("d", proto.Learner)},
	{name: "a removal is interrupted", script: interruptedAmongFour, terms: 4, crashes: 1, window: 1, joining: "d",
		changes: adds("d"), second: []proto.MemberChange{removes("d")}},
	{name: "an addition is interrupted", script: addedAgain, terms: 4, crashes: 1, window: 1, joining: "d",
		changes: learns("d"), second: []proto.MemberChange{removes("d")}, third: adds("d")},
}

// adds returns the change that adds a voter.
func adds(id proto.NodeID) []proto.MemberChange {
	return []proto.MemberChange{{Kind: proto.ChangeAdd, Member: proto.Member{ID: id, Address: "address " + string(id), Role: proto.Voter}}}
}

// learns returns the change that adds a learner.
func learns(id proto.NodeID) []proto.MemberChange {
	changes := adds(id)
	changes[0].Member.Role = proto.Learner
	return changes
}

// becomes returns the change that gives a member another role.
func becomes(id proto.NodeID, role proto.MemberRole) []proto.MemberChange {
	changes := adds(id)
	changes[0].Kind, changes[0].Member.Role = proto.ChangeUpdate, role
	return changes
}

const (
	// firstChange has a make the first change, and all nodes learn that it is committed.
	firstChange = `timeout a; write a; vote a b; write b; voted b a; settle abc; change a; settle abcd`
	// lastChangeIsLost leaves a change on the disk of a alone. b leads the next term, and has sent nothing yet.
	lastChangeIsLost = `change a; write a; crash a; lose append; timeout b; write b; vote b c; write c; voted c b; write b;
		lose vote; lose heartbeat`
	// interrupted does that to the second change.
	interrupted = firstChange + `; ` + lastChangeIsLost
	// interruptedAmongFour is the same for four voters.
	interruptedAmongFour = firstChange + `; change a; write a; crash a; lose append; timeout b; write b; vote b c; write c; vote b d; write d;
		voted c b; voted d b; write b; lose vote; lose heartbeat`
	// learnerIsAhead is interrupted with pre-votes, after which the first entry of b reaches only d.
	learnerIsAhead = `timeout a; settle abc; change a; settle abcd; change a; write a; crash a; lose append;
		timeout b; vote b c; voted c b; write b; vote b c; write c; voted c b; write b; append b d; write d;
		lose vote; lose voted; lose heartbeat`
	// addedAgain has a add the learner d, remove it unnoticed, and add it as a voter. That is interrupted. b sends its
	// log to d, so that d learns of its removal.
	addedAgain = firstChange + `; change a; settle abc; ` + lastChangeIsLost + `;
		append b d; write d; appended d b; append b d; write d; appended d b`
	// newLeader makes a the leader of term 2, with its first entry on its disk.
	newLeader = `timeout a; write a; vote a b; write b; vote a c; write c;
		voted b a; write a; lose vote`
	// allNamed has the log of a new cluster name the disks of its three members, and all have it.
	allNamed = `timeout a; write a; vote a b; write b; vote a c; write c; voted b a; write a; heartbeat a c; write c; heard c a; write a; lose vote;
		append a b; write b; appended b a; append a c; write c; appended c a;
		append a b; write b; append a c; write c; appended b a; appended c a; lose heartbeat`
	// twoHaveIt has a command committed that c lacks, which campaigns.
	twoHaveIt = allNamed + `; command a; write a; append a b; write b; appended b a; timeout c; write c; lose heartbeat`
	// replaced removes b and adds it with a new disk, before the old disk has learned of either.
	replaced = allNamed + `; change a; write a; append a c; write c; appended c a; wipe b;
		write a; change a; write a; append a c; write c; append a b; write b; appended b a`
	// twoVoters makes a the leader of a and b, with its first entry committed.
	twoVoters = `timeout a; write a; vote a b; write b; voted b a; write a; lose vote;
		append a b; write b; appended b a; lose heartbeat`
	// leaderLeaves makes the leader of a, b and c remove itself. b has that entry on its disk.
	leaderLeaves = newLeader + `; append a b; write b; appended b a; change a; write a; append a b; write b;
		append a c; write c; appended c a; lose heartbeat`
	// jointPhase has them enter a joint phase with c, which has all that was before it.
	jointPhase = twoVoters + `; change a; write a; append a b; appended b a; append a b; write b;
		append a c; write c; appended c a; append a c; appended c a;
		append a c; write c; appended c a; append a c; write c; lose heartbeat`
	// jointEnds has all of them have that entry, and b the one that ends the phase.
	jointEnds = jointPhase + `; appended c a; append a c; write c; appended b a; appended c a; write a;
		append a b; write b; append a c; lose heartbeat`
	// oneVoter has a, which is alone, enter a joint phase with b and c, and these have
	// the entry that says so before a has it on its disk.
	oneVoter = `timeout a; write a; write a; change a;
		append a b; write b; appended b a; append a b; appended b a;
		append a b; write b; appended b a; append a b; write b; appended b a; append a b; write b;
		append a c; write c; appended c a; append a c; appended c a;
		append a c; write c; appended c a; append a c; write c; appended c a; append a c; lose heartbeat`
	// twoCommands gives that leader both commands. The first entry is committed, the
	// first command is on a majority of disks without the leader knowing it, and
	// the third node has nothing yet.
	twoCommands = newLeader + `; append a b; write b; appended b a;
		command a; write a; append a b; write b; command a; write a; lose heartbeat`
	// longOldLog leaves a with a command of term 2 that no other node has. b leads term 3 and has its first entry on a
	// majority of disks, without knowing it (§3.6.1).
	longOldLog = newLeader + `; command a; write a; lose append; timeout b; write b; vote b c; write c; voted c b; write b;
		crash a; vote b a; write a; append b c; write c; lose vote; lose heartbeat`
	// threeTerms leads into figure 3.7 of the thesis (§3.6.2). a has led term 2 and b term 3, each with an entry that
	// no other node has. a leads again in term 4, and has replicated the entry of term 2 to a majority.
	threeTerms = `timeout a; write a; vote a b; write b; vote a c; write c; voted c a; write a;
		timeout b; write b; vote b c; write c; voted c b; write b;
		crash a; vote b a; write a; lose vote; lose append;
		timeout a; write a; vote a c; write c; voted c a; write a; append a b; write b;
		append a c; appended c a; append a c; appended c a; append a c; write c;
		lose vote; lose heartbeat`
)

// No interleaving of actions violates a property.
func TestExploration(t *testing.T) {
	t.Parallel()
	places := make(chan struct{}, 2) // this bounds the memory, however many cores there are
	for _, s := range scopes {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			places <- struct{}{}
			defer func() { <-places }()
			t.Logf("%d commands, %d crashes, terms up to %d, %d entries under way to a follower, pre-votes %v", s.commands, s.crashes,
				s.terms, s.window, s.preVotes)
			x := newExplorer(s)
			x.trials = newElectionTrials(s, nil)
			states := statesToExplore()
			if s.hasFourNodes() { // these begin a few steps before what they are about
				states /= 5
			}
			x.explore(states, t.Logf)
			if x.found != nil {
				require.Fail(t, "a property is broken", "after %d steps: %s", x.found.depth, x.counterexample(x.found))
			}
			t.Logf("%d connected majorities have elected a leader, %d times one that is no voter in its log", x.trials.won, x.trials.wonByOthers)
			require.Positive(t, x.trials.won)
			steps, commit, replaced := x.coverage()
			t.Logf("highest commit index %d; of the distinct steps of a node %d replaced entries", commit, replaced)
			for h, n := range steps {
				t.Logf("%7d steps: a node %s", n, actionKind(h))
				elective := actionKind(h) == commanded || actionKind(h) == wiped && s.wipes == 0 ||
					actionKind(h) == reconfigured && len(s.changes) == 0
				require.True(t, n > 0 || s.script == "" || elective, "no node ever %s", actionKind(h))
			}
		})
	}
}
