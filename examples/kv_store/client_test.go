package main

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// waitTimeout bounds every wait of the tests. An election takes a second, and the rest is for slow machines.
const waitTimeout = 20 * time.Second

// await polls until ok returns true, and fails the test after waitTimeout.
func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out after %v waiting for %s", waitTimeout, what)
		}
	}
}

type response struct {
	code   int
	body   string
	header http.Header
}

// json returns the JSON of a response.
func (r response) json(t *testing.T) (b body) {
	t.Helper()
	require.Equal(t, "application/json", r.header.Get("Content-Type"))
	require.NoError(t, json.Unmarshal([]byte(r.body), &b), "%s", r.body)
	return b
}

// try sends one request. path is what comes after the address, and is sent as
// it is.
func try(client *http.Client, address, method, path, content string, headers ...http.Header) (response, error) {
	request, err := http.NewRequest(method, "http://"+address+path, strings.NewReader(content))
	if err != nil {
		return response{}, err
	}
	for _, header := range headers {
		request.Header = header.Clone()
	}
	r, err := client.Do(request)
	if err != nil {
		return response{}, err
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	return response{r.StatusCode, string(b), r.Header}, err
}

// client follows redirects, as curl -L does.
func client(t *testing.T, more ...func(*http.Client)) *http.Client {
	transport := &http.Transport{MaxIdleConnsPerHost: 64}
	t.Cleanup(transport.CloseIdleConnections)
	c := &http.Client{Transport: transport, Timeout: waitTimeout}
	for _, f := range more {
		f(c)
	}
	return c
}

func noRedirects(c *http.Client) {
	c.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
}

// do sends a request until it is accepted, because there may be no leader at first. It also retries after an
// unknown outcome if that is safe.
func do(t *testing.T, c *http.Client, address, method, path, content string, headers ...http.Header) (r response) {
	t.Helper()
	await(t, method+" "+path, func() bool {
		var err error
		r, err = try(c, address, method, path, content, headers...)
		require.NoError(t, err)
		adds := strings.HasPrefix(path, "/members?") && !strings.Contains(path, "replace=") // idempotent
		harmless := method == http.MethodGet || method == http.MethodPut || adds || len(headers) > 0
		return r.code != http.StatusServiceUnavailable && !(r.code == http.StatusGatewayTimeout && harmless)
	})
	return r
}

// nodeStatus is what the tests need of /status.
type nodeStatus struct {
	ID       raft.NodeID            `json:"id"`
	Role     string                 `json:"role"`
	Leader   raft.NodeID            `json:"leader"`
	Applied  raft.Index             `json:"applied_index"`
	Last     raft.Index             `json:"last_index"`
	Snapshot raft.Index             `json:"snapshot_index"`
	HTTP     map[raft.NodeID]string `json:"http"`
}

func status(address string) (s nodeStatus, err error) {
	r, err := http.Get("http://" + address + "/status")
	if err != nil {
		return s, err
	}
	defer r.Body.Close()
	return s, json.NewDecoder(r.Body).Decode(&s)
}

// isReady asks a node as a readiness probe does.
func isReady(m member) bool {
	r, err := http.Get("http://" + m.http + "/raft/readyz")
	if err == nil {
		r.Body.Close()
	}
	return err == nil && r.StatusCode == http.StatusOK
}
