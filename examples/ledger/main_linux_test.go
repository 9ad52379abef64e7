package main

import (
	"bufio"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet"
)

func TestThreeProcessesKeepALedger(t *testing.T) {
	t.Parallel()
	b := newBed(t, time.Hour)
	hosts := b.startFleet()
	for _, p := range hosts {
		p.await(t, "the table", isSettled)
	}
	var h history
	post := func(s site, p posting) answer {
		a, err := s.post(t.Context(), p)
		require.NoError(t, err)
		return a
	}
	const account = "a \"b\"/\n\xff;"
	for i, c := range []struct {
		amount int64
		status int
		body   string
	}{
		{100, 200, "^100$"}, {-101, 409, "negative"}, {-30, 200, "^70$"}, {math.MaxInt64, 409, "too large"}, {math.MinInt64, 409, "negative"},
	} {
		p := posting{uuid.NewV7(), account, c.amount}
		a := post(hosts[i%3].site, p)
		assert.Equal(t, c.status, a.status, c.amount)
		assert.Regexp(t, c.body, a.body)
		h.record(exchange{posting: p, answer: a})
	}

	key, used := uuid.NewV7().String(), h.exchanges[0].posting
	for name, c := range map[string]struct{ method, path, key string }{
		"no key":           {"POST", "a?add=1", ""},
		"the nil UUID":     {"POST", "a?add=1", uuid.Nil().String()},
		"another version":  {"POST", "a?add=1", uuid.NewV4().String()},
		"no amount":        {"POST", "a", key},
		"a huge amount":    {"POST", "a?add=9223372036854775808", key},
		"a huge name":      {"POST", strings.Repeat("a", 70_000) + "?add=1", key},
		"another method":   {"DELETE", "a?add=1", key},
		"a huge name read": {"GET", strings.Repeat("a", 70_000), ""},
	} {
		a, err := hosts[0].send(t.Context(), c.method, "/accounts/"+c.path, c.key)
		require.NoError(t, err)
		assert.Equal(t, http.StatusBadRequest, a.status, name)
	}
	used.amount++
	assert.Equal(t, http.StatusBadRequest, post(hosts[1].site, used).status, "a key with another amount")

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, hosts[0].url()+"/accounts/a", nil)
	require.NoError(t, err)
	request.Host = "other.example"
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	response.Body.Close()
	assert.Equal(t, http.StatusNotFound, response.StatusCode, "a site that has pointed its name at this machine")

	hosts[0].stop()
	hosts[1].kill()
	hosts[2].kill()
	hosts[1].start()
	hosts[1].await(t, "a host that listens without a majority", func(s fleet.Status) bool { return s.Planner == "" })
	hosts[0].start()
	hosts[0].await(t, "a majority", func(s fleet.Status) bool { return s.Tables[0].Degraded == s.Tables[0].Shards })
	for _, e := range h.exchanges {
		assert.Equal(t, e.answer, post(hosts[0].site, e.posting), "a repeat")
	}
	balance, err := hosts[1].send(t.Context(), http.MethodGet, "/accounts/"+url.PathEscape(account), "")
	require.NoError(t, err)
	assert.Equal(t, answer{http.StatusOK, "70"}, balance)
	eventually(t, "the events", func() error {
		journal, err := os.ReadFile(b.path("journal"))
		require.NoError(t, err)
		return h.checkJournal(string(journal))
	})
}

func TestHostNeedsAKey(t *testing.T) {
	t.Parallel()
	b := newBed(t, time.Hour)
	s := b.newProcess(nil).site
	require.NoError(t, os.WriteFile(b.path("empty.key"), nil, 0o600))
	for file, complaint := range map[string]string{"missing.key": "no such file", "empty.key": "key"} {
		output, err := program(b.dir, append(s.args([]site{s}, time.Hour), "-key-file", file)...).CombinedOutput()
		assert.EqualError(t, err, "exit status 1")
		assert.Contains(t, string(output), complaint)
	}
}

func TestDemoRunsFiveHostsAndLeavesNoFiles(t *testing.T) {
	fullOnly(t)
	t.Parallel()
	dir := t.TempDir()
	demo := program(dir)
	output, err := demo.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, demo.Start())
	defer func() {
		assert.NoError(t, demo.Process.Signal(syscall.SIGINT))
		assert.NoError(t, demo.Wait())
		files, err := os.ReadDir(dir)
		assert.NoError(t, err)
		assert.Empty(t, files)
	}()
	line, err := bufio.NewReader(output).ReadString('\n')
	require.NoError(t, err)
	match := regexp.MustCompile(`http://127\.0\.0\.1:(\d+)/raft/`).FindStringSubmatch(line)
	require.NotNil(t, match, line)
	page := site{id: demoPageHost, port: match[1]}
	page.await(t, "five hosts", func(s fleet.Status) bool { return s.Settled && len(s.Hosts) == 5 })

	press := func(button, host string) error {
		return page.admin(t.Context(), http.MethodPost, fmt.Sprintf("/actions/%s?member=%s", button, host), new(any))
	}
	assert.ErrorContains(t, press("stop", demoPageHost), "serves the page")
	for _, c := range [][2]string{{"stop", "silent"}, {"start", "up"}} {
		require.NoError(t, press(c[0], "host5"))
		page.await(t, "host5 to be "+c[1], func(s fleet.Status) bool {
			return slices.ContainsFunc(s.Hosts, func(h admin.FleetHost) bool { return h.ID == "host5" && h.State == c[1] })
		})
	}
}
