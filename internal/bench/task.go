package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// task is the work of one process: a cell, or a part of a cell that needs its own process. The program
// passes it to itself in the environment.
type task struct {
	Peer     string  `json:"peer"`
	Row      row     `json:"row"`
	Seconds  float64 `json:"seconds"`
	Dir      string  `json:"dir"` // the cell's scratch directory, which its nodes share
	Part     part    `json:"part,omitempty"`
	Node     int     `json:"node,omitempty"`     // of a part that is one node or host
	Profiles string  `json:"profiles,omitempty"` // the prefix of the profiles' names; empty: none
	Ours     string  `json:"ours,omitempty"`     // fields of this library's Config, in JSON
	GOGC     string  `json:"gogc,omitempty"`     // empty: the runtime's default

	Prepared  string        `json:"prepared,omitempty"`  // the directory of the initial state of a move
	MoveLimit time.Duration `json:"moveLimit,omitempty"` // after which a move counts as never ending
}

// part says which part of a cell a process is.
type part string

const (
	wholeCell part = ""
	oneNode   part = "node" // of an election or a failover
	oneHost   part = "host" // of a row of groups
	fillLogs  part = "fill" // before a restart
)

const taskVariable = "RAFT_BENCH_TASK"

// taskOfThisProcess returns the task that another process has started this one for.
func taskOfThisProcess() (t task, ok bool, err error) {
	text, ok := os.LookupEnv(taskVariable)
	if ok {
		err = json.Unmarshal([]byte(text), &t)
	}
	return t, ok, err
}

// prepare sets up the working directory of a cell's processes.
func (t task) prepare() error {
	return errors.Join(dragonboatTuningFor(t.options()).writeSoft(t.Dir), makeAddresses(t.Dir, t.Row.members()))
}

// command returns the process for the task, not yet started. It does not inherit this process's garbage
// collector settings.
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
	if t.Row.Kind == sick {
		isolate(cmd.SysProcAttr, t.Part == wholeCell)
	}
	for _, setting := range os.Environ() {
		name, _, _ := strings.Cut(setting, "=")
		if name != "GOGC" && name != "GOMEMLIMIT" && name != "GODEBUG" && name != taskVariable {
			cmd.Env = append(cmd.Env, setting)
		}
	}
	cmd.Env = append(cmd.Env, taskVariable+"="+string(text))
	if t.GOGC != "" {
		cmd.Env = append(cmd.Env, "GOGC="+t.GOGC)
	}
	return cmd, nil
}

// run runs the task in a new process, and returns its output. All children of that process end with it.
func (t task) run(ctx context.Context) ([]byte, error) {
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
	return out.Bytes(), nil
}

// firstLines returns the first lines of a failed process's output, which show the cause of a panic. It omits
// dragonboat's lines about its settings.
func firstLines(text string, n int) string {
	lines := slices.DeleteFunc(strings.Split(strings.TrimSpace(text), "\n"), func(line string) bool {
		return strings.Contains(line, " | settings: ")
	})
	return strings.Join(lines[:min(n, len(lines))], "\n")
}
