package main

import (
	"os"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

// asPowerShellSaves returns a text in UTF-16, with a byte order mark and CRLF.
func asPowerShellSaves(text string) (saved []byte) {
	for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
		saved = append(saved, byte(unit), byte(unit>>8))
	}
	return saved
}

func TestTwoOfFourHostsAreLost(t *testing.T) {
	for name, lines := range map[string][]string{
		"one machine":  {"recover a b"},
		"two machines": {"recover b a.json b.json", "recover a b.json a.json"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *shell) {
				r := newRack(s, "abcd", 1)
				r.found(2, "acd")
				r.found(3, "bcd")
				time.Sleep(3 * time.Second)
				r.down("cd")
				time.Sleep(5 * time.Second)
				s.run("groups", exitUnhealthy, `No host has a leader for 2: .*help recover`)
				s.run("recover a b -yes", exitFailed, "Stop the node first")
				r.down("ab")
				s.run("verify a b", 0, "(?s)Verified: 2 of the 2 replicas of a.*replicas of b")
				s.run("inspect a b", 0, `(?s)a +2 .* a,c,d.*b has 2 replicas`)
				require.NoError(t, os.WriteFile("a.json", []byte(s.run("inspect a -o json", 0, "")), 0o600))
				require.NoError(t, os.WriteFile("b.json", asPowerShellSaves(s.run("inspect b -o json", 0, "")), 0o600))
				require.NoError(t, os.WriteFile("cut.json", []byte(`{"host":"b","replicas":[`), 0o600))
				s.run("recover a cut.json -yes", exitFailed, "not the whole description")
				const plan = `(?s)group 1: a majority is left.*group 2: a has the newest log.*group 3: b has.*lost for good: c,d`
				s.run("recover a.json b.json", 0, plan)
				s.run("recover a.json b.json -yes", exitUsage, "nothing to recover")
				require.NoError(t, os.Rename("a", "data"))
				s.run("recover data a -yes", exitUsage, "takes no ID")
				require.NoError(t, os.Rename("data", "a"))
				s.run(lines[0]+" -dry-run -o json", 0, `{"lost":\["c","d"\],"groups":\[{"group":1,"has_majority":true},{"group":2,"survivor":"a"}`)
				s.run(lines[0], exitFailed, plan+".*not confirmed")
				for _, line := range lines {
					s.run(line+" -yes", 0, "back: raftctl retire c d -voters 3 -force\nIf new hosts .*: raftctl rebalance -voters 3\n")
				}
				s.run("recover a b", 0, "nothing to recover")
				r.up("abe")
				s.run("retire c d -voters 3 -yes", 0, "No group has c,d")
				s.run("groups -wait", 0, `(a,b,e .*\n.*){3}Groups: 3 healthy.\n`)
			})
		})
	}
}
