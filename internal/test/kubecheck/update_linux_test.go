package kubecheck

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

type state struct {
	cluster
	step *step
}

// exploration visits every state that a model and an operator can reach together, the nearest first.
type exploration struct {
	model
	visits []visit
	index  map[state]int32
}

type visit struct {
	state
	parent  int32 // -1 at a start
	event   event
	sources []int32 // the states that lead here without chance
}

func (x *exploration) add(parent int32, e event, s state) {
	i, isKnown := x.index[s]
	if !isKnown {
		i = int32(len(x.visits))
		x.index[s] = i
		x.visits = append(x.visits, visit{state: s, parent: parent, event: e})
	}
	if parent >= 0 && !e.isChance {
		x.visits[i].sources = append(x.visits[i].sources, parent)
	}
}

// story tells how a state was reached.
func (x *exploration) story(i int32) (lines string) {
	for ; i >= 0; i = x.visits[i].parent {
		if e := x.visits[i].event; e.text != "" {
			lines = "\n" + e.String() + lines
		}
	}
	return lines
}

// check returns what is wrong with a transition. Only the operator can know of a fault that Kubernetes has not noticed.
func (x *exploration) check(from, to state) string {
	for i, p := range from.pods {
		isMissing := func(p pod) bool { return !p.runs() && (!p.countsReady || from.step != to.step) }
		if p.runs() && to.pods[i].phase == terminating && from.count(isMissing) > 0 {
			return "a second member is stopped"
		}
	}
	switch {
	case x.bad != 0 && to.count(func(p pod) bool { return p.revision == x.bad }) > 1:
		return "a second member gets the bad version"
	case to.step.call == nil && (x.bad == newRevision || to.count(func(p pod) bool { return p.revision == oldRevision }) > 0):
		return "the update reports a false success"
	}
	return ""
}

// explore returns the shortest story that breaks a promise.
func explore(m model, o *operator, starts ...cluster) error {
	x := exploration{model: m, index: map[state]int32{}}
	for i, c := range starts {
		x.add(-1, event{text: "start %d", pod: i}, state{c, o.first})
	}
	var err error
	for i := int32(0); int(i) < len(x.visits) && err == nil; i++ {
		from := x.visits[i].state
		move := func(e event, c cluster, s *step) {
			if wrong := x.check(from, state{c, s}); wrong != "" && err == nil {
				err = fmt.Errorf("%s:%s\n%s", wrong, x.story(i), e)
			}
			x.add(i, e, state{c, s})
		}
		moveCluster := func(e event, c cluster) { move(e, c, from.step) }
		m.events(from.cluster, moveCluster)
		o.events(m, from.cluster, from.step, move)
		if !from.step.hasAsked { // no update can foresee a fault between its questions and its eviction
			faults(from.cluster, moveCluster)
		}
	}
	o.Log(len(x.visits), "states")
	if err != nil || m.bad == newRevision {
		return err
	}
	return x.checkProgress()
}

// checkProgress demands a way from every state to a finished update with all pods ready.
func (x *exploration) checkProgress() error {
	canFinish := make([]bool, len(x.visits))
	var queue []int32
	for i, v := range x.visits {
		if v.step.call == nil && v.count(func(p pod) bool { return p.phase == ready && p.countsReady }) == size {
			queue = append(queue, int32(i))
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		if i := queue[0]; !canFinish[i] {
			canFinish[i] = true
			queue = append(queue, x.visits[i].sources...)
		}
	}
	if i := slices.Index(canFinish, false); i >= 0 {
		return fmt.Errorf("the cluster is stuck:%s", x.story(int32(i)))
	}
	return nil
}

// exploreAll tries a good version, also from the first start and from a restart of all pods, a bad one, and the way back from it.
func exploreAll(t *testing.T, manifest, script string) error {
	m, o := newModel(t, parseManifest(t, manifest)), newOperator(t, script)
	serving := func(r revision) cluster {
		p := pod{ready, r, true}
		return cluster{[size]pod{p, p, p}, oldRevision, oldRevision, true}
	}
	empty := func(isFormed bool) cluster {
		return cluster{applied: oldRevision, observed: oldRevision, isFormed: isFormed}
	}
	if err := explore(m, o, serving(oldRevision), empty(false), empty(true)); err != nil {
		return err
	}
	m.bad = newRevision
	if err := explore(m, o, serving(oldRevision)); err != nil {
		return err
	}
	m.bad = oldRevision
	var halted []cluster
	for i := range size {
		halted = append(halted, serving(newRevision).with(i, pod{phase: down, revision: oldRevision}))
	}
	return explore(m, o, halted...)
}

// To Kubernetes, "kubectl rollout restart" is one more new template.
func TestUpdateNeverStopsASecondMember(t *testing.T) {
	require.NoError(t, exploreAll(t, readExample(t, "kubernetes.yaml"), readExample(t, "update.sh")))
}

func TestEachPrecautionOfTheUpdateIsNeeded(t *testing.T) {
	manifest, script := readExample(t, "kubernetes.yaml"), readExample(t, "update.sh")
	for _, test := range []struct{ name, old, new, want string }{
		{"rolling update", "type: OnDelete", "type: RollingUpdate", "(?s)a second member is stopped.*the controller deletes kv-2$"},
		{"ordered start", "Policy: Parallel", "Policy: OrderedReady", "stuck"},
		{"no names before readiness", "Addresses: true", "Addresses: false", "stuck"},
		{"larger budget", "maxUnavailable: 1", "maxUnavailable: 2", "a second member is stopped"},
		{"no budget to spend", "maxUnavailable: 1", "maxUnavailable: 0", "stuck"},
		{"unready pods unprotected", "maxUnavailable: 1", "maxUnavailable: 1\n  unhealthyPodEvictionPolicy: AlwaysAllow", "a second member is stopped"},
		{"deletion", `evict "$pod"`, `kubectl delete pod "$pod"`, "(?s)a second member is stopped.*a drain evicts.*the update stops"},
		{"budget alone", `-z $unready || $unready == " $pod"`, "-n $pod", "(?s)a second member is stopped.*goes down.*the update stops"},
		{"unready pod never replaced", ` || $unready == " $pod"`, "", "stuck"},
		{"stale revision", `$observed != "$generation"`, "-z $observed", "false success"},
	} {
		t.Run(test.name, func(t *testing.T) {
			require.Equal(t, 1, strings.Count(manifest+script, test.old))
			err := exploreAll(t, strings.Replace(manifest, test.old, test.new, 1), strings.Replace(script, test.old, test.new, 1))
			require.Error(t, err)
			require.Regexp(t, test.want, err.Error())
		})
	}
}
