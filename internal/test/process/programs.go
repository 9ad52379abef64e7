package process

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Build compiles the command in a directory, with flags for go build. It returns the path of the program.
func Build(t testing.TB, dir string, flags ...string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), filepath.Base(dir)+".exe")
	output, err := Run(t, exec.Command("go", slices.Concat([]string{"build", "-C", dir, "-buildvcs=false", "-o", program}, flags)...))
	require.NoError(t, err, output)
	return program
}

// Overlay returns a flag for [Build] that adds or replaces a source file.
func Overlay(t testing.TB, name, text string) string {
	name, err := filepath.Abs(name)
	require.NoError(t, err)
	dir := t.TempDir()
	source, overlay := filepath.Join(dir, "source.go"), filepath.Join(dir, "overlay.json")
	list, err := json.Marshal(map[string]map[string]string{"Replace": {name: source}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(source, []byte(text), 0o600))
	require.NoError(t, os.WriteFile(overlay, list, 0o600))
	return "-overlay=" + overlay
}

const taskVariable = "RAFT_TEST_TASK"

// Self returns a command that runs the test binary, in which [Task] returns task.
func Self(t testing.TB, task string, args ...string) *exec.Cmd {
	self, err := os.Executable()
	require.NoError(t, err)
	command := exec.Command(self, args...)
	command.Env = append(os.Environ(), taskVariable+"="+task)
	return command
}

// Task returns what [Self] was given. It is empty in a test binary that go test has started.
func Task() string { return os.Getenv(taskVariable) }

// Pipes connects the test to the standard input and output of a command, before its start. Both close when the process ends.
func Pipes(t testing.TB, command *exec.Cmd) (input io.WriteCloser, output io.Reader) {
	input, err := command.StdinPipe()
	require.NoError(t, err)
	output, err = command.StdoutPipe()
	require.NoError(t, err)
	return input, output
}
