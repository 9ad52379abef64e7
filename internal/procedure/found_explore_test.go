package procedure

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// The exploration runs the rules of Node.Found, of callers and of nodes, in every order. A node answers only what
// is durable, so a crash is a lost call or a lost answer. An attempt may be revoked at any time.

// foundScope bounds an exploration. The first letter of a list is its caller.
type foundScope struct {
	lists    []string
	losses   int // of calls or answers; a lost call may arrive at any later time
	wipes    int
	keeps    byte // a node that is never wiped: nothing keeps two majorities apart if the only node in both forgets
	attempts uint64
	isFull   bool // only the full run explores it
}

type foundCaller struct {
	foundAttempt
	hasEnded bool
	err      error
}

type lateCall struct {
	to   proto.NodeID
	call proto.FoundCall
}

type foundWorld struct {
	nodes         [4]proto.InitialMember
	callers       []foundCaller
	late          []lateCall
	committed     []proto.Consent
	losses, wipes int
	drawn         uint64
}

// newFoundCaller returns the caller of a list. The members after a slash are Peers that are absent.
func newFoundCaller(list string) foundCaller {
	membersOf := func(ids string) (members []proto.Member) {
		for _, id := range ids {
			members = append(members, proto.Member{ID: proto.NodeID(id), Address: string(id), Role: proto.Voter})
		}
		slices.SortFunc(members, proto.ByID)
		return members
	}
	present, absent, _ := strings.Cut(list, "/")
	fingerprint := core.Fingerprint("", 0, membersOf(present+absent))
	return foundCaller{foundAttempt: newFoundAttempt(proto.NodeID(list[:1]), fingerprint, membersOf(present), membersOf(absent))}
}

func (w foundWorld) clone() foundWorld {
	w.callers, w.late, w.committed = slices.Clone(w.callers), slices.Clone(w.late), slices.Clone(w.committed)
	return w
}

func (w foundWorld) key() string {
	var b []byte
	for _, n := range w.nodes {
		b = append(b, n.Marshal()...)
	}
	for _, c := range w.callers {
		b = append(b, byte(c.step), byte(c.at), byte(c.replaces), byte(c.rival.Attempt), byte(c.consent.Attempt), byte(len(c.incarnations)))
		for _, flag := range []bool{c.hasEnded, c.err == nil, c.isBootstrapped, c.hasVoter, c.binds} {
			b = append(b, byte(proto.BoolToUint(flag)))
		}
		for _, disk := range c.incarnations {
			b = append(b, byte(disk.Incarnation))
		}
	}
	for _, l := range w.late {
		b = append(append(b, l.to...), l.call.Marshal()...)
	}
	return string(append(b, byte(w.losses), byte(w.wipes), byte(w.drawn), byte(len(w.committed))))
}

func (w *foundWorld) deliver(to proto.NodeID, call proto.FoundCall) proto.InitialMember {
	n, isFirst := &w.nodes[to[0]-'a'], false
	if call.Step == proto.FoundConsent {
		first, _ := call.Consent.Configuration()
		isFirst = proto.Founders(first)[0].ID == to
		if first.Origins[to].Incarnation != n.Incarnation {
			return *n
		}
	}
	before := *n
	*n = core.AfterFoundCall(before, call, isFirst, w.drawn+1)
	if n.Consent.Attempt > w.drawn {
		w.drawn++
	}
	if n.Cluster != before.Cluster && !slices.Contains(w.committed, before.Consent) {
		w.committed = append(w.committed, before.Consent)
	}
	return *n
}

func (c *foundCaller) take(answer proto.InitialMember, err error) {
	if progress, err := c.record(answer, err); progress == foundEnds {
		c.hasEnded, c.err = true, err
	}
}

func (w foundWorld) successors(scope foundScope) (all []foundWorld) {
	add := func(change func(*foundWorld)) {
		next := w.clone()
		change(&next)
		if next.drawn <= scope.attempts {
			all = append(all, next)
		}
	}
	for i, c := range w.callers {
		if c.hasEnded {
			continue
		}
		to, call := c.next()
		add(func(w *foundWorld) { w.callers[i].take(w.deliver(to.ID, call), nil) })
		if w.losses < scope.losses && call.Step != proto.FoundAsk {
			add(func(w *foundWorld) {
				w.losses, w.late = w.losses+1, append(w.late, lateCall{to.ID, call})
				w.callers[i].take(proto.InitialMember{}, proto.ErrUnreachable)
			})
		}
	}
	for i, l := range w.late {
		add(func(w *foundWorld) { w.deliver(l.to, l.call); w.late = slices.Delete(w.late, i, i+1) })
	}
	for i, n := range w.nodes {
		if w.wipes < scope.wipes && byte('a'+i) != scope.keeps && n != (proto.InitialMember{Incarnation: n.Incarnation}) {
			add(func(w *foundWorld) {
				w.wipes, w.nodes[i] = w.wipes+1, proto.InitialMember{Incarnation: n.Incarnation + 10}
			})
		}
	}
	return all
}

// alone returns how a new call ends if all nodes answer and nothing else happens.
func (w foundWorld) alone(list string) error {
	w = w.clone()
	c := newFoundCaller(list)
	for range 100 {
		to, call := c.next()
		c.take(w.deliver(to.ID, call), nil)
		if c.hasEnded {
			return c.err
		}
	}
	return fmt.Errorf("a call of %s does not end", list)
}

func (w foundWorld) check(scope foundScope) error {
	owners := map[proto.Contact]proto.Consent{}
	for _, k := range w.committed {
		first, _ := k.Configuration()
		for _, m := range proto.Founders(first) {
			disk := proto.Contact{ID: m.ID, Incarnation: first.Incarnation(m.ID)}
			if other, isTaken := owners[disk]; isTaken && !k.Covers(other) {
				return fmt.Errorf("%s is in two clusters", disk.ID)
			}
			owners[disk] = k
		}
	}
	for i, n := range w.nodes {
		for j, other := range w.nodes[:i] {
			if n.Cluster.Fingerprint == other.Cluster.Fingerprint && n.Cluster != other.Cluster {
				return fmt.Errorf("nodes %d and %d have founded one list twice", j, i)
			}
		}
	}
	for i, c := range w.callers {
		isFounded := slices.ContainsFunc(w.committed, func(k proto.Consent) bool { return k.Fingerprint == c.fingerprint })
		isFree := !slices.ContainsFunc(c.members, func(m proto.Member) bool {
			return owners[proto.Contact{ID: m.ID, Incarnation: w.nodes[m.ID[0]-'a'].Incarnation}] != proto.Consent{}
		})
		isLeftOut := isFounded && owners[proto.Contact{ID: c.self, Incarnation: w.nodes[c.self[0]-'a'].Incarnation}] == proto.Consent{}
		switch {
		case c.hasEnded && c.err == nil && !isFounded:
			return fmt.Errorf("%s succeeds without a cluster", scope.lists[i])
		case w.wipes > 0, isLeftOut: // a leader adds that caller
		case c.err != nil && (isFounded || isFree):
			return fmt.Errorf("%s fails without a rival: %w", scope.lists[i], c.err)
		case (w.alone(scope.lists[i]) == nil) != (isFounded || isFree):
			return fmt.Errorf("a repeated %s ends with %v", scope.lists[i], w.alone(scope.lists[i]))
		}
	}
	if w.wipes > 0 && len(w.committed) == 0 && !slices.ContainsFunc(scope.lists, func(list string) bool { return w.alone(list) == nil }) {
		return fmt.Errorf("no list can be repeated after a wipe")
	}
	return nil
}

func TestExplorationOfFound(t *testing.T) {
	for _, scope := range []foundScope{
		{lists: []string{"abc", "cab"}, losses: 1, attempts: 2},
		{lists: []string{"ab", "cb"}, losses: 1, attempts: 3},
		{lists: []string{"ab", "cb"}, losses: 1, wipes: 1, attempts: 3, isFull: true},
		{lists: []string{"abc", "cab"}, losses: 1, wipes: 1, attempts: 3, isFull: true},
		{lists: []string{"ab", "bc", "ca"}, attempts: 3, isFull: true},
		{lists: []string{"ab/c", "cb/a"}, losses: 1, attempts: 3},
		{lists: []string{"abc", "cb/a"}, losses: 1, attempts: 3, isFull: true},
		{lists: []string{"abc", "ab/c"}, wipes: 1, attempts: 3, isFull: true},
		{lists: []string{"ab/c", "cb/a"}, losses: 1, wipes: 1, keeps: 'b', attempts: 3, isFull: true},
	} {
		if scope.isFull && !testenv.Full() {
			continue
		}
		start := foundWorld{nodes: [4]proto.InitialMember{{Incarnation: 1}, {Incarnation: 3}, {Incarnation: 5}, {Incarnation: 7}}}
		for _, list := range scope.lists {
			start.callers = append(start.callers, newFoundCaller(list))
		}
		seen, successes := map[string]bool{start.key(): true}, map[int]bool{}
		for open := []foundWorld{start}; len(open) > 0; {
			w := open[len(open)-1]
			open = open[:len(open)-1]
			if err := w.check(scope); err != nil {
				t.Fatalf("%v: %v, in %+v", scope, err, w)
			}
			for i, c := range w.callers {
				if c.hasEnded && c.err == nil {
					successes[i] = true
				}
			}
			for _, next := range w.successors(scope) {
				if key := next.key(); !seen[key] {
					seen[key], open = true, append(open, next)
				}
			}
		}
		require.Len(t, successes, len(scope.lists), "each caller wins in some world")
		t.Logf("%s: %d worlds", strings.Join(scope.lists, ", "), len(seen))
	}
}
