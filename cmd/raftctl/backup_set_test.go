package main

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

func TestAllGroupsAreBackedUpAndRestoredElsewhere(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abcd", 3)
		r.found(7, "d")
		time.Sleep(3 * time.Second)
		s.run("backup set", 0, `complete, with 4 groups \(1-3,7\) of the cluster "rack" from 2000-.* Each has every acknowledged write`)
		s.run("backup part -group all -only 1-3 -except 2 -o json", 0, `^{"backups":\[{"group":1,.*{"group":3,.*"complete":true,"current":true}`)
		s.run("backup part -only 1", exitFailed, "(?s)the earlier set has group 3, and the new one will not.*not confirmed")
		s.run("backup part -only 1 -yes", 0, "complete, with group 1")
		require.FileExists(t, "part/group-3.1.backup")
		s.run("backup a", exitFailed, "a is a data directory")
		s.run("verify set", 0, "^All backups are intact: 4 groups")
		s.run("inspect set", 0, `\n7 .* group-7.1.backup`)
		s.run("inspect set/group-2.1.backup", 0, `taken of group 2 of the cluster "rack"`)
		s.run("replace-state set", exitFailed, "(?s)4 groups.*The hosts are d at pipe:4, .*not confirmed")
		s.run("replace-state set -except 2,99 -yes", exitUsage, "no group 99 in set; nothing is changed")
		s.run("replace-state set -group 1 -only 2 -yes", exitUsage, "give one of them")
		s.run("backup other -except 99", 0, "Warning: -except leaves nothing out")
		s.run("backup other -except 1-7", exitUsage, "leave no group")
		s.run("groups -only 99", exitUnhealthy, "there is no group 99")
		s.run("replace-state set -yes", 0, "The states of the backups are in 4 groups")
		s.run("replace-state set/group-2.1.backup -group 1 -yes", exitFailed, "of group 2, and not of group 1: accept that with -force")
		s.run("replace-state set/group-2.1.backup -group 1 -yes -force", 0, "has the state of the backup")

		r.down("abcd")
		s.run("restore set x x:1 x", exitUsage, "want the ID first")
		s.run("restore set x x x:1 -only 9", exitFailed, "there is no group 9 in set")
		s.run("restore set x x x:1 -only 1-2", 0, `Restored 2 groups \(1-2\)`)
		s.run("restore set y y y:1 -except 1-2", 0, `Restored 2 groups \(3,7\)`)
		r.up("xyz")
		s.run("rebalance -voters 3 -yes", 0, "Made 8 moves")
		s.run("groups -wait", 0, `(x,y,z .*\n.*){4}Groups: 4 healthy.\n`)
		s.run("replace-state set -yes", exitFailed, "from other clusters, .*-force; nothing is changed")
		s.run("replace-state set/group-2.1.backup -group 2 -yes", 0, "Warning: the backup is from the cluster")
		s.run("replace-state set -yes -force", 0, "4 groups")
	})
}

func TestSetSaysWhatItMayLack(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abc", 2)
		r.down("bc")
		time.Sleep(5 * time.Second)
		s.run("backup set", 0, `(?s)hosts \[b c\] do not answer.*2 groups \(1-2\): the backup may be old`)
		r.found(3, "a")
		time.Sleep(3 * time.Second)
		s.run("backup set", exitUnhealthy, "may have groups that no other host has")
		s.run("backup set -force -o json", 0, `"current":false`)
	})
}

func TestSetLosesAGroupOnlyIfTheOperatorInsists(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abc", 2)
		s.run("backup set", 0, "complete")
		for _, host := range r.hosts {
			node, _ := host.Node(2)
			require.NoError(t, node.Stop(t.Context()))
			require.NoError(t, host.Delete(t.Context(), 2))
		}
		s.run("backup set -yes", exitFailed, "the first is group 2.*-force")
		s.run("verify set", 0, "2 groups")
		s.run("backup set -force", 0, "(?s)Those files stay.*complete, with group 1")
		s.run("backup set", 0, "^The set is complete")
		s.run("verify set/group-2.1.backup", 0, "intact")
	})
}

func TestHostThatLacksAReplicaYieldsNoCompleteSet(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abcde", 0)
		r.found(1, "cde")
		r.found(2, "abc")
		time.Sleep(3 * time.Second)
		r.down("c")
		require.NoError(t, os.RemoveAll("c"))
		r.admits, r.refuses = true, 2
		r.down("de")
		r.up("dec")
		time.Sleep(10 * time.Second)
		for _, ids := range [][]string{{"c"}, {"c", "d", "e"}} {
			var addresses []string
			for _, id := range ids {
				addresses = append(addresses, r.addresses[id])
			}
			line := "backup set -addr " + strings.Join(addresses, ",")
			s.run(line, exitUnhealthy, `the hosts \[c\] may lack replicas`)
			s.run(line+" -force", 0, "The set may lack groups, and is written, with group 1")
		}
		s.run("backup set", 0, `(?s)\[c\] may lack replicas.*The set may lack groups, and is written, with 2 groups`)
	})
}

func TestVerifyFailsForAnUnfinishedRestore(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		newRack(s, "abc", 2)
		s.run("backup set", 0, "complete")
		info, err := os.Stat("set/group-2.1.backup")
		require.NoError(t, err)
		require.NoError(t, os.Truncate("set/group-2.1.backup", info.Size()-1))
		s.run("restore set x x x:1", exitDamaged, "until the restore is repeated")
		s.run("verify x", exitFailed, "(?s)unfinished.*Verified: 0 of the 2.*not all replicas of x")
	})
}

func TestVerifyNamesEachFileThatIsNoBackup(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		newRack(s, "abc", 2)
		s.run("backup set", 0, "complete")
		backup, err := os.ReadFile("set/group-1.1.backup")
		require.NoError(t, err)
		require.NoError(t, os.WriteFile("set/group-1.1.backup", backup[:len(backup)-1], 0o600))
		s.run("verify set", exitDamaged, `(?s)group-1.1.backup.*1 of 2 backups cannot be used`)
		s.run("replace-state set -yes", exitDamaged, "nothing is changed")
		require.NoError(t, os.Remove("set/manifest.json"))
		require.NoError(t, os.Remove("set/group-1.1.backup"))
		require.NoError(t, os.WriteFile("set/LOCK", nil, 0o600))
		require.NoError(t, os.WriteFile("set/manifest.json.unfinished", []byte("{"), 0o600))
		s.run("verify set", exitDamaged, `(?s)group-2.1.backup +The backup is intact.*has no manifest.json[^\n]*\n$`)
		require.NoError(t, os.WriteFile("set/group-1.1.backup", backup[:len(backup)-1], 0o600))
		s.run("verify set", exitDamaged, `has no manifest.json.*\nraftctl: 1 of 2 backups cannot be used`)

		require.NoError(t, os.Mkdir("folder", 0o700))
		require.NoError(t, os.WriteFile("folder/monday", backup, 0o600))
		s.run("verify folder", 0, "monday +The backup is intact")
		for content, want := range map[string]string{
			base64.StdEncoding.EncodeToString(backup): "cmFmdC5i", string(asPowerShellSaves(string(backup))): "xfer", `{"error":"no leader"}`: "error",
		} {
			require.NoError(t, os.WriteFile("folder/tuesday", []byte(content), 0o600))
			s.run("verify folder", exitDamaged, `tuesday: .*it begins with "\S*`+want+".*download.*base64.*PowerShell")
		}
	})
}

func TestReplacingAllStatesWaitsForAChangeOfTheMembers(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "a", 0)
		r.found(1, "a")
		time.Sleep(3 * time.Second)
		s.run("backup set", 0, "complete")
		clear(s.env)
		handler, refusals := admin.HostHandler(r.hosts["a"], r.options), 2
		s.serve(asAdmin(func(w http.ResponseWriter, request *http.Request) {
			if request.Method == http.MethodPost && refusals > 0 {
				refusals--
				http.Error(w, fmt.Sprintf(`{"error":%q,"code":"change_in_progress"}`, raft.ErrChangeInProgress), http.StatusConflict)
				return
			}
			handler.ServeHTTP(w, request)
		}))
		s.run("replace-state set -yes", 0, "are in group 1")
		require.Zero(t, refusals)
	})
}

// No host that a knows has group 7, but b and c might know one.
func TestSetFromAPartOfTheHostsIsNotComplete(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		r := newRack(s, "abcd", 1)
		r.found(7, "bcd")
		time.Sleep(3 * time.Second)
		s.run("backup set -addr "+r.addresses["a"], exitUnhealthy, `the hosts \[b c\] seem to run.*give -addr all hosts`)
		s.run("backup set -force -addr "+r.addresses["a"], 0, "may lack groups, and is written, with group 1 ")
		s.run("backup part -only 1 -addr "+r.addresses["a"], 0, "complete, with group 1 ")
	})
}

func TestSetIsNotRestoredIntoASet(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		newRack(s, "abc", 1)
		s.run("backup set", 0, "complete")
		s.run("restore set set x x:1", exitFailed, "set has a set of backups")
		require.NoDirExists(t, "set/groups")
	})
}
