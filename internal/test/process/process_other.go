//go:build !unix

package process

import (
	"os"
	"os/exec"
)

// startFamily starts only a command, because there are no process groups.
func startFamily(command *exec.Cmd) (end func(), err error) { return func() {}, command.Start() }

// wasKilled trusts the caller, because a kill looks like any other failure.
func wasKilled(*os.ProcessState) bool { return true }

func (p *Process) signal(os.Signal) { p.t.Skip("this system has no signals") }

// Freeze skips the test.
func (p *Process) Freeze() { p.signal(nil) }

// Thaw skips the test.
func (p *Process) Thaw() { p.signal(nil) }
