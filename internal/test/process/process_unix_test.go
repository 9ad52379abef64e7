//go:build unix

package process

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// family returns a shell with a child. Both hold output open, on which the shell prints a line once the child runs.
func family(output *os.File) *exec.Cmd {
	shell := exec.Command("sh", "-c", "sleep 100 & echo; wait")
	shell.Stdout = output
	return shell
}

func TestNoDescendantOutlivesItsTest(t *testing.T) {
	if Task() != "" {
		require.NoError(t, Start(t, family(os.Stdout)).Wait())
		return
	}
	testBinary := func(output *os.File) *exec.Cmd {
		command := Self(t, "start a family", "-test.run=^"+t.Name()+"$")
		command.Stdout, command.Env = output, append(command.Env, "TMPDIR="+t.TempDir())
		return command
	}
	for name, command := range map[string]func(*os.File) *exec.Cmd{"a test that ends": family, "a test binary that is killed": testBinary} {
		r, w, err := os.Pipe()
		require.NoError(t, err)
		defer r.Close()
		require.NoError(t, r.SetReadDeadline(time.Now().Add(exitTimeout/2)))
		output := bufio.NewReader(r)
		t.Run(name, func(t *testing.T) {
			Start(t, command(w))
			require.NoError(t, w.Close())
			_, err := output.ReadString('\n')
			require.NoError(t, err)
		})
		_, err = io.ReadAll(output)
		require.NoError(t, err, "a process outlives %s", name)
	}
}

// complaints is a test that notes its errors instead of failing.
type complaints struct {
	testing.TB
	text string
}

func (c *complaints) Errorf(format string, args ...any) { c.text += fmt.Sprintf(format, args...) }

func TestUnexpectedEndFailsTheTest(t *testing.T) {
	for _, script := range []string{"exit 0", "exit 3", "kill -s KILL $$"} {
		c := &complaints{TB: t}
		_ = Start(c, exec.Command("sh", "-c", script)).Wait()
		require.Contains(t, c.text, "has ended by itself", script)
	}
}
