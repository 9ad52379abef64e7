package sim

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/raft/raft/internal/ops/pagestyle"
)

// Trace records a run for display: the states of the nodes, each message, the faults and the timeline. A nil trace
// records nothing. Tracing does not change the run.
type Trace struct {
	world    *World
	names    []string
	describe func(message any) Label

	messages []*tracedMessage
	states   []tracedState
	faults   []tracedFault
	cuts     []*tracedCut
	lines    []tracedLine
	latest   []State          // of each node
	open     map[[2]int]*span // links that are cut at present
	healed   time.Duration
}

// Label describes a message.
type Label struct {
	Kind    string // one of a few, each with its colour
	Answer  bool
	Refused bool
	Text    string
}

// State is the state of a node at a time. Nodes have numbers, and -1 is none.
type State struct {
	Up, Frozen   bool
	Role         string
	Term         uint64
	Vote, Leader int
	Last         uint64 // entry of the log
	Durable      uint64 // the last one on disk
	Commit       uint64
	Applied      uint64
}

// span is a stretch of time; end is -1 as long as it is not over.
type span struct{ begin, end time.Duration }

type tracedMessage struct {
	span
	trace    *Trace
	from, to int
	fate     fate
	doubled  bool
	label    Label
}

// fate is what became of a message. trace.js depends on the numbers.
type fate int

const (
	underWay       fate = iota // when the run ended
	arrived                    // even if no process ran there
	lost                       // by a bad link
	cutOff                     // by a link that is cut
	lostWithStream             // with the stream, which broke
)

type tracedState struct {
	at   time.Duration
	node int
	State
}

type tracedFault struct {
	at time.Duration
	Fault
}

type tracedCut struct {
	*span
	from, to int
}

type tracedLine struct {
	at time.Duration
	Line
}

// Record starts a trace. names are those of the nodes, and describe labels each message given to the network.
func (w *World) Record(net *Network, names []string, describe func(message any) Label) *Trace {
	t := &Trace{world: w, names: names, describe: describe, latest: make([]State, len(names)), open: map[[2]int]*span{}, healed: -1}
	net.trace = t
	onLine := w.OnLine
	w.OnLine = func(at time.Duration, line Line) {
		t.lines = append(t.lines, tracedLine{at, line})
		if onLine != nil {
			onLine(at, line)
		}
	}
	return t
}

// Show records the current state of a node.
func (t *Trace) Show(node int, s State) {
	if t != nil && t.latest[node] != s {
		t.latest[node] = s
		t.states = append(t.states, tracedState{t.world.now, node, s})
	}
}

// message records that a message is sent.
func (t *Trace) message(from, to int, message any) *tracedMessage {
	if t == nil {
		return nil
	}
	m := &tracedMessage{span: span{t.world.now, -1}, trace: t, from: from, to: to, label: t.describe(message)}
	t.messages = append(t.messages, m)
	return m
}

func (m *tracedMessage) ends(f fate) {
	if m != nil {
		m.end, m.fate = m.trace.world.now, f
	}
}

func (m *tracedMessage) double(is bool) {
	if m != nil {
		m.doubled = is
	}
}

// fault records that a fault begins.
func (t *Trace) fault(f Fault) {
	if t != nil {
		t.faults = append(t.faults, tracedFault{t.world.now, f})
	}
}

// link records that a link is cut, or no longer.
func (t *Trace) link(from, to int, cut bool) {
	if t == nil {
		return
	}
	between := [2]int{from, to}
	switch s := t.open[between]; {
	case cut && s == nil:
		s = &span{t.world.now, -1}
		t.open[between] = s
		t.cuts = append(t.cuts, &tracedCut{s, from, to})
	case !cut && s != nil:
		s.end = t.world.now
		delete(t.open, between)
	}
}

// heal records that all faults are over.
func (t *Trace) heal() {
	if t == nil {
		return
	}
	t.healed = t.world.now
	for between := range t.open {
		t.link(between[0], between[1], false)
	}
}

var (
	//go:embed trace.html
	traceHTML string
	//go:embed trace.css
	traceCSS string
	//go:embed trace.js
	traceJS string
)

// dataMark is where the page has its data.
const dataMark = "{{run}}"

// WritePage writes the trace as one self-contained page. title and remarks describe the run, and verdict is the
// broken invariant, or nil.
func (t *Trace) WritePage(w io.Writer, title string, remarks []string, verdict error) error {
	data, err := json.Marshal(t.data(title, remarks, verdict)) // escapes <, so that the data cannot end the script element
	if err == nil {
		page, _ := pagestyle.Page(traceHTML, traceCSS, traceJS)
		_, err = io.WriteString(w, strings.Replace(page, dataMark, string(data), 1))
	}
	return err
}

// pageData is a run as trace.js reads it. Times are microseconds, or -1 for none. A "word" is an index into Words.
type pageData struct {
	Title    string   `json:"title"`
	Remarks  []string `json:"remarks"`
	Verdict  string   `json:"verdict"` // empty if all invariants held
	Events   int      `json:"events"`
	End      int64    `json:"end"`
	Healed   int64    `json:"healed"`
	Nodes    []string `json:"nodes"`
	Words    []string `json:"words"`
	Messages []row    `json:"messages"` // from, to, sent, ended, fate, flags (1 answer, 2 refused, 4 doubled), kind word, text word
	States   []row    `json:"states"`   // at, node, flags (1 up, 2 frozen), role word, term, vote, leader, last, durable, commit, applied
	Faults   []row    `json:"faults"`   // number, kind word, begin, end, scope, node, peer, level in percent
	Cuts     []row    `json:"cuts"`     // from, to, begin, end
	Lines    []row    `json:"lines"`    // at, node, peer, kind word, text word
}

type row []int64

func (t *Trace) data(title string, remarks []string, verdict error) pageData {
	page := pageData{Title: title, Remarks: remarks, Events: t.world.Events(), End: micros(t.world.now), Healed: micros(t.healed), Nodes: t.names}
	if verdict != nil {
		page.Verdict = verdict.Error()
	}
	words := map[string]int64{}
	word := func(s string) int64 {
		n, ok := words[s]
		if !ok {
			n = int64(len(words))
			words[s] = n
			page.Words = append(page.Words, s)
		}
		return n
	}
	for _, m := range t.messages {
		flags := flag(m.label.Answer, 1) | flag(m.label.Refused, 2) | flag(m.doubled, 4)
		page.Messages = append(page.Messages, row{
			int64(m.from), int64(m.to), micros(m.begin), micros(m.end), int64(m.fate), flags, word(m.label.Kind), word(m.label.Text),
		})
	}
	for _, s := range t.states {
		flags := flag(s.Up, 1) | flag(s.Frozen, 2)
		page.States = append(page.States, row{
			micros(s.at), int64(s.node), flags, word(s.Role), int64(s.Term), int64(s.Vote), int64(s.Leader),
			int64(s.Last), int64(s.Durable), int64(s.Commit), int64(s.Applied),
		})
	}
	over := t.world.now
	if t.healed >= 0 {
		over = t.healed
	}
	for _, f := range t.faults {
		page.Faults = append(page.Faults, row{
			int64(f.Number), word(f.Kind.String()), micros(f.at), micros(min(f.at+f.For, over)),
			int64(f.Kind.scope()), int64(f.Node), int64(f.Peer), int64(100 * f.Level),
		})
	}
	for _, c := range t.cuts {
		page.Cuts = append(page.Cuts, row{int64(c.from), int64(c.to), micros(c.begin), micros(c.end)})
	}
	for _, l := range t.lines {
		page.Lines = append(page.Lines, row{micros(l.at), int64(l.Node), int64(l.Peer), word(l.Kind), word(l.Text)})
	}
	return page
}

func micros(d time.Duration) int64 {
	if d < 0 {
		return -1
	}
	return d.Microseconds()
}

func flag(set bool, value int64) int64 {
	if set {
		return value
	}
	return 0
}

// String says how much was recorded.
func (t *Trace) String() string {
	return fmt.Sprintf("%d messages, %d states of nodes, %d faults, %d lines", len(t.messages), len(t.states), len(t.faults), len(t.lines))
}
