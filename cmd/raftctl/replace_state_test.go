package main

import (
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

const restoredIndex = 1000 + 1<<20

// writeBackup writes the file f, and returns its content.
func (s *shell) writeBackup(stateBytes int) string {
	var file strings.Builder
	require.NoError(s, raft.WriteBackup(&file, raft.EntryID{Index: 1000, Term: 1}, strings.NewReader(strings.Repeat("x", stateBytes))))
	require.NoError(s, os.WriteFile("f", []byte(file.String()), 0o600))
	return file.String()
}

// serveLeader puts a leader that answers restores with a handler at the front of the addresses.
func (s *shell) serveLeader(restore http.HandlerFunc) {
	s.serve(scripted(raft.Status{ID: "a", Role: raft.Leader, Leader: "a", Term: 1}, restore))
}

func refuseWith(status int, text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_ = printJSON(w, object{"error": text})
	}
}

func afterUpload(handler http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		handler(w, r)
	}
}

func crash(w http.ResponseWriter, _ *http.Request) {
	conn, _, _ := http.NewResponseController(w).Hijack()
	conn.Close()
}

func succeed(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"index":7}`) }

func TestReplaceStateAsksFirstAndFindsTheLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.allowRestore = true
		a, _, c := s.startThree()
		whole := s.writeBackup(100)
		s.run("replace-state f", exitFailed, `(?s)covers entry 1000 .*members \[a b c\].*not confirmed`)
		s.run("replace-state -", exitUsage, "pass -yes")
		s.run("replace-state f -yes -addr pipe:2/raft,pipe:3/raft", exitUnhealthy, "the leader is a.*-addr must include.*nothing is changed")
		assert.Less(t, a.Status().LastIndex, raft.Index(1000))

		s.stdin = "yes\n"
		s.run("replace-state f", 0, "state of the backup, as entry 549756863464")
		time.Sleep(time.Second)
		assert.Greater(t, c.Status().AppliedIndex, raft.Index(restoredIndex))
		s.stdin = whole
		s.run("replace-state - -yes -o json", 0, `^{"index":54975791\d+}\n$`)
		s.propose(a)
	})
}

func TestReplaceStateRefusesADamagedBackup(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.allowRestore = true
		a := s.start("a", false)
		damaged := strings.Replace(s.writeBackup(4<<20), "xxxx", "xxyx", 1)
		require.NoError(t, os.WriteFile("f", []byte(damaged), 0o600))
		s.run("replace-state f", exitDamaged, "^raftctl: .*damaged.*nothing is changed")
		s.run("replace-state missing", exitFailed, "missing")
		s.stdin = damaged
		s.run("replace-state - -yes", exitDamaged, "pipe:1: .*damaged.*nothing is changed")
		s.run("replace-state - -yes -o json", exitDamaged, `{"damage":\[{"file":"-"`)
		s.stdin = "\x28\xb5\x2f\xfd"
		s.run("replace-state - -yes", exitFailed, "zstd.*nothing is changed")
		s.input = io.MultiReader(strings.NewReader(s.writeBackup(100)), iotest.ErrReader(io.ErrNoProgress))
		s.run("replace-state - -yes", exitFailed, "no data or error.*nothing is changed")
		assert.Less(t, a.Status().LastIndex, raft.Index(1000))
	})
}

func TestReplaceStateMovesOnOnlyBeforeTheUpload(t *testing.T) {
	for name, c := range map[string]struct {
		first http.HandlerFunc
		code  int
		want  string
	}{
		"deposed before":  {refuseWith(421, "not the leader"), 0, "as entry 7"},
		"crashed before":  {crash, 0, "as entry 7"},
		"deposed after":   {afterUpload(refuseWith(421, "not the leader")), exitFailed, "nothing is changed"},
		"state refused":   {afterUpload(refuseWith(409, "no such schema")), exitFailed, "no such schema; nothing is changed"},
		"outcome unknown": {afterUpload(refuseWith(504, "outcome unknown")), exitUnknown, "unknown; the backup may still be restored"},
		"crashed after":   {afterUpload(crash), exitUnknown, "may still be restored"},
		"panicked after":  {afterUpload(refuseWith(500, "panic")), exitUnknown, "may still be restored"},
		"no index":        {afterUpload(refuseWith(200, "")), exitUnknown, "may still be restored"},
		"crashed halfway": {func(w http.ResponseWriter, r *http.Request) {
			io.CopyN(io.Discard, r.Body, 10)
			crash(w, r)
		}, exitFailed, "nothing is changed"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *shell) {
				s.stdin = s.writeBackup(1 << 20)
				s.serveLeader(func(w http.ResponseWriter, r *http.Request) {
					assert.Zero(t, c.code, "the backup was offered again")
					body, _ := io.ReadAll(r.Body)
					assert.Len(t, body, len(s.stdin))
					succeed(w, r)
				})
				s.serveLeader(c.first)
				s.run("replace-state - -yes", c.code, c.want)
			})
		})
	}
}

func TestReplaceStateWaitsAsLongAsTheNodeAnswers(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.writeBackup(1 << 20)
		var freezes, isFrozen atomic.Bool
		s.env["RAFTCTL_TOKEN"] = "secret"
		s.serve(asAdmin(func(w http.ResponseWriter, r *http.Request) {
			assert.Equal(t, "Bearer secret", r.Header.Get("Authorization"))
			if r.URL.Path == restorePath {
				io.CopyN(io.Discard, r.Body, 10)
				time.Sleep(5 * time.Minute)
				io.Copy(io.Discard, r.Body)
				isFrozen.Store(freezes.Load())
				if !isFrozen.Load() {
					time.Sleep(5 * time.Minute)
				}
			}
			if isFrozen.Load() {
				<-r.Context().Done()
			}
			succeed(w, r)
		}))
		s.run("replace-state f -yes", 0, "as entry 7")
		freezes.Store(true)
		s.run("replace-state f -yes", exitUnknown, "not answered within -timeout 30s; the backup may still be restored")
	})
}

func TestInterruptedReplaceStateSaysWhatIsKnown(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.writeBackup(100)
		s.serveLeader(afterUpload(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
		stalled, rest := io.Pipe()
		defer rest.Close()
		s.input = stalled
		s.interruptAfter = time.Minute
		s.run("replace-state f -yes", exitUnknown, "may still be restored")
		s.run("replace-state - -yes", exitFailed, "nothing is changed")
	})
}
