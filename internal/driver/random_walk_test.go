package driver

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// walk is a rig in which random events and faults happen.
type walk struct {
	*rig
	random    *rand.Rand
	proposals []*outcome
	texts     []string
	decisions []walkDecision // of membership changes and leadership transfers
}

// walkDecision is a result that a process owes its caller, unless it crashes.
type walkDecision struct {
	*decision
	node *rigNode
	run  int
}

func newWalk(t *testing.T, seed uint64, names string) *walk {
	r := newRig(t, names)
	if seed%4 > 1 {
		r.addJoiners("x y")
	}
	return startWalk(r, seed)
}

func startWalk(r *rig, seed uint64) *walk {
	r.seed = seed
	r.cache = []int{32 << 20, 1, 400}[seed%3] // bytes
	r.snapshotEntries, r.syncBytes, r.trailingEntries = []int{0, 2, 6}[seed/3%3], []int64{0, 60}[seed/2%2], 1+int(seed%3)
	r.tune = func(s *core.Settings) {
		s.MaxInflightMessages, s.MaxBatchBytes, s.MaxInflightBytes, s.ChunkBytes = 4, 40, 100, 120
	}
	for _, id := range r.ids {
		r.start(id)
	}
	return &walk{rig: r, random: newRandom(seed)}
}

func (w *walk) randomNode() proto.NodeID { return w.ids[w.random.IntN(len(w.ids))] }

// act takes one random action. Most actions deliver a message or finish a write, so that the cluster makes
// progress. The rest are faults.
func (w *walk) act() {
	id := w.randomNode()
	switch p := w.random.IntN(1000); {
	case p < 480:
		w.deliverOne()
	case p < 500:
		w.disturbOne()
	case p < 720:
		w.finishWrite(id)
	case p < 780:
		w.apply(id)
	case p < 800:
		w.read(id)
	case p < 840:
		w.workOnSnapshots(id)
	case p < 940:
		w.elapse()
	case p < 967:
		if w.up(id) {
			w.proposeOne(id)
		}
	case p < 970:
		if leader := w.leader(); leader != "" && w.ids[len(w.ids)-1] == "y" {
			w.reconfigure(leader)
		}
	case p < 975:
		if w.up(id) && w.core(id).Role() != proto.Leader {
			w.timeOut(id)
		}
	case p < 978:
		w.disconnect(id, w.randomNode())
	case p < 981:
		w.isolate(id)
	case p < 986:
		w.heal()
	case p < 989:
		w.crash(id)
	case p < 991:
		w.crashAfterWrite(id)
	case p < 993:
		w.wantSnapshot(id, func(proto.Index, error) {})
	default:
		if !w.up(id) {
			w.restart(id)
		}
	}
}

// deliverOne delivers one message, more often than not the oldest.
func (w *walk) deliverOne() {
	if len(w.inFlight) == 0 {
		return
	}
	i := 0
	if w.random.IntN(4) == 0 {
		i = w.random.IntN(len(w.inFlight))
	}
	p := w.inFlight[i]
	w.inFlight = slices.Delete(w.inFlight, i, i+1)
	w.deliver(p)
}

// disturbOne drops a message or repeats it.
func (w *walk) disturbOne() {
	if len(w.inFlight) == 0 {
		return
	}
	i := w.random.IntN(len(w.inFlight))
	p := w.inFlight[i]
	if p.lost || len(w.inFlight) > 200 || w.random.IntN(2) == 0 {
		w.inFlight = slices.Delete(w.inFlight, i, i+1)
		if !p.lost && w.random.IntN(2) == 0 {
			w.lose(p)
		}
		return
	}
	again := *p
	w.inFlight = slices.Insert(w.inFlight, w.random.IntN(len(w.inFlight)+1), &again)
}

// elapse advances the clock. A node whose deadline has passed may be stepped late.
func (w *walk) elapse() {
	w.now += time.Duration(w.random.Int64N(int64(heartbeatInterval / 3)))
	for _, id := range w.ids {
		if w.up(id) && w.core(id).Deadline() <= w.now && w.random.IntN(4) > 0 {
			w.do(id)
		}
		w.expire(id)
	}
}

func (w *walk) proposeOne(id proto.NodeID) {
	if leader := w.leader(); leader != "" && w.random.IntN(4) > 0 {
		id = leader
	}
	text := fmt.Sprintf("command %d", len(w.proposals))
	w.texts = append(w.texts, text)
	w.proposals = append(w.proposals, w.propose(id, text)...)
}

// reconfigure requests up to three changes of the members at once, or a leadership transfer.
func (w *walk) reconfigure(leader proto.NodeID) {
	n := w.nodes[leader]
	if w.random.IntN(4) == 0 {
		w.decisions = append(w.decisions, walkDecision{w.transfer(leader, w.randomNode()), n, n.run})
		return
	}
	var changes []proto.MemberChange
	for range 1 + w.random.IntN(3) {
		id := w.randomNode()
		_, member := w.core(leader).Configuration().Member(id)
		kinds := []proto.MemberChange{w.adds(id), w.addsLearner(id)}
		if member {
			kinds = []proto.MemberChange{w.promotes(id), w.demotes(id), removes(id)}
		}
		changes = append(changes, kinds[w.random.IntN(len(kinds))])
	}
	w.decisions = append(w.decisions, walkDecision{w.change(leader, 0, changes...), n, n.run})
}

// finish heals everything, and requires that the cluster recovers and that every reported outcome is true.
func (w *walk) finish() {
	w.heal()
	for _, id := range w.ids {
		if !w.up(id) {
			w.restart(id)
		}
	}
	w.requireHealthy()
	for _, d := range w.decisions {
		require.True(w.t, d.ended || d.run != d.node.run || !w.up(d.node.id), "a caller still waits for %s", d.node.id)
	}
	for i, o := range w.proposals {
		n := 0
		for _, command := range w.commands {
			if command == w.texts[i] {
				n++
			}
		}
		require.LessOrEqual(w.t, n, 1, "%s was applied twice", w.texts[i])
		if !o.ended {
			continue // proposed to a process that crashed
		}
		switch {
		case o.err == nil:
			require.Equal(w.t, 1, n, "%s was acknowledged and is gone", w.texts[i])
			require.Equal(w.t, "did "+w.texts[i], string(o.result.Response))
			if term, kept := w.core(w.leader()).Log().Term(o.result.Index); kept {
				require.Equal(w.t, o.result.Term, term)
			}
		default:
			_, unknown := o.err.(*proto.OutcomeUnknownError)
			if !unknown {
				require.ErrorIs(w.t, o.err, proto.ErrNotAccepted)
				require.Zero(w.t, n, "%s was refused and applied", w.texts[i])
			}
		}
	}
}

func TestRandomWalks(t *testing.T) {
	t.Parallel()
	seeds := 200
	if !testenv.Full() {
		seeds = testenv.Size(8, 20)
	}
	var received atomic.Int64
	t.Cleanup(func() { require.Positive(t, received.Load(), "no snapshot was ever sent and received") })
	for i := range 4 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			for seed := i; seed < seeds; seed += 4 {
				received.Add(int64(randomWalk(t, uint64(seed))))
			}
		})
	}
}

// randomWalk returns how many snapshots arrived at a node.
func randomWalk(t *testing.T, seed uint64) int {
	defer func() {
		if p := recover(); p != nil {
			panic(fmt.Sprintf("seed %d: %v", seed, p))
		}
		if t.Failed() {
			t.Logf("seed %d", seed)
		}
	}()
	names := "a b c"
	if seed%2 == 1 {
		names = "a b c d e"
	}
	w := newWalk(t, seed, names)
	for range 2000 {
		w.act()
	}
	w.finish()
	return w.snapshotsReceived
}
