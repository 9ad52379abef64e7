// Package manual_test runs the commands that the pages in docs/operations show, on real processes.
package manual_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

const (
	root         = "../../.."
	pagesDir     = root + "/docs/operations/"
	practicePage = "deploy.md" // its first block starts the practice cluster
	script       = "examples/practice.sh"
)

var loopbackAddress = regexp.MustCompile(`127\.0\.0\.1:\d+`)

// Each page gets its own practice cluster, as a reader starts it.
func TestCommandsOfTheManual(t *testing.T) {
	testenv.FullOnly(t, "it needs bash and curl, and runs real processes")
	pages := pagesWithCommands(t)
	programs := t.TempDir()
	for _, page := range pages {
		t.Run(page, func(t *testing.T) {
			blocks := blocksOf(t, page)
			if page != practicePage { // which runs first and alone, and builds the programs for all
				t.Parallel()
				blocks = slices.Insert(blocks, 0, blocksOf(t, practicePage)[0])
			}
			dir, ports := t.TempDir(), freePorts(t)
			local := filepath.Join(dir, "practice.sh")
			text := strings.ReplaceAll(ports.Replace(read(t, filepath.Join(root, script))), "$practice/bin", programs)
			require.NoError(t, os.WriteFile(local, []byte(text), 0o600))
			sh := startShell(t, dir)
			for _, s := range slices.Concat(blocks...) {
				s.command = strings.ReplaceAll(ports.Replace(s.command), script, local)
				s.output = ports.Replace(s.output)
				sh.follow(t, s)
			}
		})
	}
}

func TestOutputMayDifferOnlyInWhatVaries(t *testing.T) {
	for _, test := range []struct {
		shown, printed string
		matches        bool
	}{
		{"a  voter  leader    2  5\n", "a  voter  follower  31  6\n", true},
		{"a  voter  leader    2  5\n", "a  learner  follower  2  5\n", false},
		{"It covers entry 6.\n", "It covers entry 14.\n", true},
		{"...\nGroups: 64 healthy.\n", "1\n2\nGroups: 64 healthy.\n", true},
		{"...\nGroups: 64 healthy.\n", "1\n2\nGroups: 63 healthy.\n", false},
		{"world\n", "world", true},
		{"", "Warning\n", false},
	} {
		require.Equal(t, test.matches, step{output: test.shown}.matches(test.printed), "%+v", test)
	}
}

// step is a command, with the output that a page shows for it.
type step struct{ command, output string }

var consoleBlock = regexp.MustCompile("(?s)```console\n(.*?) *```")

// blocksOf returns the steps of each console block of a page.
func blocksOf(t *testing.T, page string) (blocks [][]step) {
	for _, block := range consoleBlock.FindAllStringSubmatch(read(t, pagesDir+page), -1) {
		var steps []step
		for line := range strings.Lines(block[1]) {
			if command, ok := strings.CutPrefix(strings.TrimSpace(line), "$ "); ok {
				steps = append(steps, step{command: command})
			} else {
				steps[len(steps)-1].output += line
			}
		}
		blocks = append(blocks, steps)
	}
	return blocks
}

var (
	lookingCommand = regexp.MustCompile(`^(raftctl (members|groups|status)|curl -s |grep )`)

	// varying matches what differs between runs: indexes, terms, sizes, and which member leads.
	varying = regexp.MustCompile(`(entry |term |"index":|\} |  )\d+|  (leader|follower)\b`)
)

func (s step) matches(printed string) bool {
	normal := func(text string) string {
		return strings.Join(strings.Fields(varying.ReplaceAllString(text, "$1 ?")), " ")
	}
	pattern := regexp.MustCompile(` ?\\\.\\\.\\\. ?`).ReplaceAllString(regexp.QuoteMeta(normal(s.output)), ".*")
	return regexp.MustCompile("^" + pattern + "$").MatchString(normal(printed))
}

// pagesWithCommands returns the practice page first.
func pagesWithCommands(t *testing.T) []string {
	files, err := os.ReadDir(pagesDir)
	require.NoError(t, err)
	pages := []string{practicePage}
	for _, file := range files {
		if file.Name() != practicePage && len(blocksOf(t, file.Name())) > 0 {
			pages = append(pages, file.Name())
		}
	}
	require.Greater(t, len(pages), 1)
	return pages
}

// freePorts returns what replaces the addresses of the script by free ones.
func freePorts(t *testing.T) *strings.Replacer {
	var pairs []string
	for _, shown := range slices.Compact(slices.Sorted(slices.Values(loopbackAddress.FindAllString(read(t, filepath.Join(root, script)), -1)))) {
		pairs = append(pairs, shown, process.Address(t))
	}
	return strings.NewReplacer(pairs...)
}

// shell is a bash that reads commands as from a terminal.
type shell struct {
	input  io.Writer
	output *bufio.Reader
}

// startShell starts bash in the root of the repository. It ends with the test, and so do its jobs.
func startShell(t *testing.T, tempDir string) *shell {
	bash := exec.Command("bash")
	bash.Dir, bash.Env = root, append(os.Environ(), "TMPDIR="+tempDir, "no_proxy=127.0.0.1")
	input, output := process.Pipes(t, bash)
	process.Start(t, bash)
	sh := &shell{input, bufio.NewReader(output)}
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := sh.run(t, `tail -n 30 "$practice"/*.log`)
			t.Log(logs)
		}
		sh.run(t, "kill -9 $(jobs -p); wait") // so that none writes while its directory is removed
	})
	return sh
}

// run returns what a command prints, and whether it succeeds.
func (sh *shell) run(t *testing.T, command string) (printed string, ok bool) {
	_, err := fmt.Fprintf(sh.input, "{ %s\n} </dev/null 2>&1; printf '\\0%%d\\0' $?\n", command)
	require.NoError(t, err)
	printed, err = sh.output.ReadString(0)
	require.NoError(t, err)
	status, err := sh.output.ReadString(0)
	require.NoError(t, err)
	return strings.TrimSuffix(printed, "\x00"), status == "0\x00"
}

// follow runs a step. A command that changes something must succeed at once. One that only looks is repeated.
func (sh *shell) follow(t *testing.T, s step) {
	isLooking := lookingCommand.MatchString(s.command)
	printed, ok := sh.run(t, s.command)
	for end := time.Now().Add(time.Minute); isLooking && !s.matches(printed) && time.Now().Before(end); {
		time.Sleep(200 * time.Millisecond)
		printed, _ = sh.run(t, s.command)
	}
	require.True(t, ok || isLooking, "%s fails:\n%s", s.command, printed)
	require.True(t, s.matches(printed), "%s prints\n%s\nand the page shows\n%s", s.command, printed, s.output)
}

func read(t *testing.T, name string) string {
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(text)
}
