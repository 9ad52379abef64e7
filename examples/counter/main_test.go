package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

// TestProgram does what README.md says. Three processes add up numbers, and continue with the same sum after all
// of them restart.
func TestProgram(t *testing.T) {
	testenv.FullOnly(t, "builds and starts real processes")
	if runtime.GOOS == "windows" {
		t.Skip("no process can send another an interrupt")
	}
	program, dir := build(t), t.TempDir()
	members := make([]*process, 3)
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
			require.NoError(t, m.Process.Signal(os.Interrupt))
			require.NoError(t, m.Wait())
		}
	}

	// An id that is none of the peers' is refused, and the error names it.
	unknown := exec.Command(program, "-id", "node4")
	unknown.Dir = t.TempDir()
	output, err := unknown.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(output), "node4")
}

// build compiles main.go unchanged, except for ports that are free here.
func build(t *testing.T) string {
	source, err := os.ReadFile("main.go")
	require.NoError(t, err)
	text := string(source)
	for i, address := range freeAddresses(t) {
		shown := fmt.Sprintf("127.0.0.1:500%d", i+1)
		require.Contains(t, text, shown)
		text = strings.Replace(text, shown, address, 1)
	}
	dir := t.TempDir()
	replaced, overlay, program := filepath.Join(dir, "main.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "counter.exe")
	require.NoError(t, os.WriteFile(replaced, []byte(text), 0o644))
	here, err := filepath.Abs("main.go")
	require.NoError(t, err)
	list, err := json.Marshal(map[string]map[string]string{"Replace": {here: replaced}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(overlay, list, 0o644))
	output, err := exec.Command("go", "build", "-overlay", overlay, "-o", program, ".").CombinedOutput()
	require.NoError(t, err, "%s", output)
	return program
}

// freeAddresses returns three unused addresses. Their ports lie below the range of outgoing connections, so tests
// of other packages do not take them.
func freeAddresses(t *testing.T) []string {
	for range 100 {
		var free []string
		for port := 30000 + rand.IntN(2000); len(free) < 3; port++ {
			address := fmt.Sprintf("127.0.0.1:%d", port)
			if connection, err := net.Dial("tcp", address); err == nil {
				connection.Close()
				break
			}
			free = append(free, address)
		}
		if len(free) == 3 {
			return free
		}
	}
	t.Fatal("no free ports")
	return nil
}

// process is a running counter program.
type process struct {
	*exec.Cmd
	input  io.WriteCloser
	output *bufio.Scanner
}

func start(t *testing.T, dir, program, id string) *process {
	p := &process{Cmd: exec.Command(program, "-id", id)}
	p.Dir, p.Stderr = dir, os.Stderr
	var err error
	p.input, err = p.StdinPipe()
	require.NoError(t, err)
	output, err := p.StdoutPipe()
	require.NoError(t, err)
	p.output = bufio.NewScanner(output)
	require.NoError(t, p.Start())
	t.Cleanup(func() { p.Process.Kill() })
	return p
}

// line returns the next line that the process prints.
func (p *process) line(t *testing.T) string {
	require.True(t, p.output.Scan(), "the process has ended")
	return p.output.Text()
}

// add types a number, and returns the answer.
func (p *process) add(t *testing.T, number string) string {
	_, err := io.WriteString(p.input, number+"\n")
	require.NoError(t, err)
	return p.line(t)
}
