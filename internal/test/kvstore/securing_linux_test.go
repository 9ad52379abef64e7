package kvstore_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/process"
)

// TestProcessesGetAKeyUnderLoad takes a cluster of the old release, whose members talk in plain text between network
// namespaces, through the rolling restarts that SECURITY.md describes: it is upgraded, gets a key, and changes it.
// Clients count in their sessions meanwhile. Each increment must succeed and count once, and none may wait for long.
// After each restart a process outside tries to get in.
func TestProcessesGetAKeyUnderLoad(t *testing.T) {
	if *oldProgram == "" {
		t.Skip("needs the kv_store of another release, which .ci/release builds")
	}
	if process.Task() == "" {
		process.Rerun(t, syscall.CLONE_NEWNET, build(t), "-old", *oldProgram)
		return
	}
	c := newMachines(t, *oldProgram)
	secrets, files := map[string]string{}, map[string]string{}
	for _, name := range []string{"first", "second", "token"} {
		secrets[name], files[name] = rand.Text()+rand.Text(), filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(files[name], []byte(secrets[name]+"\n"), 0o600))
	}
	c.token, c.curl = secrets["token"], newClient(t, waitTimeout, secrets["token"])
	c.start(c.members...)
	c.startCounting(c.members)
	c.awaitIncrements()

	for _, round := range [][3]string{ // what each member gets: the keys in their order, and plain text
		{"first plain", "plain", "plain"}, // one goes ahead, so that a key meets plain peers of both releases
		{"first plain", "first plain", "first plain"},
		{"first", "first", "first"},
		{"first second", "first second", "first second"},
		{"second first", "second first", "second first"},
		{"second", "second", "second"},
	} {
		leader, followers := c.awaitLeader()
		for i, m := range []*member{followers[0], leader, followers[1]} {
			m.Stop()
			m.command[len(m.command)-1] = process.Task()
			m.flags = []string{"-token-file", files["token"]}
			given := strings.Fields(round[i])
			for _, name := range given {
				if name == "plain" {
					m.flags = append(m.flags, "-plain-text")
				} else {
					m.flags = append(m.flags, "-key-file", files[name])
				}
			}
			c.start(m)
			c.await(string(m.id)+" to be ready", func() bool { return c.isReady(m) })
			c.awaitIncrements()

			require.Equal(t, slices.Contains(given, "plain"), getsIn(t, m, raft.WithPlainText()), "plain text at a member with %s", given)
			for _, key := range []string{"first", "second"} { // a holder of one key accepts only a member that presents it
				require.Equal(t, key == given[0], getsIn(t, m, raft.WithKey([]byte(secrets[key]))), "the %s key at a member with %s", key, given)
			}
		}
	}
	c.endLoads()
	require.Less(t, c.counter.slowest, longestPause, "the slowest increment, with its retries")
}

// newMachines returns a cluster whose processes each have a network namespace. A bridge in that of the test connects them.
func newMachines(t *testing.T, program string) *cluster {
	process.Shell(t, "ip link set lo up; ip link add hub type bridge; ip address add 192.0.2.254/24 dev hub; ip link set hub up")
	c := newCluster(t, program)
	for i, m := range c.members {
		holder := exec.Command("sleep", "infinity") // keeps the namespace while the node restarts
		holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		id, ip := process.Start(t, holder).ID(), fmt.Sprint("192.0.2.", i+1)
		process.Shell(t, fmt.Sprintf("ip link add port%d type veth peer name eth0 netns %d; ip link set port%[1]d master hub up", i, id))
		process.Shell(t, fmt.Sprintf("nsenter -t %d -n sh -ec 'ip link set lo up; ip address add %s/24 dev eth0; ip link set eth0 up'", id, ip))
		m.raft, m.http, m.command = ip+":5001", ip+":8001", []string{"nsenter", "-t", fmt.Sprint(id), "-n", program}
	}
	c.peers = peersOf(c.members)
	return c
}

// getsIn reports whether a transport with an option passes the handshake of a member.
func getsIn(t *testing.T, m *member, option raft.TCPOption) bool {
	outsider := raft.NewTCPTransport(map[raft.NodeID]string{m.id: m.raft}, waitTimeout, option)
	defer outsider.Close()
	require.NoError(t, outsider.Serve(raft.Local{ID: "outsider", Address: "127.0.0.1:0"}, nil))
	_, _ = outsider.CallForward(context.Background(), m.id, &raft.ForwardRequest{From: "outsider", To: m.id}) // of no kind, so it does nothing
	return outsider.Stats().Dialed > 0
}
