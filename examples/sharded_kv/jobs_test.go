//go:build unix

package main

import (
	"context"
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
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

var jobGroups = flag.Int("job-groups", defaultGroups, "how many groups TestEachJobIsOneCommandAndOutlastsKills has")

// site is hosts in processes of their own, and raftctl.
type site struct {
	*testing.T
	dir, raftctl string
	at           map[raft.NodeID]string
	running      map[string]func(os.Signal) error
	flags        []string // of each host
	keys         []string
}

func newSite(t *testing.T) *site {
	var names []raft.NodeID
	for _, id := range "abcdefg" {
		names = append(names, raft.NodeID(id), raft.NodeID(id)+"-http")
	}
	s := &site{T: t, dir: t.TempDir(), at: testenv.FreeAddresses(t, names...), running: map[string]func(os.Signal) error{}}
	s.raftctl = filepath.Join(s.dir, "raftctl")
	output, err := exec.Command("go", "build", "-o", s.raftctl, "../../cmd/raftctl").CombinedOutput()
	require.NoError(t, err, "%s", output)
	return s
}

func (s *site) web(id string) string { return s.at[raft.NodeID(id)+"-http"] }

// start starts the hosts that these letters name.
func (s *site) start(ids string) {
	for id := range strings.SplitSeq(ids, "") {
		s.running[id] = startProcess(s.T, "", append([]string{"-id", id, "-dir", filepath.Join(s.dir, id), "-raft", s.at[raft.NodeID(id)], "-http", s.web(id),
			"-founders", fmt.Sprintf("a=%s,b=%s,c=%s", s.at["a"], s.at["b"], s.at["c"])}, s.flags...)...)
	}
}

func (s *site) stop(ids string, signal os.Signal) {
	for id := range strings.SplitSeq(ids, "") {
		_ = s.running[id](signal) // it may be killed
		delete(s.running, id)
	}
}

func (s *site) command(ctx context.Context, line string) *exec.Cmd {
	var addresses []string
	for id := range s.running {
		addresses = append(addresses, s.web(id)+"/raft")
	}
	command := exec.CommandContext(ctx, s.raftctl, strings.Fields(line)...)
	command.Dir, command.Env = s.dir, append(os.Environ(), "RAFTCTL_ADDR="+strings.Join(addresses, ","))
	return command
}

// run requires that a command succeeds, and returns its standard output.
func (s *site) run(line string) string {
	s.Helper()
	var stderr strings.Builder
	command, began := s.command(s.Context(), line), time.Now()
	command.Stderr = &stderr
	output, err := command.Output()
	require.NoError(s, err, "raftctl %s\n%s%s", line, output, &stderr)
	s.Logf("%5.1f s  raftctl %s", time.Since(began).Seconds(), line)
	return string(output)
}

// interrupt kills a command later and later, until it ends by itself. It then repeats it.
func (s *site) interrupt(line string) string {
	s.Helper()
	kills := 0
	for after := 5 * time.Millisecond; ; after += after / 2 {
		ctx, cancel := context.WithTimeout(s.Context(), after)
		output, err := s.command(ctx, line).CombinedOutput()
		isKilled := ctx.Err() != nil
		if cancel(); !isKilled {
			require.NoError(s, err, "raftctl %s\n%s", line, output)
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
		output, err := s.command(s.Context(), "groups -wait -timeout 5s").CombinedOutput()
		require.NoError(t, err, "%s", output)
		require.Contains(t, string(output), fmt.Sprintf("Groups: %d healthy", *jobGroups))
		require.NotContains(t, string(output), "fewer than 3 voters")
	}, 2*settleTimeout, 100*time.Millisecond)
}

// underLoad records the keys that clients write through some hosts during a job.
func (s *site) underLoad(ids string, job func()) {
	var web []string
	for id := range strings.SplitSeq(ids, "") {
		web = append(web, s.web(id))
	}
	writers := startLoad(s.Context(), plain, web)
	defer func() { s.keys = append(s.keys, writers.stop()...) }()
	job()
}

// eachKey calls do for all keys, several at a time.
func (s *site) eachKey(do func(key string) error) {
	var working sync.WaitGroup
	for worker := range clients {
		working.Go(func() {
			for i := worker; i < len(s.keys) && assert.NoError(s, do(s.keys[i])); i += clients {
			}
		})
	}
	working.Wait()
	require.False(s, s.Failed())
}

func (s *site) requireAllKeys(id string) {
	s.Helper()
	s.awaitHealth()
	s.eachKey(func(key string) error { return verify(s.Context(), plain, s.web(id), []string{key}) })
}

func TestEachJobIsOneCommandAndOutlastsKills(t *testing.T) {
	testenv.FullOnly(t, "kills real processes", "job-groups")
	s := newSite(t)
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
		s.stop("c", os.Interrupt)
		s.start("c")
		s.run("groups -wait")

		s.start("d")
		s.run("groups -wait")
		s.interrupt("rebalance -yes")
		require.Contains(t, s.interrupt("retire c -yes"), "No group has c")
		s.stop("c", os.Interrupt)
		require.Contains(t, s.run("inspect c"), "c has 0 replicas")

		s.stop("d", os.Kill)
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

	s.stop("be", os.Kill) // two of four
	s.stop("af", os.Interrupt)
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

	s.stop("fg", os.Kill) // two of three
	s.stop("a", os.Interrupt)
	s.interrupt("recover a -yes")
	s.wipe("bcfg")
	s.start("abc")
	s.awaitAnswers()
	s.interrupt("rebalance -voters 3 -yes")
	s.requireAllKeys("b")

	s.stop("abc", os.Kill) // all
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

func (s *site) wipe(ids string) {
	for id := range strings.SplitSeq(ids, "") {
		require.NoError(s, os.RemoveAll(filepath.Join(s.dir, id)))
	}
}

func (s *site) awaitAnswers() {
	for id := range s.running {
		require.Eventually(s, func() bool { return overviewAt(s.web(id)).Status.ID != "" }, settleTimeout, 100*time.Millisecond)
	}
}

func TestHostsAndRaftctlUseMutualTLS(t *testing.T) {
	testenv.FullOnly(t, "starts real processes")
	s, config := newSite(t), testenv.TLSConfig(t)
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
	require.Error(t, s.command(t.Context(), "groups -cacert "+file).Run(), "without a certificate")
}
