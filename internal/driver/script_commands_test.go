package driver

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/membership"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// The commands of scripts. First, those that set up the cluster.

func (s *script) makeNodes() {
	names := s.names(nil)
	if len(names) == 0 {
		s.mistake("a node is missing")
	}
	var joiners []string
	if s.optional("joining") {
		joiners = s.names(names)
	}
	founding := s.optional("founding")
	files := s.optional("in", "files")
	s.rig = newRig(s.t, strings.Join(names, " "))
	s.rig.addJoiners(strings.Join(joiners, " "))
	s.rig.watch, s.rig.sent, s.rig.ended = s.printStep, s.printMessage, s.printOutcome
	s.rig.founding = founding
	clear(s.run)
	if files {
		s.rig.inFiles()
	}
}

// names reads the names of nodes, up to the next keyword. It refuses names that are taken.
func (s *script) names(taken []string) []string {
	var names []string
	for len(s.words) > 0 && !slices.Contains([]string{"joining", "founding", "in"}, s.words[0]) {
		name := s.word("")
		if slices.Contains(names, name) || slices.Contains(taken, name) || !proto.IsValidID(proto.NodeID(name)) {
			s.mistake("%q cannot be the name of a node", name)
		}
		names = append(names, name)
	}
	return names
}

func (s *script) setLimits() {
	batch, window, chunk := 1<<20, 64, 256<<10
	for len(s.words) > 0 {
		what, n := s.word(""), int(s.number(s.word("a number")))
		switch what {
		case "batch":
			batch = n
		case "window":
			window = n
		case "cache":
			s.rig.cache = n
		case "chunk":
			chunk = n
		case "sync":
			s.rig.syncBytes = int64(n)
		case "snapshots":
			s.rig.snapshotEntries = n
		case "trailing":
			s.rig.trailingEntries = n
		default:
			s.mistake("there is no limit %q", what)
		}
	}
	s.rig.tune = func(c *core.Settings) { c.MaxBatchBytes, c.MaxInflightMessages, c.ChunkBytes = batch, window, chunk }
}

func (s *script) setSeed() { s.rig.seed = s.number(s.word("a number")) }

func (s *script) start() { s.each(s.rig.start) }

func (s *script) lead() {
	id := s.node()
	s.silently(func() {
		for _, other := range s.rig.ids {
			if !s.rig.nodes[other].joins {
				s.rig.start(other)
			}
		}
		s.rig.elect(id)
	})
}

// silently hides all lines meanwhile.
func (s *script) silently(do func()) {
	before := s.hidden
	s.hidden = map[string]bool{}
	for _, kind := range lineKinds {
		s.hidden[kind] = true
	}
	do()
	s.hidden = before
}

func (s *script) startGiven() {
	id := s.node()
	if s.rig.nodes[id].started {
		s.mistake("%s was started before", id)
	}
	state, err := parseState(s.rest)
	if err != nil {
		s.mistake("%v", err)
	}
	s.rest = ""
	s.rig.startAt(id, state)
}

// Time, and elections.

func (s *script) pass() { s.rig.pass(s.time()) }

func (s *script) skip() { s.rig.skip(s.time()) }

func (s *script) tick() { s.rig.do(s.running()) }

func (s *script) timeOut() { s.rig.timeOut(s.running()) }

func (s *script) leaderEnded() { s.each(s.rig.reportLeaderEnded) }

func (s *script) elect() { s.rig.elect(s.running()) }

func (s *script) appoint() { s.rig.appoint(s.running()) }

// The network.

func (s *script) deliver() {
	taken := s.messages()
	for _, p := range taken {
		if n := s.rig.nodes[p.to]; !p.lost && (!n.started || n.frozen) {
			s.mistake("%s does not run: %s", p.to, packetLine(p))
		}
	}
	for _, p := range taken {
		s.rig.deliver(p)
	}
}

func (s *script) drop() {
	for _, p := range s.messages() {
		s.rig.lose(p)
		for _, loss := range s.rig.remove(func(q *packet) bool { return q.lost && q.link == p.link && q.request == p.request }) {
			s.rig.deliver(loss)
		}
	}
}

func (s *script) repeat() {
	for _, p := range s.messages() {
		again := *p
		s.rig.inFlight = append(s.rig.inFlight, p, &again)
	}
}

func (s *script) send() {
	l := s.link(false)
	s.arrive(l, l.to)
}

func (s *script) misdeliver() {
	to := s.node()
	s.arrive(s.link(false), to)
}

// arrive delivers a request on a link, or one that has left it.
func (s *script) arrive(l link, to proto.NodeID) {
	message := s.message()
	if strings.HasSuffix(messageKind(message), "Answer") {
		s.mistake("answers are sent with reply")
	}
	if !s.rig.awake(to) {
		s.mistake("%s does not run", to)
	}
	s.rig.fillHeader(l.from, l.to, message.(proto.PeerRequest))
	s.rig.deliver(&packet{link: link{l.from, to}, run: s.rig.nodes[l.from].run, request: message.(proto.PeerRequest)})
}

func (s *script) reply() {
	l := s.link(false)
	answer := s.message()
	kind := messageKind(answer)
	if !strings.HasSuffix(kind, "Answer") {
		s.mistake("requests are sent with send")
	}
	if s.rig.nodes[l.from].started || !s.rig.awake(l.to) {
		s.mistake("%s answers itself, or %s does not run", l.from, l.to)
	}
	for i, p := range s.rig.inFlight {
		if p.link == (link{l.to, l.from}) && answerKind(p.request) == kind && !p.lost {
			s.rig.inFlight = slices.Delete(s.rig.inFlight, i, i+1)
			fillAnswer(answer, p.request, s.rig.nodes[l.from].incarnation)
			s.rig.deliver(&packet{link: l, run: p.run, request: p.request, answer: answer.(proto.PeerResponse)})
			return
		}
	}
	s.mistake("%s has asked %s nothing of the kind", l.to, l.from)
}

func (s *script) drain() { s.rig.drain() }

func (s *script) eachLink(visit func(from, to proto.NodeID)) {
	l := s.link(true)
	for _, from := range s.rig.ids {
		for _, to := range s.rig.ids {
			if from != to && (l.from == from || l.from == anyNode) && (l.to == to || l.to == anyNode) {
				visit(from, to)
			}
		}
	}
}

func (s *script) hold()    { s.eachLink(s.rig.hold) }
func (s *script) release() { s.eachLink(s.rig.release) }
func (s *script) block()   { s.eachLink(s.rig.block) }
func (s *script) isolate() { s.rig.isolate(s.node()) }
func (s *script) heal()    { s.rig.heal() }

// Disks, state machines and processes.

func (s *script) stall() { s.each(s.rig.stall) }

func (s *script) finish() {
	id := s.running()
	if s.rig.nodes[id].saving == nil {
		s.mistake("no write of %s is under way", id)
	}
	s.rig.finishWrite(id)
}

func (s *script) resume() { s.each(func(id proto.NodeID) { s.rig.nodes[id].stalled = false }) }

func (s *script) fail() {
	id := s.running()
	n := s.rig.nodes[id]
	if n.disk == nil || n.saving == nil {
		s.mistake("%s has no disk, or no write is under way", id)
	}
	step := s.word("write or sync")
	kind, known := map[string]vfs.OpKind{"write": vfs.OpWrite, "sync": vfs.OpSync}[step]
	if !known {
		s.mistake("%q is no step of a write", step)
	}
	n.disk.Inject(vfs.Nth(kind, 1, vfs.ErrIO))
	err := n.storage.Save(*n.saving)
	n.disk.Inject(nil)
	require.Error(s.t, err)
	n.saving = nil
	s.rig.do(id, NodeFailed{err})
}

func (s *script) delay()   { s.setPace(true) }
func (s *script) undelay() { s.setPace(false) }

func (s *script) setPace(slow bool) {
	switch what := s.word("reads, commands or snapshots"); what {
	case "reads":
		s.rig.nodes[s.node()].readsStalled = slow
	case "commands":
		s.rig.nodes[s.node()].slow = slow
	case "snapshots":
		s.rig.nodes[s.node()].snapshots.slow = slow
	default:
		s.mistake("%q cannot be delayed", what)
	}
}

func (s *script) freeze() { s.each(func(id proto.NodeID) { s.rig.nodes[id].frozen = true }) }
func (s *script) thaw()   { s.each(func(id proto.NodeID) { s.rig.nodes[id].frozen = false }) }

func (s *script) crash() {
	id := s.node()
	if s.optional("after", "the", "write") {
		s.rig.crashAfterWrite(id)
		return
	}
	s.rig.crash(id)
}

func (s *script) power() {
	id := s.node()
	n := s.rig.nodes[id]
	if n.disk == nil {
		s.mistake("%s has no disk", id)
	}
	operations := 0
	switch {
	case s.optional("before", "the", "write"):
		operations = 1
	case s.optional("before", "the", "sync"):
		operations = 2
	case s.optional("after", "the", "sync"):
		operations = 3
	}
	mode := s.lossMode()
	if operations > 0 {
		if n.saving == nil {
			s.mistake("no write of %s is under way", id)
		}
		n.disk.FailAfter(n.disk.Operations() + operations)
		_ = n.storage.Save(*n.saving) // the node never learns the result
	}
	n.disk = n.disk.CrashClone(mode, s.rig.seed)
	s.rig.forget(id)
}

func (s *script) restart() {
	s.each(func(id proto.NodeID) {
		if !s.rig.nodes[id].started {
			s.mistake("%s was not started before", id)
		}
		s.rig.restart(id)
	})
}

func (s *script) wipe() {
	id := s.node()
	s.rig.wipe(id)
	s.rig.start(id)
}

// Callers.

var sizedCommand = regexp.MustCompile(`^(\w+)\*(\d+)$`)

func (s *script) propose() {
	id := s.running()
	commands := []string{}
	for len(commands) == 0 || len(s.words) > 0 {
		command := s.word("a command")
		if m := sizedCommand.FindStringSubmatch(command); m != nil {
			command = strings.Repeat(m[1], int(s.number(m[2])))
		}
		commands = append(commands, command)
	}
	s.rig.propose(id, commands...)
}

func (s *script) snapshot() {
	s.each(func(id proto.NodeID) {
		s.rig.wantSnapshot(id, func(index proto.Index, err error) {
			switch {
			case s.hidden["answers"]:
			case err != nil:
				s.print("%s answers that it has no snapshot: %s", id, proto.ErrorText(err))
			default:
				s.print("%s answers that it has a snapshot of entry %d", id, index)
			}
		})
	})
}

func (s *script) changeMembers() {
	id := s.running()
	var expected proto.Index
	if s.optional("based", "on") {
		expected = proto.Index(s.number(s.word("an index")))
	}
	changes := s.readChanges()
	s.rig.do(id, membership.ChangeRequested{Expected: expected, Changes: changes, Done: func(index proto.Index, err error) {
		switch {
		case s.hidden["answers"]:
		case err != nil:
			s.print("%s answers that the members are not changed: %s", id, proto.ErrorText(err))
		default:
			s.print("%s answers that the members are those of entry %d", id, index)
		}
	}})
	s.rig.answerDiskQueries(id)
}

// readChanges reads the changes behind the colon.
func (s *script) readChanges() []proto.MemberChange {
	makes := map[string]func(proto.NodeID) proto.MemberChange{
		"add": s.rig.adds, "learn": s.rig.addsLearner, "promote": s.rig.promotes, "demote": s.rig.demotes, "remove": removes,
	}
	var changes []proto.MemberChange
	for text := range strings.SplitSeq(s.rest, ", ") {
		s.words = append(s.words, strings.Fields(text)...)
		make, known := makes[s.word("a change")]
		if !known {
			s.mistake("%q is no change", text)
		}
		changes = append(changes, make(s.node()))
	}
	s.rest = ""
	return changes
}

func (s *script) transferLeadership() {
	id := s.running()
	var to proto.NodeID
	if s.optional("to") {
		to = s.node()
	}
	s.rig.do(id, leading.TransferRequested{To: to, Done: func(_ proto.Index, err error) {
		switch {
		case s.hidden["answers"]:
		case err != nil:
			s.print("%s answers that it did not hand over: %s", id, proto.ErrorText(err))
		default:
			s.print("%s answers that %s leads", id, s.rig.core(id).Leader())
		}
	}})
}

// Inspection.

func (s *script) members() {
	s.eachOrAll(func(id proto.NodeID) {
		if !s.rig.up(id) {
			return
		}
		c := s.rig.core(id)
		line := membersLine(c.Configuration())
		if len(earlier(c)) > 0 || c.Configuration().Index > 1 {
			line += fmt.Sprintf(", since entry %d", c.Configuration().Index)
		}
		for _, before := range slices.Backward(earlier(c)) {
			line += fmt.Sprintf("; since %d %s", before.Index, membersLine(before))
		}
		s.print("%s: %s", id, line)
	})
}

var lineKinds = []string{"notes", "commits", "writes", "messages", "heartbeats", "answers", "times"}

func (s *script) show() { s.setHidden(false) }
func (s *script) hide() { s.setHidden(true) }

func (s *script) setHidden(hidden bool) {
	for kind := s.word("a kind of lines"); ; kind = s.word("") {
		if !slices.Contains(lineKinds, kind) {
			s.mistake("there are no lines of the kind %q", kind)
		}
		s.hidden[kind] = hidden
		if len(s.words) == 0 {
			return
		}
	}
}

func (s *script) state() {
	s.eachOrAll(func(id proto.NodeID) {
		if s.rig.nodes[id].started || s.rig.up(id) {
			s.print("%s", stateLine(s.rig, id))
		}
	})
}

func (s *script) disk() {
	s.each(func(id proto.NodeID) {
		n := s.rig.nodes[id]
		if n.disk != nil && n.driver == nil {
			s.mistake("%s must run for its files to be read", id)
		}
		s.print("%s", diskLine(n))
	})
}

func (s *script) peers() {
	for _, p := range s.rig.nodes[s.running()].driver.status(s.rig.now).Peers {
		s.print("%s", peerLine(p))
	}
}

func (s *script) inFlight() {
	for _, line := range s.inFlightLines() {
		s.print("%s", line)
	}
}

func (s *script) inFlightLines() []string {
	var lines []string
	for _, p := range s.rig.inFlight {
		lines = append(lines, packetLine(p))
	}
	return lines
}

func (s *script) applied() {
	s.eachOrAll(func(id proto.NodeID) {
		if s.rig.up(id) {
			s.print("%s: %s", id, appliedLine(s.rig.nodes[id].machine))
		}
	})
}

func (s *script) why() {
	id := s.running()
	s.print("%s: %s", id, orNothing(s.rig.reason(id)))
}

func (s *script) healthy() {
	s.silently(s.rig.requireHealthy)
	leader := s.rig.leader()
	s.print("%s leads in term %d, and all members are equal", leader, s.rig.core(leader).Term())
}
