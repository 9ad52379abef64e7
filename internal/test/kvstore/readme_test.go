package kvstore_test

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// reader runs the commands of the example's README, on free ports.
type reader struct {
	*cluster
	all     []*member // a to e
	dir     string
	session string
	echoed  []string // the responses that the commands end with a new line
}

func newReader(t *testing.T, program string) *reader {
	c := newCluster(t, program)
	return &reader{cluster: c, all: append(slices.Clone(c.members), newMember(t, "d", program), newMember(t, "e", program)), dir: t.TempDir()}
}

var (
	shellLine = regexp.MustCompile(`(?m)^(curl|go run|session=)[^#\n]*`)
	shellWord = regexp.MustCompile(`'[^']*'|"[^"]*"|[^\s;]+`)
)

// follow runs the commands below a heading. Each request must succeed.
func (r *reader) follow(heading string) {
	readme, err := os.ReadFile(example + "/README.md")
	require.NoError(r.t, err)
	_, section, _ := strings.Cut(string(readme), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for i, m := range r.all {
		section = strings.NewReplacer(fmt.Sprint("127.0.0.1:500", i+1), m.raft, fmt.Sprint("127.0.0.1:800", i+1), m.http).Replace(section)
	}
	lines := shellLine.FindAllString(section, -1)
	require.NotEmpty(r.t, lines, heading)
	for _, line := range lines {
		if flags, ok := strings.CutPrefix(line, "go run ./examples/kv_store "); ok {
			m := r.all[strings.Fields(flags)[1][0]-'a']
			r.launchAsTyped(m, r.dir, strings.Fields(flags)...)
			m.http = r.awaitAddress(m)
		} else if command, ok := strings.CutPrefix(line, "session=$("); ok {
			r.session = r.runCurl(strings.TrimSuffix(command, ")"))
		} else if command, ok := strings.CutSuffix(strings.TrimSpace(line), "; echo"); ok {
			r.echoed = append(r.echoed, r.runCurl(command))
		} else {
			r.runCurl(line)
		}
	}
}

// runCurl sends the request of a curl command, and returns the body of the response.
func (r *reader) runCurl(command string) string {
	words := shellWord.FindAllString(strings.ReplaceAll(command, "$session", r.session), -1)
	method, url, content, header := "GET", "", "", http.Header{}
	r.curl.CheckRedirect = noRedirects
	for i := 1; i < len(words); i++ {
		next := func() string {
			i++
			return strings.Trim(words[i], `'"`)
		}
		switch words[i] {
		case "-s", "-i":
		case "-L":
			r.curl.CheckRedirect = nil
		case "-X":
			method = next()
		case "-d":
			content, method = next(), strings.Replace(method, "GET", "POST", 1)
		case "-H":
			name, value, _ := strings.Cut(next(), ": ")
			header.Set(name, value)
		default:
			url = strings.Trim(words[i], `'"`)
		}
	}
	require.Regexp(r.t, `^http://127\.0\.0\.1:\d{5}/`, url, command)
	address, path, _ := strings.Cut(strings.TrimPrefix(url, "http://"), "/")
	response := r.doWith(header, &member{http: address}, method, "/"+path, content)
	require.Equal(r.t, http.StatusOK, response.code, "%s: %s", command, response.body)
	return response.body
}

func testReadme(t *testing.T, program string) {
	r := newReader(t, program)
	a, b, c, d, e := r.all[0], r.all[1], r.all[2], r.all[3], r.all[4]
	r.follow("A replicated key-value store")
	r.awaitEach("to say which node leads", r.members, func(m *member) bool { return strings.Contains(m.Output(), " leads.\n") })
	for _, heading := range []string{"Writes", "Reads", "Retries"} {
		r.follow(heading)
	}
	require.Equal(t, []string{"world", "2", "3", "3"}, r.echoed)

	a.ExpectEnd()
	c.ExpectEnd()
	r.follow("Members")
	for _, m := range []*member{a, c} {
		require.NoError(t, m.Wait())
		require.Contains(t, m.Output(), "was removed from the cluster")
	}
	r.members = []*member{b, d, e}
	r.awaitHealth()
	for _, m := range r.members {
		require.Equal(t, map[raft.NodeID]string{"b": b.http, "d": d.http, "e": e.http}, r.voters(m))
		require.Equal(t, "3", r.must(m, "GET", "/kv/counter", "").body)
	}

	r.launchAsTyped(a, r.dir, "-id", "a", "-join") // with its old data
	r.must(b, "POST", a.addPath(), "")
	r.members = append(r.members, a)
	r.awaitHealth()
	testChangesOfAMember(r.cluster, a, b)
}

// testChangesOfAMember asks at another member for changes that concern a voter.
func testChangesOfAMember(c *cluster, voter, at *member) {
	absent := newMember(c.t, "x", "")
	for path, code := range map[string]int{
		voter.addPath() + "&role=learner":                                         409,
		(&member{id: voter.id, raft: absent.raft, http: absent.http}).addPath():   409,
		(&member{id: absent.id, raft: voter.raft, http: absent.http}).addPath():   400,
		(&member{id: "invalid!", raft: absent.raft, http: absent.http}).addPath(): 400,
		absent.addPath() + "&replace=y":                                           404,
	} {
		r := c.do(at, "POST", path, "")
		require.Equal(c.t, code, r.code, "%s: %s", path, r.body)
	}
	for _, priority := range []string{"7", "0"} {
		c.must(at, "POST", voter.addPath()+"&priority="+priority, "")
		c.await("the priority "+priority, func() bool {
			return strings.Contains(c.must(at, "GET", "/members", "").body, `"priority": 7`) == (priority == "7") && c.voters(at) != nil
		})
	}
}

func testReadmeWitness(t *testing.T, program string) {
	r := newReader(t, program)
	r.follow("Two nodes and a witness")
	r.awaitHealth()
	witness := r.members[2]
	require.Equal(t, "world", r.must(witness, "GET", "/kv/hello", "").body)
	require.Equal(t, 1, strings.Count(r.must(witness, "GET", "/members", "").body, `"witness": true`))
	refusal := r.do(witness, "POST", "/transfer?to=c", "")
	require.Equal(t, http.StatusBadRequest, refusal.code)
	require.Contains(t, refusal.json(t).Error, "witness")

	r.curl.CheckRedirect = noRedirects
	for _, test := range []struct{ method, path, location string }{
		{"GET", "/kv/hello?consistency=stale", "/kv/hello?consistency=stale"},
		{"POST", "/kv/a%2Fb/%C3%A9//x?if=a%20b&", "/kv/a%2Fb/%C3%A9//x?if=a%20b&"},
		{"DELETE", "/kv/a/../.b", "/kv/a/%2E./%2Eb"},
		{"POST", "/sessions", "/sessions"},
	} {
		r.await("a redirect of "+test.path, func() bool {
			leader, _ := r.awaitLeader()
			got := r.do(witness, test.method, test.path, "")
			require.Equal(t, http.StatusTemporaryRedirect, got.code)
			return got.header.Get("Location") == "http://"+leader.http+test.location
		})
	}
}
