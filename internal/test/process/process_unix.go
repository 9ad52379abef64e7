//go:build unix

package process

import (
	"cmp"
	"os"
	"os/exec"
	"syscall"

	"github.com/stretchr/testify/require"
)

// startFamily starts a command in the process group of a shell, which kills that group when its input ends. The system
// also closes that input if the test binary dies without its cleanups, as at a timeout.
func startFamily(command *exec.Cmd) (end func(), err error) {
	guard := exec.Command("sh", "-c", "read line; kill -s KILL 0")
	guard.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, err := guard.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := guard.Start(); err != nil {
		return nil, err
	}
	end = func() {
		_ = input.Close()
		_ = guard.Wait() // it kills itself too
	}
	command.SysProcAttr = cmp.Or(command.SysProcAttr, new(syscall.SysProcAttr))
	command.SysProcAttr.Setpgid, command.SysProcAttr.Pgid = true, guard.Process.Pid
	if err := command.Start(); err != nil {
		end()
		return nil, err
	}
	return end, nil
}

func wasKilled(state *os.ProcessState) bool {
	return state.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
}

func (p *Process) signal(s os.Signal) { require.NoError(p.t, p.command.Process.Signal(s)) }

// Freeze suspends the process, as an overloaded system might.
func (p *Process) Freeze() { p.signal(syscall.SIGSTOP) }

// Thaw resumes a frozen process.
func (p *Process) Thaw() { p.signal(syscall.SIGCONT) }
