package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"slices"
	"strings"
	"sync/atomic"
)

// maxAnswerBytes bounds an answer in JSON, and an event.
const maxAnswerBytes = 64 << 20

const notRaftAddress = "-addr must be an HTTP address, not the Raft address"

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
	reads := func(path string) bool { return strings.HasPrefix(r.path, path) }
	return r.method != http.MethodGet && !slices.ContainsFunc([]string{"/backup", "/fleet/backup/", "/fleet/restore/inspect"}, reads)
}

// unanswered returns the error for a request that was sent and not answered.
func (r request) unanswered(err error) error {
	switch {
	case strings.HasPrefix(r.path, restorePath): // its advice depends on how far the upload has come
		return exitError{err, exitUnknown}
	case strings.HasPrefix(r.path, "/groups/") && r.isChange():
		return failf(exitUnknown, `%w; the change may still happen: see "raftctl groups"`, err)
	case strings.HasPrefix(r.path, "/fleet/") && r.isChange():
		return failf(exitUnknown, `%w; the change may still happen: see "raftctl fleet"`, err)
	case r.path == drainPath:
		return failf(exitUnknown, `%w; the change may still happen: see "raftctl status"`, err)
	case r.isChange():
		return failf(exitUnknown, `%w; the change may still happen: see "raftctl members"`, err)
	default:
		return exitError{err, exitUnreachable}
	}
}

// call decodes the answer to a request into result.
func (t *tool) call(ctx context.Context, nodes []node, r request, result any) error {
	response, err := t.open(ctx, nodes, r)
	if err != nil {
		return err
	}
	return r.decode(response, result)
}

// decode reads an answer, and closes it.
func (r request) decode(response *http.Response, result any) error {
	defer response.Body.Close()
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes)).Decode(result); err != nil {
		return r.unanswered(fmt.Errorf("%s does not answer like an admin handler: %w", response.Request.URL.Redacted(), err))
	}
	return nil
}

// open tries the nodes in turn. It moves on only if the request has certainly changed nothing.
func (t *tool) open(ctx context.Context, nodes []node, r request) (*http.Response, error) {
	var failures []error
	for _, n := range nodes {
		response, err := t.send(ctx, n.base, r)
		if !isUnavailable(err) {
			return response, err
		}
		failures = append(failures, err)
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
		all = fmt.Errorf("%w; %w", all, err)
		if code == exitUnreachable {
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
	t.authorize(out)
	response, err := t.client.Do(out)
	switch {
	case err != nil && ctx.Err() != nil && !r.isChange():
		return nil, context.Cause(ctx)
	case errors.Is(err, http.ErrSchemeMismatch):
		return nil, failf(exitUnreachable, "%w (to do without TLS, and send any credentials in clear, begin the address with http://)", err)
	case errors.As(err, new(*tls.CertificateVerificationError)): // a Raft port has a certificate of its own
		return nil, failf(exitUnreachable, "%w (check -cacert; %s)", err, notRaftAddress)
	case err != nil && !connected.Load():
		return nil, exitError{err, exitUnreachable}
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, r.unanswered(fmt.Errorf("%s has not answered within -timeout %v", out.URL.Host, t.timeout))
	case err != nil && r.path != "/status": // the probe of /status has shown that the address is right
		return nil, r.unanswered(err)
	case err != nil:
		return nil, r.unanswered(fmt.Errorf("%w (%s)", err, t.adviceForSilence(out, err)))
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

// adviceForSilence says why a server may have accepted a connection, and not answered in HTTP. A Raft port with TLS refuses a
// client's certificate as any other server does.
func (t *tool) adviceForSilence(out *http.Request, err error) string {
	alert, isOfNetwork := errors.AsType[*net.OpError](err)
	switch {
	case out.URL.Scheme == "http":
		return notRaftAddress + ", and with https:// for TLS"
	case t.cert == "":
		return notRaftAddress + ", and a server that wants a client certificate needs -cert and -key"
	case isOfNetwork && alert.Op == "remote error": // so crypto/tls reports an alert
		return notRaftAddress + ", and the server must trust the certificate in -cert"
	default:
		return notRaftAddress
	}
}
