package kubecheck

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	apps "k8s.io/api/apps/v1"
	policy "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// This file models what Kubernetes does with the manifest. The rules are from the pages "StatefulSets" and "API-initiated
// Eviction", the comments of k8s.io/api, and stateful_set_control.go, disruption.go and eviction.go of Kubernetes.
//
// A pod's Ready condition may trail its member for any time, but the budget follows the conditions at once. The feature gate
// MaxUnavailableStatefulSet is off, as it is by default in Kubernetes 1.36.

const size = 3

type phase uint8

const (
	absent      phase = iota
	down              // the pod exists, and its member does not run
	unready           // the member votes, and fails its readiness checks
	ready             // it passes them
	terminating       // the member may still answer, and is about to stop
)

type revision uint8

const (
	oldRevision revision = iota + 1
	newRevision
)

type pod struct {
	phase       phase
	revision    revision
	countsReady bool // its Ready condition, unless it is terminating
}

func (p pod) runs() bool { return p.phase == unready || p.phase == ready }

type cluster struct {
	pods              [size]pod
	applied, observed revision // the template in the API server, and the one that the controller has seen
	isFormed          bool     // the members have had their first start
}

func (c cluster) count(matches func(pod) bool) (n int) {
	for _, p := range c.pods {
		if matches(p) {
			n++
		}
	}
	return n
}

func (c cluster) with(i int, p pod) cluster {
	c.pods[i] = p
	return c
}

func (c cluster) delete(i int) cluster {
	return c.with(i, pod{phase: terminating, revision: c.pods[i].revision})
}

// event is something that can happen to a pod.
type event struct {
	text     string // with a verb for the pod's ordinal
	pod      int
	isChance bool // progress must not depend on it
}

func (e event) String() string { return fmt.Sprintf(e.text, e.pod) }

// model has what the rules depend on.
type model struct {
	isRolling, isOrdered, publishesUnready, alwaysEvictsUnready bool
	desiredHealthy                                              int
	bad                                                         revision // its members do not start
}

func newModel(t *testing.T, m manifest) model {
	set, budget := m.set.Spec, m.budget.Spec
	require.EqualValues(t, size, *set.Replicas)
	require.Contains(t, []apps.StatefulSetUpdateStrategyType{"", apps.RollingUpdateStatefulSetStrategyType, apps.OnDeleteStatefulSetStrategyType}, set.UpdateStrategy.Type)
	require.Nil(t, set.UpdateStrategy.RollingUpdate, "the model has no partitions")
	unavailable, err := intstr.GetScaledValueFromIntOrPercent(budget.MaxUnavailable, size, true)
	require.NoError(t, err)
	return model{
		isRolling:           set.UpdateStrategy.Type != apps.OnDeleteStatefulSetStrategyType,
		isOrdered:           set.PodManagementPolicy != apps.ParallelPodManagement,
		publishesUnready:    m.peers.Spec.PublishNotReadyAddresses,
		alwaysEvictsUnready: budget.UnhealthyPodEvictionPolicy != nil && *budget.UnhealthyPodEvictionPolicy == policy.AlwaysAllow,
		desiredHealthy:      size - unavailable,
	}
}

// mayEvict is the answer of the Eviction API.
func (m model) mayEvict(c cluster, i int) bool {
	healthy := c.count(func(p pod) bool { return p.countsReady })
	switch p := c.pods[i]; {
	case p.phase == absent:
		return false
	case p.phase == terminating:
		return true
	case p.countsReady:
		return healthy > m.desiredHealthy
	default:
		return m.alwaysEvictsUnready || healthy >= m.desiredHealthy
	}
}

func allCountReady(pods []pod) bool {
	return !slices.ContainsFunc(pods, func(p pod) bool { return !p.countsReady })
}

// rollsNext reports whether a rolling update deletes the pod. It asks no budget, and looks at lower pods only under OrderedReady.
func (m model) rollsNext(c cluster, i int) bool {
	isDone := !slices.ContainsFunc(c.pods[i+1:], func(p pod) bool { return p.revision != c.observed || !p.countsReady })
	return m.isRolling && isDone && c.pods[i].revision != c.observed && (!m.isOrdered || allCountReady(c.pods[:]))
}

// canGetReady is the rule of the library: the first start needs all members, and later ones need a majority.
func (m model) canGetReady(c cluster) bool {
	found := c.count(func(p pod) bool { return p.runs() && (m.publishesUnready || p.countsReady) })
	return found == size || c.isFormed && 2*found > size
}

// events yields all that Kubernetes, the members and a drain can do next.
func (m model) events(c cluster, yield func(event, cluster)) {
	if c.observed != c.applied {
		next := c
		next.observed = c.applied
		yield(event{text: "the controller sees generation %d", pod: int(c.applied)}, next)
	}
	for i, p := range c.pods {
		switch {
		case p.phase == absent && (!m.isOrdered || allCountReady(c.pods[:i])):
			yield(event{text: "the controller creates kv-%d", pod: i}, c.with(i, pod{phase: down, revision: c.observed}))
		case p.phase == down && p.revision != m.bad:
			yield(event{text: "kv-%d starts", pod: i}, c.with(i, pod{unready, p.revision, p.countsReady}))
		case p.phase == unready && m.canGetReady(c):
			next := c.with(i, pod{ready, p.revision, p.countsReady})
			next.isFormed = true
			yield(event{text: "kv-%d gets ready", pod: i}, next)
		case p.phase == terminating:
			yield(event{text: "kv-%d ends", pod: i}, c.with(i, pod{}))
		}
		if p.phase == absent || p.phase == terminating {
			continue
		}
		if p.countsReady != (p.phase == ready) {
			yield(event{text: "Kubernetes notices how kv-%d is", pod: i}, c.with(i, pod{p.phase, p.revision, !p.countsReady}))
		}
		if m.rollsNext(c, i) {
			yield(event{text: "the controller deletes kv-%d", pod: i}, c.delete(i))
		}
		if m.mayEvict(c, i) {
			yield(event{"a drain evicts kv-%d", i, true}, c.delete(i))
		}
	}
}

// faults yields all that can go wrong next.
func faults(c cluster, yield func(event, cluster)) {
	for i, p := range c.pods {
		if p.runs() {
			yield(event{"kv-%d goes down", i, true}, c.with(i, pod{down, p.revision, p.countsReady}))
		}
		if p.phase == ready {
			yield(event{"kv-%d gets unready", i, true}, c.with(i, pod{unready, p.revision, p.countsReady}))
		}
	}
}
