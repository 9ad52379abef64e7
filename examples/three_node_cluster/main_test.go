package main

import (
	"bytes"
	"context"
	"flag"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

func TestMain(m *testing.M) {
	if process.Task() != "" {
		main()
		return
	}
	flag.Parse()
	if parallel := flag.Lookup("test.parallel"); !testenv.Full() && parallel.Value.String() == parallel.DefValue {
		flag.Set("test.parallel", "8") // the tests wait most of their time
	}
	m.Run()
}

// TestTour runs the program with -once. The program starts before the test turns parallel, because a
// starting process briefly holds the sockets that other tests have closed.
func TestTour(t *testing.T) {
	_, port, err := net.SplitHostPort(freeAddresses()["node1"])
	require.NoError(t, err)
	program := process.Self(t, "run main", "-once", "-base-port", port)
	dir := t.TempDir() // a killed program leaves its data behind
	program.Env = append(program.Env, "TMPDIR="+dir, "TMP="+dir)
	p := process.Launch(t, program)
	t.Parallel()
	err = p.Wait()
	out := p.Output()
	require.NoError(t, err, out)
	for _, line := range []string{
		"ask for pre-votes", "grant vote", "become leader", `node[123] leads\.`, `committed .*"index"`,
		"Now the leader, node[123], stops", "node[123] leads now, in a later term",
		"snapshot taken", "node[123] comes back", "install snapshot",
		"All three nodes have applied the same [0-9]+ commands", "All nodes have stopped",
	} {
		require.Regexp(t, line, out)
	}
	_, loss, _ := strings.Cut(out, "Now the leader")
	loss, _, _ = strings.Cut(loss, "leads now")
	require.Regexp(t, "its address refuses|no leader was heard from for a whole election wait", loss, "the tour names these two ways")
	require.NotContains(t, loss, "hand over leadership")
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left, "the program removes its data")
}

func TestRunsUntilItIsStopped(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &watchedBuffer{want: []byte("deposit 70 coins"), found: cancel}
	time.AfterFunc(20*time.Second, cancel)
	p := plan{noTour: !testenv.Full(), pause: 10 * time.Millisecond}
	require.NoError(t, run(ctx, freeAddresses(), p, out), "%s", &out.Buffer)
	require.Contains(t, out.String(), "deposit 70 coins")
	require.Contains(t, out.String(), "All nodes have stopped")
}

// watchedBuffer calls found once want has been written to it.
type watchedBuffer struct {
	bytes.Buffer
	want  []byte
	found func()
}

func (b *watchedBuffer) Write(p []byte) (int, error) {
	if bytes.Contains(p, b.want) {
		b.found()
	}
	return b.Buffer.Write(p)
}

// A tour that was cut short has compared nothing, and says so.
func TestInterruptedTourIsAFailure(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &watchedBuffer{want: []byte("Now the leader"), found: cancel}
	require.ErrorContains(t, run(ctx, freeAddresses(), plan{once: true}, out), "interrupted before the end")
}

// The program also removes its data if it is interrupted, or cannot start. TestTour covers the normal end.
func TestLeavesNothingBehind(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Setenv("TMP", dir) // on Windows
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.NoError(t, run(ended, freeAddresses(), plan{}, new(bytes.Buffer)))
	peers := freeAddresses()
	taken, err := net.Listen("tcp", peers["node2"])
	require.NoError(t, err)
	defer taken.Close()
	require.Regexp(t, "(?s)node2.*-base-port", run(t.Context(), peers, plan{once: true}, new(bytes.Buffer)))
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func freeAddresses() map[raft.NodeID]string {
	return testenv.FreeAddresses[raft.NodeID]("node1", "node2", "node3")
}
