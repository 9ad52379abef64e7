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
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// maxAnswerBytes bounds an answer in JSON, and an event.
const maxAnswerBytes = 64 << 20

const mountHint = "-addr must include the path at which the admin handler is mounted"

// isFromAdmin tells a response of the admin handler from one of a proxy or of the application.
func isFromAdmin(response *http.Response) bool { return response.Header.Get("Raft-Admin") != "" }

// request is a call of an endpoint of the admin handler.
type request struct {
	method, path string
	body         []byte
}

func (r request) isChange() bool { return r.method != http.MethodGet && r.path != "/backup" }

// lost returns the error for a request that was sent and not answered.
func (r request) lost(err error) error {
	if r.isChange() {
		return failf(exitUnknown, `%w; the change may still happen: see "raftctl members"`, err)
	}
	return exitError{err, exitUnreachable}
}

// call decodes the answer to a request into result.
func (t *tool) call(ctx context.Context, r request, result any) error {
	response, err := t.open(ctx, r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes)).Decode(result); err != nil {
		return r.lost(fmt.Errorf("%s does not answer like an admin handler: %w", response.Request.URL.Redacted(), err))
	}
	return nil
}

// open tries the addresses in turn. It moves on only if the request has certainly changed nothing.
func (t *tool) open(ctx context.Context, r request) (*http.Response, error) {
	bases, err := t.baseURLs()
	if err != nil {
		return nil, exitError{err, exitUsage}
	}
	client, err := t.newClient()
	if err != nil {
		return nil, exitError{err, exitUsage}
	}
	var failures []string
	code := exitUnreachable
	for _, base := range bases {
		response, err := t.send(ctx, client, base, r)
		switch exitCode(err) {
		case exitUnreachable:
		case exitUnhealthy:
			code = exitUnhealthy
		default:
			return response, err
		}
		failures = append(failures, err.Error())
	}
	return nil, failf(code, "%s", strings.Join(failures, "; "))
}

func (t *tool) baseURLs() ([]string, error) {
	list := cmp.Or(t.addr, t.getenv("RAFTCTL_ADDR"))
	if list == "" {
		return nil, errors.New("no node to ask: set -addr or $RAFTCTL_ADDR to the URL of an admin handler")
	}
	scheme := "http://"
	if t.caCert != "" || t.cert != "" {
		scheme = "https://"
	}
	bases := strings.Split(list, ",")
	for i, base := range bases {
		if base = strings.TrimSpace(base); !strings.Contains(base, "://") {
			base = scheme + base
		}
		u, err := url.Parse(base)
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.ContainsAny(base, "?#") {
			return nil, fmt.Errorf("address %d is malformed: want [http[s]://]HOST:PORT[/PATH]", i+1) // it may hold a password
		}
		bases[i] = strings.TrimRight(base, "/")
	}
	return bases, nil
}

func (t *tool) send(ctx context.Context, client *http.Client, base string, r request) (*http.Response, error) {
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	out, err := http.NewRequestWithContext(ctx, r.method, base+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	if token := t.getenv("RAFTCTL_TOKEN"); token != "" {
		out.Header.Set("Authorization", "Bearer "+token)
	} else if name, password, _ := strings.Cut(t.getenv("RAFTCTL_USER"), ":"); name != "" {
		out.SetBasicAuth(name, password)
	}
	response, err := client.Do(out)
	switch {
	case err != nil && ctx.Err() != nil && !r.isChange():
		return nil, context.Cause(ctx)
	case err != nil && !connected.Load():
		return nil, exitError{err, exitUnreachable}
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, r.lost(fmt.Errorf("%s has not answered within -timeout %v", out.URL.Host, t.timeout))
	case err != nil:
		return nil, r.lost(fmt.Errorf("%w (-addr must be an HTTP address, not the Raft address)", err))
	case response.StatusCode != http.StatusOK:
		defer response.Body.Close()
		return nil, r.refusal(response)
	case !isFromAdmin(response):
		response.Body.Close()
		return nil, r.lost(fmt.Errorf("%s is no admin handler: %s", out.URL.Redacted(), mountHint))
	default:
		return response, nil
	}
}

// refusal returns the error of a response, which may be that of a proxy.
func (r request) refusal(response *http.Response) error {
	var answer struct{ Error string }
	isOurs := json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes)).Decode(&answer) == nil && answer.Error != "" && isFromAdmin(response)
	err := fmt.Errorf("%s: %s", response.Request.URL.Host, cmp.Or(strings.TrimPrefix(answer.Error, "raft: "), response.Status))
	switch status := response.StatusCode; {
	case status == http.StatusUnauthorized:
		return fmt.Errorf("%w: check $RAFTCTL_TOKEN or $RAFTCTL_USER", err)
	case status == http.StatusGatewayTimeout, status >= 500 && !isOurs:
		return r.lost(err)
	case !isOurs:
		return fmt.Errorf("%w: %s", err, mountHint)
	case status == http.StatusMisdirectedRequest:
		return failf(exitUnhealthy, "%w (-addr must include the leader's admin handler)", err)
	case status == http.StatusServiceUnavailable:
		return exitError{err, exitUnhealthy}
	default:
		return err
	}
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

// timedConn bounds silence and not the whole exchange, so that a backup may have any size.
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
