package process

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Isolate makes a command run as root of a new user namespace, and in further namespaces such as syscall.CLONE_NEWNET.
func Isolate(command *exec.Cmd, namespaces uintptr) *exec.Cmd {
	command.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | namespaces,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	return command
}

// Rerun runs the calling test in an isolated process, which has a [Task]. The test must pass there.
func Rerun(t *testing.T, namespaces uintptr, task string, flags ...string) {
	test := Self(t, task, append(flags, "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=5m")...)
	output, err := Run(t, Isolate(test, namespaces))
	t.Log(output)
	require.NoError(t, err)
	require.Contains(t, output, "--- PASS: "+t.Name())
}

// Shell runs commands, such as those that connect namespaces. Each must succeed. Any goroutine may call it.
func Shell(t testing.TB, script string) {
	t.Helper()
	output, err := Run(t, exec.Command("sh", "-ec", script))
	assert.NoError(t, err, "%s: %s", script, output)
}
