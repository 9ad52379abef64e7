package driver

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
)

var rewrite = flag.Bool("rewrite", false, "write the files under testdata anew")

// The scripts in testdata/scripts are scenarios of the core and the driver, step by step. A command starts a line,
// and its output is indented below it. Lines that start with # explain the scenario. The nodes are those of the
// rig, whose checks run all the time.
//
// Disks, state machines, reads and snapshot work proceed by themselves after each command, unless they are
// stalled. Messages stay in flight until a command delivers, drops or repeats them, or drain or pass delivers them
// all.
//
// What is printed, in the order in which it happens:
//
//	a: FACT -> ACTION            a log line of the core
//	a, of b: FACT -> ACTION      the same, where "it" in the fact is b
//	a commits 3                  its commit index is 3 now
//	a writes term 2, vote a      a write is handed to its disk
//	a -> b: RequestVote(...)     a message leaves
//	a answers x: ...             the outcome of the command x, proposed at a
//	a answers that ...           the result of another call at a
//	a restores 10@2              its state machine becomes what its snapshot says
//	a stops: ...                 its process ends, with the reason
//
// Heartbeats and their answers are hidden until they are asked for with show.

// script is a running script.
type script struct {
	t      *testing.T
	rig    *rig
	words  []string                     // of the command that are not read yet
	rest   string                       // the command behind its first colon
	hidden map[string]bool              // kinds of lines that are not printed
	commit map[proto.NodeID]proto.Index // as printed last
	run    map[proto.NodeID]int         // for which that holds
	out    []string
}

// scriptCommand is a word of the language.
type scriptCommand struct {
	name, usage string
	run         func(*script)
}

// scriptCommands are all commands of the language. A LINK is written a -> b, and * stands for any node. A KIND is
// the word before a message's parenthesis. #2 selects the second matching message; without it all are selected.
// Times are written as 2 timeouts, 1 heartbeat or 150ms.
var scriptCommands = []scriptCommand{
	// The cluster at the start.
	{"nodes", "nodes NAME... [joining NAME...] [founding] [in files]: members of a new cluster, and future members; none runs yet; " +
		"founding: the log does not name the members' disks yet; in files: on disks that can lose power", (*script).makeNodes},
	{"limits", "limits [batch BYTES] [window MESSAGES] [cache BYTES] [chunk BYTES] [sync BYTES] [snapshots ENTRIES] " +
		"[trailing ENTRIES]: of nodes that start from now on", (*script).setLimits},
	{"seed", "seed NUMBER: of the random source of nodes that start from now on", (*script).setSeed},
	{"start", "start NODE...: for the first time, with only the first configuration, or empty if it is joining", (*script).start},
	{"lead", "lead NODE: all members start for the first time, and this one is elected, of which nothing is printed", (*script).lead},
	{"given", "given NODE: log RUNS[, term N][, vote NODE][, commit N][, compacted N][, snapshot N][, cold][, restarted]: " +
		"it runs in this state; by default its snapshot covers what is compacted", (*script).startGiven},

	// Time, and elections.
	{"pass", "pass TIME: with all that happens in it, but for what is held, stalled or frozen", (*script).pass},
	{"skip", "skip TIME: at once; no election wait ends", (*script).skip},
	{"tick", "tick NODE: it does what is due by now", (*script).tick},
	{"timeout", "timeout NODE: its election wait is over", (*script).timeOut},
	{"leader-ended", "leader-ended NODE...: its transport reports that the process of its leader has ended", (*script).leaderEnded},
	{"elect", "elect NODE: it campaigns after a quiet timeout, all messages are delivered, and it wins", (*script).elect},
	{"appoint", "appoint NODE: it campaigns, and wins with the votes of members that do not run", (*script).appoint},

	// The network.
	{"deliver", "deliver LINK [KIND] [#N]", (*script).deliver},
	{"drop", "drop LINK [KIND] [#N]: the node that waits for the answer gets an error at once", (*script).drop},
	{"repeat", "repeat LINK [KIND] [#N]: a copy of it is in flight too", (*script).repeat},
	{"send", "send LINK: MESSAGE: a request by hand, which arrives at once", (*script).send},
	{"misdeliver", "misdeliver NODE LINK: MESSAGE: the same, and it arrives at that node", (*script).misdeliver},
	{"reply", "reply LINK: MESSAGE: an answer by hand, for a member that does not run; it arrives at once", (*script).reply},
	{"drain", "drain: all messages are delivered, and those that they cause", (*script).drain},
	{"hold", "hold LINK: drain and pass leave its messages in flight", (*script).hold},
	{"release", "release LINK: ends a hold", (*script).release},
	{"block", "block LINK: messages are lost from now on, including those in flight", (*script).block},
	{"isolate", "isolate NODE: block all its links, in both directions", (*script).isolate},
	{"heal", "heal: no link is blocked or held", (*script).heal},

	// Disks, state machines and processes.
	{"stall", "stall NODE...: its disk ends no write by itself", (*script).stall},
	{"finish", "finish NODE: its disk ends the write under way", (*script).finish},
	{"resume", "resume NODE...: its disk is as before", (*script).resume},
	{"fail", "fail NODE write|sync: this step of the write under way returns an input/output error; what was not synced is dropped", (*script).fail},
	{"delay", "delay reads|commands|snapshots NODE: its reads of entries, its state machine or its snapshot work stop", (*script).delay},
	{"undelay", "undelay reads|commands|snapshots NODE: ends a delay", (*script).undelay},
	{"freeze", "freeze NODE...: its process is paused without noticing", (*script).freeze},
	{"thaw", "thaw NODE...: it goes on", (*script).thaw},
	{"crash", "crash NODE [after the write]: its process ends, before the write under way or right after it", (*script).crash},
	{"power", "power NODE [before the write|before the sync|after the sync] [lose|keep|tear|scatter]: " +
		"it loses power; what becomes of bytes that are not synced", (*script).power},
	{"restart", "restart NODE...", (*script).restart},
	{"wipe", "wipe NODE: it starts on a new disk, under its old name", (*script).wipe},

	// Callers.
	{"propose", "propose NODE COMMAND...: in one batch; x*100 is a command of 100 bytes", (*script).propose},
	{"snapshot", "snapshot NODE...: a caller requests a snapshot", (*script).snapshot},
	{"change", "change NODE [based on N]: add|learn|promote|demote|remove NODE, ...: " +
		"a caller changes the members; learn adds a learner", (*script).changeMembers},
	{"transfer", "transfer NODE [to NODE]: a caller requests a leadership transfer", (*script).transferLeadership},

	// Inspection.
	{"show", "show KIND...: notes, commits, writes, messages, heartbeats, answers or times are printed", (*script).show},
	{"hide", "hide KIND...: they are not", (*script).hide},
	{"state", "state [NODE...]", (*script).state},
	{"disk", "disk NODE...: what its storage holds", (*script).disk},
	{"members", "members [NODE...]: the configuration in force, and those before it that are kept", (*script).members},
	{"peers", "peers NODE: what a leader knows of the others", (*script).peers},
	{"inflight", "inflight: the messages that are in flight", (*script).inFlight},
	{"applied", "applied [NODE...]: the commands applied since its start, and those from a snapshot in parentheses", (*script).applied},
	{"why", "why NODE: the reason that its status gives", (*script).why},
	{"healthy", "healthy: left alone, the cluster has one leader, a fresh command succeeds, and all members are equal", (*script).healthy},
}

func TestScript(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/scripts/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			output, problems := runScript(t, filepath.ToSlash(file), string(text))
			if *rewrite {
				require.NoError(t, os.WriteFile(file, []byte(output), 0o644))
			}
			for _, p := range problems {
				if p.mistake || !*rewrite {
					t.Error(p.text)
				}
			}
		})
	}
}

// problem is what is wrong with a script, with file and line.
type problem struct {
	text    string
	mistake bool // not only other output than before
}

// runScript runs a script, and returns it with its current output. It stops at the first invalid command.
func runScript(t *testing.T, file, text string) (output string, problems []problem) {
	s := &script{t: t, hidden: map[string]bool{"heartbeats": true, "times": true}, commit: map[proto.NodeID]proto.Index{}, run: map[proto.NodeID]int{}}
	blocks := scriptBlocks(text)
	for i, b := range blocks {
		where := fmt.Sprintf("%s:%d", file, b.line)
		if b.command != "" {
			out, mistake := s.execute(where, b.command)
			if mistake != "" {
				for _, rest := range blocks[i:] {
					output += rest.String()
				}
				return output, append(problems, problem{fmt.Sprintf("%s: %s: %s", where, b.command, mistake), true})
			}
			if diff := lineDiff(b.output, out); diff != "" {
				problems = append(problems, problem{fmt.Sprintf("%s: %s: the output differs (- before, + now):\n%s", where, b.command, diff), false})
			}
			blocks[i].output = out
		}
		output += blocks[i].String()
	}
	return output, problems
}

// scriptBlock is a command with its output, or a line of something else.
type scriptBlock struct {
	line    int
	other   string // a comment, or nothing
	command string
	output  []string
}

func (b scriptBlock) String() string {
	if b.command == "" {
		return b.other + "\n"
	}
	return strings.Join(append([]string{b.command}, indented(b.output)...), "\n") + "\n"
}

func indented(lines []string) []string {
	var with []string
	for _, line := range lines {
		with = append(with, "  "+line)
	}
	return with
}

func scriptBlocks(text string) []scriptBlock {
	var blocks []scriptBlock
	for i, line := range strings.Split(strings.TrimSuffix(text, "\n"), "\n") {
		last := len(blocks) - 1
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
			blocks = append(blocks, scriptBlock{line: i + 1, other: line})
		case strings.HasPrefix(line, "  ") && last >= 0 && blocks[last].command != "":
			blocks[last].output = append(blocks[last].output, strings.TrimPrefix(line, "  "))
		default:
			blocks = append(blocks, scriptBlock{line: i + 1, command: line})
		}
	}
	return blocks
}

// mistake is the panic value of a handler whose command is invalid.
type mistake string

func (s *script) mistake(format string, args ...any) { panic(mistake(fmt.Sprintf(format, args...))) }

// execute runs a command, and then the work of the disks and state machines.
func (s *script) execute(where, line string) (out []string, wrong string) {
	fields := strings.Fields(line)
	at := slices.IndexFunc(scriptCommands, func(c scriptCommand) bool { return c.name == fields[0] })
	if at < 0 {
		return nil, "there is no such command"
	}
	command, done := scriptCommands[at], false
	defer func() {
		switch r := recover().(type) {
		case nil:
			if !done { // the test ends here: a check of the rig failed
				s.t.Logf("%s: %s\n%s", where, line, strings.Join(s.out, "\n"))
			}
		case mistake:
			wrong = fmt.Sprintf("%s\nusage: %s", string(r), command.usage)
		default:
			wrong = fmt.Sprintf("panic: %v\n%s\n%s", r, strings.Join(s.out, "\n"), debug.Stack())
		}
	}()
	head, rest, _ := strings.Cut(line, ":")
	s.words, s.rest, s.out = strings.Fields(head)[1:], strings.TrimSpace(rest), nil
	if s.rig == nil && command.name != "nodes" {
		s.mistake("the first command is nodes")
	}
	command.run(s)
	if len(s.words) > 0 || s.rest != "" {
		s.mistake("%q is left over", strings.TrimSpace(strings.Join(s.words, " ")+" "+s.rest))
	}
	for s.rig.workOne() {
	}
	done = true
	return s.out, ""
}

// Reading the words of a command.

func (s *script) word(what string) string {
	if len(s.words) == 0 {
		s.mistake("%s is missing", what)
	}
	w := s.words[0]
	s.words = s.words[1:]
	return w
}

// optional reads some words, if they come next.
func (s *script) optional(words ...string) bool {
	if len(s.words) < len(words) || !slices.Equal(s.words[:len(words)], words) {
		return false
	}
	s.words = s.words[len(words):]
	return true
}

func (s *script) number(word string) uint64 {
	n, err := strconv.ParseUint(word, 10, 63)
	if err != nil {
		s.mistake("%q is not a number", word)
	}
	return n
}

func (s *script) node() proto.NodeID { return s.nodeNamed(s.word("a node")) }

func (s *script) nodeNamed(word string) proto.NodeID {
	if !slices.Contains(s.rig.ids, proto.NodeID(word)) {
		s.mistake("there is no node %q", word)
	}
	return proto.NodeID(word)
}

// running is a node that runs and is not frozen.
func (s *script) running() proto.NodeID {
	id := s.node()
	if !s.rig.awake(id) {
		s.mistake("%s does not run", id)
	}
	return id
}

// each calls visit with every node that is named, and needs one at least.
func (s *script) each(visit func(id proto.NodeID)) {
	for visit(s.node()); len(s.words) > 0; {
		visit(s.node())
	}
}

// eachOrAll calls visit with every node that is named, or with all.
func (s *script) eachOrAll(visit func(id proto.NodeID)) {
	if len(s.words) > 0 {
		s.each(visit)
		return
	}
	for _, id := range s.rig.ids {
		visit(id)
	}
}

func (s *script) time() time.Duration {
	word := s.word("a time")
	if d, err := time.ParseDuration(word); err == nil && d >= 0 {
		return d
	}
	n, err := strconv.ParseFloat(word, 64)
	if err != nil || n < 0 {
		s.mistake("%q is not a time", word)
	}
	unit := map[string]time.Duration{"timeout": electionTimeout, "timeouts": electionTimeout, "heartbeat": heartbeatInterval,
		"heartbeats": heartbeatInterval}[s.word("timeouts or heartbeats")]
	if unit == 0 {
		s.mistake("times are in timeouts or heartbeats")
	}
	return time.Duration(n * float64(unit))
}

const anyNode = "*"

// link reads a -> b, in which each may be * if wild is set.
func (s *script) link(wild bool) link {
	end := func() proto.NodeID {
		if wild && s.optional(anyNode) {
			return anyNode
		}
		return s.node()
	}
	from := end()
	if !s.optional("->") {
		s.mistake("a link is written a -> b")
	}
	return link{from, end()}
}

// messages reads a link, an optional kind and an optional number, and takes those messages out of the network.
func (s *script) messages() []*packet {
	l := s.link(true)
	kind, nth := "", 0
	if len(s.words) > 0 && !strings.HasPrefix(s.words[0], "#") {
		kind = s.word("")
		if !slices.Contains(messageKinds, kind) {
			s.mistake("%q is not a kind of message", kind)
		}
	}
	if len(s.words) > 0 {
		nth = int(s.number(strings.TrimPrefix(s.word(""), "#")))
	}
	seen := 0
	taken := s.rig.remove(func(p *packet) bool {
		if l.from != anyNode && l.from != p.from || l.to != anyNode && l.to != p.to || kind != "" && kind != packetKind(p) {
			return false
		}
		seen++
		return nth == 0 || nth == seen
	})
	if len(taken) == 0 {
		s.mistake("no such message is under way:\n%s", strings.Join(indented(s.inFlightLines()), "\n"))
	}
	return taken
}

// message reads the text after the colon.
func (s *script) message() any {
	m, err := parseMessage(s.rig, s.rest)
	if err != nil {
		s.mistake("%v", err)
	}
	s.rest = ""
	return m
}

// Writing.

func (s *script) print(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if !s.hidden["times"] {
		line = fmt.Sprintf("[%v] %s", s.rig.now.Round(time.Millisecond), line)
	}
	s.out = append(s.out, line)
}

// printStep prints the results of a node's step, except its messages.
func (s *script) printStep(n *rigNode, events []core.Event, w Work) {
	for _, event := range events {
		if e, ok := event.(state.Restored); ok && !s.hidden["notes"] {
			s.print("%s restores %d@%d", n.id, e.ID.Index, e.ID.Term)
		}
	}
	for _, note := range w.LogLines {
		if s.hidden["notes"] {
			break
		}
		about := ""
		if note.Peer != "" {
			about = ", of " + string(note.Peer)
		}
		s.print("%s%s: %s -> %s", n.id, about, note.Fact, note.Action)
	}
	commit := n.driver.core.Commit()
	if s.run[n.id] == n.run && s.commit[n.id] != commit && !s.hidden["commits"] {
		s.print("%s commits %d", n.id, commit)
	}
	s.run[n.id], s.commit[n.id] = n.run, commit
	if w.Save != nil && w.Failure == nil && !s.hidden["writes"] {
		s.print("%s writes %s", n.id, batchLine(w.Save, loaded(n.storage)))
	}
	if w.Failure != nil {
		s.print("%s stops: %s", n.id, proto.ErrorText(w.Failure))
	}
}

// printMessage prints a message that leaves a node.
func (s *script) printMessage(p *packet) {
	kind := "messages"
	if strings.HasPrefix(packetKind(p), "Heartbeat") {
		kind = "heartbeats"
	}
	if s.hidden[kind] || s.hidden["messages"] {
		return
	}
	lost := ""
	if s.rig.blocked[p.link] {
		lost = " is lost"
	}
	s.print("%s%s", packetLine(p), lost)
}

// printOutcome prints the outcome of a command.
func (s *script) printOutcome(id proto.NodeID, command string, o *outcome) {
	unknown, refused := errors.Is(o.err, proto.ErrOutcomeUnknown), errors.Is(o.err, proto.ErrNotAccepted)
	require.Equal(s.t, o.err != nil, unknown != refused, "an error is of one class: %v", o.err)
	if s.hidden["answers"] {
		return
	}
	if o.err != nil {
		s.print("%s answers %s: %s", id, shortened(command), proto.ErrorText(o.err))
		return
	}
	s.print("%s answers %s: %s, at %d@%d", id, shortened(command), shortened(string(o.result.Response)), o.result.Index, o.result.Term)
}

// shortened abbreviates commands that are there for their size.
func shortened(command string) string {
	if len(command) <= 40 {
		return command
	}
	return fmt.Sprintf("%s... (%d bytes)", command[:10], len(command))
}

// lineDiff returns how two outputs differ, with all lines that are the same.
func lineDiff(before, now []string) string {
	if slices.Equal(before, now) {
		return ""
	}
	// common[i][j]: how many lines before[i:] and now[j:] have in common.
	common := make([][]int, len(before)+1)
	for i := range common {
		common[i] = make([]int, len(now)+1)
	}
	for i, b := range slices.Backward(before) {
		for j := len(now) - 1; j >= 0; j-- {
			common[i][j] = max(common[i+1][j], common[i][j+1])
			if b == now[j] {
				common[i][j] = common[i+1][j+1] + 1
			}
		}
	}
	var lines []string
	for i, j := 0, 0; i < len(before) || j < len(now); {
		switch {
		case i < len(before) && j < len(now) && before[i] == now[j]:
			lines = append(lines, "    "+before[i])
			i, j = i+1, j+1
		case j == len(now) || i < len(before) && common[i+1][j] >= common[i][j+1]:
			lines = append(lines, "  - "+before[i])
			i++
		default:
			lines = append(lines, "  + "+now[j])
			j++
		}
	}
	return strings.Join(lines, "\n")
}
