package kvstore_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raft/raft"
)

// client follows redirects, as curl -L does.
type client struct{ http.Client }

// newClient returns a client that sends a bearer token, unless that is empty.
func newClient(t *testing.T, timeout time.Duration, token string) *client {
	transport := &http.Transport{MaxIdleConnsPerHost: 64}
	t.Cleanup(transport.CloseIdleConnections)
	return &client{http.Client{Transport: tokenSender{transport, token}, Timeout: timeout}}
}

func noRedirects(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// tokenSender adds a token to each request, also after a redirect.
type tokenSender struct {
	next  http.RoundTripper
	token string
}

func (s tokenSender) RoundTrip(r *http.Request) (*http.Response, error) {
	if s.token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+s.token)
	}
	return s.next.RoundTrip(r)
}

type response struct {
	code   int
	body   string
	header http.Header
}

// send makes one request. The header may be nil.
func (c *client) send(address, method, path, content string, header http.Header) (response, error) {
	request, err := http.NewRequest(method, "http://"+address+path, strings.NewReader(content))
	if err != nil {
		return response{}, err
	}
	if header != nil {
		request.Header = header.Clone()
	}
	r, err := c.Do(request)
	if err != nil {
		return response{}, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	return response{r.StatusCode, string(body), r.Header}, err
}

// isFinal reports whether a request was neither refused nor left with an unknown outcome.
func (r response) isFinal() bool {
	return r.code != http.StatusServiceUnavailable && r.code != http.StatusGatewayTimeout
}

func (r response) index() (raft.Index, error) {
	index, err := strconv.ParseUint(r.header.Get("Raft-Index"), 10, 64)
	if err != nil {
		err = fmt.Errorf("%d: %s: Raft-Index: %w", r.code, r.body, err)
	}
	return raft.Index(index), err
}

// workers are goroutines that make requests until they are halted.
type workers struct {
	t       *testing.T
	running sync.WaitGroup
	cancel  func()
	active  context.Context // ends at the halt

	// patience ends waitTimeout after the halt. Until then a worker may repeat a request, because the faults
	// of one outage can together take longer than any single wait.
	patience context.Context
}

func newWorkers(t *testing.T) *workers {
	w := &workers{t: t}
	w.active, w.cancel = context.WithCancel(context.Background())
	patience, giveUp := context.WithCancel(context.Background())
	context.AfterFunc(w.active, func() { time.AfterFunc(waitTimeout, giveUp) })
	w.patience = patience
	t.Cleanup(func() {
		giveUp()
		w.halt()
	})
	return w
}

// start runs a worker. Its error is a violation, unless the test has already ended.
func (w *workers) start(name string, work func() error) {
	w.running.Go(func() {
		if err := work(); err != nil && w.t.Context().Err() == nil {
			w.t.Errorf("%s: %v", name, err)
		}
	})
}

// halt returns once no more requests are made.
func (w *workers) halt() {
	w.cancel()
	w.running.Wait()
}

// sleep reports whether a time has passed before ctx has ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
