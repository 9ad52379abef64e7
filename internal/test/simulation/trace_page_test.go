package simulation

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// record turns tracing on. It must be called before the run begins.
func (s *simulation) record() {
	var names []string
	for _, n := range s.nodes {
		names = append(names, string(n.id))
	}
	s.trace = s.world.Record(s.network, names, labelOf)
}

// writePage writes the page of a recorded run.
func (s *simulation) writePage(t *testing.T, name string, v variant, verdict error) {
	file, err := os.Create(name)
	require.NoError(t, err)
	title := fmt.Sprintf("seed %d", v.seed)
	remarks := []string{v.command(), fmt.Sprintf("%+v", s.settings)}
	require.NoError(t, s.trace.WritePage(file, title, remarks, verdict))
	require.NoError(t, file.Close())
	t.Logf("%s shows %v", name, s.trace)
}

// traceState adds the node's state to the trace.
func (n *node) traceState() {
	if n.trace == nil {
		return
	}
	state := sim.State{Frozen: n.frozen, Role: "down", Vote: -1, Leader: -1}
	if n.driver != nil {
		c := n.driver
		state = sim.State{
			Up: true, Frozen: n.frozen, Role: c.Role().String(), Term: uint64(c.Term()),
			Vote: n.numberOf(c.VotedFor()), Leader: n.numberOf(c.Leader()),
			Last: uint64(c.Last()), Durable: uint64(n.last), Commit: uint64(c.Commit()), Applied: uint64(n.driver.Applied()),
		}
	}
	n.trace.Show(n.number, state)
}

// labelOf describes a message for the trace page.
func labelOf(message any) sim.Label {
	switch m := message.(type) {
	case *proto.VoteRequest:
		text := fmt.Sprintf("%s for term %d? my log ends with %d of term %d", voting(m.PreVote), m.Term, m.LastLogIndex, m.LastLogTerm)
		return sim.Label{Kind: voting(m.PreVote), Text: text}
	case *proto.VoteResponse:
		text := fmt.Sprintf("%s granted in term %d", voting(m.PreVote), m.Term)
		label := sim.Label{Kind: voting(m.PreVote), Answer: true, Refused: !m.VoteGranted, Text: text}
		if label.Refused {
			label.Text = fmt.Sprintf("%s refused in term %d: %s", voting(m.PreVote), m.Term, refusals[m.Refusal])
		}
		return label
	case *proto.Heartbeat:
		return sim.Label{Kind: "heartbeat", Text: fmt.Sprintf("heartbeat of term %d, commit %d", m.Term, m.Commit)}
	case *proto.HeartbeatResponse:
		return sim.Label{Kind: "heartbeat", Answer: true, Text: fmt.Sprintf("acknowledged, term %d", m.Term)}
	case *proto.TimeoutNow:
		return sim.Label{Kind: "vote", Text: fmt.Sprintf("lead, after term %d", m.Term)}
	case *proto.TimeoutNowResponse:
		text := fmt.Sprintf("asked to lead: started is %v, term %d", m.Started, m.Term)
		return sim.Label{Kind: "vote", Answer: true, Refused: !m.Started, Text: text}
	case *proto.AppendEntries:
		text := fmt.Sprintf("append %s, after %d of term %d; term %d, commit %d",
			rangeOf(m.Entries), m.PrevLogIndex, m.PrevLogTerm, m.Term, m.LeaderCommit)
		return sim.Label{Kind: "append", Text: text}
	case *proto.AppendResponse:
		if !m.Success {
			text := fmt.Sprintf("rejected: no match at %d, conflict index %d; term %d", m.PrevLogIndex, m.ConflictIndex, m.Term)
			return sim.Label{Kind: "append", Answer: true, Refused: true, Text: text}
		}
		return sim.Label{Kind: "append", Answer: true, Text: fmt.Sprintf("have up to %d, term %d", m.Match, m.Term)}
	case *proto.InstallSnapshot:
		text := fmt.Sprintf("snapshot of entry %d: bytes %d to %d of %d, term %d",
			m.LastIndex, m.Offset, m.Offset+uint64(len(m.Data)), m.Size, m.Term)
		return sim.Label{Kind: "append", Text: text}
	case *proto.SnapshotResponse:
		if m.Match > 0 {
			return sim.Label{Kind: "append", Answer: true, Text: fmt.Sprintf("have up to %d, term %d", m.Match, m.Term)}
		}
		return sim.Label{Kind: "append", Answer: true, Text: fmt.Sprintf("send the snapshot from byte %d, term %d", m.Next, m.Term)}
	case *proto.ForwardRequest:
		if m.Kind == proto.ForwardPropose {
			return sim.Label{Kind: "append", Text: fmt.Sprintf("propose %q", m.Payload)}
		}
		questions := map[proto.ForwardKind]string{
			proto.ForwardReadIndex: "what is the read index?", proto.ForwardChecksum: "what is your checksum?",
			proto.ForwardRepair: "may I give my disk up?", proto.ForwardJoin: "may I join?",
			proto.ForwardCommands: "propose these commands", proto.ForwardOutcomes: "outcomes of your commands",
		}
		return sim.Label{Kind: "heartbeat", Text: cmp.Or(questions[m.Kind], "change the members")}
	case *proto.ForwardResponse:
		text := fmt.Sprintf("result of the forwarded call: entry %d, code %d %s", m.Index, m.Code, m.Message)
		return sim.Label{Kind: "append", Answer: true, Refused: m.Code != proto.CodeOK, Text: text}
	case error:
		return sim.Label{Kind: "error", Answer: true, Refused: true, Text: m.Error()}
	default:
		panic(fmt.Sprintf("no label for a %T", m))
	}
}

func voting(pre bool) string {
	if pre {
		return "pre-vote"
	}
	return "vote"
}

var refusals = map[proto.VoteRefusal]string{
	proto.RefusalNone: "no reason", proto.RefusalStaleTerm: "a later term here", proto.RefusalHasLeader: "there is a leader",
	proto.RefusalVoted: "voted for another", proto.RefusalLongerLog: "the log here is more up-to-date",
	proto.RefusalRestarted: "just restarted", proto.RefusalInstalling: "a snapshot is being installed",
}

func rangeOf(entries proto.Entries) string {
	switch entries.Len() {
	case 0:
		return "nothing"
	case 1:
		return fmt.Sprint(entries.First())
	default:
		return fmt.Sprintf("%d-%d", entries.First(), proto.LastIndex(entries))
	}
}

// tracedPage is the part of a page's data that the test checks. Package sim defines the rows.
type tracedPage struct {
	Title                                 string
	Words                                 []string
	Messages, States, Faults, Cuts, Lines [][]int
}

// The page of a run with a partition agrees with the world's counts, and tracing does not change the run.
func TestTracePageShowsTheRun(t *testing.T) {
	v := plainNodes.fullVariant(1)
	for newSimulation(v.seed, nil).settings.nodes < 5 || !slices.ContainsFunc(v.plan, func(f sim.Fault) bool { return f.Kind == sim.Split }) {
		v = plainNodes.fullVariant(v.seed + 1)
	}
	untraced, s := v.newSimulation(), v.newSimulation()
	require.NoError(t, untraced.runGuarded())
	s.record()
	require.NoError(t, s.runGuarded())
	require.Equal(t, untraced.world.Digest(), s.world.Digest())
	require.Equal(t, untraced.world.Events(), s.world.Events())
	require.Equal(t, untraced.world.Counts(), s.world.Counts())

	name := filepath.Join(t.TempDir(), "run.html")
	s.writePage(t, name, v, nil)
	page, err := os.ReadFile(name)
	require.NoError(t, err)
	_, data, _ := strings.Cut(string(page), `<script type="application/json" id="run">`)
	data, _, _ = strings.Cut(data, "</script>")
	var traced tracedPage
	require.NoError(t, json.Unmarshal([]byte(data), &traced))
	require.Equal(t, fmt.Sprint("seed ", v.seed), traced.Title)

	counts, got := s.world.Counts(), map[string]int{}
	for _, m := range traced.Messages {
		got[[]string{"under way", "arrived", "messages lost", "messages cut off", "with its stream"}[m[4]]]++
		if m[5]&4 > 0 {
			got["messages doubled"]++
		}
		got[traced.Words[m[6]]]++
	}
	for _, l := range traced.Lines {
		got[traced.Words[l[3]]]++
	}
	for _, kind := range []string{"messages lost", "messages cut off", "messages doubled", "become leader", "start election", "grant vote"} {
		require.Equal(t, counts[kind], got[kind], kind)
	}
	for _, kind := range []string{"arrived", "messages cut off", "heartbeat", "append", "vote", "become leader"} {
		require.Positive(t, got[kind], kind)
	}
	require.Equal(t, counts["crashes"], got["crash"])
	require.Equal(t, counts["starts"], got["start"])
	planned := 0
	for _, f := range traced.Faults {
		planned += int(min(1, f[0])) // the faults that keep a minority away have no number
	}
	require.Equal(t, len(v.plan), planned)
	require.NotEmpty(t, traced.Cuts)

	leads := map[string]bool{}
	for _, state := range traced.States {
		if traced.Words[state[3]] == "leader" {
			leads[fmt.Sprint(state[1], state[4])] = true
		}
	}
	require.NotEmpty(t, leads)
	require.LessOrEqual(t, len(leads), counts["become leader"], "each leader on the page was elected")
}
