package main

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// scripted serves a status, the status of a leader among the members, and backups.
func scripted(own, leader raft.Status, backup http.HandlerFunc) http.HandlerFunc {
	return asAdmin(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/status":
			json.NewEncoder(w).Encode(own)
		case "/cluster":
			json.NewEncoder(w).Encode([]raft.MemberStatus{{Status: own}, {Status: leader}})
		default:
			backup(w, r)
		}
	})
}

// legacyBackupHandler returns a handler that sends a backup as version 0.2.0 does. It clears the shell's addresses.
func (s *shell) legacyBackupHandler() http.HandlerFunc {
	s.start("z", false)
	backup := s.run("backup -", 0, "^raft.bak")
	clear(s.env)
	return func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, backup) }
}

func TestDivergedMemberIsTheLastResort(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.checksums = map[raft.NodeID]uint64{"a": 1, "b": 1, "c": 2}
		s.startThree()
		time.Sleep(75 * time.Second)
		s.run("backup f -diverged", 0, "^The backup is whole.*from b, and has every")
		s.run("backup f -diverged -addr pipe:3/raft -o json", 0, `(?s)the state of c differs from the majority's.*"diverged":true`)
	})
}

func TestBackupOfASplitStateNeedsTheFlag(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.checksums = map[raft.NodeID]uint64{"a": 1, "b": 2, "c": 3}
		s.startThree()
		time.Sleep(75 * time.Second)
		s.run("backup f", exitFailed, "^raftctl: the state of c .*no majority agrees.* with -diverged")
		s.run("backup f -diverged -o json", 0, `(?s)Warning: .*no majority agrees.*"diverged":true`)
	})
}

func TestBackupFromNodesThatConfirmNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		whole := s.legacyBackupHandler()
		learner := raft.Status{ID: "d", Leader: "b", AppliedIndex: 7}
		s.serve(scripted(learner, raft.Status{}, whole))
		s.serve(scripted(raft.Status{ID: "a", AppliedIndex: 6, Causes: []raft.Cause{raft.CauseNoLeader}}, raft.Status{}, whole))
		s.run("backup f", 0, "(?s)^Warning: .*may be old.*from d, and may be old")

		clear(s.env)
		justElected := raft.Status{ID: "b", Role: raft.Leader, Term: 2, CommitIndex: 7, LastIndex: 9}
		s.serve(scripted(learner, justElected, whole))
		s.run("backup f", exitUnhealthy, "d may lack acknowledged writes")
		learner.AppliedIndex = 9
		s.serve(scripted(learner, justElected, whole))
		s.run("backup f", 0, "from d, and has every")
	})
}

func TestBackupTriesAnotherNodeAfterABrokenTransfer(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("a", false)
		start := s.run("backup -", 0, "^raft.bak")[:500]
		breaks := func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, start)
			http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}
		b := raft.Status{ID: "b", Leader: "a", Fingerprint: "1"}
		s.serve(scripted(b, raft.Status{}, breaks))
		s.run("backup f", 0, "(?s)pipe:2 broke the transfer off.*from a")
		s.run("verify f", 0, "is whole")
		require.Equal(t, 1, strings.Count(s.run("backup -", exitFailed, "pipe:2 broke the transfer off"), "raft.bak"))
		require.NotContains(t, s.run("backup f -addr pipe:2/raft", exitFailed, "raftctl: pipe:2 broke the transfer off"), "damaged")

		b.Backup = &raft.SnapshotTransfer{}
		s.serve(scripted(b, raft.Status{}, breaks))
		s.run("backup - -addr pipe:3/raft,pipe:1/raft", 0, "^raft.bak")
	})
}

func TestBackupWarnsOfASecondCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(scripted(raft.Status{ID: "a", OtherCluster: []raft.NodeID{"b"}}, raft.Status{}, s.legacyBackupHandler()))
		s.run("backup f", 0, `Warning: \[b\] of the Peers of a belong to another cluster`)
	})
}

// The cluster works, so there is no need to accept the old backup of an isolated member.
func TestDivergedLeaderIsNoReasonForAnOldBackup(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.checksums = map[raft.NodeID]uint64{"a": 2, "b": 1, "c": 1}
		s.startThree()
		time.Sleep(75 * time.Second)
		s.network.Isolate("c")
		time.Sleep(5 * time.Second)
		s.run("backup f -addr pipe:1/raft,pipe:3/raft", exitUnhealthy, "-diverged or -stale")
		s.run("backup f -addr pipe:1/raft,pipe:3/raft -stale", 0, "from c, and may be old")
	})
}
