package placement_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testhosts"
	"github.com/raft/raft/placement"
)

var (
	retireB   = placement.Goal{Retire: idsOf("b"), Voters: 2}
	errBroken = errors.New("broken")
)

// site is the hosts a, b and c. A test may put its own functions between the executor and the hosts.
type site struct {
	*testing.T
	*testhosts.Hosts
	executor placement.Executor
	silent   string // the hosts that no survey has

	move   func(context.Context, placement.Local, placement.Move) (bool, error)
	delete func(context.Context, placement.Local, raft.GroupID) error
}

type wrapped struct {
	*site
	local placement.Local
}

func (w wrapped) Move(ctx context.Context, m placement.Move) (bool, error) {
	if w.move != nil {
		return w.move(ctx, w.local, m)
	}
	return w.local.Move(ctx, m)
}

func (w wrapped) DeleteRemoved(ctx context.Context, group raft.GroupID) error {
	if w.delete != nil {
		return w.delete(ctx, w.local, group)
	}
	return w.local.DeleteRemoved(ctx, group)
}

func inBubble(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}

func newSite(t *testing.T, hosts *testhosts.Hosts) *site {
	s := &site{T: t, Hosts: hosts, executor: placement.Executor{Hosts: map[raft.NodeID]placement.Host{}}}
	for id, host := range hosts.ByID {
		s.executor.Hosts[id] = wrapped{s, placement.Local{Host: host}}
	}
	return s
}

// onAB founds the groups from 1 on, on a and b.
func onAB(t *testing.T, hosts *testhosts.Hosts, groups int) *site {
	for group := range raft.GroupID(groups) {
		for _, id := range idsOf("ab") {
			_, err := hosts.ByID[id].Create(t.Context(), 1+group, map[raft.NodeID]string{"a": "a:1", "b": "b:1"})
			require.NoError(t, err)
		}
	}
	time.Sleep(4 * time.Second)
	return newSite(t, hosts)
}

func plainSite(t *testing.T, groups int) *site {
	return onAB(t, testhosts.Start(t, raft.Config{Cluster: "site"}), groups)
}

func (s *site) overviews() (all []raft.HostOverview) {
	for id, host := range s.ByID {
		if !strings.Contains(s.silent, string(id)) {
			all = append(all, host.Overview(raft.ReadyOptions{}))
		}
	}
	return all
}

func (s *site) runUntil(ctx context.Context, goal placement.Goal) (placement.Outcome, error) {
	return s.executor.Run(ctx, goal, func(context.Context) ([]raft.HostOverview, error) { return s.overviews(), nil })
}

// run requires an error, which may be nil, and the numbers of moves and of deletions.
func (s *site) run(goal placement.Goal, want error, moved, deleted int) placement.Outcome {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), 10*time.Minute)
	defer cancel()
	o, err := s.runUntil(ctx, goal)
	require.ErrorIs(s, err, want, "%+v", o)
	require.Equal(s, []int{moved, deleted}, []int{o.Moved, o.Deleted}, "%+v", o)
	return o
}

// requireReplicas requires so many on a, b and c.
func (s *site) requireReplicas(want ...int) {
	s.Helper()
	require.Equal(s, want, []int{s.ByID["a"].Status().Groups, s.ByID["b"].Status().Groups, s.ByID["c"].Status().Groups})
}

func TestRunMovesDeletesAndReports(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := plainSite(t, 3)
		var reports [][2]int
		s.executor.OnMove = func(done, total int) { reports = append(reports, [2]int{done, total}) }
		s.executor.OnDelete = s.executor.OnMove
		require.Positive(t, placement.Plan(s.overviews(), retireB).Moves[0].Bytes)
		s.run(retireB, nil, 3, 3)
		s.requireReplicas(3, 0, 3)
		require.Equal(t, slices.Repeat([][2]int{{1, 3}, {2, 3}, {3, 3}}, 2), reports)

		s.run(retireB, nil, 0, 0)
		s.run(placement.Goal{Voters: 3}, nil, 3, 0)
		s.run(placement.Goal{Retire: idsOf("bc"), Voters: 1}, nil, 6, 6)
		s.requireReplicas(3, 0, 0)
	})
}

func TestOnlyTheMembersTellWhetherAMoveIsMade(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := plainSite(t, 3)
		s.move = func(ctx context.Context, l placement.Local, m placement.Move) (bool, error) {
			switch m.Group {
			case 1:
				return true, nil
			case 2:
				return false, errBroken
			}
			_, _ = l.Move(ctx, m)
			return false, raft.ErrOutcomeUnknown
		}
		failed := s.run(retireB, placement.ErrUnfinished, 1, 1).FailedMoves
		require.Len(t, failed, 2)
		require.ErrorContains(t, failed[0].Err, "no overview shows that")
		require.Equal(t, placement.Failure{Group: 2, Err: errBroken}, failed[1])
		s.requireReplicas(3, 2, 1)

		s.move = func(context.Context, placement.Local, placement.Move) (bool, error) {
			s.move = nil
			return false, raft.ErrNotLeader
		}
		s.executor.Parallel = 1
		require.Empty(t, s.run(retireB, nil, 2, 2).FailedMoves)
	})
}

func TestFailedDeletionIsNoSuccess(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := plainSite(t, 3)
		s.delete = func(ctx context.Context, l placement.Local, group raft.GroupID) error {
			if group < 3 {
				l.Delete = func(context.Context, raft.GroupID) error { return []error{1: nil, 2: errBroken}[group] }
			}
			return l.DeleteRemoved(ctx, group)
		}
		failed := s.run(retireB, placement.ErrUnfinished, 3, 1).FailedDeletions
		require.Len(t, failed, 2)
		require.ErrorIs(t, failed[1].Err, errBroken)
		s.delete = nil
		s.run(retireB, nil, 0, 2)
	})
}

func TestNoReplicaIsDeletedWithoutProof(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		hosts := testhosts.Start(t, raft.Config{Cluster: "site", ForwardAll: true})
		hosts.Found(1, 2)
		s, b := newSite(t, hosts), placement.Local{Host: hosts.ByID["b"]}
		time.Sleep(4 * time.Second)
		stopped, _ := b.Host.Node(1)
		require.NoError(t, stopped.Stop(t.Context()))
		for group := range raft.GroupID(3) { // missing, stopped and running
			require.ErrorContains(t, b.DeleteRemoved(t.Context(), group), "knows of its removal")
		}
		s.silent, s.delete = "b", func(context.Context, placement.Local, raft.GroupID) error { panic("no proof") }
		s.run(placement.Goal{Retire: idsOf("b"), Voters: 2}, nil, 2, 0)

		time.Sleep(4 * time.Second)
		node, _ := s.ByID["a"].Node(2)
		s.silent = string(node.Leader().Leader)
		require.Contains(t, s.run(retireB, nil, 0, 0).Left.Leftovers, placement.Leftover{Group: 2, Host: "b", IsRemoved: true})

		s.silent, s.delete = "", nil
		require.Equal(t, []placement.Leftover{{Group: 1, Host: "b"}}, s.run(retireB, nil, 0, 1).Left.Leftovers)
		s.requireReplicas(2, 1, 2)
	})
}

// slowSite has durable groups on a, whose snapshots stop halfway until finish is called.
func slowSite(t *testing.T, groups int) (s *site, finish func()) {
	m := testhosts.StartMoves(t, raft.Config{Cluster: "site"}, groups)
	close(m.Restores)
	finish = sync.OnceFunc(func() { close(m.Streams) })
	return newSite(t, m.Hosts), finish
}

func TestSlowMoveKeepsItsPlace(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, finish := slowSite(t, 2)
		s.executor.Parallel = 1
		time.AfterFunc(70*time.Second, func() {
			defer finish()
			if begun := s.ByID["b"].Status().Groups + s.ByID["c"].Status().Groups; begun != 1 {
				t.Errorf("%d moves have begun", begun)
			}
		})
		s.run(placement.Goal{Retire: idsOf("a")}, nil, 2, 2)
	})
}

func TestNextRunCompletesAnInterruptedMove(t *testing.T) {
	for name, goal := range map[string]placement.Goal{"retire": {Retire: idsOf("a")}, "grow": {Voters: 2, Balance: true}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				s, finish := slowSite(t, 1)
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				o, err := s.runUntil(ctx, goal)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.Zero(t, o.Moved)

				s.executor.Patience = time.Second // a transfer extends it
				time.AfterFunc(4*time.Second, finish)
				s.run(placement.Goal{Retire: goal.Retire, Balance: goal.Balance}, nil, 0, len(goal.Retire))
				node, _ := s.ByID["b"].Node(1)
				require.True(t, slices.ContainsFunc(node.Status().Members, func(m raft.Member) bool { return m.ID == "b" && m.Role == raft.Voter }))
			})
		})
	}
}

func TestRunEndsIfTheNewHostIsLostHalfway(t *testing.T) {
	for name, goal := range map[string]placement.Goal{"retire": {Retire: idsOf("a")}, "grow": {Voters: 2}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				s, finish := slowSite(t, 1)
				s.silent = "c"
				time.AfterFunc(2*time.Second, func() { s.Network.Isolate("b"); finish() })
				require.NotEmpty(t, s.run(goal, placement.ErrUnfinished, 0, 0).FailedMoves)
				require.Equal(t, 1, s.ByID["a"].Status().Leading)
			})
		})
	}
}

func TestWitnessTakesNoPlaceOfADataReplica(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := onAB(t, testhosts.StartWithWitness(t, raft.Config{Cluster: "site"}), 1)
		o := s.run(retireB, placement.ErrUnfinished, 0, 0)
		require.ErrorIs(t, o.FailedMoves[0].Err, raft.ErrInvalidChange)
		require.Contains(t, reasons(o.Left.Obstacles), "no other host can take")
		require.Zero(t, s.ByID["b"].Status().Stopped)
	})
}

func TestHostsShareTheMovesOfOnePlan(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := plainSite(t, 4)
		var calls int
		s.move = func(ctx context.Context, l placement.Local, m placement.Move) (bool, error) {
			calls++
			return l.Move(ctx, m)
		}
		for range 2 { // moves, and deletions
			hosts, failures := s.overviews(), 0
			for id, host := range s.executor.Hosts {
				alone := placement.Executor{Hosts: map[raft.NodeID]placement.Host{id: host}, Parallel: 1}
				failures += len(alone.Round(t.Context(), hosts, placement.Plan(hosts, retireB)))
			}
			require.Equal(t, 2*4, failures, "each falls to one of three hosts")
			time.Sleep(3 * time.Second)
		}
		require.Equal(t, 4, calls)
		s.requireReplicas(4, 0, 4)
	})
}

func TestMissingEvidenceReachesNoGoal(t *testing.T) {
	uncommitted := world{up: "ab", groups: []string{"ab"}}.overviews()
	uncommitted[0].Groups[0].Changing = true
	for want, hosts := range map[string][]raft.HostOverview{
		"no host answers":                 nil,
		"its members are changing":        uncommitted,
		"the hosts [c d e] do not answer": world{up: "ab", groups: []string{"abc"}}.overviews(),
	} {
		synctest.Test(t, func(t *testing.T) {
			survey := func(context.Context) ([]raft.HostOverview, error) { return hosts, nil }
			_, err := placement.Executor{}.Run(t.Context(), placement.Goal{Retire: idsOf("de")}, survey)
			require.ErrorContains(t, err, want)
		})
	}
}

func TestSizeOfADurableStateIsNotGuessed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, _ := slowSite(t, 1)
		require.Zero(t, placement.Plan(s.overviews(), placement.Goal{Voters: 2}).Moves[0].Bytes)
	})
}
