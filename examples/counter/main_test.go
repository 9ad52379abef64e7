package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

// TestProgram does what README.md says. Three processes add up numbers, and continue with the same sum after all
// of them restart.
func TestProgram(t *testing.T) {
	testenv.FullOnly(t, "builds and starts real processes")
	program, dir := build(t), t.TempDir()
	members := make([]*member, 3)
	for _, numbers := range [][]string{{"5", "6"}, {"0"}} {
		for i := range members {
			members[i] = start(t, dir, program, fmt.Sprintf("node%d", i+1))
		}
		var last string
		for i, number := range numbers {
			last = members[i].add(t, number)
		}
		require.Equal(t, "sum: 11, error: <nil>", last)
		require.Contains(t, members[2].add(t, "many"), "sum: 11, error: raft: command")
		for _, m := range members {
			m.Stop()
		}
	}

	// An id that is none of the peers' is refused, and the error names it.
	unknown := exec.Command(program, "-id", "node4")
	unknown.Dir = t.TempDir()
	output, err := process.Run(t, unknown)
	require.Error(t, err)
	require.Contains(t, output, "node4")
}

// build compiles main.go unchanged, except for ports that are free here.
func build(t *testing.T) string {
	source, err := os.ReadFile("main.go")
	require.NoError(t, err)
	text := string(source)
	for i := range 3 {
		shown := fmt.Sprintf("127.0.0.1:500%d", i+1)
		require.Contains(t, text, shown)
		text = strings.Replace(text, shown, process.Address(t), 1)
	}
	return process.Build(t, "../counter", process.Overlay(t, "main.go", text))
}

// member is a running counter program.
type member struct {
	*process.Process
	input  io.Writer
	output *bufio.Scanner
}

func start(t *testing.T, dir, program, id string) *member {
	command := exec.Command(program, "-id", id)
	command.Dir = dir
	input, output := process.Pipes(t, command)
	return &member{process.Start(t, command), input, bufio.NewScanner(output)}
}

// add types a number, and returns the answer.
func (m *member) add(t *testing.T, number string) string {
	_, err := io.WriteString(m.input, number+"\n")
	require.NoError(t, err)
	require.True(t, m.output.Scan(), "the process has ended")
	return m.output.Text()
}
