package fromhashicorp_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// processTimeout bounds each wait for a process. Only a failing test uses it up.
const processTimeout = time.Minute

// oldCluster is three processes of hashicorp/raft: a, b and c.
type oldCluster struct {
	t         *testing.T
	root, log string
	processes map[string]*process

	mu           sync.Mutex
	acknowledged map[uint64]string // commands by index
}

type process struct {
	*exec.Cmd
	orders  io.Writer
	answers chan string // closed at the end of its output
}

var oldIDs = []string{"a", "b", "c"}

// startOldCluster returns a cluster that a leads. All servers have the same log, and a snapshot.
func startOldCluster(t *testing.T, log string) *oldCluster {
	c := &oldCluster{t: t, root: t.TempDir(), log: log, processes: map[string]*process{}, acknowledged: map[uint64]string{}}
	t.Cleanup(c.kill)
	var servers []string
	for _, id := range oldIDs {
		c.start(id)
		servers = append(servers, id+"="+c.order(id, "address"))
	}
	for i, id := range oldIDs { // each lists the servers in another order
		c.order(id, "bootstrap "+strings.Join(servers[i:], " ")+" "+strings.Join(servers[:i], " "))
	}
	c.elect("a")
	c.write("a", 160, 160)
	last := c.stat("a", "last_log_index")
	for _, id := range oldIDs {
		c.await(id+" to catch up", func() bool { return c.stat(id, "applied_index") >= last })
		c.order(id, "snapshot")
	}
	return c
}

func (c *oldCluster) dir(id string) string { return filepath.Join(c.root, id) }

func (c *oldCluster) start(id string) {
	require.NoError(c.t, os.Mkdir(c.dir(id), 0o700))
	self, err := os.Executable()
	require.NoError(c.t, err)
	p := &process{Cmd: exec.Command(self), answers: make(chan string, 1)}
	p.Env, p.Stderr = append(os.Environ(), serverVariable+"="+filepath.Join(c.dir(id), c.log)), os.Stderr
	p.orders, err = p.StdinPipe()
	require.NoError(c.t, err)
	output, err := p.StdoutPipe()
	require.NoError(c.t, err)
	require.NoError(c.t, p.Start())
	c.processes[id] = p
	go func() {
		defer close(p.answers)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			var r record
			if answer, ok := strings.CutPrefix(lines.Text(), "answer "); ok {
				p.answers <- answer
			} else if _, err := fmt.Sscanf(lines.Text(), "acknowledged %d %s", &r.Index, &r.Data); err == nil {
				c.mu.Lock()
				c.acknowledged[r.Index] = r.Data
				c.mu.Unlock()
			}
		}
	}()
}

// kill sends SIGKILL to all processes, and reads their output to its end.
func (c *oldCluster) kill() {
	for _, p := range c.processes {
		_ = p.Process.Kill()
	}
	for _, p := range c.processes {
		for range p.answers {
		}
		_ = p.Wait() // it reports the signal
	}
	clear(c.processes)
}

func (c *oldCluster) order(id, order string) (answer string) {
	c.t.Helper()
	_, err := fmt.Fprintln(c.processes[id].orders, order)
	require.NoError(c.t, err)
	ok := false
	select {
	case answer, ok = <-c.processes[id].answers:
	case <-time.After(processTimeout):
	}
	require.True(c.t, ok, "%s does not answer %q", id, order)
	return answer
}

func (c *oldCluster) stat(id, name string) int {
	n, err := strconv.Atoi(c.order(id, "stat "+name))
	require.NoError(c.t, err)
	return n
}

func (c *oldCluster) await(what string, holds func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(processTimeout); !holds(); time.Sleep(2 * time.Millisecond) {
		require.True(c.t, time.Now().Before(deadline), "waiting for %s", what)
	}
}

// elect repeats the campaign after a while, because a request for a vote may meet a closed connection.
func (c *oldCluster) elect(id string) {
	var again time.Time
	c.await(id+" to lead", func() bool {
		leads := c.order(id, "stat state") == "Leader"
		if !leads && time.Now().After(again) {
			c.order(id, "campaign")
			again = time.Now().Add(5 * time.Second)
		}
		return leads
	})
}

// write starts count commands on eight writers, and returns when awaited of them are acknowledged.
func (c *oldCluster) write(leader string, count, awaited int) {
	acknowledged := func() int {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.acknowledged)
	}
	awaited += acknowledged()
	c.order(leader, fmt.Sprint("write kept ", count, " 8"))
	c.await("acknowledgements", func() bool { return acknowledged() >= awaited })
}

// depose cuts a off, gives it count commands that it cannot commit, and makes b the leader.
func (c *oldCluster) depose(count int) {
	last := c.stat("a", "last_log_index")
	c.order("a", "cut")
	c.order("a", fmt.Sprint("write lost ", count, " ", count))
	c.await("a to append", func() bool { return c.stat("a", "last_log_index") >= last+count })
	c.elect("b")
}
