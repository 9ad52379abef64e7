package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/raft/raft"
)

const (
	requestTimeout = 10 * time.Second
	retryInterval  = 50 * time.Millisecond
)

// client calls hosts over HTTP.
type client struct {
	scheme string
	token  string // empty: none
	http   *http.Client
}

// newClient uses TLS unless config is nil.
func newClient(config *tls.Config, token string) client {
	c := client{"http://", token, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute, TLSClientConfig: config}}}
	if config != nil {
		c.scheme = "https://"
	}
	return c
}

type request struct {
	method, path string
	body         []byte
}

type answer struct {
	status int
	body   []byte
}

// failure returns 503 if a request has certainly changed nothing, and otherwise 504.
func failure(method string, err error) answer {
	var dial *net.OpError
	if method == http.MethodGet || errors.Is(err, raft.ErrNotAccepted) || errors.As(err, &dial) && dial.Op == "dial" {
		return answer{http.StatusServiceUnavailable, fmt.Appendln(nil, err)}
	}
	return answer{http.StatusGatewayTimeout, fmt.Appendln(nil, "the outcome is unknown:", err)}
}

// route sends a request to the hosts in turn, until one with a replica of the group takes it. It never repeats a write
// that may have happened. A host without a token passes on that of its client, because other hosts may have one already.
func (s *server) route(ctx context.Context, group raft.GroupID, r request, token string) answer {
	peers := s.peers
	peers.token = cmp.Or(peers.token, token)
	last := answer{http.StatusServiceUnavailable, []byte("no host with a leader of the group answers\n")}
	for end := time.Now().Add(requestTimeout); ; {
		for _, address := range s.candidates(group) {
			if last = peers.send(ctx, address, r); last.status != http.StatusServiceUnavailable {
				s.servedAt[group].Store(&address)
				return last
			}
		}
		if time.Now().After(end) || !pause(ctx, retryInterval) {
			return last
		}
	}
}

// candidates returns the HTTP addresses of the hosts that answer, the likeliest first. Any of them may have the group.
func (s *server) candidates(group raft.GroupID) (addresses []string) {
	if node, ok := s.host.Node(group); ok && node.Leader().Leader != "" {
		addresses = append(addresses, s.httpAddress)
	}
	peers := s.host.Status().Peers
	hosts := s.roster().Members
	if last := s.servedAt[group].Load(); last != nil {
		if i := slices.IndexFunc(hosts, func(m raft.Member) bool { return string(m.Metadata) == *last }); i > 0 {
			hosts[0], hosts[i] = hosts[i], hosts[0]
		}
	}
	for _, m := range hosts {
		if m.ID != s.id && len(m.Metadata) > 0 && !slices.Contains(peers, raft.HostPeer{ID: m.ID, Absent: true}) {
			addresses = append(addresses, string(m.Metadata))
		}
	}
	return addresses
}

func (c client) send(ctx context.Context, address string, r request) answer {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	out, err := http.NewRequestWithContext(ctx, r.method, c.scheme+address+r.path, bytes.NewReader(r.body))
	if err != nil {
		return failure(r.method, err)
	}
	if c.token != "" {
		out.Header.Set("Authorization", "Bearer "+c.token)
	}
	response, err := c.http.Do(out)
	if err != nil {
		return failure(r.method, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return failure(r.method, err)
	}
	return answer{response.StatusCode, body}
}
