package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The hosts know nothing of each other.
func TestGroupsReportsTwoClustersUnderOneNumber(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "ab", 0)
		r.down("b")
		r.options.AllowDelete = true
		r.up("b")
		r.found(1, "a")
		r.found(1, "b")
		r.found(2, "a")
		time.Sleep(3 * time.Second)
		s.run("groups", exitUnhealthy, `(?s)1 +degraded .*2 different clusters have this number, on \[b\] \[a\].*2 have fewer than 3 voters.*same number in group 1`)
		s.run("backup set", exitUnhealthy, "group 1: .*different clusters")
		s.run("rebalance -voters 2 -yes", exitFailed, "Cannot move group 1: two clusters have its number")
		s.run("replica delete b 1 -yes", 0, "(?s)several clusters in group 1.*b has no replica of group 1\\. ")
		s.run("groups -wait", 0, "2 healthy")
		s.run("groups -voters 3", exitUnhealthy, `fewer than 3 voters in 2 groups \(1-2\)`)
	})
}

func TestReplicaCommandsKeepAMajority(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abc", 3)
		s.run("replica stop a 1,3", 0, `a has stopped 2 groups \(1,3\)`)
		time.Sleep(3 * time.Second)
		s.run("groups", exitUnhealthy, "Other hosts have a leader for 2 of")
		s.run("groups -wait -timeout 3s", exitUnhealthy, "a is not ready")
		s.run("groups -except 1,3", 0, "Groups: 1 healthy")
		s.run("replica stop b 1-2", exitFailed, "without b, no majority is known to run in group 1, and nothing is changed")
		s.run("replica delete b 1 -yes", exitFailed, "no majority")
		s.run("replica delete b 1 -force", exitFailed, "(?s)LAST COPY.*not confirmed")
		s.run("replica delete a 1 -yes", exitFailed, "AllowDelete")
		s.run("replica delete a 9 -yes", exitFailed, "there is no group 9 on these hosts")
		s.run("replica delete a 2,9 -yes", exitFailed, "there is no group 9 on these hosts")
		s.run("replica delete a 9 -yes -force", 0, "a has no such replica")
		s.run("replica", exitUsage, "want replica stop, replica start, replica delete")
		s.run("replica start a 9", exitFailed, "there is no group 9 on a")
		s.run("replica start x 1", exitUnreachable, `host "x"`)
		s.run("replica start a 3-1", exitUsage, "such as 1-8,17")
		s.run("replica start a 1-3 -o json", 0, `{"groups":\[1,2,3\],"id":"a"}`)
		s.run("groups -wait", 0, "3 healthy")
		require.Equal(t, []int{3, 3, 3}, r.replicas("abc"))
	})
}

func TestGroupsWaitsForAHostAndListsTheBusiestFirst(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abc", 3)
		s.network.Isolate("c")
		time.Sleep(5 * time.Second)
		time.AfterFunc(time.Minute, s.network.Heal)
		s.run("groups -wait", 0, "(?s)Waiting: .*Groups: 3 healthy")
		time.Sleep(time.Minute)
		s.run("transfer a -group 2", 0, "a")
		node, _ := r.hosts["a"].Node(2)
		for range 200 {
			_, err := node.ReadIndex(t.Context())
			require.NoError(t, err)
			time.Sleep(100 * time.Millisecond)
		}
		s.run("groups", 0, `READS/S.*\n2 +healthy +\w +a +a,b,c .* [89](\.\d+)? +(true|false) `)
		s.run("groups -addr pipe:1/raft", 0, `Warning: the hosts \[b c\] are voters, and are not in -addr`)
		s.run("groups -sort group", 0, `REASON\n1 `)
		s.run("groups -sort colour", exitUsage, "want load, size")
	})
}
