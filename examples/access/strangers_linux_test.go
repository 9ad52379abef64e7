package access_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

const examplesIP = "192.0.2.1"

// examples are those that keep ports open, with how many, and with the id of one of their members.
var examples = []struct {
	name   string
	ports  int
	member raft.NodeID
}{{"kv_store", 6, "a"}, {"sharded_kv", 8, "host1"}, {"three_node_cluster", 4, "node1"}, {"many_groups", 3, "host1"}}

// The examples and this test share a network namespace, and the stranger has another.
func TestExamplesRefuseStrangers(t *testing.T) {
	testenv.FullOnly(t, "it builds the examples, and runs them in namespaces")
	if process.Task() == "" {
		rerunInNamespaces(t)
		return
	}
	stranger := newStranger(t)
	secret, secretFile := rand.Text()+rand.Text(), filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secretFile, []byte(secret+"\n"), 0o600))

	for _, e := range examples {
		t.Run(e.name+" by default", func(t *testing.T) {
			for _, port := range start(t, e.ports, e.name) {
				_, err := stranger(t.Context(), examplesIP+":"+port)
				assert.ErrorIs(t, err, syscall.ECONNREFUSED, "port %s", port)
			}
		})
		t.Run(e.name+" with a key", func(t *testing.T) {
			ports, address := start(t, e.ports, e.name, "-key-file", secretFile), ""
			hasKey := func(port string) bool {
				address = "127.0.0.1:" + port
				return getsIn(t, e.member, address, raft.WithKey([]byte(secret)))
			}
			testenv.Eventually(t, func() bool { return slices.ContainsFunc(ports, hasKey) }, "the port of the member")
			assert.False(t, getsIn(t, e.member, address, raft.WithPlainText()))
			assert.False(t, getsIn(t, e.member, address, raft.WithKey([]byte(secret+"x"))))
			assert.True(t, getsIn(t, e.member, address, raft.WithKey([]byte(secret))), "it still runs")
		})
	}

	for name, args := range map[string][]string{
		"kv_store":   {"-id", "a", "-peers", "a=127.0.0.1:5001=127.0.0.1:8001", "-listen", "0.0.0.0"},
		"sharded_kv": {"-id", "a", "-founders", "a=127.0.0.1:5001", "-http", ":8001", "-dir", "data", "-groups", "1"},
	} {
		for _, c := range []struct {
			flags              []string
			without, withToken int
		}{
			{nil, 403, 403}, {[]string{"-key-file", secretFile}, 403, 403},
			{[]string{"-token-file", secretFile}, 401, 200}, {[]string{"-plain-text"}, 200, 200},
		} {
			t.Run(fmt.Sprint(name, " on all interfaces ", c.flags[:min(1, len(c.flags))]), func(t *testing.T) {
				start(t, 2, name, slices.Concat(args, c.flags)...)
				testenv.Eventually(t, func() bool { return stranger.ask(t, "GET /raft/readyz", "") == 200 }, "readiness")
				for _, request := range []string{"PUT /kv/key", "GET /kv/key", "GET /raft/status", "POST " + backupPaths[name]} {
					assert.Equal(t, c.without, stranger.ask(t, request, ""), request)
					assert.Equal(t, c.withToken, stranger.ask(t, request, secret), request)
				}
				if name == "kv_store" { // its Raft port is on all interfaces too
					assert.Equal(t, c.without == 200, getsIn(t, "a", examplesIP+":5001", raft.WithPlainText(), raft.WithDialer(stranger)))
				}
			})
		}
	}
}

var backupPaths = map[string]string{"kv_store": "/raft/backup", "sharded_kv": "/raft/groups/1/backup"}

// rerunInNamespaces runs the test as root of a network namespace. Its task is the directory of the built examples.
func rerunInNamespaces(t *testing.T) {
	if output, err := process.Isolate(exec.Command("ip", "link", "add", "type", "veth"), syscall.CLONE_NEWNET).CombinedOutput(); err != nil {
		t.Skipf("it needs user namespaces, veth and the command ip: %v: %s", err, output)
	}
	programs := t.TempDir()
	for _, e := range examples {
		require.NoError(t, os.Rename(process.Build(t, "../"+e.name), filepath.Join(programs, e.name)))
	}
	process.Rerun(t, syscall.CLONE_NEWNET, programs)
}

var listeningSocket = regexp.MustCompile(`(?m)^ *\d+: \w+:(\w+) \w+:\w+ 0A `)

// start runs an example until the test ends. It returns all ports of the namespace, once there are enough.
func start(t *testing.T, count int, name string, args ...string) (ports []string) {
	example := exec.Command(filepath.Join(process.Task(), name), args...)
	example.Dir = t.TempDir()
	example.Env = append(os.Environ(), "TMPDIR="+example.Dir)
	id := process.Launch(t, example).ID() // some demonstrations end by themselves
	testenv.Eventually(t, func() bool {
		ports = nil
		for _, table := range []string{"tcp", "tcp6"} {
			sockets, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", id, table)) // IPv6 may be off
			for _, match := range listeningSocket.FindAllSubmatch(sockets, -1) {
				port, _ := strconv.ParseUint(string(match[1]), 16, 16)
				ports = append(ports, fmt.Sprint(port))
			}
		}
		return len(ports) >= count
	}, "the ports of "+name)
	return ports
}

// getsIn reports whether a transport with these options passes the handshake of a member.
func getsIn(t *testing.T, member raft.NodeID, address string, options ...raft.TCPOption) bool {
	outsider := raft.NewTCPTransport(map[raft.NodeID]string{member: address}, 250*time.Millisecond, options...)
	defer outsider.Close()
	require.NoError(t, outsider.Serve(raft.Local{ID: "outsider", Address: "127.0.0.1:0"}, nil))
	_, _ = outsider.CallForward(testenv.Context(t), member, &raft.ForwardRequest{From: "outsider", To: member}) // of no kind, so it does nothing
	return outsider.Stats().Dialed > 0
}

// stranger dials from another network namespace.
type stranger func(ctx context.Context, address string) (net.Conn, error)

// newStranger moves a thread into a new namespace, which reaches that of the test at examplesIP.
func newStranger(t *testing.T) stranger {
	jobs := make(chan func())
	t.Cleanup(func() { close(jobs) })
	go func() {
		runtime.LockOSThread() // for good, so that the thread ends with the goroutine
		for job := range jobs {
			job()
		}
	}()
	outside := func(job func()) {
		done := make(chan struct{})
		jobs <- func() { job(); close(done) }
		<-done
	}
	var thread int
	outside(func() {
		assert.NoError(t, syscall.Unshare(syscall.CLONE_NEWNET))
		thread = syscall.Gettid()
	})
	process.Shell(t, fmt.Sprintf("ip link set lo up; ip link add near type veth peer name far netns %d; ip address add %s/24 dev near; ip link set near up", thread, examplesIP))
	outside(func() { process.Shell(t, "ip address add 192.0.2.2/24 dev far; ip link set far up") })
	return func(ctx context.Context, address string) (conn net.Conn, err error) {
		outside(func() { conn, err = new(net.Dialer).DialContext(ctx, "tcp", address) })
		return conn, err
	}
}

// ask sends "METHOD PATH" to port 8001, and returns the status. Any success is 200.
func (s stranger) ask(t *testing.T, request, token string) int {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(testenv.Context(t), method, "http://"+examplesIP+":8001"+path, nil)
	require.NoError(t, err)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return s(ctx, address) }
	response, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(r)
	require.NoError(t, err)
	defer response.Body.Close()
	if response.StatusCode/100 == 2 {
		return http.StatusOK
	}
	return response.StatusCode
}
