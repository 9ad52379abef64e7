package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// scripted serves a status and backups.
func scripted(own raft.Status, backup http.HandlerFunc) http.HandlerFunc {
	return asAdmin(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/status" {
			json.NewEncoder(w).Encode(own)
		} else {
			backup(w, r)
		}
	})
}

func TestBackupOfASplitStateNeedsTheFlag(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.checksums = map[raft.NodeID]uint64{"a": 1, "b": 2, "c": 3}
		s.startThree()
		time.Sleep(compareInterval + 5*time.Second)
		s.run("backup f", exitFailed, "^raftctl: the state of c .*no majority agrees.* with -diverged")
		s.run("backup f -diverged -o json", 0, `(?s)Warning: .*no majority agrees.*"diverged":true`)
	})
}

func TestBackupReplacesNoNewerOrForeignFileUnlessForced(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a, _, _ := s.startThree()
		s.network.Isolate("c")
		s.propose(a)
		time.Sleep(5 * time.Second)
		s.run("backup f", 0, "has every")
		s.run("backup f", 0, "^The backup is intact")
		good := s.run("verify f", 0, "")
		s.run("backup f -addr pipe:3/raft", exitFailed, "f: the earlier backup is newer.*-force")
		clear(s.env)
		s.start("z", false)
		s.run("backup f", exitFailed, "of another cluster")
		require.Equal(t, good, s.run("verify f", 0, ""))
		s.run("backup f -force", 0, "kept as f.kept-1")
		require.Equal(t, good, s.run("verify f.kept-1", 0, ""))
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
		s.serve(scripted(b, breaks))
		s.run("backup f", 0, "(?s)pipe:2 aborted the transfer.*from a")
		s.run("verify f", 0, "is intact")
		require.Equal(t, 1, strings.Count(s.run("backup -", exitFailed, "pipe:2 aborted the transfer"), "raft.bak"))
		require.NotContains(t, s.run("backup f -addr pipe:2/raft", exitFailed, "raftctl: pipe:2 aborted the transfer"), "damaged")

		b.Backup = &raft.SnapshotTransfer{}
		s.serve(scripted(b, breaks))
		s.run("backup - -addr pipe:3/raft,pipe:1/raft", 0, "^raft.bak")
	})
}

func TestBackupWarnsOfASecondCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("z", false)
		backup := s.run("backup -", 0, "^raft.bak")
		clear(s.env)
		s.serve(scripted(raft.Status{ID: "a", OtherCluster: []raft.NodeID{"b"}}, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, backup) }))
		s.run("backup f", 0, `Warning: \[b\] of the Peers of a belong to another cluster`)
	})
}

// The cluster works, so there is no need to accept the old backup of an isolated member.
func TestDivergedLeaderIsNoReasonForAnOldBackup(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.checksums = map[raft.NodeID]uint64{"a": 2, "b": 1, "c": 1}
		s.startThree()
		time.Sleep(compareInterval + 5*time.Second)
		s.network.Isolate("c")
		time.Sleep(5 * time.Second)
		s.run("backup f -addr pipe:1/raft,pipe:3/raft", exitUnhealthy, "-diverged or -stale")
		s.run("backup f -addr pipe:1/raft,pipe:3/raft -stale", 0, "from c, and may be old")
	})
}

// edited serves a node, but replaces old by new in its responses and drops the header Raft-Current.
func edited(node *raft.Node, old, new string) http.HandlerFunc {
	handler := admin.Handler(node, admin.Options{AllowChanges: true})
	return func(w http.ResponseWriter, r *http.Request) {
		answer := httptest.NewRecorder()
		r.URL.RawQuery = "stale=true"
		handler.ServeHTTP(answer, r)
		maps.Copy(w.Header(), answer.Header())
		w.Header().Del("Raft-Current")
		w.Write(bytes.ReplaceAll(answer.Body.Bytes(), []byte(old), []byte(new)))
	}
}

func TestBackupHasEveryAcknowledgedWrite(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a, b, _ := s.startThree()
		s.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isAppend := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: isAppend && to == "c"}
		})
		s.propose(a)
		covers := fmt.Sprint("covers entry ", a.Status().CommitIndex)
		s.run("backup f", 0, covers+".* from b, and has every")
		s.run("backup f -addr pipe:3/raft", exitUnhealthy, "with -stale")
		s.run("verify f", 0, covers)
		s.run("backup old -addr pipe:3/raft -stale --json", 0, `(?s)may be old.*"current":false`)

		s.serve(edited(b, `"refused"`, `"comparison":{"differing":["b"]},"refused"`))
		s.run("backup f -addr pipe:4/raft", exitFailed, "with -diverged")
		s.run("backup f -addr pipe:4/raft,pipe:1/raft", 0, "from a")
		s.run("backup f -addr pipe:4/raft -diverged", 0, "Warning: the state of b differs")
		s.run("members -addr pipe:4/raft", exitUnhealthy, "The state of b differs")
		s.run("status", exitUnhealthy, "b is not ready: state")

		s.network.Isolate("a") // all still name a as their leader
		require.NoError(t, b.Stop(t.Context()))
		s.run("backup f", 0, "(?s)knows no leader.*"+covers+".* may be old")
	})
}

func TestTruncatedBackupDoesNotReplaceACompleteOne(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		s.start("a", false)
		s.run("snapshot save file", 0, "1000 bytes")
		s.run("backup a", exitFailed, "not a regular file")
		s.stdin = s.run("backup -", 0, "^raft.bak")[:500]
		s.run("snapshot inspect -", exitDamaged, "damaged")
		s.serve(asAdmin(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, s.stdin) }))
		s.run("backup file", exitFailed, "arrived incomplete or damaged")
		files, _ := filepath.Glob("file*")
		assert.Equal(t, []string{"file"}, files)
		s.run("snapshot inspect file", 0, "is intact")
		s.run("restore file z z z:1", 0, "^Restored")
		s.run("restore file y y host", 0, "not HOST:PORT")
		assert.NotZero(t, s.start("z", false).Status().SnapshotIndex)
	})
}

func TestInterruptedBackupDoesNotBlameTheAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(func(_ http.ResponseWriter, r *http.Request) { s.interrupt(); <-r.Context().Done() })
		s.run("backup file", exitFailed, "^raftctl: context canceled\n$")
	})
}
