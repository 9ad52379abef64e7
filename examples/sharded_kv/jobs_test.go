package main

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

var jobGroups = flag.Int("job-groups", defaultGroups, "how many groups TestEachJobIsOneCommandAndOutlastsKills has")

func newSiteWithRaftctl(t *testing.T) *site {
	s := newSite(t)
	s.raftctl = process.Build(t, "../../cmd/raftctl")
	return s
}

func (s *site) command(line string) *exec.Cmd {
	var addresses []string
	for id := range s.running {
		addresses = append(addresses, s.web(id)+"/raft")
	}
	command := exec.Command(s.raftctl, strings.Fields(line)...)
	command.Dir, command.Env = s.dir, append(os.Environ(), "RAFTCTL_ADDR="+strings.Join(addresses, ","))
	return command
}

// run requires that a command succeeds, and returns its standard output.
func (s *site) run(line string) string {
	s.Helper()
	command, began := s.command(line), time.Now()
	var output strings.Builder
	command.Stdout = &output
	stderr, err := process.Run(s, command)
	require.NoError(s, err, "raftctl %s\n%s%s", line, &output, stderr)
	s.Logf("%5.1f s  raftctl %s", time.Since(began).Seconds(), line)
	return output.String()
}

// interrupt kills a command later and later, until it ends by itself. It then repeats it.
func (s *site) interrupt(line string) string {
	s.Helper()
	kills := 0
	for after := 5 * time.Millisecond; ; after += after / 2 {
		p := process.Launch(s, s.command(line))
		timer := time.AfterFunc(after, func() { process.Kill(p) })
		<-p.Ended()
		if timer.Stop() {
			require.NoError(s, p.Wait(), "raftctl %s\n%s", line, p.Output())
			break
		}
		kills++
	}
	s.Logf("killed %d times:", kills)
	return s.run(line)
}

func (s *site) awaitHealth() {
	s.Helper()
	require.EventuallyWithT(s, func(t *assert.CollectT) { // a new host is ready before it has its share
		output, err := process.Run(s, s.command("groups -wait -timeout 5s"))
		require.NoError(t, err, "%s", output)
		require.Contains(t, output, fmt.Sprintf("Groups: %d healthy", *jobGroups))
		require.NotContains(t, output, "fewer than 3 voters")
	}, 2*settleTimeout, 100*time.Millisecond)
}

func (s *site) requireAllKeys(id string) {
	s.Helper()
	s.awaitHealth()
	s.verify(id)
}

func TestEachJobIsOneCommandAndOutlastsKills(t *testing.T) {
	testenv.FullOnly(t, "kills real processes", "job-groups")
	s := newSiteWithRaftctl(t)
	s.flags = []string{"-groups", fmt.Sprint(*jobGroups), "-allow-restore", "-allow-delete"}
	s.start("abc")
	s.awaitHealth()
	for i := range 3 * *jobGroups {
		s.keys = append(s.keys, fmt.Sprint("key", i))
	}
	s.eachKey(func(key string) error {
		for send(t.Context(), s.web("a"), request{http.MethodPut, "/kv/" + key, []byte(key)}).status != http.StatusNoContent && t.Context().Err() == nil {
		}
		return nil
	})

	s.underLoad("ab", func() {
		s.interrupt("drain c")
		s.stop("c")
		s.start("c")
		s.run("groups -wait")

		s.start("d")
		s.run("groups -wait")
		s.interrupt("rebalance -yes")
		require.Contains(t, s.interrupt("retire c -yes"), "No group has c")
		s.stop("c")
		require.Contains(t, s.run("inspect c"), "c has 0 replicas")

		s.kill("d")
		require.Eventually(t, func() bool { return s.countsAsDead("a", "d") || s.countsAsDead("b", "d") }, settleTimeout, 100*time.Millisecond)
		s.start("ef")
		require.Eventually(t, func() bool { return len(overviewAt(s.web("e")).Groups)*len(overviewAt(s.web("f")).Groups) > 0 }, settleTimeout, 100*time.Millisecond)
		s.interrupt("retire d -yes -force")
		s.interrupt("rebalance -yes")
	})
	s.requireAllKeys("e")

	s.interrupt("replica stop e 1")
	s.interrupt("replica start e 1")
	s.run("groups -wait")
	s.interrupt("replica delete e 1 -yes")
	s.run(fmt.Sprintf("add e %s -group 1", s.at["e"]))
	s.awaitHealth()
	s.interrupt("backup set")
	s.interrupt("verify set")
	s.interrupt("replace-state set -yes -only 2-9")

	s.kill("be") // two of four
	s.stop("af")
	s.interrupt("verify a")
	for _, id := range []string{"a", "f"} {
		require.NoError(t, os.WriteFile(filepath.Join(s.dir, id+".json"), []byte(s.interrupt("inspect -o json "+id)), 0o600))
	}
	s.interrupt("recover f a.json f.json -yes")
	s.interrupt("recover a a.json f.json -yes")
	s.start("afg")
	s.awaitAnswers()
	s.interrupt("retire b e -voters 3 -yes -force")
	s.requireAllKeys("a")

	s.kill("fg") // two of three
	s.stop("a")
	s.interrupt("recover a -yes")
	s.wipe("bcfg")
	s.start("abc")
	s.awaitAnswers()
	s.interrupt("rebalance -voters 3 -yes")
	s.requireAllKeys("b")

	s.kill("abc") // all
	s.wipe("abc")
	s.interrupt("restore set a a " + s.at["a"])
	s.start("abc")
	s.awaitAnswers()
	s.interrupt("rebalance -voters 3 -yes")
	s.requireAllKeys("c")
}

// countsAsDead reports whether a host leads group 1, and has missed a member for so long that it gives no new host a vote.
func (s *site) countsAsDead(leader string, member raft.NodeID) bool {
	var status raft.Status
	a := send(s.Context(), s.web(leader), request{method: http.MethodGet, path: "/raft/groups/1/status"})
	isSilent := func(p raft.PeerStatus) bool { return p.ID == member && p.LastContact > 3*time.Second }
	return json.Unmarshal(a.body, &status) == nil && slices.ContainsFunc(status.Peers, isSilent)
}

func (s *site) awaitAnswers() {
	for id := range s.running {
		require.Eventually(s, func() bool { return overviewAt(s.web(id)).Status.ID != "" }, settleTimeout, 100*time.Millisecond)
	}
}

func TestHostsAndRaftctlUseMutualTLS(t *testing.T) {
	testenv.FullOnly(t, "starts real processes")
	s, config := newSiteWithRaftctl(t), testenv.TLSConfig(t)
	key, err := x509.MarshalPKCS8PrivateKey(config.Certificates[0].PrivateKey)
	require.NoError(t, err)
	file := filepath.Join(s.dir, "host.pem")
	both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: config.Certificates[0].Certificate[0]}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	require.NoError(t, os.WriteFile(file, both, 0o600))
	s.flags = []string{"-cacert", file, "-cert", file, "-key", file}
	s.start("abc")
	s.run("groups -wait " + strings.Join(s.flags, " "))

	c := newClient(config, "")
	require.Equal(t, http.StatusNoContent, c.send(t.Context(), s.web("a"), request{http.MethodPut, "/kv/colour", []byte("blue")}).status)
	require.Equal(t, answer{http.StatusOK, []byte("blue")}, c.send(t.Context(), s.web("b"), request{method: http.MethodGet, path: "/kv/colour"}))
	_, err = process.Run(t, s.command("groups -cacert "+file))
	require.Error(t, err, "without a certificate")
}
