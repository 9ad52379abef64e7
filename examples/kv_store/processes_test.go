package main

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// processes is a cluster of three nodes, each with its own process and data directory.
type processes struct {
	peers   string
	dir     string
	more    []string                 // flags
	own     map[raft.NodeID][]string // further flags of single nodes
	program map[raft.NodeID]string   // the executable of each node; empty: this version of kv_store
	members []member
	running map[raft.NodeID]*process // the last one of each node
}

// startProcesses starts three processes of this version.
func startProcesses(t *testing.T, more ...string) *processes {
	t.Helper()
	return startPrograms(t, "", more...)
}

// startPrograms starts three processes of a program.
func startPrograms(t *testing.T, program string, more ...string) *processes {
	t.Helper()
	c := newProcesses(t, program, more...)
	c.start(t, c.members...)
	return c
}

// newProcesses returns a cluster that does not run yet.
func newProcesses(t *testing.T, program string, more ...string) *processes {
	t.Helper()
	c := &processes{
		peers: freePeers(t), dir: t.TempDir(), more: more, running: map[raft.NodeID]*process{},
		program: map[raft.NodeID]string{"a": program, "b": program, "c": program}, own: map[raft.NodeID][]string{},
	}
	o, err := parseFlags([]string{"-peers", c.peers}, io.Discard)
	require.NoError(t, err)
	c.members = o.members
	return c
}

// start starts processes, and waits until they serve.
func (c *processes) start(t *testing.T, members ...member) {
	t.Helper()
	for _, m := range members {
		c.launch(t, m)
	}
	for _, m := range members {
		c.await(t, "node "+string(m.id), func() bool {
			_, err := status(m.http)
			return err == nil
		}, m)
	}
}

// launch starts the process of a node, always with the same data.
func (c *processes) launch(t *testing.T, m member, more ...string) {
	t.Helper()
	c.running[m.id] = startProcess(t, c.program[m.id], slices.Concat([]string{
		"-id", string(m.id), "-raft", m.raft, "-http", m.http, "-peers", c.peers,
		"-data", c.dataOf(m),
	}, c.more, c.own[m.id], more)...)
}

func (c *processes) dataOf(m member) string { return filepath.Join(c.dir, string(m.id)+".raft") }

// kill sends SIGKILL to all the processes, and then waits for them.
func (c *processes) kill(members ...member) {
	for _, m := range members {
		c.running[m.id].command.Process.Kill()
	}
	for _, m := range members {
		<-c.running[m.id].ended
	}
}

// await polls until ok, and fails the test if a process that should run has
// ended.
func (c *processes) await(t *testing.T, what string, ok func() bool, running ...member) {
	t.Helper()
	await(t, what, func() bool {
		for _, m := range running {
			p := c.running[m.id]
			select {
			case <-p.ended:
				t.Fatalf("while waiting for %s: the process of node %s has ended: %v\n%s", what, m.id, p.err, &p.output)
			default:
			}
		}
		return ok()
	})
}

// awaitEqual waits until all nodes have applied the same commands.
func (c *processes) awaitEqual(t *testing.T) {
	t.Helper()
	c.await(t, "the nodes to agree", func() bool {
		var first nodeStatus
		for i, m := range c.members {
			s, err := status(m.http)
			if err != nil || s.Leader == "" {
				return false
			}
			if i == 0 {
				first = s
			}
			if s.Applied != first.Applied || s.Leader != first.Leader {
				return false
			}
		}
		return true
	}, c.members...)
}

// process is a running program.
type process struct {
	command *exec.Cmd
	output  safeBuffer
	ended   chan struct{}
	err     error // once ended is closed
}

// kill sends SIGKILL and waits for the process.
func (p *process) kill() {
	p.command.Process.Kill()
	<-p.ended
}

// interrupt ends the process as Ctrl-C does, and returns how it ended.
func (p *process) interrupt() error {
	if runtime.GOOS == "windows" {
		return nil // it has no such signal
	}
	if err := p.command.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.ended:
		return p.err
	case <-time.After(waitTimeout):
		return fmt.Errorf("the process still runs after SIGTERM")
	}
}

// isProcess is the environment variable that makes the test binary run main, so that tests need not build kv_store.
const isProcess = "KV_STORE_IS_A_PROCESS"

// startProcess starts a program, by default this one, which ends with the test at the latest.
func startProcess(t *testing.T, program string, args ...string) *process {
	self, err := os.Executable()
	require.NoError(t, err)
	p := &process{command: exec.Command(cmp.Or(program, self), args...), ended: make(chan struct{})}
	p.command.Env = append(os.Environ(), isProcess+"=1")
	p.command.Stdout, p.command.Stderr = &p.output, &p.output
	require.NoError(t, p.command.Start())
	go func() {
		p.err = p.command.Wait()
		close(p.ended)
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("%s:\n%s", args, p.output.String())
		}
	})
	return p
}

// skipUnlessRequested skips a test that kills real processes, unless this is the full run or the command
// line sets one of the test's flags.
func skipUnlessRequested(t *testing.T, flags ...string) {
	t.Helper()
	wanted := isFullRun()
	flag.Visit(func(f *flag.Flag) { wanted = wanted || slices.Contains(flags, f.Name) })
	if !wanted {
		t.Skip("kills real processes; set RAFT_TEST_FULL=1 to run it")
	}
}
