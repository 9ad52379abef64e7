package main

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testenv"
)

type constantMachine struct{}

func (constantMachine) Apply([]byte) ([]byte, error) { return nil, nil }
func (constantMachine) Snapshot() ([]byte, error)    { return make([]byte, 1000), nil }
func (constantMachine) Restore([]byte) error         { return nil }

type checksumMachine struct {
	constantMachine
	sum uint64
}

func (m checksumMachine) Checksum() (uint64, error) { return m.sum, nil }

// shell runs the tool in an empty directory.
type shell struct {
	*testing.T
	env       map[string]string
	stdin     string
	network   *raft.MemoryNetwork
	pipes     *testenv.PipeNetwork // nil: sockets
	servers   int
	checksums map[raft.NodeID]uint64 // of the nodes whose state machines have one
	interrupt context.CancelFunc     // of the running command
}

func newShell(t *testing.T) *shell {
	t.Chdir(t.TempDir())
	return &shell{T: t, env: map[string]string{}, network: raft.NewMemoryNetwork()}
}

// inBubble runs a test in virtual time, over pipes.
func inBubble(t *testing.T, test func(*testing.T, *shell)) {
	synctest.Test(t, func(t *testing.T) {
		s := newShell(t)
		s.pipes = testenv.NewPipeNetwork()
		test(t, s)
	})
}

// run checks the exit code of a command line, and its output against a regular expression.
func (s *shell) run(line string, code int, want string) string {
	s.Helper()
	var out strings.Builder
	t := &tool{stdin: strings.NewReader(s.stdin), stdout: &out, stderr: &out, untilSignal: context.WithCancel, getenv: func(name string) string { return s.env[name] }}
	if t.connect = connectTCP; s.pipes != nil {
		t.connect = s.pipes.Dialer("tool")
		synctest.Wait()
	}
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	s.interrupt = cancel
	require.Equal(s, code, t.main(ctx, strings.Fields(line)), "%s\n%s", line, &out)
	require.Regexp(s, want, out.String(), line)
	return out.String()
}

// serve puts a handler at the front of the addresses.
func (s *shell) serve(handler http.HandlerFunc) {
	s.servers++
	address, server := fmt.Sprint("pipe:", s.servers), &http.Server{Handler: http.StripPrefix("/raft", handler)}
	go server.Serve(s.pipes.Listen(address))
	s.Cleanup(func() { _ = server.Close() })
	s.env["RAFTCTL_ADDR"] = strings.TrimSuffix(address+"/raft/,"+s.env["RAFTCTL_ADDR"], ",")
}

// asAdmin adds the header by which raftctl recognizes an admin handler.
func asAdmin(handler http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Raft-Admin", "1")
		handler(w, r)
	}
}

// start starts a node that leads alone, or waits to be added.
func (s *shell) start(id raft.NodeID, join bool) *raft.Node {
	config := raft.Config{ID: id, Address: string(id) + ":1", DataDir: string(id), Join: join, SegmentBytes: 1 << 20}
	if !join {
		config.Peers = map[raft.NodeID]string{id: config.Address}
	}
	var machine raft.StateMachine = constantMachine{}
	if sum, ok := s.checksums[id]; ok {
		machine = checksumMachine{sum: sum}
	}
	node, err := raft.NewNode(config, machine, s.network.Transport(id))
	require.NoError(s, err)
	s.serve(admin.Handler(node, admin.Options{AllowChanges: true}).ServeHTTP)
	require.NoError(s, node.Start(s.Context()))
	s.Cleanup(func() { _ = node.Stop(context.Background()) })
	if !join {
		s.propose(node)
	}
	return node
}

func (s *shell) propose(node *raft.Node) {
	_, err := node.WaitForLeader(testenv.Context(s))
	require.NoError(s, err)
	_, err = node.Propose(testenv.Context(s), []byte("hello\x1b"))
	require.NoError(s, err)
}

func TestClusterGrowsBreaksAndIsRecovered(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		b := s.start("b", true)
		s.run("status", exitUnhealthy, "not_member")
		s.start("c", true)
		a := s.start("a", false)
		s.run("add b -learner b:1", 0, "b is a member")
		s.run("add c c:1 -learner", 0, "c is a member")
		s.run("status", 0, "b at b:1, learner")
		s.run("add c c:1 -priority 2 -metadata x", 0, "c is a member")
		s.run("status", 0, `c at c:1, learner, priority 2, metadata "x"`)
		s.run("promote x", exitFailed, "no member")
		s.run("promote b", 0, "b is a voter")
		s.run("list-peers", 0, `b +b:1 +voter +follower`)
		s.run("transfer b", 0, "b leads")
		s.propose(b)
		s.run("remove c", 0, "c is removed") // by the last address
		s.run("recover a a -yes", exitFailed, "Stop the node")
		require.NoError(t, a.Stop(t.Context()))
		require.NoError(t, b.Stop(t.Context()))
		s.run("members", exitUnhealthy, "(?s)no answer.*help recover")
		s.run("events -f -addr pipe:3/raft", exitUnreachable, "become leader")
		s.run("-o json events", 0, `"action":"become leader"`)
		s.run("recover a a", exitFailed, "not confirmed")
		s.run("info a", 0, "b at b:1, voter")
		s.stdin = "yes\n"
		s.run("recover a b", exitFailed, `not of "b"`)
		s.run("recover a a", 0, "only member")
		assert.Len(t, s.start("a", false).Status().Members, 1)
	})
}

func TestVerifyFindsDamageInAnOlderSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		s.run("snapshot", 0, "of a covers entry")
		s.propose(a)
		s.run("snapshot -o json", 0, fmt.Sprintf(`{"id":"a","index":%d}`, a.Status().AppliedIndex))
		s.propose(a)
		last := a.Status().LastIndex
		s.propose(a)
		require.NoError(t, a.Stop(t.Context()))
		s.run("log a", 0, `command +6 +"hello\\x1b"`)
		s.run(fmt.Sprint("logs a -o json -n 1 -from ", last), 0, fmt.Sprintf(`^{"data":"aGVsbG8b","index":%d,.*\n$`, last))
		s.run("log a -from 99", 0, "No entries")
		s.run("verify a", 0, "no damage")
		files, _ := filepath.Glob("a/snapshots/*.snap")
		require.Len(t, files, 2)
		data, err := os.ReadFile(files[0])
		require.NoError(t, err)
		data[len(data)/2]++
		require.NoError(t, os.WriteFile(files[0], data, 0o600))
		s.run("inspect a", 0, "Last index")
		s.run("verify a", exitDamaged, filepath.Base(files[0])+".*\n.*help verify")
		s.run("verify -- -missing", exitFailed, "-missing")
		assert.NoDirExists(t, "-missing")
	})
}

func TestTruncatedBackupDoesNotReplaceACompleteOne(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("a", false)
		s.run("snapshot save file", 0, "1000 bytes")
		s.run("backup a", exitFailed, "not a regular file")
		s.stdin = s.run("backup -", 0, "^raft.bak")[:500]
		s.run("snapshot inspect -", exitDamaged, "damaged")
		s.serve(asAdmin(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, s.stdin) }))
		s.run("backup file", exitFailed, "not arrived whole")
		files, _ := filepath.Glob("file*")
		assert.Equal(t, []string{"file"}, files)
		s.run("snapshot inspect file", 0, "is whole")
		s.run("restore file z z z:1", 0, "^Restored")
		s.run("restore file y y host", 0, "not HOST:PORT")
		assert.NotZero(t, s.start("z", false).Status().SnapshotIndex)
	})
}

func TestUnansweredChangeIsNotSentAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(asAdmin(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"leader":"a\u001b\n"}`) }))
		s.serve(asAdmin(func(_ http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				panic(http.ErrAbortHandler)
			}
		}))
		s.run("remove a", exitUnknown, "may still happen")
		s.serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
		s.env["RAFTCTL_ADDR"] = "pipe:3/raft,pipe:1/raft"
		s.run("status", 0, `Leader +a\\x1b\\n\n`)
		clear(s.env)
		s.serve(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		s.run("status -timeout 20ms", exitUnreachable, "timeout")
	})
}

func TestCredentialsTravelOverTLS(t *testing.T) {
	s := newShell(t)
	server := httptest.NewTLSServer(asAdmin(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"leader":%q}`, r.Header.Get("Authorization"))
	}))
	defer server.Close()
	require.NoError(t, os.WriteFile("ca", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	s.env = map[string]string{"RAFTCTL_ADDR": server.URL, "RAFTCTL_USER": "a:b"}
	s.run("remove a", exitUnreachable, "certificate")
	s.run("status -cacert ca", 0, "Basic YTpi")
	s.env["RAFTCTL_TOKEN"] = "secret"
	s.run("status -cacert ca", 0, "Bearer secret")
	s.run("status -cert ca", exitUsage, "-key")
}

func TestWrongUsage(t *testing.T) {
	s := newShell(t)
	for line, want := range map[string]string{
		"": "Usage", "stats": "unknown command", "status": "RAFTCTL_ADDR", "status -x": "not defined", "status -yes": "no flag -yes",
		"add a": "ID ADDRESS", "add a b -priority 256": "255", "log a -o xml": "table or json", "status -addr ://": "malformed",
	} {
		s.run(line, exitUsage, want)
	}
}

func TestExamplesInTheHelpAreValid(t *testing.T) {
	s := newShell(t)
	for _, c := range commands {
		s.run("-h", 0, c.summary)
		s.run("help "+c.names[0], 0, c.example)
		flags := new(settings).flagSet()
		words, err := parse(flags, strings.Fields(c.example))
		require.NoError(t, err)
		found, args := findCommand(words)
		require.Same(t, c, found)
		assert.NoError(t, c.check(flags, args))
	}
}

func TestPromoteDoesNotMoveAMemberBack(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("b", true)
		a := s.start("a", false)
		s.run("add b b:1 -learner", 0, "b is a member")
		leader := admin.Handler(a, admin.Options{AllowChanges: true})
		s.serve(func(w http.ResponseWriter, r *http.Request) { // a follower that lags
			if r.URL.Path == "/status" {
				fmt.Fprint(w, `{"leader":"a","members":[{"id":"b","address":"old:1"}]}`)
			} else {
				leader.ServeHTTP(w, r)
			}
		})
		s.run("promote b", 0, "b is a voter")
		assert.Equal(t, "b:1", a.Status().Members[1].Address)
	})
}

func TestJSONEscapesControlCharacters(t *testing.T) {
	var out strings.Builder
	tool := &tool{stdout: &out, settings: settings{output: "json"}}
	require.NoError(t, tool.print("é\u009b\u202e\U000e0001"))
	assert.Equal(t, `"é\u009b\u202e\udb40\udc01"`+"\n", out.String())
}

func TestLogShowsMembersAndSessionsInWords(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		session, err := a.OpenSession(t.Context())
		require.NoError(t, err)
		result, err := session.Propose(t.Context(), []byte(strings.Repeat("x", 49)))
		require.NoError(t, err)
		require.NoError(t, session.Close(t.Context()))
		require.NoError(t, a.Stop(t.Context()))
		s.run("log a", 0, fmt.Sprintf(`session %d\n.*session %[1]d, sequence 1: "x{48}"\.\.\.\n.*session %[1]d\n`, result.Index-1))
		s.run("log a -n 1 -o json", 0, `"summary":"a \(voter\)"`)
	})
	for _, kind := range []raft.EntryKind{raft.EntryConfiguration, raft.EntrySessionCommand, raft.EntryCloseSession} {
		assert.Equal(t, `"malformed"`, raft.LogEntry{Kind: kind, Data: []byte("malformed")}.Summary())
	}
}

func TestNodeThatWaitsToBeAddedIsSkipped(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("a", false)
		s.start("b", true)
		s.run("backup file -addr pipe:2/raft", exitUnhealthy, "applied nothing")
		s.run("snapshot", 0, "snapshot of a")
		s.run("backup file", 0, "^The backup is whole")
		s.run("add b b:1", 0, "b is a member")
	})
}

func TestWithoutALeaderChangesAreRefusedAndBackupsWarn(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("b", true)
		s.start("a", false)
		s.run("add b b:1", 0, "b is a member")
		s.network.Isolate("b")
		time.Sleep(5 * time.Second)
		s.run("add c c:1", exitUnhealthy, `no leader is known\n$`)
		s.run("remove b", exitUnhealthy, `no leader is known\n$`)
		s.run("backup file", 0, "^Warning: pipe:2 knows no leader")
	})
}

func TestApplicationIsNotMistakenForAnAdminHandler(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"leader":"a"}`) })
		s.run("status", exitUnreachable, mountHint)
		s.run("events", exitUnreachable, mountHint)
		s.run("remove a", exitUsage, mountHint)
		s.serve(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"error":"no such page"}`, http.StatusNotFound)
		})
		s.run("members", exitFailed, mountHint)
	})
}

func TestInterruptedBackupDoesNotBlameTheAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(func(_ http.ResponseWriter, r *http.Request) { s.interrupt(); <-r.Context().Done() })
		s.run("backup file", exitFailed, "^raftctl: context canceled\n$")
	})
}

func TestMembersShowsDamage(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(asAdmin(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `[{"status":{"id":"a","role":"leader","term":1,"scrub":{"found":"a bad chunk"}}}]`)
		}))
		s.run("members", 0, "a bad chunk\n")
	})
}
