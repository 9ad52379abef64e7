package driver

import (
	"fmt"
	"slices"
	"strings"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// electionTrials checks in each world that every connected majority can elect a leader.
//
// A connected majority is a set of running nodes that has a majority in the last committed configuration, and in each
// later one that is in force on one of them. A trial cuts such a set off, drops all messages, and makes its leaders
// step down. Then the election waits end in turn, while no message is lost and no write hangs. The nodes are copies
// of the explored ones, and they exchange pre-votes as messages in every scope.
type electionTrials struct {
	x      *explorer                       // steps the copies, so that they do not count as explored
	copies map[*exploredNode]*exploredNode // of explored nodes, at rest
	passed map[trial]struct{}

	configurations map[uint64]proto.Configuration // that were committed, by the digest of their entries

	won, wonByOthers int // by any node, and by one that does not campaign by itself
}

// trial is a set of nodes, in which the others are nil, and the digest of the last committed configuration.
type trial struct {
	nodes     [exploredNodes]*exploredNode
	committed uint64
}

// trialRounds is how often each wait ends. The first round may only spread the highest term.
const trialRounds = 3

func newElectionTrials(s scope, f fault) *electionTrials {
	s.preVotes = true
	e := &electionTrials{
		x: newExplorer(s), copies: map[*exploredNode]*exploredNode{}, passed: map[trial]struct{}{},
		configurations: map[uint64]proto.Configuration{},
	}
	e.x.fault = f
	return e
}

// check tries all sets of running nodes.
func (e *electionTrials) check(w *world) *violation {
	index, committed := e.lastCommitted(w)
	var all [exploredNodes]*exploredNode
	running := 0
	for node, m := range w.members {
		if all[node] = e.copyOf(m); !all[node].removed {
			running |= 1 << node
		}
	}
	for set := running; set > 0; set = (set - 1) & running {
		t := trial{committed: committed}
		for node := range all {
			if set&(1<<node) != 0 {
				t.nodes[node] = all[node]
			}
		}
		if _, isKnown := e.passed[t]; isKnown {
			continue
		}
		if e.isMajority(t, index) {
			if b := e.elect(t); b != nil {
				return b
			}
		}
		e.passed[t] = struct{}{}
	}
	return nil
}

// lastCommitted returns the index and the digest of the last committed configuration. The node that commits one knows
// it at that moment.
func (e *electionTrials) lastCommitted(w *world) (proto.Index, uint64) {
	i := len(w.past.committed) - 1
	for !w.past.committed[i].configures {
		i--
	}
	sum := w.past.committed[i].digest
	if _, isKnown := e.configurations[sum]; !isKnown {
		for _, m := range w.members {
			for c := range m.core().KnownConfigurations {
				e.configurations[entryDigest(proto.EntryConfiguration, c.Data)] = c
			}
		}
	}
	return proto.Index(i) + 1, sum
}

// copyOf returns a copy of a node that does not lead, and has ended its writes.
func (e *electionTrials) copyOf(m *exploredNode) *exploredNode {
	rested, isKnown := e.copies[m]
	if isKnown {
		return rested
	}
	p := m.resume()
	for ; !p.removed; e.x.advance(p, []core.Event{core.SaveDone{}}, nil) {
		if c := p.driver.core; c.Role() == proto.Leader {
			e.x.advance(p, []core.Event{core.ResignationRequested{}}, nil)
		}
		if p.saving == nil {
			break
		}
		p.save()
	}
	rested = e.x.intern(p)
	e.copies[m] = rested
	return rested
}

// isMajority reports whether a set is a connected majority. from is the index of the last committed configuration.
func (e *electionTrials) isMajority(t trial, from proto.Index) bool {
	isMajorityOf := func(c proto.Configuration) bool {
		return c.QuorumValue(func(id proto.NodeID) uint64 {
			m := t.nodes[numberOf(id)]
			return proto.BoolToUint(m != nil && m.core().Counts(c))
		}) > 0
	}
	return isMajorityOf(e.configurations[t.committed]) && !slices.ContainsFunc(t.nodes[:], func(m *exploredNode) bool {
		return m != nil && m.core().Configuration().Index >= from && !isMajorityOf(m.core().Configuration())
	})
}

// elect lets a set elect a leader.
func (e *electionTrials) elect(t trial) *violation {
	nodes := t.nodes
	for turn := range trialRounds * exploredNodes {
		steps := []trail{{node: int8(turn % exploredNodes), actionKind: timedOut}}
		for ; len(steps) > 0; steps = steps[1:] {
			s := steps[0]
			if nodes[s.node] == nil || s.actionKind == wroteDisk && nodes[s.node].saving == nil {
				continue
			}
			r := e.x.react(nodes[s.node], s.choice)
			nodes[s.node] = r.member
			if r.broken != nil {
				return violationOf(r.broken.property, "%s, in an election among\n%s", r.broken.why, t)
			}
			if c := r.member.core(); c.Role() == proto.Leader {
				e.won++
				e.wonByOthers += int(proto.BoolToUint(!c.MayLead()))
				return nil
			}
			if r.member.saving != nil {
				steps = append(steps, trail{node: s.node, actionKind: wroteDisk})
			}
			for _, l := range r.sent {
				steps = append(steps, trail{node: int8(l.to), choice: choice{delivered, l.number}})
			}
		}
	}
	return violationOf(majorityElects, "no leader is elected among\n%s", t)
}

func (t trial) String() string {
	var b strings.Builder
	for _, m := range t.nodes {
		if m != nil {
			fmt.Fprintf(&b, "      %s\n", m)
		}
	}
	return b.String()
}
