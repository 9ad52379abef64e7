// Package kvstore_test uses, kills, freezes, wipes, replaces and upgrades real processes of the example kv_store.
// It knows only their flags and their HTTP API.
package kvstore_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

const (
	example = "../../../examples/kv_store"

	// waitTimeout bounds a wait. An election takes a second, and the rest is for slow machines.
	waitTimeout = 20 * time.Second
)

// busyFiles are flags with which the files change often, so that kills hit those moments.
var busyFiles = []string{"-segment-bytes", "262144", "-snapshot-entries", "50"}

func TestMain(m *testing.M) {
	testenv.Begin()
	m.Run()
}

func build(t testing.TB, flags ...string) string {
	for _, dir := range []string{example, example + "/../access", "../../../admin"} { // so that go test caches no result across a change there
		_, err := os.ReadDir(dir)
		require.NoError(t, err)
	}
	return process.Build(t, example, append(flags, fmt.Sprint("-race=", testenv.Race))...)
}

// cluster is members, each with its own process and data directory, and their clients.
type cluster struct {
	t       *testing.T
	members []*member
	peers   string // the value of -peers
	flags   []string
	token   string
	curl    *client

	// These are nil unless they are started.
	load    *load
	counter *counterLoad

	wipes int
}

type member struct {
	id              raft.NodeID
	raft, http, dir string
	command         []string // the program, and what runs it
	flags           []string // after those of the cluster
	isWitness       bool

	*process.Process                    // the last one
	earlier          []*process.Process // all others
}

// newCluster returns the members a, b and c, which do not run yet.
func newCluster(t *testing.T, program string, flags ...string) *cluster {
	c := &cluster{t: t, flags: flags, curl: newClient(t, waitTimeout, "")}
	for _, id := range []raft.NodeID{"a", "b", "c"} {
		c.members = append(c.members, newMember(t, id, program))
	}
	c.peers = peersOf(c.members)
	return c
}

func startCluster(t *testing.T, program string, flags ...string) *cluster {
	c := newCluster(t, program, flags...)
	c.start(c.members...)
	return c
}

func newMember(t *testing.T, id raft.NodeID, program string) *member {
	return &member{id: id, raft: process.Address(t), http: process.Address(t), dir: filepath.Join(t.TempDir(), "data"), command: []string{program}}
}

func peersOf(members []*member) string {
	var peers []string
	for _, m := range members {
		peers = append(peers, fmt.Sprintf("%s=%s=%s", m.id, m.raft, m.http))
	}
	return strings.Join(peers, ",")
}

// joinFlag makes a node ask these members to admit it.
func joinFlag(members ...*member) string {
	var peers []string
	for _, m := range members {
		peers = append(peers, fmt.Sprintf("%s=%s", m.id, m.raft))
	}
	return "-join=" + strings.Join(peers, ",")
}

// addPath is where a POST adds the member.
func (m *member) addPath() string {
	return fmt.Sprintf("/members?id=%s&raft=%s&http=%s", m.id, m.raft, m.http)
}

func (c *cluster) others(m *member) []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(other *member) bool { return other == m })
}

// launch starts a process, with further flags for this one time.
func (c *cluster) launch(m *member, more ...string) {
	if m.Process != nil {
		m.earlier = append(m.earlier, m.Process)
	}
	own := []string{"-id", string(m.id), "-raft", m.raft, "-http", m.http, "-peers", c.peers, "-data", m.dir}
	m.Process = process.Start(c.t, exec.Command(m.command[0], slices.Concat(m.command[1:], own, c.flags, m.flags, more)...))
}

// launchAsTyped starts a process in a directory, with these flags and the cluster's -peers.
func (c *cluster) launchAsTyped(m *member, dir string, flags ...string) {
	command := exec.Command(m.command[0], append([]string{"-peers", c.peers}, flags...)...)
	command.Dir = dir
	m.Process = process.Start(c.t, command)
}

// start starts processes, and waits until they answer.
func (c *cluster) start(members ...*member) {
	c.t.Helper()
	for _, m := range members {
		c.launch(m)
	}
	c.awaitEach("to answer", members, func(m *member) bool { return c.status(m).Role != "" })
}

func kill(members ...*member) {
	var victims []*process.Process
	for _, m := range members {
		victims = append(victims, m.Process)
	}
	process.Kill(victims...)
}

func (c *cluster) wipe(m *member) {
	require.NoError(c.t, os.RemoveAll(m.dir))
	c.wipes++
}

// await polls until ok. It ends the test if a client has found a violation, or a process has ended by itself.
func (c *cluster) await(what string, ok func() bool) {
	c.t.Helper()
	c.awaitFor(waitTimeout, what, ok)
}

func (c *cluster) awaitFor(timeout time.Duration, what string, ok func() bool) {
	c.t.Helper()
	for end := time.Now().Add(timeout); !c.t.Failed() && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if ok() {
			return
		}
	}
	for _, m := range c.members {
		r, err := newClient(c.t, time.Second, c.token).send(m.http, "GET", "/status", "", nil)
		c.t.Logf("the status of %s is %s %v", m.id, strings.Join(strings.Fields(r.body), " "), err)
	}
	c.t.Fatalf("at %s, gave up waiting for %s", time.Now().Format(time.TimeOnly), what)
}

func (c *cluster) awaitEach(what string, members []*member, ok func(*member) bool) {
	c.t.Helper()
	for _, m := range members {
		c.await(string(m.id)+" "+what, func() bool { return ok(m) })
	}
}

// do repeats a request until its outcome is known. It is for requests that may be executed twice.
func (c *cluster) do(m *member, method, path, content string) response {
	c.t.Helper()
	return c.doWith(nil, m, method, path, content)
}

func (c *cluster) doWith(header http.Header, m *member, method, path, content string) (r response) {
	c.t.Helper()
	c.await(method+" "+path, func() bool {
		var err error
		r, err = c.curl.send(m.http, method, path, content, header)
		require.NoError(c.t, err)
		return r.isFinal()
	})
	return r
}

// must is do for a request that has to succeed.
func (c *cluster) must(m *member, method, path, content string) response {
	c.t.Helper()
	r := c.do(m, method, path, content)
	require.Equal(c.t, http.StatusOK, r.code, "%s %s at %s: %s", method, path, m.id, r.body)
	return r
}

// get decodes a page. It leaves page as it is if the process does not answer.
func (c *cluster) get(m *member, path string, page any) {
	if r, err := c.curl.send(m.http, "GET", path, "", nil); err == nil && r.code == http.StatusOK {
		require.NoError(c.t, json.Unmarshal([]byte(r.body), page))
	}
}

// status is what the tests need of /status, in any release.
type status struct {
	Role     string
	Leader   raft.NodeID
	Term     raft.Term
	Causes   []raft.Cause
	Applied  raft.Index `json:"applied_index"`
	First    raft.Index `json:"first_index"`
	Last     raft.Index `json:"last_index"`
	Snapshot raft.Index `json:"snapshot_index"`
}

func (s status) leads() bool { return s.Role == raft.Leader.String() }

// status returns the zero value if the process does not answer.
func (c *cluster) status(m *member) (s status) {
	c.get(m, "/status", &s)
	return s
}

// voters returns the HTTP addresses of the members, as m knows them. It is nil unless they all vote, and no change is under way.
func (c *cluster) voters(m *member) map[raft.NodeID]string {
	var page struct {
		Changing bool
		Members  []struct {
			ID   raft.NodeID
			HTTP string
			Role raft.MemberRole
		}
	}
	c.get(m, "/members", &page)
	voters := map[raft.NodeID]string{}
	for _, shown := range page.Members {
		if page.Changing || shown.Role != raft.Voter {
			return nil
		}
		voters[shown.ID] = shown.HTTP
	}
	return voters
}

// isReady asks as a readiness probe does.
func (c *cluster) isReady(m *member) bool {
	r, err := c.curl.send(m.http, "GET", "/raft/readyz", "", nil)
	return err == nil && r.code == http.StatusOK
}

// awaitLeader waits until one member leads, and the others follow it.
func (c *cluster) awaitLeader() (leader *member, followers []*member) {
	c.t.Helper()
	c.await("a leader that the others follow", func() bool {
		i := slices.IndexFunc(c.members, func(m *member) bool { return c.status(m).leads() })
		leader = c.members[max(0, i)]
		return i >= 0 && !slices.ContainsFunc(c.members, func(m *member) bool { return c.status(m).Leader != leader.id })
	})
	return leader, c.others(leader)
}

// awaitCatchUp waits until each member has a leader, and has applied what any member has by now.
func (c *cluster) awaitCatchUp() {
	c.t.Helper()
	var applied raft.Index
	for _, m := range c.members {
		applied = max(applied, c.status(m).Applied)
	}
	c.awaitEach("to catch up", c.members, func(m *member) bool {
		s := c.status(m)
		return s.Leader != "" && s.Applied >= applied
	})
}

// awaitHealth waits until the cluster can spare a machine again.
func (c *cluster) awaitHealth() {
	c.t.Helper()
	c.await("all members to vote and to be ready", func() bool {
		return !slices.ContainsFunc(c.members, func(m *member) bool { return len(c.voters(m)) != len(c.members) || !c.isReady(m) })
	})
	c.awaitCatchUp()
	for _, m := range c.members {
		require.NotContains(c.t, c.status(m).Causes, raft.CauseStatesDiffer, m.id)
	}
}

// endLoads halts the clients, and checks each data member.
func (c *cluster) endLoads() {
	c.t.Helper()
	if c.load != nil {
		c.load.halt()
		c.load.writeHistory()
		c.t.Log(c.load.summary())
	}
	if c.counter != nil {
		c.counter.halt()
		c.t.Log(c.counter.summary())
	}
	c.awaitCatchUp()
	for _, m := range c.members {
		if !m.isWitness {
			c.check(m)
		}
	}
}

// check requires that a member has every acknowledged write, once and in order, and has counted each increment once.
func (c *cluster) check(m *member) {
	c.t.Helper()
	if c.load != nil {
		c.load.check(func(path string) response { return c.do(m, "GET", path, "") })
	}
	if c.counter != nil {
		require.Equal(c.t, strconv.Itoa(c.counter.check()), c.must(m, "GET", counterKey, "").body)
	}
}

func (c *cluster) stop() {
	c.t.Helper()
	for _, m := range c.members {
		m.Stop()
	}
}
