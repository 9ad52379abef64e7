package kvstore_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

// TestProgram has the tests of the default run, which share one build.
func TestProgram(t *testing.T) {
	t.Parallel()
	program := build(t)
	for name, test := range map[string]func(*testing.T, string){
		"api":            testAPI,
		"readme":         testReadme,
		"readme witness": testReadmeWitness,
		"flags":          testFlags,
		"ports":          testPortsInUse,
		"data":           testDataThatANodeRefuses,
		"browsers":       testBrowsersAreServedUnderKnownNamesOnly,
		"slow client":    testStopWithARequestThatDoesNotEnd,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, program)
		})
	}
}

// runToEnd returns the output of a process that must end with a status.
func runToEnd(t *testing.T, status int, program string, args ...string) string {
	t.Helper()
	command := exec.Command(program, args...)
	command.Dir = t.TempDir()
	p := process.Launch(t, command)
	_ = p.Wait()
	process.Kill(p)
	require.Equal(t, status, command.ProcessState.ExitCode(), "%q: %s", args, p.Output())
	return p.Output()
}

// newSolo returns a cluster of one member, which does not run yet.
func newSolo(t *testing.T, program string, flags ...string) (*cluster, *member) {
	c := newCluster(t, program, flags...)
	c.members = c.members[:1]
	c.peers = peersOf(c.members)
	return c, c.members[0]
}

func testFlags(t *testing.T, program string) {
	require.Contains(t, runToEnd(t, 0, program, "-help"), "-peers")
	c, a := newSolo(t, program)
	require.NoError(t, os.MkdirAll(filepath.Join(a.dir, "a.raft"), 0o700))
	for args, want := range map[string]string{
		"-port|1":                    "-port",
		"a|b":                        "want flags only",
		"-id|z":                      "-peers has no such node",
		"-raft|h:1":                  "go with -id",
		"-join":                      "go with -id",
		"-id|a|-http|h:2":            "-peers has node a at -raft " + a.raft + " and -http " + a.http,
		"-id|a|-witness":             "-witness goes with -id and -join",
		"-id|d|-join|-raft|h":        "want host:port for both",
		"-id|d|-join|h:1":            "want id=host:port",
		"-id|d|-join|a=http://h:1":   "want id=host:port",
		"-id|d|-join|a=h:1,a=h:2":    "one address for each id",
		"-id|d|-join=":               "want id=host:port",
		"-peers|,":                   "want id=raft=http",
		"-peers|a=h=h:2":             "want id=raft=http",
		"-peers|a=:4=h:5":            "want id=raft=http",
		"-peers|a=h:6=h:0":           "want id=raft=http",
		"-peers|a=h:1=h:2,a=h:3=h:4": `"a" occurs twice`,
		"-peers|a=h:1=h:1":           `"h:1" occurs twice`,
		"-peers|!" + c.peers:         `"!a"`,
		"-listen|:7000":              "without a port",
		"-hosts|kv:8001":             "without a scheme or a port",
		"-election-timeout|-1s":      "ElectionTimeout",
		"-segment-bytes|1":           "SegmentBytes is 1: want 65536",
		"-snapshot-entries|-1":       "SnapshotEntries is -1: want 1",
		"-id|a|-data|":               "want a directory",
		"-id|a|-data|" + a.dir:       "node a has its data in " + filepath.Join(a.dir, "a.raft"),
	} {
		assert.Contains(t, runToEnd(t, 2, program, strings.Split("-peers|"+c.peers+"|"+args, "|")...), want, args)
	}
}

// awaitAddress returns the HTTP address that a process prints.
func (c *cluster) awaitAddress(m *member) (address string) {
	c.await(string(m.id)+" to print its address", func() bool {
		match := regexp.MustCompile(`serves at http://(\S+),`).FindStringSubmatch(m.Output())
		if match != nil {
			address = match[1]
		}
		return match != nil
	})
	return address
}

// A node that joins takes other ports, unless a flag has its address.
func testPortsInUse(t *testing.T, program string) {
	c, a := newSolo(t, program)
	for _, address := range []string{a.raft, a.http} {
		l, err := net.Listen("tcp", address)
		require.NoError(t, err)
		defer l.Close()
	}
	output := runToEnd(t, 1, program, "-peers", c.peers)
	for _, want := range []string{"listen tcp " + a.raft, "listen tcp " + a.http, "choose others with -peers"} {
		require.Contains(t, output, want)
	}
	join := joinFlag(newMember(t, "x", program))
	runToEnd(t, 1, program, "-peers", c.peers, "-id", "a", join, "-raft", a.raft)

	c.launchAsTyped(a, t.TempDir(), "-id", "a", join)
	a.http = c.awaitAddress(a)
	c.must(a, "GET", "/status", "")
}

// The errors about a data directory tell the operator what to do.
func testDataThatANodeRefuses(t *testing.T, program string) {
	c, a := newSolo(t, program)
	refusal := func(id string) string {
		output := runToEnd(t, 1, program, "-id", id, "-data", a.dir, "-peers", newCluster(t, program).peers, "-repair=false")
		require.Contains(t, output, "kv_store: node "+id+", data in "+a.dir+": ")
		return output
	}
	c.start(a)
	c.must(a, "PUT", "/kv/k", "v")
	require.Contains(t, refusal("a"), "end that one, or name another directory with -data")
	a.Stop()
	require.Contains(t, refusal("b"), "was given the storage of node a")

	segments, err := filepath.Glob(filepath.Join(a.dir, "*.wal"))
	require.NoError(t, err)
	require.NotEmpty(t, segments)
	damaged, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	damaged[20] ^= 1
	require.NoError(t, os.WriteFile(segments[0], damaged, 0o600))
	output := refusal("a")
	require.Contains(t, output, segments[0])
	require.Contains(t, output, "Nothing was changed there")
	after, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	require.True(t, bytes.Equal(damaged, after), "the damaged file has changed")
}

func testBrowsersAreServedUnderKnownNamesOnly(t *testing.T, program string) {
	c, a := newSolo(t, program)
	_, port, _ := net.SplitHostPort(a.http)
	c.peers = fmt.Sprintf("a=%s=own.test:%s", a.raft, port)
	c.launchAsTyped(a, t.TempDir(), "-listen", "127.0.0.1", "-hosts", "KV-client, other.test")
	c.await("readiness", func() bool { return c.isReady(a) })
	send := func(method, path, host, origin string) int {
		r, err := http.NewRequest(method, "http://"+a.http+path, nil)
		require.NoError(t, err)
		r.Host = net.JoinHostPort(host, port)
		if origin != "" {
			r.Header.Set("Origin", "http://"+net.JoinHostPort(origin, port))
		}
		response, err := c.curl.Do(r)
		require.NoError(t, err)
		response.Body.Close()
		return response.StatusCode
	}
	for _, path := range []string{"/raft/snapshot", "/snapshot", "/kv/k?add=1"} {
		for _, host := range []string{"own.test", "kv-client", "localhost", "10.0.0.1"} {
			assert.Equal(t, 200, send("POST", path, host, host), "%s at %s", path, host)
			assert.Equal(t, 403, send("POST", path, host, "rebound.test"), "%s at %s, for another site", path, host)
		}
		assert.Equal(t, 403, send("POST", path, "rebound.test", "rebound.test"), path)
	}
	assert.Equal(t, 403, send("GET", "/kv/k", "rebound.test", ""), "a browser sends no Origin with a read")
}

// A request that never ends is cut off after six seconds, and the stop still succeeds.
func testStopWithARequestThatDoesNotEnd(t *testing.T, program string) {
	testenv.FullOnly(t, "waits for a timeout")
	c, a := newSolo(t, program)
	c.start(a)
	connection, err := net.Dial("tcp", a.http)
	require.NoError(t, err)
	defer connection.Close()
	_, err = io.WriteString(connection, "PUT /kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n")
	require.NoError(t, err)
	_, err = connection.Read(make([]byte, 1)) // the handler reads the body
	require.NoError(t, err)
	began := time.Now()
	a.Stop()
	require.WithinRange(t, time.Now(), began.Add(6*time.Second), began.Add(15*time.Second))
}
