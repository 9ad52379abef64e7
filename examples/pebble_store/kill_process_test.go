//go:build unix

package main

import (
	"errors"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

var errDown = errors.New("the host is down, and the call was not sent")

// process runs a host. Any goroutine may use call. The other methods belong to that of the test.
type process struct {
	raft.Member
	t        *testing.T
	dir      string
	listener *os.File // the test keeps it open, so that no other program gets the port of a killed host
	log      *os.File

	// These are nil while the host is down.
	cmd    *exec.Cmd
	client atomic.Pointer[rpc.Client]
}

func startProcess(t *testing.T, id raft.NodeID) *process {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer listener.Close()
	p := &process{ID: id, Address: listener.Addr().String(), t: t, dir: filepath.Join(t.TempDir(), string(id))}
	p.listener, err = listener.File()
	require.NoError(t, err)
	p.log, err = os.Create(p.dir + ".log")
	require.NoError(t, err)
	t.Cleanup(p.close)
	p.start()
	return p
}

func (p *process) start() {
	program, err := os.Executable()
	require.NoError(p.t, err)
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), hostDirVariable+"="+p.dir, "GORACE=halt_on_error=1")
	cmd.ExtraFiles, cmd.Stderr = []*os.File{p.listener}, p.log
	in, err := cmd.StdinPipe()
	require.NoError(p.t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(p.t, err)
	require.NoError(p.t, cmd.Start())
	p.cmd = cmd
	p.client.Store(rpc.NewClient(pipes{out, in}))
}

// kill fails the test if the host has ended by itself.
func (p *process) kill() {
	p.client.Store(nil)
	assert.NoError(p.t, p.cmd.Process.Kill())
	ended := p.cmd.Wait()
	assert.Equal(p.t, syscall.SIGKILL, p.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal(), "%s: %v", p.ID, ended)
	p.cmd = nil
}

func (p *process) call(method string, r Request) (reply Reply, err error) {
	client := p.client.Load()
	if client == nil {
		return reply, errDown
	}
	err = client.Call("Host."+method, r, &reply)
	return reply, err
}

func (p *process) close() {
	if p.cmd != nil {
		p.kill()
	}
	if log, err := os.ReadFile(p.log.Name()); assert.NoError(p.t, err) && p.t.Failed() {
		p.t.Logf("the log of %s ends with:\n%s", p.ID, log[max(0, len(log)-16<<10):])
	}
	assert.NoError(p.t, p.listener.Close())
	assert.NoError(p.t, p.log.Close())
}
