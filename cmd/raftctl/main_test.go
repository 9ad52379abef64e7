package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestClusterGrowsBreaksAndIsRecovered(t *testing.T) {
	withDataDirs(t, func(t *testing.T, s *shell) {
		b := s.start("b", true)
		s.run("status", exitUnhealthy, "not_member")
		s.start("c", true)
		a := s.start("a", false)
		s.run("add b -learner b:1", 0, "b is a member")
		s.run("add c c:1 -learner", 0, "c is a member")
		s.run("status", 0, "b at b:1, learner")
		s.run("add c c:1 -priority 2 -metadata x", 0, "c is a member")
		s.run("status", 0, `c at c:1, learner, priority 2, metadata "x"`)
		s.run("promote x", exitFailed, "no member")
		s.run("promote b", 0, "b is a voter")
		s.run("list-peers", 0, `b +b:1 +voter +follower`)
		s.run("transfer b", 0, "b leads")
		s.propose(b)
		s.run("remove c", 0, "c is removed") // by the last address
		s.run("recover a a -yes", exitFailed, "Stop the node")
		require.NoError(t, a.Stop(t.Context()))
		require.NoError(t, b.Stop(t.Context()))
		s.run("members", exitUnhealthy, "(?s)no answer.*help recover")
		s.run("events -f -addr pipe:3/raft", exitUnreachable, "become leader")
		s.run("-o json events", 0, `"action":"become leader"`)
		s.run("recover a a", exitFailed, "not confirmed")
		s.run("info a", 0, "b at b:1, voter")
		s.stdin = "yes\n"
		s.run("recover a b", exitFailed, `not of "b"`)
		s.run("recover a a", 0, "only member")
		assert.Len(t, s.start("a", false).Status().Members, 1)
	})
}

func TestWrongUsage(t *testing.T) {
	s := newShell(t)
	for line, want := range map[string]string{
		"": "Usage", "stats": "unknown command", "status": "RAFTCTL_ADDR", "status -x": "not defined", "status -yes": "no flag -yes",
		"add a": "ID ADDRESS", "add a b -priority 256": "255", "log a -o xml": "table or json", "status -addr ://": "malformed",
		"status -addr=": "it is empty", "status -cacert=": "it is empty", "add a b -replaces=": "it is empty", "recover a b -new-address=": "it is empty",
		"status -addr a:1 -addr b:1": "another value", "status -group 1 -group all": "another value", "status -json -o table": "another value",
		"recover a b -yes=false -y": "another value", "add a b -metadata -learner": "value is missing", "status -addr --timeout=1": "value is missing",
		"backup f -version": "no flag -version", "restore f d a:1 a": "want the ID first",
		"restore f": "want raftctl", "restore f d a a:1 -addr pipe:1": "has no flag", "replace-state f d a a:1": "want raftctl",
	} {
		s.run(line, exitUsage, want)
	}
}

func TestExamplesInTheHelpAreValid(t *testing.T) {
	s := newShell(t)
	for _, c := range commands {
		s.run("-h", 0, c.summary)
		s.run("help "+c.names[0], 0, c.example)
		flags := new(settings).flagSet()
		words, err := parse(flags, strings.Fields(c.example))
		require.NoError(t, err)
		found, args := findCommand(words)
		require.Same(t, c, found)
		assert.NoError(t, c.check(flags, args))
	}
}

func TestOrdinaryVariantsOfInput(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.startThree()
		s.env["RAFTCTL_ADDR"] = " pipe:1/raft/ pipe:2/raft,\r\n"
		for _, line := range []string{"status -o JSON", "status -ojson", "status -json -o json", "STATUS --json", "status --output=json -timeout 5"} {
			s.run(line, 0, `^{"id":"a"`)
		}
		s.run("status c", 0, "Node +c")
		s.run("status x", exitFailed, "no member")
		s.run("member list", 0, "c +c:1")
		s.run("version", 0, "^raftctl ")
		s.run("status -timeout soon", exitUsage, "such as 500ms")
		clear(s.env)
		s.serve(asAdmin(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"leader":%q}`, r.Header.Get("Authorization"))
		}))
		s.env["RAFTCTL_USER"] = ":b\n"
		s.run("status", 0, "Basic OmI=")
		s.env["RAFTCTL_TOKEN"] = "secret\r\n"
		s.run("status", 0, "Bearer secret\n")
	})
}
