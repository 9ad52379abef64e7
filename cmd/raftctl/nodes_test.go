package main

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// delayed serves a node, and delays each request.
func delayed(node *raft.Node, delay time.Duration) http.HandlerFunc {
	handler := admin.Handler(node, admin.Options{AllowChanges: true})
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(delay):
			handler.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}
}

func TestSlowLeaderIsAwaitedWhenTheOthersCannotHelp(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a, _, _ := s.startThree()
		s.serve(delayed(a, 10*time.Second))
		s.network.Isolate("c")
		time.Sleep(5 * time.Second)
		s.propose(a)
		s.env["RAFTCTL_ADDR"] = "pipe:4/raft,pipe:3/raft"
		s.run("backup f", 0, "^Waiting for pipe:4.\n.*from a, and has every")
		s.run("backup f -timeout 5", 0, "(?s)pipe:4 is skipped: .*within -timeout 5s")
		s.run("members", exitUnhealthy, "degraded: 2 of 3")
		s.run("status", 0, "Node +a")
		s.run("status b", 0, "Node +b")
		s.run("promote b", 0, "b is a voter")
		s.run("transfer b -addr pipe:4/raft,pipe:2/raft", 0, "b leads")
	})
}

func TestFrozenAddressIsReportedAndDelaysNoCommand(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a, _, _ := s.startThree()
		s.serve(delayed(a, time.Hour))
		for _, line := range []string{"status", "members", "events", "snapshot", "backup f", "remove c"} {
			began := time.Now()
			s.run(line, 0, "pipe:4 is skipped: it is slower")
			require.Less(t, time.Since(began), 5*time.Second, line)
		}
	})
}

func TestElectionEndsTheWaitForAFrozenLeader(t *testing.T) {
	for _, line := range []string{"remove a", "backup f"} {
		inBubble(t, func(t *testing.T, s *shell) {
			a, _, _ := s.startThree()
			s.serve(delayed(a, time.Hour))
			began := time.Now()
			s.network.Intercept(func(from, to raft.NodeID, _ any) raft.Verdict {
				return raft.Verdict{Drop: from == "a" || to == "a" || time.Since(began) < 10*time.Second}
			})
			require.NotContains(t, s.run(line+" -addr pipe:4/raft,pipe:2/raft,pipe:3/raft", 0, "Waiting for pipe:4"), "may be old")
			require.Less(t, time.Since(began), 20*time.Second, line)
		})
	}
}

func TestMembersNoticesASlowSecondCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("a", false)
		x := s.start("x", false)
		s.serve(delayed(x, 2*time.Second))
		s.serve(delayed(x, 20*time.Second))
		s.run("members -addr pipe:3/raft,pipe:1/raft", exitUnhealthy, "2 different clusters")
		s.run("members -addr pipe:4/raft,pipe:1/raft -timeout 60", exitUnhealthy, "2 different clusters")
	})
}

func TestSkippedAddressesAreNamedWithTheirReasons(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		_, _, c := s.startThree()
		require.NoError(t, c.Stop(t.Context()))
		s.env["RAFTCTL_ADDR"] += ",pipe:9"
		s.run("members", exitUnhealthy, "pipe:3 is skipped: c has stopped\n.*pipe:9 is skipped: .*refused")
		for _, command := range []string{"members", "snapshot"} {
			require.NotContains(t, s.run(command+" -addr pipe:1/raft;pipe:2/raft", exitUsage, "with commas"), mountHint)
		}
	})
}

func TestEventsAreFollowedOnANodeThatRuns(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a, b := s.start("a", false), s.start("b", true)
		require.NoError(t, b.Stop(t.Context()))
		require.NotContains(t, s.run("events", 0, "b  stopped"), "skipped")
		time.AfterFunc(time.Minute, func() { _ = a.Stop(t.Context()) })
		s.run("events -f", exitUnreachable, "(?s)pipe:2 is skipped.*a  stopped")
	})
}
