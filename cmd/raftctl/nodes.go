package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// probeGrace is how long other addresses may take once a running node has answered. After that a command
// begins without them, and calls awaitSlow if it cannot do its job.
const probeGrace = 1500 * time.Millisecond

var errSlow = errors.New("it is slower than the others, and has not answered yet")

// node is one of the addresses, with the result of its probe.
type node struct {
	base    string
	status  raft.Status // zero if it could not be read
	isHost  bool        // it serves a whole host, and status has only its ID
	options raft.ReadyOptions
	err     error // why it did not answer

	isInFleet bool // it serves a whole host, which is part of a fleet
}

func (n node) isRunning() bool { return n.err == nil && !health.HasStopped(n.status) }
func (n node) isDenied() bool  { return errors.As(n.err, new(deniedError)) }
func (n node) isSlow() bool    { return n.err == errSlow }
func (n node) hasLeader() bool { return n.status.Leader != "" }
func (n node) isWitness() bool { return health.IsWitness(n.status) }

// sameAs reports whether both are the same address, under the same leader.
func (n node) sameAs(other node) bool {
	return n.base == other.base && n.status.Leader == other.status.Leader && n.status.Term == other.status.Term
}

// probeResult is the result of probing tool.all[index].
type probeResult struct {
	index int
	node  node
}

// findNodes probes all addresses concurrently, so that a frozen node delays no command for long. The probes
// also ensure that only admin handlers get changes. Those of slow addresses continue until ctx ends.
func (t *tool) findNodes(ctx context.Context) error {
	bases, err := t.baseURLs()
	if err == nil && t.client == nil {
		t.client, err = t.newClient()
	}
	if err != nil {
		return exitError{err, exitUsage}
	}
	return t.probeAll(ctx, bases)
}

// probeAll is findNodes for these addresses. It forgets earlier probes.
func (t *tool) probeAll(ctx context.Context, bases []string) error {
	probes := make(chan probeResult, len(bases))
	t.all, t.probes = nil, probes
	for i, base := range bases {
		t.all = append(t.all, node{base: base, err: errSlow})
		go func() { probes <- probeResult{i, t.probe(ctx, base)} }()
	}
	for !slices.ContainsFunc(t.all, node.isRunning) && !slices.ContainsFunc(t.all, node.isDenied) && t.receiveProbe(ctx) {
	}
	grace, cancel := context.WithTimeout(ctx, probeGrace)
	defer cancel()
	for t.receiveProbe(grace) {
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case len(t.usable()) > 0:
		return t.checkScope()
	}
	var failures []error
	for _, n := range t.all {
		failures = append(failures, n.err)
	}
	return joinFailures(failures)
}

// receiveProbe waits until one more probe has ended. It returns false if none is left, or ctx ends first.
func (t *tool) receiveProbe(ctx context.Context) bool {
	if !slices.ContainsFunc(t.all, node.isSlow) {
		return false
	}
	select {
	case p := <-t.probes:
		t.all[p.index] = p.node
		return true
	case <-ctx.Done():
		return false
	}
}

// awaitSlow is receiveProbe for a command that would otherwise give up. It prints the addresses that it
// waits for. It also returns true once the others have a new leader, because the slow address may be the
// frozen old leader.
func (t *tool) awaitSlow(ctx context.Context) bool {
	var hosts []string
	for _, n := range t.all {
		if n.isSlow() {
			hosts = append(hosts, n.host())
		}
	}
	if len(hosts) > 0 {
		fmt.Fprintf(t.stderr, "Waiting for %s.\n", printable(strings.Join(hosts, ", ")))
	}
	for len(hosts) > 0 && ctx.Err() == nil {
		second, cancel := context.WithTimeout(ctx, time.Second)
		hasEnded := t.receiveProbe(second)
		cancel()
		if hasEnded || t.detectNewLeader(ctx) {
			return true
		}
	}
	return false
}

// detectNewLeader probes the running nodes again, and reports whether one of them has a new leader.
func (t *tool) detectNewLeader(ctx context.Context) (isNew bool) {
	ctx, cancel := context.WithTimeout(ctx, probeGrace)
	defer cancel()
	for i, before := range t.all {
		if !before.isRunning() {
			continue
		}
		if n := t.probe(ctx, before.base); n.hasLeader() && !n.sameAs(before) {
			t.all[i], isNew = n, true
		}
	}
	return isNew
}

// usable returns the running nodes in the given order, or else the stopped ones. Those that deny their
// status follow, because they may allow the command's own request.
func (t *tool) usable() []node {
	anyRuns := slices.ContainsFunc(t.all, node.isRunning)
	var known, denied []node
	for _, n := range t.all {
		if n.isDenied() {
			denied = append(denied, n)
		} else if n.isRunning() || n.err == nil && !anyRuns {
			known = append(known, n)
		}
	}
	return append(known, denied...)
}

// warnOfSkipped names each address that is neither usable nor among used, with the reason.
func (t *tool) warnOfSkipped(used ...node) {
	used = append(used, t.usable()...)
	for _, n := range t.all {
		switch {
		case n.isDenied() && slices.ContainsFunc(t.all, node.isRunning):
			t.warnf("no status from %v", n.err)
		case slices.ContainsFunc(used, n.sameAs):
		case n.err != nil:
			t.warnf("%s is skipped: %s", n.host(), strings.TrimPrefix(n.err.Error(), n.host()+": "))
		default:
			t.warnf("%s is skipped: %s has stopped", n.host(), n.status.ID)
		}
	}
}

func (t *tool) probe(ctx context.Context, base string) node {
	n := node{base: base}
	response, err := t.send(ctx, base, get("/status"))
	if errors.Is(err, errNoHandler) && strings.Contains(n.url().Path, ";") {
		err = failf(exitUsage, "its path has a semicolon: separate addresses with commas")
	}
	if errors.Is(err, errNoHandler) && t.given["group"] {
		err = fmt.Errorf("%w, and -group needs an admin.HostHandler", err)
	}
	if err != nil {
		return node{base: base, err: err}
	}
	defer response.Body.Close()
	n.options.MaxLag, _ = strconv.ParseUint(response.Header.Get("Raft-Max-Ready-Lag"), 10, 64) // absent: the default
	answer := json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes))
	if n.isHost = response.Header.Get("Raft-Host") != ""; n.isHost {
		var s raft.HostStatus
		_ = answer.Decode(&s) // as below
		n.status.ID, n.isInFleet = s.ID, isFromFleet(response)
	} else if answer.Decode(&n.status) != nil {
		n.status = raft.Status{} // the command's own request shows what is wrong
	}
	return n
}

// bestInformed returns a leader of the latest term, or else a node that knows one, or else the first.
func bestInformed(nodes []node) node {
	rank := func(n node) raft.Term {
		switch {
		case n.status.Role == raft.Leader:
			return 2*n.status.Term + 2
		case n.hasLeader():
			return 2*n.status.Term + 1
		default:
			return 0
		}
	}
	return slices.MaxFunc(nodes, func(a, b node) int { return cmp.Compare(rank(a), rank(b)) })
}

func (t *tool) baseURLs() ([]string, error) {
	bases := strings.FieldsFunc(cmp.Or(t.addr, t.variable("RAFTCTL_ADDR")), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if len(bases) == 0 {
		return nil, errors.New("no node to ask: set -addr or $RAFTCTL_ADDR to the URL of an admin handler")
	}
	for i, base := range bases {
		if !strings.Contains(base, "://") {
			base = t.schemeFor(base) + base
		}
		u, err := url.Parse(base)
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.ContainsAny(base, "?#") || strings.ContainsAny(u.Host, "=;") {
			return nil, fmt.Errorf("address %d is malformed: want [http[s]://]HOST:PORT[/PATH], several with commas", i+1) // it may hold a password
		}
		bases[i] = strings.TrimRight(base, "/")
		if t.given["group"] {
			bases[i] += fmt.Sprint("/groups/", t.group)
		}
	}
	return bases, nil
}

func (n node) url() *url.URL {
	u, _ := url.Parse(n.base) // baseURLs has checked it
	return u
}

// host returns the address without the password that it may hold.
func (n node) host() string { return n.url().Host }
