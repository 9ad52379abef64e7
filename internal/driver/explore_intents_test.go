package driver

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/rescue"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// The reconciler waits for rounds of heartbeats, which the [explorer] leaves out together with time. So the
// rules of intents are explored in a rig, by all short sequences of decisions about the member c.

// intentScenario is a cluster that a or b leads, and the results that its callers have got.
type intentScenario struct {
	*rig
	history []string // the steps so far

	// The entries of acknowledged decisions; 0: there is none, or a later call has asked for the opposite.
	promoted, demoted, removed, repairAllowed proto.Index
}

// intentStep is one step of a scenario.
type intentStep struct {
	name string
	take func(*intentScenario)
}

// intentSteps has each call twice. Either it ends, or its leader crashes once the other voter has the entry.
func intentSteps() []intentStep {
	steps := []intentStep{
		{"another leader", (*intentScenario).changeLeader},
		{"the consent to a repair expires", func(s *intentScenario) { s.pass((membership.RepairConsentTimeouts + 1) * electionTimeout) }},
	}
	for _, call := range []intentStep{
		{"promote", (*intentScenario).promote}, {"demote", (*intentScenario).demote},
		{"remove", (*intentScenario).remove}, {"repair", (*intentScenario).requestRepair},
	} {
		steps = append(steps,
			intentStep{call.name, func(s *intentScenario) { call.take(s); s.drain() }},
			intentStep{call.name + " and crash", func(s *intentScenario) { call.take(s); s.interrupt() }})
	}
	return steps
}

func (s *intentScenario) slot() proto.Slot { return s.core(s.leader()).Configuration().Slot("c") }

func (s *intentScenario) other() proto.NodeID {
	return part.Without([]proto.NodeID{"a", "b"}, s.leader())[0]
}

func (s *intentScenario) changeLeader() {
	next := s.other()
	s.restart(s.leader())
	s.passUntil(10*electionTimeout, "the next leader", func() bool {
		for _, id := range part.Without(s.ids, next) {
			if s.up(id) && s.core(id).Role() != proto.Leader {
				renewWait(s.core(id), s.now)
			}
		}
		return s.leader() == next
	})
	s.pass(heartbeatInterval)
}

func (s *intentScenario) interrupt() {
	last, other := s.core(s.leader()).Log().Last(), s.core(s.other())
	s.drainUntil(func() bool { return other.Log().Last() >= last })
	s.changeLeader()
}

// recordIndex returns a part.Done that records the entry of an acknowledged change.
func recordIndex(entry *proto.Index) part.Done {
	return func(index proto.Index, err error) {
		if err == nil {
			*entry = index
		}
	}
}

func (s *intentScenario) want(e membership.ChangeRequested, entry *proto.Index) {
	e.Done = recordIndex(entry)
	s.do(s.leader(), e)
}

func (s *intentScenario) promote() {
	if c := s.slot(); c.Role == proto.Learner {
		s.demoted = 0
		s.want(membership.UpdateChange(c.Member, c.Intent.WithRole(proto.Voter, proto.FallbackRetry)), &s.promoted)
	}
}

func (s *intentScenario) demote() {
	s.promoted = 0
	s.want(membership.ChangeRequested{Changes: []proto.MemberChange{s.demotes("c")}}, &s.demoted)
}

func (s *intentScenario) remove() {
	s.promoted = 0
	s.want(membership.ChangeRequested{Changes: []proto.MemberChange{removes("c")}}, &s.removed)
}

// requestRepair makes c ask for consent to a repair. It keeps answering, and may give its disk up at any moment.
func (s *intentScenario) requestRepair() {
	if c := s.slot(); c.IsMember() {
		s.do("c", rescue.RepairAsked{IsUnderWay: true})
		s.want(membership.ConsentToRepair(c), &s.repairAllowed)
	}
}

// check requires that no committed configuration goes against an acknowledged decision.
func (s *intentScenario) check() {
	for _, entry := range s.configurations {
		c, err := proto.DecodeConfiguration(entry.Index, entry.Data)
		require.NoError(s.t, err)
		follows := func(decision proto.Index) bool { return decision > 0 && entry.Index >= decision }
		require.False(s.t, follows(s.removed) && c.Slot("c").ID != "", "%q: entry %d undoes a removal", s.history, entry.Index)
		require.False(s.t, follows(s.demoted) && c.Votes("c"), "%q: entry %d undoes a demotion", s.history, entry.Index)
		require.False(s.t, follows(s.repairAllowed) && c.Votes("c"), "%q: entry %d counts a disk that may be repaired", s.history, entry.Index)
	}
}

// end lets c catch up, and then keep its disk. By then it votes if it is meant to.
func (s *intentScenario) end() {
	if s.up("c") {
		s.resume("c")
	}
	pause := 3 * heartbeatInterval
	if s.slot().Intent.Stage == proto.StageMayRepair {
		pause += membership.RepairConsentTimeouts * electionTimeout
	}
	s.pass(pause)
	s.check()
	s.repairAllowed = 0
	s.do("c", rescue.RepairAsked{})
	s.pass(2 * electionTimeout)
	s.check()
	c := s.slot()
	require.False(s.t, c.Intent.IsPending(), "%q: an intent is not reached", s.history)
	require.False(s.t, s.promoted > 0 && c.IsMember() && c.Role != proto.Voter, "%q: a promotion is lost", s.history)
}

func TestExplorationOfIntents(t *testing.T) {
	t.Parallel()
	steps, length := intentSteps(), 3
	if !testenv.Full() {
		length = 2
	}
	for name, begin := range map[string]func(*intentScenario){
		"a voter": func(*intentScenario) {},
		"a learner that catches up": func(s *intentScenario) {
			s.demote()
			s.drain()
			s.stall("c")
			s.promote()
		},
	} {
		t.Run(name, func(t *testing.T) {
			sequences := 0
			var explore func(sequence []intentStep)
			explore = func(sequence []intentStep) {
				if len(sequence) < length {
					for _, step := range steps {
						explore(append(slices.Clip(sequence), step))
					}
					return
				}
				if sequences++; !testenv.Full() && sequences%11 != 2 { // each step comes first and second
					return
				}
				s := &intentScenario{rig: newCluster(t, "a b c")}
				s.elect("a")
				begin(s)
				s.pass(heartbeatInterval)
				for _, step := range sequence {
					s.history = append(s.history, step.name)
					step.take(s)
					s.check()
				}
				s.end()
			}
			explore(nil)
		})
	}
}
