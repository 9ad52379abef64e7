// Package process builds, starts and harms the real processes of tests.
//
// No process outlives its test. On Unix that includes its descendants, and also holds if the test binary is killed.
// The modules fromhashicorp and ledger import nothing internal, so they start their processes themselves.
package process

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	// exitTimeout is how long a process may take to end, once it should.
	exitTimeout = time.Minute

	// shownBytes is how much of the output of each process a failed test shows.
	shownBytes = 16 << 10
)

// Process is one run of a program.
type Process struct {
	t       testing.TB
	command *exec.Cmd
	output  string // a file, because a pipe would hold the process up while the test is busy

	mayEnd, isKilled atomic.Bool

	ended chan struct{}
	err   error // once ended is closed
}

// Start starts a program that must run until it is stopped or killed. Any other end fails the test.
// Stdout and Stderr go to [Process.Output], unless the command sets them.
func Start(t testing.TB, command *exec.Cmd) *Process { return start(t, command, false) }

// Launch is like [Start], for a program that ends by itself.
func Launch(t testing.TB, command *exec.Cmd) *Process { return start(t, command, true) }

// Run runs a program to its end, however long that takes.
func Run(t testing.TB, command *exec.Cmd) (output string, err error) {
	p := Launch(t, command)
	<-p.ended
	return p.Output(), p.err
}

func start(t testing.TB, command *exec.Cmd, mayEnd bool) *Process {
	p := &Process{t: t, command: command, output: filepath.Join(t.TempDir(), "output"), ended: make(chan struct{})}
	p.mayEnd.Store(mayEnd)
	output, err := os.Create(p.output)
	require.NoError(t, err)
	defer output.Close()
	if command.Stdout == nil {
		command.Stdout = output
	}
	if command.Stderr == nil {
		command.Stderr = output
	}
	command.Env = append(command.Environ(), "GORACE=halt_on_error=1 "+os.Getenv("GORACE")) // a kill would hide the exit status

	forking.RLock()
	endFamily, err := startFamily(command)
	forking.RUnlock()
	require.NoError(t, err)
	go func() {
		defer close(p.ended)
		p.err = command.Wait()
		endFamily()
		if !p.mayEnd.Load() && !(p.isKilled.Load() && wasKilled(command.ProcessState)) {
			t.Errorf("%s has ended by itself: %s", command, command.ProcessState)
		}
	}()
	t.Cleanup(func() {
		Kill(p)
		if text := p.Output(); t.Failed() && !mayEnd && text != "" {
			t.Logf("the output of %s ends with:\n%s", command, text[max(0, len(text)-shownBytes):])
		}
	})
	return p
}

// ID returns the number that the system has for the process.
func (p *Process) ID() int { return p.command.Process.Pid }

// Output returns all that the process has written so far.
func (p *Process) Output() string {
	text, err := os.ReadFile(p.output)
	assert.NoError(p.t, err)
	return string(text)
}

// ExpectEnd allows the process to end by itself from now on.
func (p *Process) ExpectEnd() { p.mayEnd.Store(true) }

// Ended is closed once the process has ended.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Wait waits for the end of the process. It returns an error unless that comes in time, with the status 0.
func (p *Process) Wait() error {
	select {
	case <-p.ended:
		return p.err
	case <-time.After(exitTimeout):
		return errors.New(p.command.String() + " still runs")
	}
}

// Stop sends SIGTERM, and fails the test unless the process ends with the status 0.
func (p *Process) Stop() {
	p.t.Helper()
	p.ExpectEnd()
	p.signal(syscall.SIGTERM)
	require.NoError(p.t, p.Wait())
}

// Kill sends SIGKILL to all the processes that still run, and then waits for them.
func Kill(processes ...*Process) {
	for _, p := range processes {
		p.isKilled.Store(true)
		_ = p.command.Process.Kill() // it may have ended
	}
	for _, p := range processes {
		<-p.ended
	}
}
