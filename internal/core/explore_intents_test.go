package core

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// The reconciler waits for rounds of heartbeats, which the [explorer] leaves out together with time. So the
// rules of intents are explored in a rig, by all short sequences of decisions about the member c.

// intentScenario is a cluster that a or b leads, and the results that its callers have got.
type intentStory struct {
	*rig
	told []string // the steps so far

	// The entries of acknowledged decisions; 0: there is none, or a later call has asked for the opposite.
	promoted, demoted, removed, excused proto.Index
}

// intentStep is one thing that happens in a story.
type intentStep struct {
	name string
	take func(*intentStory)
}

// intentSteps has each call twice. Either it ends, or its leader crashes once the other voter has the entry.
func intentSteps() []intentStep {
	steps := []intentStep{
		{"another leader", (*intentStory).succeed},
		{"the consent to a repair expires", func(s *intentStory) { s.pass((excuseTimeouts + 1) * wait) }},
	}
	for _, call := range []intentStep{
		{"promote", (*intentStory).promote}, {"demote", (*intentStory).demote},
		{"remove", (*intentStory).remove}, {"repair", (*intentStory).excuse},
	} {
		steps = append(steps,
			intentStep{call.name, func(s *intentStory) { call.take(s); s.settle() }},
			intentStep{call.name + " and crash", func(s *intentStory) { call.take(s); s.interrupt() }})
	}
	return steps
}

func (s *intentStory) seat() proto.Slot { return s.core(s.leader()).configuration.Slot("c") }

func (s *intentStory) other() proto.NodeID { return Without([]proto.NodeID{"a", "b"}, s.leader())[0] }

func (s *intentStory) succeed() {
	next := s.other()
	s.restart(s.leader())
	s.passUntil(10*wait, "the next leader", func() bool {
		for _, id := range Without(s.ids, next) {
			if s.up(id) {
				s.core(id).electionDeadline = s.now + wait
			}
		}
		return s.leader() == next
	})
	s.pass(beat)
}

func (s *intentStory) interrupt() {
	last, other := s.core(s.leader()).log.last(), s.core(s.other())
	s.settleUntil(func() bool { return other.log.last() >= last })
	s.succeed()
}

// recordIndex returns a Done that records the entry of an acknowledged change.
func noting(entry *proto.Index) Done {
	return func(index proto.Index, err error) {
		if err == nil {
			*entry = index
		}
	}
}

func (s *intentStory) want(e ChangeRequested, entry *proto.Index) {
	e.Done = noting(entry)
	s.do(s.leader(), e)
}

func (s *intentStory) promote() {
	if c := s.seat(); c.Role == proto.Learner {
		s.demoted = 0
		s.want(UpdateChange(c.Member, c.Intent.WithRole(proto.Voter, proto.FallbackRetry)), &s.promoted)
	}
}

func (s *intentStory) demote() {
	s.promoted = 0
	s.want(ChangeRequested{Changes: []proto.MemberChange{s.demotes("c")}}, &s.demoted)
}

func (s *intentStory) remove() {
	s.promoted = 0
	s.want(ChangeRequested{Changes: []proto.MemberChange{removes("c")}}, &s.removed)
}

// requestRepair makes c ask for consent to a repair. It keeps answering, and may give its disk up at any moment.
func (s *intentStory) excuse() {
	if c := s.seat(); c.IsMember() {
		s.do("c", RepairAsked{IsUnderWay: true})
		s.want(ConsentToRepair(c), &s.excused)
	}
}

// judge requires that no committed configuration goes against an acknowledged decision.
func (s *intentStory) judge() {
	for _, entry := range s.configurations {
		c, err := proto.DecodeConfiguration(entry.Index, entry.Data)
		require.NoError(s.t, err)
		follows := func(decision proto.Index) bool { return decision > 0 && entry.Index >= decision }
		require.False(s.t, follows(s.removed) && c.Slot("c").ID != "", "%q: entry %d undoes a removal", s.told, entry.Index)
		require.False(s.t, follows(s.demoted) && c.IsVoter("c"), "%q: entry %d undoes a demotion", s.told, entry.Index)
		require.False(s.t, follows(s.excused) && c.IsVoter("c"), "%q: entry %d counts a disk that may be repaired", s.told, entry.Index)
	}
}

// end lets c catch up, and then keep its disk. By then it votes if it is meant to.
func (s *intentStory) end() {
	if s.up("c") {
		s.resume("c")
	}
	pause := 3 * beat
	if s.seat().Intent.Stage == proto.StageMayRepair {
		pause += excuseTimeouts * wait
	}
	s.pass(pause)
	s.judge()
	s.excused = 0
	s.do("c", RepairAsked{})
	s.pass(2 * wait)
	s.judge()
	c := s.seat()
	require.False(s.t, c.Intent.IsPending(), "%q: an intent is not reached", s.told)
	require.False(s.t, s.promoted > 0 && c.IsMember() && c.Role != proto.Voter, "%q: a promotion is lost", s.told)
}

func TestExplorationOfIntents(t *testing.T) {
	t.Parallel()
	steps, length := intentSteps(), 3
	if testenv.Brief() {
		length = 2
	}
	for name, begin := range map[string]func(*intentStory){
		"a voter": func(*intentStory) {},
		"a learner that catches up": func(s *intentStory) {
			s.demote()
			s.settle()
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
				s := &intentStory{rig: newCluster(t, "a b c")}
				s.elect("a")
				begin(s)
				s.pass(beat)
				for _, step := range sequence {
					s.told = append(s.told, step.name)
					step.take(s)
					s.judge()
				}
				s.end()
			}
			explore(nil)
		})
	}
}
