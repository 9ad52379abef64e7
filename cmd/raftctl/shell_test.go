package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.Begin()
	m.Run()
}

// compareInterval is shorter than the default, so that tests need fewer heartbeats to find a divergence.
const compareInterval = 10 * time.Second

type constantMachine struct{}

func (constantMachine) Apply([]byte) ([]byte, error) { return nil, nil }

func (constantMachine) Snapshot() ([]byte, error) { return make([]byte, 1000), nil }

func (constantMachine) Restore([]byte) error { return nil }

func (constantMachine) CheckBackup(context.Context, io.Reader) (raft.Index, error) { return 0, nil }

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
	onDisk    bool                   // each node has a data directory, named after its id
	checksums map[raft.NodeID]uint64 // of the nodes whose state machines have one
	witnesses string                 // the nodes, or the hosts for all their groups
	interrupt context.CancelFunc     // of the running command

	input          io.Reader     // if not nil, it replaces stdin
	interruptAfter time.Duration // 0: never
	allowRestore   bool
}

func newShell(t *testing.T) *shell {
	t.Chdir(t.TempDir())
	return &shell{T: t, env: map[string]string{}, network: raft.NewMemoryNetwork()}
}

// inBubble runs a test in virtual time, over pipes. Except in the full run, nodes keep their data in memory.
func inBubble(t *testing.T, test func(*testing.T, *shell)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Second) }) // net/http keeps a connection for half a second if it has not read the whole request
		s := newShell(t)
		s.pipes, s.onDisk = testenv.NewPipeNetwork(), testenv.Full()
		test(t, s)
	})
}

// withDataDirs is inBubble for a test that needs the data directories of its nodes.
func withDataDirs(t *testing.T, test func(*testing.T, *shell)) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.onDisk = true
		test(t, s)
	})
}

// run checks the exit code of a command line, and its output against a regular expression.
func (s *shell) run(line string, code int, want string) string {
	s.Helper()
	return s.runWords(strings.Fields(line), code, want)
}

func (s *shell) runWords(line []string, code int, want string) string {
	s.Helper()
	var out strings.Builder
	t := &tool{stdin: strings.NewReader(s.stdin), stdout: &out, stderr: &out, untilSignal: context.WithCancel}
	t.getenv = func(name string) string { return s.env[name] }
	t.connect = connectTCP
	if s.pipes != nil {
		t.connect = s.pipes.Dialer("127.0.0.1:1")
		synctest.Wait()
	}
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	s.interrupt = cancel
	if s.interruptAfter > 0 {
		defer time.AfterFunc(s.interruptAfter, cancel).Stop()
	}
	if s.input != nil {
		t.stdin = s.input
	}
	require.Equal(s, code, t.main(ctx, line), "%s\n%s", line, &out)
	require.Regexp(s, want, out.String(), line)
	return out.String()
}

// serve puts a handler at the front of the addresses.
func (s *shell) serve(handler http.HandlerFunc) {
	s.servers++
	address, server := fmt.Sprint("pipe:", s.servers), &http.Server{Handler: http.StripPrefix("/raft", handler)}
	go server.Serve(s.pipes.Listen(address))
	s.Cleanup(func() { _ = server.Close() })
	s.env["RAFTCTL_ADDR"] = strings.TrimSuffix("http://"+address+"/raft/,"+s.env["RAFTCTL_ADDR"], ",")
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
	config := raft.Config{ID: id, Address: string(id) + ":1", Join: join, CompareInterval: compareInterval}
	if s.onDisk {
		config.DataDir, config.SegmentBytes = string(id), 64<<10
	} else {
		config.Storage = raft.NewMemoryStorage()
	}
	if !join {
		config.Peers = map[raft.NodeID]string{id: config.Address}
	}
	var machine raft.StateMachine = constantMachine{}
	if sum, ok := s.checksums[id]; ok {
		machine = checksumMachine{sum: sum}
	}
	if config.Witness = strings.Contains(s.witnesses, string(id)); config.Witness {
		machine = nil
	}
	node, err := raft.NewNode(config, machine, s.network.Transport(id))
	require.NoError(s, err)
	s.serve(admin.Handler(node, admin.Options{AllowChanges: true, AllowRestore: s.allowRestore}).ServeHTTP)
	require.NoError(s, node.Start(s.Context()))
	s.Cleanup(func() { _ = node.Stop(context.Background()) })
	if !join {
		s.propose(node)
	}
	return node
}

// startThree starts three voters. a leads, and the order of the addresses is c, b, a.
func (s *shell) startThree() (a, b, c *raft.Node) {
	a, b, c = s.start("a", false), s.start("b", true), s.start("c", true)
	s.run("add b b:1", 0, "b is a member")
	s.run("member add c c:1", 0, "c is a member")
	time.Sleep(time.Second)
	return a, b, c
}

func (s *shell) propose(node *raft.Node) {
	_, err := node.WaitForLeader(testenv.Context(s))
	require.NoError(s, err)
	_, err = node.Propose(testenv.Context(s), []byte("hello\x1b"))
	require.NoError(s, err)
}
