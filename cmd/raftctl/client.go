package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
)

// maxAnswerBytes bounds an answer in JSON, and an event.
const maxAnswerBytes = 64 << 20

const mountHint = "-addr must include the path at which the admin handler is mounted"

var errNoHandler = errors.New("it is no admin handler: " + mountHint)

// A handler of version 0.2.0 refuses these requests before it changes anything.
var (
	errCannotClear = errors.New("the node is too old to clear a priority or metadata: upgrade it")
	errCannotForce = errors.New("the node is too old to force a change: upgrade it")
)

// asFlags turns the parameters in the handler's advice into the flags that set them.
var asFlags = strings.NewReplacer("?force=true", "-force", "?stale=true", "-stale", "?diverged=true", "-diverged")

// isFromAdmin reports whether a response is from the admin handler, and not from a proxy or the application.
func isFromAdmin(response *http.Response) bool { return response.Header.Get("Raft-Admin") != "" }

// request is a call of an endpoint of the admin handler.
type request struct {
	method, path string
	body         []byte
	lastEventID  string
}

func get(path string) request { return request{method: http.MethodGet, path: path} }

func post(path string, body []byte) request {
	return request{method: http.MethodPost, path: path, body: body}
}

func (r request) isChange() bool {
	return r.method != http.MethodGet && !strings.HasPrefix(r.path, "/backup")
}

// unanswered returns the error for a request that was sent and not answered.
func (r request) unanswered(err error) error {
	if r.isChange() {
		return failf(exitUnknown, `%w; the change may still happen: see "raftctl members"`, err)
	}
	return exitError{err, exitUnreachable}
}

// call decodes the answer to a request into result.
func (t *tool) call(ctx context.Context, nodes []node, r request, result any) error {
	response, err := t.open(ctx, nodes, r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes)).Decode(result); err != nil {
		return r.unanswered(fmt.Errorf("%s does not answer like an admin handler: %w", response.Request.URL.Redacted(), err))
	}
	return nil
}

// open tries the nodes in turn. It moves on only if the request has certainly changed nothing.
func (t *tool) open(ctx context.Context, nodes []node, r request) (*http.Response, error) {
	var failures []error
	var tooOld error
	for _, n := range nodes {
		response, err := t.send(ctx, n.base, r)
		if errors.Is(err, errCannotClear) || errors.Is(err, errCannotForce) {
			tooOld = err
		} else if !isUnavailable(err) {
			return response, err
		}
		failures = append(failures, err)
	}
	if tooOld != nil {
		return nil, tooOld
	}
	return nil, joinFailures(failures)
}

// isUnavailable reports whether a request has changed nothing, and another node may be able to serve it.
func isUnavailable(err error) bool {
	return exitCode(err) == exitUnreachable || exitCode(err) == exitUnhealthy
}

// joinFailures returns the errors of several addresses in one line, with the exit code of the first that was reached.
func joinFailures(failures []error) error {
	all, code := failures[0], exitCode(failures[0])
	for _, err := range failures[1:] {
		if all = fmt.Errorf("%w; %w", all, err); code == exitUnreachable {
			code = exitCode(err)
		}
	}
	return exitError{all, code}
}

func (t *tool) send(ctx context.Context, base string, r request) (*http.Response, error) {
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	out, err := http.NewRequestWithContext(ctx, r.method, base+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	if r.lastEventID != "" {
		out.Header.Set("Last-Event-ID", r.lastEventID)
	}
	if token := strings.TrimSpace(t.getenv("RAFTCTL_TOKEN")); token != "" {
		out.Header.Set("Authorization", "Bearer "+strings.TrimPrefix(token, "Bearer "))
	} else if name, password, _ := strings.Cut(strings.TrimRight(t.getenv("RAFTCTL_USER"), "\r\n"), ":"); name+password != "" {
		out.SetBasicAuth(name, password)
	}
	response, err := t.client.Do(out)
	switch {
	case err != nil && ctx.Err() != nil && !r.isChange():
		return nil, context.Cause(ctx)
	case err != nil && !connected.Load():
		return nil, exitError{err, exitUnreachable}
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, r.unanswered(fmt.Errorf("%s has not answered within -timeout %v", out.URL.Host, t.timeout))
	case err != nil && r.path != "/status": // the probe of /status has shown that the address is right
		return nil, r.unanswered(err)
	case err != nil && out.URL.Scheme == "https":
		return nil, r.unanswered(fmt.Errorf("%w (a server that wants a client certificate needs -cert and -key)", err))
	case err != nil:
		return nil, r.unanswered(fmt.Errorf("%w (-addr must be an HTTP address, not the Raft address, and with https:// for TLS)", err))
	case response.StatusCode != http.StatusOK:
		defer response.Body.Close()
		return nil, r.refusal(response)
	case !isFromAdmin(response):
		response.Body.Close()
		return nil, r.unanswered(fmt.Errorf("%s: %w", out.URL.Redacted(), errNoHandler))
	default:
		return response, nil
	}
}

// forceAdvice is for Go programs. Only a handler of version 0.2.0 passes it on.
var forceAdvice = regexp.MustCompile(`(;|, or) set Force.*`)

// deniedError is a refusal by middleware around the handler, which may allow the same client other endpoints.
type deniedError struct{ error }

// refusal returns the error of a response, which may be that of a proxy.
func (r request) refusal(response *http.Response) error {
	words, isOurs := errorText(response)
	err := fmt.Errorf("%s: %s", response.Request.URL.Host, words)
	location, _ := response.Location()
	switch status := response.StatusCode; {
	case status == http.StatusUnauthorized:
		return deniedError{fmt.Errorf("%w: check $RAFTCTL_TOKEN or $RAFTCTL_USER", err)}
	case status == http.StatusBadRequest && isOurs && strings.Contains(words, `unknown field "clear_`):
		return fmt.Errorf("%s: %w", response.Request.URL.Host, errCannotClear)
	case status == http.StatusBadRequest && isOurs && forceAdvice.MatchString(words):
		return fmt.Errorf("%s; %w", forceAdvice.ReplaceAllString(err.Error(), ""), errCannotForce)
	case status == http.StatusGatewayTimeout, status >= 500 && !isOurs:
		return r.unanswered(err)
	case status/100 == 3 && location != nil:
		return fmt.Errorf("%s redirects to %s: put the final address into -addr", response.Request.URL.Host, strings.TrimSuffix(location.Redacted(), r.path))
	case status == http.StatusNotFound && (!isOurs || r.path == "/status"):
		return fmt.Errorf("%w: %w", err, errNoHandler)
	case !isOurs && strings.Contains(words, "HTTPS"):
		return fmt.Errorf("%w: begin the address with https://", err)
	case !isOurs && strings.Contains(words, "certificate"):
		return fmt.Errorf("%w: check -cert and -key", err)
	case status == http.StatusForbidden && !isOurs:
		return deniedError{err}
	case status == http.StatusMisdirectedRequest && isOurs:
		return failf(exitUnhealthy, "%w (-addr must include the leader's admin handler)", err)
	case status == http.StatusServiceUnavailable:
		return exitError{err, exitUnhealthy}
	default:
		return err
	}
}

var markup = regexp.MustCompile(`(?is)<head>.*</head>|<[^>]*>`)

// errorText returns the error of the admin handler, or the start of another server's response.
func errorText(response *http.Response) (words string, isOurs bool) {
	body, _ := io.ReadAll(io.LimitReader(response.Body, 1<<20)) // a part is better than nothing
	var answer struct{ Error string }
	if json.Unmarshal(body, &answer) == nil && answer.Error != "" && isFromAdmin(response) {
		return asFlags.Replace(strings.TrimPrefix(answer.Error, "raft: ")), true
	}
	text := strings.Join(strings.Fields(cmp.Or(answer.Error, markup.ReplaceAllString(string(body), " "))), " ")
	return strings.TrimSuffix(fmt.Sprintf("%s: %.200s", response.Status, text), ": "), false
}

func (t *tool) newClient() (*http.Client, error) {
	config := &tls.Config{}
	if t.caCert != "" {
		pem, err := os.ReadFile(t.caCert)
		if err != nil {
			return nil, fmt.Errorf("-cacert: %w", err)
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("-cacert: %s has no certificate in PEM", t.caCert)
		}
	}
	if t.cert != "" || t.key != "" {
		pair, err := tls.LoadX509KeyPair(t.cert, t.key)
		if err != nil {
			return nil, fmt.Errorf("-cert and -key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return &http.Client{
		Transport: &http.Transport{TLSClientConfig: config, DialContext: t.dial, DisableKeepAlives: true},
		// A redirect would turn a change into a GET, whose success means nothing.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

func connectTCP(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func (t *tool) dial(ctx context.Context, _, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	conn, err := t.connect(ctx, address)
	if err != nil {
		return nil, err
	}
	return timedConn{conn, t.timeout}, nil
}

// timedConn bounds the idle time and not the whole exchange, so that a backup may have any size.
type timedConn struct {
	net.Conn
	timeout time.Duration
}

func (c timedConn) Read(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}
