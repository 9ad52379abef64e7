package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/raft/raft"
)

// site is where a host of the demonstration or of a test runs, and how a client calls it.
type site struct {
	id             raft.NodeID
	raftPort, port string
}

func newSite(id raft.NodeID) (site, error) {
	raftPort, errRaft := freePort()
	port, err := freePort()
	return site{id, raftPort, port}, errors.Join(errRaft, err)
}

// These ports lie below those of outgoing connections, so they stay free while their host is down.
const firstPort, portCount = 10_000, 10_000

var (
	portOffset = rand.Int64N(portCount)
	portsTried atomic.Int64
)

// freePort never returns the same port twice.
func freePort() (string, error) {
	for n := portsTried.Add(1); n <= portCount; n = portsTried.Add(1) {
		port := fmt.Sprint(firstPort + (portOffset+n)%portCount)
		if probe, err := net.Listen("tcp", "127.0.0.1:"+port); err == nil {
			return port, probe.Close()
		}
	}
	return "", errors.New("no port is free")
}

func (s site) address() string { return "127.0.0.1:" + s.raftPort }
func (s site) url() string     { return "http://127.0.0.1:" + s.port }

// args returns the flags of the host.
func (s site) args(peers []site, deadAfter time.Duration) []string {
	addresses := map[raft.NodeID]string{}
	for _, peer := range peers {
		addresses[peer.id] = peer.address()
	}
	text, _ := json.Marshal(addresses) // a map of strings cannot fail
	return []string{"-id", string(s.id), "-raft", s.address(), "-port", s.port, "-peers", string(text), "-dead-after", deadAfter.String()}
}

// posting is a request to add to an account.
type posting struct {
	id      uuid.UUID
	account string
	amount  int64
}

type answer struct {
	status int
	body   string
}

func (s site) post(ctx context.Context, p posting) (answer, error) {
	return s.send(ctx, http.MethodPost, fmt.Sprint("/accounts/", url.PathEscape(p.account), "?add=", p.amount), p.id.String())
}

func (s site) send(ctx context.Context, method, path, idempotencyKey string) (answer, error) {
	request, err := http.NewRequestWithContext(ctx, method, s.url()+path, nil)
	if err != nil {
		return answer{}, err
	}
	if idempotencyKey != "" {
		request.Header.Set("Idempotency-Key", idempotencyKey)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return answer{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return answer{response.StatusCode, strings.TrimSpace(string(body))}, err
}
