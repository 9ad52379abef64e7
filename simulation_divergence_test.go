package raft

import (
	"context"
	"fmt"
	"hash/fnv"
	"io"
	"slices"
)

// States that diverge in a simulation, and the comparisons that find them.

const simCompareInterval = simElectionTimeout

// simDivergence is what the judge of comparisons knows.
type simDivergence struct {
	node  *simNode         // the one machine whose state differs; nil: none does
	wrong map[Index]NodeID // where it has computed a checksum since, and under which name
}

// Diverge makes the state of a machine differ from then on, in a part that clients do not see.
func (m simMachines) Diverge(i int) {
	if !m.over && m.settings.checksums != noChecksums && m.divergence.node == nil {
		m.divergence = simDivergence{m.node(i), map[Index]NodeID{}}
		m.world.Count("states that diverged")
	}
}

func (m *simMachine) sum() uint64 {
	n, h := m.node, fnv.New64a()
	if n.divergence.node == n {
		n.divergence.wrong[n.replica.applier.reached] = n.id
	}
	fmt.Fprint(h, m.n, m.store.Values(), n.divergence.node == n)
	return h.Sum64()
}

// withChecksums returns the state machine with the interfaces that it has in this life.
func (m *simMachine) withChecksums() StateMachine {
	if m.node.settings.checksums == unknownChecksum {
		return simViewing{m}
	}
	return simSumming{m}
}

type (
	simSumming struct{ *simMachine }
	simViewing struct{ *simMachine }
	simView    struct {
		stateView
		sum uint64
	}
)

func (m simSumming) Checksum() (uint64, error)             { return m.sum(), nil }
func (v simView) Checksum(context.Context) (uint64, error) { return v.sum, nil }

func (m simViewing) CaptureSnapshot() (SnapshotView, error) {
	state, err := m.Snapshot()
	return simView{state, m.sum()}, err
}

func (m simViewing) RestoreFrom(_ context.Context, r io.Reader) error {
	state, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return m.Restore(state)
}

// judgeComparison requires of a new result that it names no sound member. Only a sole voter that
// has diverged makes others differ, because it is the majority. An earlier name must go once all agree.
func (n *simNode) judgeComparison(before Comparison, members configuration) {
	r := n.driver.comparison.result
	if r.Index == before.Index && r.Split == before.Split && slices.Equal(r.Differing, before.Differing) {
		return
	}
	wrong := n.divergence.wrong[r.Index]
	allAgree := wrong == "" && r.Index != before.Index && len(r.Compared) == len(members.members) && members.index == n.driver.core.configuration.index
	r.Differing = slices.DeleteFunc(slices.Clone(r.Differing), func(id NodeID) bool {
		return id != wrong && !allAgree && slices.Contains(before.Differing, id) // judged when it was named
	})
	isSole := func(one configuration) bool { return one.voters() == 1 && one.isVoter(wrong) }
	switch {
	case r.finding() == "":
		n.world.Count("comparisons that agreed")
	case slices.Equal(r.Differing, []NodeID{wrong}):
		n.world.Count("diverged members named")
	case slices.Contains(r.Compared, wrong) && (r.Split || isSole(members) || isSole(n.driver.core.configuration)):
		n.world.Count("comparisons without a sound majority")
	default:
		n.judge.Accuse("no sound member is named", "%s finds that %s, and %q has diverged", n.id, r.finding(), wrong)
	}
}

// awaitNaming requires that all members name the one that has diverged, if a sound majority works.
func (s *simulation) awaitNaming(stop func() bool) error {
	wrong := s.divergence.node
	isSound := func(n *simNode) bool { return n != wrong && !n.lost && !n.keptAway }
	if !slices.Contains(s.whole(), wrong) || !s.isAgreed(s.leader().driver.core.configuration, isSound) {
		return nil
	}
	names := func(n *simNode) bool {
		return n.driver != nil && slices.Contains(n.driver.comparison.result.Differing, wrong.id)
	}
	for began := s.world.Now(); !stop() && slices.ContainsFunc(s.whole(), not(names)); {
		if !slices.Contains(s.whole(), wrong) {
			return nil // a change that was under way has removed it
		}
		if s.world.Now() > began+20*simElectionTimeout {
			return fmt.Errorf("liveness: not all members name %s, which has diverged: %s", wrong.id, s)
		}
		s.correctAddresses()
		s.world.RunUntil(s.world.Now()+simHeartbeat, stop)
	}
	s.world.Count("diverged members that all had to name")
	return nil
}
