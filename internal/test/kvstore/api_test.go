package kvstore_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// testAPI asks three nodes in one process. Its client follows no redirects, because each node serves each request itself.
func testAPI(t *testing.T, program string) {
	c := newCluster(t, program)
	all := c.members[0]
	c.launchAsTyped(all, t.TempDir())
	c.awaitHealth()
	c.curl.CheckRedirect = noRedirects
	for _, test := range []func(*testing.T, *cluster){
		testRequests, testKeysAreAnyBytes, testReadsOfEachNode, testSessions, testMisplacedKeys, testStatusAndSnapshot,
		testAdditionsGiveTheRoleThatIsAskedFor, testAdminHandler,
	} {
		test(t, c)
	}
	require.Regexp(t, "Node [abc] leads", all.Output())

	events, err := c.curl.Get("http://" + all.http + "/raft/events")
	require.NoError(t, err)
	defer events.Body.Close()
	all.Stop()
	_, err = io.Copy(io.Discard, events.Body)
	require.NoError(t, err, "the stream of events was cut off, and did not end")
}

const (
	appliedJSON   = `"outcome":"applied"`
	maxValueBytes = 1 << 20
)

// requests are sent in order, and build on each other.
var requests = []struct {
	method, path, content string
	code                  int
	want                  string // the value, or a part of the JSON
}{
	{"GET", "/kv/k", "", 404, "the key is absent"},
	{"PUT", "/kv/k", "v", 200, appliedJSON},
	{"GET", "/kv/k", "", 200, "v"},
	{"PUT", "/kv/k", "raw \x00\xff bytes\n", 200, appliedJSON},
	{"GET", "/kv/k", "", 200, "raw \x00\xff bytes\n"},
	{"POST", "/kv/k?if=other", "w", 409, "raw \x00\xff bytes\n"},
	{"POST", "/kv/k?if=raw+%00%ff%20bytes%0A", "w", 200, appliedJSON},
	{"GET", "/kv/k", "", 200, "w"},
	{"POST", "/kv/k?if-absent", "x", 409, "w"},
	{"GET", "/kv/k?consistency=linearizable", "", 200, "w"},
	{"GET", "/kv/k?consistency=lease", "", 200, "w"},
	{"GET", "/kv/k?max-staleness=0s&consistency=lease&min-index=1", "", 200, "w"},
	{"DELETE", "/kv/k", "", 200, appliedJSON},
	{"DELETE", "/kv/k", "", 404, "the key is absent"},
	{"POST", "/kv/k?if=", "x", 404, "the key is absent"},
	{"POST", "/kv/k?if-absent", "", 200, appliedJSON},
	{"GET", "/kv/k", "", 200, ""},
	{"POST", "/kv/k?if=", "x", 200, appliedJSON},
	{"HEAD", "/kv/k", "", 200, ""},
	{"POST", "/kv/sum?add=2", "ignored", 200, "2"},
	{"POST", "/kv/sum?add=-5", "", 200, "-3"},
	{"GET", "/kv/sum", "", 200, "-3"},
	{"POST", "/kv/sum?add=-9223372036854775806", "", 409, "-3"}, // it would overflow
	{"POST", "/kv/largest?add=9223372036854775807", "", 200, "9223372036854775807"},
	{"POST", "/kv/largest?add=1", "", 409, "9223372036854775807"},
	{"POST", "/kv/k?add=1", "", 409, "x"},
	{"PUT", "/kv/large", strings.Repeat("x", maxValueBytes), 200, appliedJSON},
	{"GET", "/kv/large", "", 200, strings.Repeat("x", maxValueBytes)},
	{"PUT", "/kv/large", strings.Repeat("x", maxValueBytes+1), 413, "want at most 1048576 bytes"},
	{"PUT", "/kv/" + strings.Repeat("k", 30000), strings.Repeat("x", maxValueBytes), 200, appliedJSON},
	{"PUT", "/kv/" + strings.Repeat("k", 80000), "", 431, ""},
	{"PUT", "/kv/", "v", 400, "the key is empty"},
	{"PUT", "/kv/k?if=x", "v", 400, "PUT takes no parameters"},
	{"GET", "/kv/", "", 400, "the key is empty"},
	{"GET", "/kv/k?if=x", "", 400, "want consistency, min-index, max-staleness"},
	{"GET", "/kv/k?consistency=eventual", "", 400, "want linearizable, lease or stale"},
	{"GET", "/kv/k?consistency=stale&consistency=lease", "", 400, "each once at most"},
	{"GET", "/kv/k?min-index=-1", "", 400, "parameter min-index: strconv"},
	{"GET", "/kv/k?max-staleness=5", "", 400, "parameter max-staleness"},
	{"GET", "/kv/k?max-staleness=-1s", "", 400, "parameter max-staleness"},
	{"GET", "/kv/k?max-staleness=1s&consistency=stale", "", 400, "not with consistency=stale"},
	{"POST", "/kv/k", "v", 400, "either ?if=old, ?if-absent or ?add=number"},
	{"POST", "/kv/k?if=x&if-absent", "v", 400, "either ?if=old, ?if-absent or ?add=number"},
	{"POST", "/kv/k?if=x&if=y", "v", 400, "each once at most"},
	{"POST", "/kv/k?add=1&if=x", "v", 400, "either ?if=old, ?if-absent or ?add=number"},
	{"POST", "/kv/k?add=x", "v", 400, "parameter add: strconv"},
	{"POST", "/kv/k?if=%zz", "v", 400, "the query does not parse"},
	{"PATCH", "/kv/k", "v", 405, "method PATCH"},
	{"DELETE", "/status", "", 405, "is not served here"},
	{"GET", "/snapshot", "", 405, "is not served here"},
	{"GET", "/transfer", "", 405, "is not served here"},
	{"PUT", "/members", "", 405, "is not served here"},
	{"GET", "/sessions", "", 405, "is not served here"},
	{"DELETE", "/sessions/0", "", 400, "want a number from 1 on"},
	{"GET", "/members/a", "", 405, "is not served here"},
	{"GET", "/nothing", "", 404, "no such path"},
	{"GET", "/kv", "", 404, "no such path"},
	{"POST", "/members", "", 400, "want id=ID"},
	{"POST", "/members?id=x&raft=127.0.0.1:1&http=127.0.0.1:2&role=", "", 400, "voter or learner"},
	{"POST", "/members?id=x&raft=127.0.0.1:1&http=127.0.0.1:2&priority=", "", 400, "0 to 255"},
	{"POST", "/members?raft=127.0.0.1:1&http=127.0.0.1:2", "", 400, "want id=ID"},
	{"POST", "/members?id=x&raft=h&http=127.0.0.1:2", "", 400, "raft=HOST:PORT"},
	{"POST", "/members?id=x&raft=127.0.0.1:1&http=:2", "", 400, "http=HOST:PORT"},
	{"POST", "/members?id=x&raft=127.0.0.1:1&http=127.0.0.1:2&role=leaving", "", 400, "voter or learner"},
	{"POST", "/members?id=x&raft=127.0.0.1:1&http=127.0.0.1:2&priority=256", "", 400, "0 to 255"},
	{"POST", "/members?id=x&raft=127.0.0.1:1&http=127.0.0.1:2&replaces=y", "", 400, "each once at most"},
	{"POST", "/members?id=x&id=y&raft=127.0.0.1:1&http=127.0.0.1:2", "", 400, "each once at most"},
	{"POST", "/members?id=x&raft=127.0.0.1:1&http=127.0.0.1:2&role=learner&replace=y", "", 400, "a learner replaces nobody"},
	{"POST", "/members?id=%zz", "", 400, "does not parse"},
	{"DELETE", "/members/x", "", 404, "not_accepted"},
	{"POST", "/transfer?from=x", "", 400, "want to"},
	{"POST", "/transfer?to=x", "to=x", 404, "not_accepted"},
	{"POST", "/transfer", "to=b", 400, "without a body"},
	{"POST", "/transfer", `{"to":"b"}`, 400, "without a body"},
	{"POST", "/transfer?to=", "b", 400, "without a body"},
	{"POST", "/raft/restore", "", 403, "AllowRestore"},
}

// An addition never takes a vote away, and one that replaces a learner still adds a voter.
func testAdditionsGiveTheRoleThatIsAskedFor(t *testing.T, c *cluster) {
	absent, d := newMember(t, "absent", ""), newMember(t, "d", c.members[0].command[0])
	c.launch(d, "-join")
	require.Contains(t, c.must(c.members[0], "POST", absent.addPath()+"&role=learner", "").body, `"index":`)
	require.Equal(t, http.StatusNotFound, c.do(c.members[1], "POST", absent.addPath()+"&replace=typo", "").code)
	require.Equal(t, http.StatusBadRequest, c.do(c.members[2], "POST", absent.addPath()+"&replace=absent", "").code)
	c.must(c.members[1], "POST", d.addPath()+"&replace=absent", "")
	for _, asked := range c.members {
		require.Equal(t, http.StatusConflict, c.do(asked, "POST", d.addPath()+"&role=learner", "").code, asked.id)
		require.Contains(t, c.voters(asked), d.id)
		require.NotContains(t, c.must(asked, "GET", "/members", "").body, "absent")
	}
	d.ExpectEnd()
	c.must(c.members[2], "DELETE", "/members/d", "")
}

func testRequests(t *testing.T, c *cluster) {
	for i, test := range requests {
		name := fmt.Sprintf("%s %.60s", test.method, test.path)
		got := c.do(c.members[i%3], test.method, test.path, test.content)
		require.Equal(t, test.code, got.code, "%s: %.200s", name, got.body)
		if got.header.Get("Content-Type") == "application/json" {
			require.Contains(t, got.body, test.want, name)
		} else if test.code != 431 { // net/http's own
			require.True(t, test.want == got.body, "%s: %.200q", name, got.body)
		}
	}
}

func testKeysAreAnyBytes(t *testing.T, c *cluster) {
	keys := []string{
		"plain", "a/b", "a//b", "/", "//", "a/", ".", "..", "../..", "a/../b", "a b", "a+b", "%", "%2F", "a%b",
		"?", "a?if=b", "#", "ключ/鍵/é", "\x00", "\xff\xfe", "'\"<&>", "http://b/kv/x", "status",
	}
	for i, key := range keys {
		c.must(c.members[i%3], "PUT", "/kv/"+url.PathEscape(key), "value of "+key)
	}
	for i, key := range keys {
		require.Equal(t, "value of "+key, c.must(c.members[(i+1)%3], "GET", "/kv/"+url.PathEscape(key), "").body)
	}
	for _, key := range []string{"a/b", "a//b", "a/../b"} { // a slash need not be escaped
		require.Equal(t, "value of "+key, c.must(c.members[0], "GET", "/kv/"+key, "").body)
	}
}

// answer is the JSON of a response that has no value.
type answer struct {
	Outcome, Error string
	Index          raft.Index
	Bytes          int
}

func (r response) json(t *testing.T) (a answer) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(r.body), &a), r.body)
	return a
}

// Every read must see the write before it, and report an index at least as high.
func testReadsOfEachNode(t *testing.T, c *cluster) {
	for i := range 20 {
		value := fmt.Sprint("value ", i)
		written := c.must(c.members[i%3], "PUT", "/kv/read", value)
		require.Equal(t, fmt.Sprint(written.json(t).Index), written.header.Get("Raft-Index"))
		query := []string{"", "?consistency=lease", "?consistency=stale&min-index=" + written.header.Get("Raft-Index")}[i%3]
		for _, m := range c.members {
			read := c.must(m, "GET", "/kv/read"+query, "")
			require.Equal(t, value, read.body, query)
			index, err := read.index()
			require.NoError(t, err)
			require.GreaterOrEqual(t, index, written.json(t).Index)
		}
	}
	require.NotEmpty(t, c.do(c.members[0], "GET", "/kv/absent", "").header.Get("Raft-Index"))
	before := c.status(c.members[0]).Last
	for i := range 60 {
		c.must(c.members[i%3], "GET", "/kv/read", "")
	}
	require.Less(t, c.status(c.members[0]).Last, before+10, "reads are written to the log") // an election writes an entry
}

// testSessions sends each write to several nodes. It must be executed once, and get the same response each time.
func testSessions(t *testing.T, c *cluster) {
	opened := c.must(c.members[1], "POST", "/sessions", "")
	id := opened.body
	number, err := strconv.ParseUint(id, 10, 64)
	require.NoError(t, err)
	require.Equal(t, fmt.Sprint(number%(1<<48)), opened.header.Get("Raft-Index"))
	require.NotEqual(t, id, c.must(c.members[2], "POST", "/sessions", "").body)
	for i, test := range []struct {
		method, path, content string
		code                  int
		want                  string // the value; empty: JSON
	}{
		{"POST", "/kv/once?add=5", "", 200, "5"},
		{"POST", "/kv/once?add=5", "", 200, "10"},
		{"PUT", "/kv/once", "text", 200, ""},
		{"POST", "/kv/once?if=other", "w", 409, "text"},
		{"POST", "/kv/once?add=1", "", 409, "text"},
		{"DELETE", "/kv/once", "", 200, ""},
		{"DELETE", "/kv/once", "", 404, ""},
		{"POST", "/kv/once?if-absent", "w", 200, ""},
	} {
		key := withKey(fmt.Sprint(id, "-", i+1))
		first := c.doWith(key, c.members[i%3], test.method, test.path, test.content)
		if test.want != "" {
			require.Equal(t, test.want, first.body)
		}
		for _, m := range c.members {
			r := c.doWith(key, m, test.method, test.path, test.content)
			require.Equal(t, test.code, r.code, "%+v: %s", test, r.body)
			require.Equal(t, first.body, r.body)
			require.Equal(t, first.header.Get("Raft-Index"), r.header.Get("Raft-Index"))
		}
	}

	m := c.members[2]
	put := func(header http.Header, value string) string {
		r := c.doWith(header, m, "PUT", "/kv/once", value)
		return fmt.Sprint(r.code, " ", r.json(t).Outcome)
	}
	require.Equal(t, "w", c.must(m, "GET", "/kv/once", "").body)
	require.Equal(t, "422 not_accepted", put(withKey(id+"-3"), "another write"))
	require.Equal(t, "200 applied", put(http.Header{"Idempotency-Key": {id + "-11"}, "Idempotency-First-Awaited": {"10"}}, "x"))
	require.Equal(t, "410 expired", put(withKey(id+"-9"), "a released number"))
	require.Equal(t, "410 expired", put(withKey("999999999-1"), "an unknown session"))
	for range 2 {
		c.must(m, "DELETE", "/sessions/"+id, "")
	}
	require.Equal(t, "410 expired", put(withKey(id+"-11"), "a closed session"))
	require.Equal(t, "x", c.must(m, "GET", "/kv/once", "").body)
}

// A malformed idempotency key is refused, and so is one on a request that a session cannot deduplicate.
func testMisplacedKeys(t *testing.T, c *cluster) {
	for key, requests := range map[string][]string{
		"7":   {"PUT /kv/k", "POST /kv/k?add=1", "DELETE /kv/k"},
		"7-1": {"POST /sessions", "DELETE /sessions/1", "POST /members", "DELETE /members/a", "POST /transfer", "POST /snapshot"},
	} {
		for _, request := range requests {
			method, path, _ := strings.Cut(request, " ")
			r := c.doWith(withKey(key), c.members[0], method, path, "")
			require.Equal(t, 400, r.code, "%s: %s", request, r.body)
			require.Contains(t, r.body, "Idempotency-Key", request)
		}
	}
}

func testStatusAndSnapshot(t *testing.T, c *cluster) {
	written := c.must(c.members[0], "PUT", "/kv/snapshot", strings.Repeat("v", 1000)).json(t).Index
	c.awaitCatchUp()
	addresses := map[raft.NodeID]string{}
	for _, m := range c.members {
		addresses[m.id] = m.http
	}
	for _, m := range c.members {
		var page struct {
			ID   raft.NodeID
			HTTP map[raft.NodeID]string
		}
		c.get(m, "/status", &page)
		require.Equal(t, m.id, page.ID)
		require.Equal(t, addresses, page.HTTP)
		require.Equal(t, addresses, c.voters(m))

		taken := c.must(m, "POST", "/snapshot", "").json(t)
		require.GreaterOrEqual(t, taken.Index, written)
		require.Greater(t, taken.Bytes, 1000)
		require.Equal(t, taken.Index, c.status(m).Snapshot)
	}
}

func testAdminHandler(t *testing.T, c *cluster) {
	_, followers := c.awaitLeader()
	m := followers[0]
	for _, path := range []string{"/", "/raft"} {
		require.Equal(t, "/raft/", c.do(m, "GET", path, "").header.Get("Location"))
	}
	require.Contains(t, c.must(m, "GET", "/raft/", "").body, "<title>")
	require.Contains(t, c.must(m, "GET", "/readyz", "").body, "[+]voter ok")
	require.Contains(t, c.must(m, "POST", "/raft/snapshot", "").body, `"id":"`+string(m.id))
	for _, path := range []string{"/transfer", "/kv/k?add=1", "/raft/transfer"} {
		require.Equal(t, 403, c.doWith(http.Header{"Sec-Fetch-Site": {"cross-site"}}, m, "POST", path, "").code)
	}
	c.must(m, "POST", "/transfer", "{}")
	c.awaitLeader()
	c.must(m, "DELETE", "/raft/members/"+string(followers[1].id), "")
}
