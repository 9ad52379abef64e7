package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// command returns the process for the task, not yet started.
func (t task) command(ctx context.Context) (*exec.Cmd, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, program)
	cmd.Dir, cmd.SysProcAttr = t.Dir, new(syscall.SysProcAttr)
	cmd.Env = append(os.Environ(), taskVariable+"="+string(text))
	if t.Row.Kind == sick {
		isolate(cmd.SysProcAttr, t.Role == wholeCell)
	}
	return cmd, nil
}

// run measures a cell in a new process. All children of that process end with it.
func (t task) run(ctx context.Context) (s samples, err error) {
	cmd, err := t.command(ctx)
	if err != nil {
		return nil, err
	}
	var out, problems bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &problems
	cmd.SysProcAttr.Setpgid = true
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	err = cmd.Wait()
	_ = cmd.Cancel()
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, firstLines(problems.String(), 20))
	}
	err = json.Unmarshal(out.Bytes(), &s)
	return s, err
}

// firstLines returns the first lines of a failed process's output, which show the cause of a panic. It omits
// dragonboat's lines about its settings.
func firstLines(text string, n int) string {
	lines := slices.DeleteFunc(strings.Split(strings.TrimSpace(text), "\n"), func(line string) bool {
		return strings.Contains(line, " | settings: ")
	})
	return strings.Join(lines[:min(n, len(lines))], "\n")
}

// process is one node or host of a cell.
type process struct {
	*exec.Cmd
	input io.Writer
}

// nodeLine is a line that such a process has printed.
type nodeLine struct {
	node int
	what string
	at   time.Time
}

// lineEnded is added when the output of a process ends.
const lineEnded = "ended"

// start starts a process that is one node or host. It ends with ctx.
func (t task) start(ctx context.Context, r role, node int, output chan<- nodeLine) (*process, error) {
	t.Role, t.Node = r, node
	cmd, err := t.command(ctx)
	if err != nil {
		return nil, err
	}
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			output <- nodeLine{t.Node, lines.Text(), time.Now()}
		}
		output <- nodeLine{t.Node, lineEnded, time.Now()}
	}()
	return &process{cmd, input}, nil
}

// awaitLine waits until a node other than except prints what.
func awaitLine(ctx context.Context, output <-chan nodeLine, what string, except int) (nodeLine, error) {
	for {
		select {
		case s := <-output:
			if s.what == what && s.node != except {
				return s, nil
			}
		case <-ctx.Done():
			return nodeLine{}, fmt.Errorf("no node says %q: %w", what, ctx.Err())
		}
	}
}
