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
		s.run("backup old -timeout 5", 0, "(?s)pipe:4 is skipped: .*within -timeout 5s")
		s.run("members", exitUnhealthy, "degraded: 2 of 3")
		s.run("status", 0, "Node +a")
		s.run("status b", 0, "Node +b")
		s.run("promote b", 0, "b is a voter")
		s.run("transfer b -addr pipe:4/raft,pipe:2/raft", 0, "b leads")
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

func TestNodeThatWaitsToBeAddedIsSkipped(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("a", false)
		s.start("b", true)
		s.run("backup file -addr pipe:2/raft", exitUnhealthy, "applied nothing")
		s.run("snapshot", 0, "snapshot of a")
		s.run("backup file", 0, "^The backup is intact")
		s.run("add b b:1", 0, "b is a member")
	})
}

func TestStoppedAndFrozenNodesAreSkipped(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		_, b, c := s.startThree()
		require.NoError(t, c.Stop(t.Context()))
		s.serve(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		began := time.Now()
		require.NotContains(t, s.run("members", exitUnhealthy, "2 of 3 voters are ready. No answer from c"), "recover")
		require.Less(t, time.Since(began), 3*time.Second)
		require.NotContains(t, s.run("members -addr pipe:3/raft", exitUnhealthy, "c has stopped"), "recover")
		s.run("status", 0, "Node +b")
		s.run("promote b -timeout 3", 0, "b is a voter")
		s.run("remove b", exitFailed, "use -force")
		require.NoError(t, b.Stop(t.Context()))
		time.Sleep(2 * time.Second)
		s.run("members", exitUnhealthy, "1 of 3 voters runs, 2 are needed")
	})
}
