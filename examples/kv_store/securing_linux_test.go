package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// TestProcessesGetAKeyUnderLoad takes a cluster of the old release, whose members talk in plain text between network
// namespaces, through the rolling restarts that SECURITY.md describes: it is upgraded, gets a key, and changes it.
// Clients count in their sessions meanwhile. Each increment must succeed and count once, and none may wait for long.
// After each restart a process outside tries to get in.
func TestProcessesGetAKeyUnderLoad(t *testing.T) {
	if *oldProgram == "" {
		t.Skip("needs the kv_store of another release, which .ci/release builds")
	}
	if os.Getenv(hasNamespaces) == "" {
		runInNamespaces(t, syscall.CLONE_NEWNET, "-old", *oldProgram)
		return
	}
	c := newMachines(t)
	secrets, files := map[string]string{}, map[string]string{}
	for _, name := range []string{"first", "second", "token"} {
		secrets[name], files[name] = rand.Text()+rand.Text(), filepath.Join(c.dir, name)
		require.NoError(t, os.WriteFile(files[name], []byte(secrets[name]+"\n"), 0o600))
	}
	withToken := func(c *http.Client) { c.Transport = tokenSender{secrets["token"]} }
	withToken(http.DefaultClient)
	for _, m := range c.members {
		c.install(t, m, *oldProgram)
	}
	c.start(t, c.members...)
	load := startCounting(t, c.members, withToken)
	c.awaitIncrements(t, load)

	self, err := os.Executable()
	require.NoError(t, err)
	for _, round := range [][3]string{ // what each member gets: the keys in their order, and plain text
		{"first plain", "plain", "plain"}, // one goes ahead, so that a key meets plain peers of both releases
		{"first plain", "first plain", "first plain"},
		{"first", "first", "first"},
		{"first second", "first second", "first second"},
		{"second first", "second first", "second first"},
		{"second", "second", "second"},
	} {
		leader, followers := awaitLeader(t, c.members)
		for i, m := range []member{followers[0], leader, followers[1]} {
			require.NoError(t, c.running[m.id].interrupt())
			c.install(t, m, self)
			c.own[m.id] = []string{"-token-file", files["token"]}
			given := strings.Fields(round[i])
			for _, name := range given {
				if name == "plain" {
					c.own[m.id] = append(c.own[m.id], "-plain-text")
				} else {
					c.own[m.id] = append(c.own[m.id], "-key-file", files[name])
				}
			}
			c.start(t, m)
			c.await(t, "node "+string(m.id)+" to be ready", func() bool { return isReady(m) }, c.members...)
			c.awaitIncrements(t, load)

			require.Equal(t, slices.Contains(given, "plain"), getsIn(t, m, raft.WithPlainText()), "plain text at a member with %s", given)
			for _, key := range []string{"first", "second"} { // a holder of one key accepts only a member that presents it
				require.Equal(t, key == given[0], getsIn(t, m, raft.WithKey([]byte(secrets[key]))), "the %s key at a member with %s", key, given)
			}
		}
	}
	load.end(t)
	counted := load.check(t)
	require.Less(t, load.slowest, longestPause, "the slowest increment, with its retries")
	c.awaitEqual(t)
	for _, m := range c.members {
		require.Equal(t, strconv.Itoa(counted), do(t, client(t, withToken), m.http, "GET", "/kv/counter", "").body)
	}
	t.Logf("%d increments, none failed, each counted once; the slowest took %v", counted, load.slowest.Round(time.Millisecond))
}

// machines is a cluster whose processes each have a network namespace. A bridge in that of the test connects them.
type machines struct {
	*processes
	enter map[raft.NodeID]string // the command that runs a program there
}

func newMachines(t *testing.T) *machines {
	run := func(format string, args ...any) {
		output, err := exec.Command("sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
	run("ip link set lo up; ip link add hub type bridge; ip address add 192.0.2.254/24 dev hub; ip link set hub up")
	c := &machines{newProcesses(t, ""), map[raft.NodeID]string{}}
	var peers []string
	for i, m := range c.members {
		holder := exec.Command("sleep", "infinity") // keeps the namespace while the node restarts
		holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		require.NoError(t, holder.Start())
		t.Cleanup(func() { holder.Process.Kill(); holder.Wait() })
		ip := fmt.Sprint("192.0.2.", i+1)
		c.enter[m.id] = fmt.Sprintf("nsenter -t %d -n", holder.Process.Pid)
		run("ip link add port%d type veth peer name eth0 netns %d; ip link set port%[1]d master hub up", i, holder.Process.Pid)
		run("%s sh -ec 'ip link set lo up; ip address add %s/24 dev eth0; ip link set eth0 up'", c.enter[m.id], ip)
		peers = append(peers, fmt.Sprintf("%s=%s:5001=%[2]s:8001", m.id, ip))
	}
	c.peers = strings.Join(peers, ",")
	o, err := parseFlags([]string{"-peers", c.peers, "-plain-text"}, io.Discard)
	require.NoError(t, err)
	c.members = o.members
	return c
}

// install chooses the program that a member runs from its next start on.
func (c *machines) install(t *testing.T, m member, program string) {
	c.program[m.id] = filepath.Join(t.TempDir(), "start")
	require.NoError(t, os.WriteFile(c.program[m.id], fmt.Appendf(nil, "#!/bin/sh\nexec %s '%s' \"$@\"\n", c.enter[m.id], program), 0o700))
}

func (c *machines) awaitIncrements(t *testing.T, load *counterLoad) {
	t.Helper()
	(&faultInjector{processes: c.processes, load: load}).awaitProgress(t, c.members...)
}

// getsIn reports whether a transport with an option passes the handshake of a member.
func getsIn(t *testing.T, m member, option raft.TCPOption) bool {
	outsider := raft.NewTCPTransport(map[raft.NodeID]string{m.id: m.raft}, waitTimeout, option)
	defer outsider.Close()
	require.NoError(t, outsider.Serve(raft.Local{ID: "outsider", Address: "127.0.0.1:0"}, nil))
	_, _ = outsider.CallForward(context.Background(), m.id, &raft.ForwardRequest{From: "outsider", To: m.id}) // of no kind, so it does nothing
	return outsider.Stats().Dialed > 0
}

// tokenSender adds a bearer token to each request, also after a redirect.
type tokenSender struct{ token string }

func (s tokenSender) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+s.token)
	return http.DefaultTransport.RoundTrip(r)
}
