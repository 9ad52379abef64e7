package main

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// pasted returns the arguments that raftctl gets if a line is pasted into a shell.
func pasted(t *testing.T, line string) []string {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip(err)
	}
	out, err := exec.Command("sh", "-c", `raftctl() { printf '%s\000' "$@"; }; `+line).CombinedOutput()
	require.NoError(t, err, "%s\n%s", line, out)
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
}

const oddDir = "my data $(id);x"

func TestSuggestedCommandCanBePasted(t *testing.T) {
	require.Equal(t, "raftctl log a/b.raft -from 7", suggest("log", []string{"a/b.raft"}, "-from", "7"))
	args := []string{oddDir, "it's", `"a\b"`, "`id`", "*", "~", "#", "{a,b}", "é!", "a\tb", "a\nb", "\x1b%s", "\xff", "[::1]:7000", "-force"}
	words, err := parse(new(tool).flagSet(), pasted(t, printable(suggest("log", args, "-from", "7"))))
	require.NoError(t, err)
	require.Equal(t, append([]string{"log"}, args...), words)

	_, line, _ := strings.Cut(stepsAfterRecovery([]raft.NodeID{"[a]", "-b"})[0][0].(string), ": ")
	require.Equal(t, []string{"retire", "-voters", "3", "-force", "--", "[a]", "-b"}, pasted(t, line))
}

func TestCommandsQuoteTheDirectoriesThatTheySuggest(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		s.run("snapshot", 0, "")
		require.NoError(t, a.Stop(t.Context()))
		require.NoError(t, os.CopyFS(oddDir, os.DirFS("a")))
		suggested := func(pattern string, args ...string) []string {
			return pasted(t, regexp.MustCompile(pattern).FindStringSubmatch(s.runWords(args, 0, pattern))[1])
		}
		require.Equal(t, []string{"recover", oddDir, "a"}, suggested(`(raftctl recover .*)`, "inspect", oddDir, "a"))
		require.Equal(t, []string{"log", oddDir, "-from"}, suggested(`"(raftctl log .*)" shows`, "salvage", oddDir, "saved")[:3])
	})
}
