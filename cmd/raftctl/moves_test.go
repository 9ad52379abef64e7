package main

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testhosts"
)

func TestRebalanceAndRetireShowTheirPlansAndBoundTheMoves(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abcd", 8)
		s.run("rebalance -dry-run", 0, `d +0 +6\n(?s).*Plan: 6 moves, with about [\d.]+ KiB to copy`)
		s.run("rebalance -dry-run -o json", 0, `^{"moves":\[{"group":1,"from":"c","to":{"id":"d"`)
		s.run("rebalance", exitFailed, "(?s)Plan: 6 moves.*not confirmed")
		require.Equal(t, []int{8, 8, 8, 0}, r.replicas("abcd"))
		s.stdin = "yes\r\n"
		s.run("rebalance -parallel 2", 0, "Made 6 moves, and deleted 6 removed replicas. The hosts are balanced")
		require.Equal(t, []int{6, 6, 6, 6}, r.replicas("abcd"))
		require.LessOrEqual(t, r.mostMoving.Load(), int32(2))

		s.stdin = ""
		s.run("rebalance", 0, "^Made 0 moves")
		s.run("retire b -yes -o json", 0, `{"deleted":6,"done":true,.*"moved":6`)
		require.Equal(t, []int{8, 0, 8, 8}, r.replicas("abcd"))
		s.run("groups -wait", 0, `(healthy +\w +\w +a,c,d .*\n.*){8}Without replicas: b`)
	})
}

func TestDeadHostIsRetiredAndItsReplicasAreDeletedWhenItReturns(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abc", 3)
		r.down("c")
		time.Sleep(5 * time.Second)
		s.run("retire c -yes", exitFailed, `Cannot move 3 groups \(1-3\): no other host can take its replica`)
		r.up("d")
		s.run("retire c -yes", 0, "Made 3 moves, and deleted 0 removed replicas. No group has c")
		s.run("retire c", exitFailed, "If it is retired already")
		s.run("retire c -force", 0, "Made 0 moves")
		for _, names := range []string{"B", "b:1", "b x", "x -voters 4", "x -dry-run"} {
			s.run("retire -yes "+names, exitFailed, `no group has it as a member, and nothing is changed: .* \[a b d\]`)
		}
		s.run("retire , -yes", exitUsage, "want raftctl retire HOST")
		r.up("c")
		s.run("retire c -yes", 0, "Made 0 moves, and deleted 3")
		require.Equal(t, []int{3, 3, 0, 3}, r.replicas("abcd"))
	})
}

func TestHostIsNotCalledRetiredWhileAGroupMayBeOutOfSight(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abcde", 0)
		r.found(1, "abd")
		r.found(2, "abe")
		r.found(3, "cde")
		time.Sleep(3 * time.Second)
		r.down("cde")
		r.up("f")
		time.Sleep(5 * time.Second)
		s.run("retire c d -yes -force", exitFailed, `Cannot see the groups that only the hosts \[e c d\] have`)
	})
}

func TestReplicaThatKnowsOfNoRemovalIsKept(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abc", 0)
		r.down("c")
		r.options.AllowDelete = true
		r.up("cd")
		r.found(1, "abc")
		time.Sleep(3 * time.Second)
		s.run("replica stop c 1", 0, "c has stopped group 1")
		s.network.Isolate("c")
		time.Sleep(3 * time.Second)
		s.run("retire c -yes", 0, "c is no member, and keeps a replica that has not confirmed that")
		require.Equal(t, []int{1, 1}, r.replicas("cd"))
	})
}

func TestMovesEndAtAHandlerThatIsReadOnly(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abcd", 4)
		r.down("abc")
		r.options = admin.Options{}
		r.up("abc")
		s.run("groups -wait", 0, "4 healthy")
		for _, line := range []string{"rebalance -yes", "retire a -yes"} {
			s.run(line, exitFailed, "read-only.*AllowChanges")
		}
	})
}

func TestPlanAnnouncesNoSizeForADurableState(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		for _, host := range testhosts.StartMoves(t, raft.Config{}, 2).ByID {
			s.serve(admin.HostHandler(host, admin.Options{}).ServeHTTP)
		}
		s.run("retire a -dry-run", 0, "Plan: 2 moves, with 2 states of unknown size to copy")
	})
}

func TestRetireFailsIfAnOldReplicaCannotBeDeleted(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abc", 2)
		r.down("c")
		r.options.Delete = func(context.Context, raft.GroupID) error { return errors.New("the database is locked") }
		r.up("cd")
		s.run("groups -wait", 0, "2 healthy")
		s.run("retire c -yes", exitFailed, `Failed to delete 2 groups \(1-2\): .*the database is locked`)
	})
}

func TestAddReplacesAMember(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.startThree()
		s.start("d", true)
		s.run("add d d:1 -replaces c -learner", exitUsage, "leave -learner out")
		s.run("add d d:1 -learner", 0, "d is a member")
		s.run("add d d:1 -replaces x", exitFailed, `"x"`)
		s.run("add d d:1 -replaces c", 0, "d has replaced c")
		s.run("add d d:1 -replaces c", 0, "d has replaced c")
		s.run("status a", 0, `b at b:1, voter\n.*d at d:1, voter`)
	})
}

func TestRebalanceTakesAMajorityOutOfAZone(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abc", 2)
		r.down("ab")
		r.zones = map[string]string{"a": "east", "b": "east", "d": "west"}
		r.up("ab")
		s.run("groups -wait", 0, "2 healthy")
		s.run("rebalance", 0, `2 groups \(1-2\): the zone "east" keeps its majority`)
		r.up("d")
		s.run("rebalance -yes", 0, `because the zone "east" has its majority`)
		require.Equal(t, []int{1, 1, 2, 2}, r.replicas("abcd"))
	})
}

func TestMovesDoNotSucceedOnAPartOfTheHosts(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abcd", 4)
		for _, command := range []string{"rebalance", "retire d"} {
			s.run(command+" -yes -addr "+r.addresses["d"], exitFailed, "have no group.*give -addr all hosts")
		}
		s.run("rebalance -yes -addr "+r.addresses["a"], exitFailed, `the hosts \[b c\] seem to run.*give -addr all hosts`)
	})
}

func TestRebalanceNamesTheHostsThatItLeavesOut(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abcd", 4)
		s.run("drain d", 0, "")
		s.run("rebalance -yes", 0, `balanced, except for \[d\], which are drained or down`)
		require.Equal(t, []int{0}, r.replicas("d"))
	})
}
