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
	"sync"
	"time"
	"unicode"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/health"
)

// probeGrace is how long other addresses may take once a running node has answered.
const probeGrace = 1500 * time.Millisecond

// node is one of the addresses, with what it has said about itself.
type node struct {
	base    string
	status  raft.Status // zero if it could not be read
	options raft.ReadyOptions
	err     error // why it did not answer
}

func (n node) runs() bool      { return n.err == nil && !health.HasStopped(n.status) }
func (n node) hasLeader() bool { return n.status.Leader != "" }

// findNodes asks all addresses for their status at once. So a frozen node delays no command for long, and
// only admin handlers get changes. found are the running nodes in the given order, or else the stopped ones.
func (t *tool) findNodes(ctx context.Context) (found, all []node, err error) {
	bases, err := t.baseURLs()
	if err == nil {
		t.client, err = t.newClient()
	}
	if err != nil {
		return nil, nil, exitError{err, exitUsage}
	}
	probing, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	all = make([]node, len(bases))
	var group sync.WaitGroup
	for i, base := range bases {
		group.Go(func() {
			if all[i] = t.probe(probing, base); all[i].runs() {
				time.AfterFunc(probeGrace, func() { cancel(errors.New("it is much slower than another address")) })
			}
		})
	}
	if group.Wait(); ctx.Err() != nil {
		return nil, nil, context.Cause(ctx)
	}
	var failures []error
	for _, n := range all {
		if n.err != nil {
			failures = append(failures, n.err)
		} else if n.runs() || !slices.ContainsFunc(all, node.runs) {
			found = append(found, n)
		}
	}
	if len(found) == 0 {
		return nil, nil, joinFailures(failures)
	}
	return found, all, nil
}

func (t *tool) probe(ctx context.Context, base string) node {
	response, err := t.send(ctx, base, get("/status"))
	if err != nil {
		return node{base: base, err: err}
	}
	defer response.Body.Close()
	n := node{base: base}
	n.options.MaxLag, _ = strconv.ParseUint(response.Header.Get("Raft-Max-Ready-Lag"), 10, 64) // absent: the default
	if json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes)).Decode(&n.status) != nil {
		n.status = raft.Status{} // the command's own request shows what is wrong
	}
	return n
}

// findCluster is findNodes for a command that must not pick one of two clusters by chance.
func (t *tool) findCluster(ctx context.Context) ([]node, error) {
	nodes, _, err := t.findNodes(ctx)
	if errors.Is(err, errNoHandler) {
		return nil, exitError{err, exitUsage}
	}
	if clusters := byCluster(nodes); len(clusters) > 1 {
		return nil, failf(exitUnhealthy, "%s, and nothing is done: give -addr those of one", describeClusters(clusters))
	}
	return nodes, err
}

// byCluster groups the nodes that know members.
func byCluster(nodes []node) (clusters [][]node) {
	for _, n := range nodes {
		fits := func(cluster []node) bool { return !slices.ContainsFunc(cluster, n.isForeignTo) }
		switch i := slices.IndexFunc(clusters, fits); {
		case len(n.status.Members) == 0:
		case i < 0:
			clusters = append(clusters, []node{n})
		default:
			clusters[i] = append(clusters[i], n)
		}
	}
	return clusters
}

// isForeignTo reports whether two nodes belong to different clusters. Version 0.2.0 states no identity. But
// a term has one leader, and each restore or recovery goes on at the next multiple of 2^32.
func (n node) isForeignTo(other node) bool {
	a, b := n.status, other.status
	differ := func(x, y string) bool { return x != "" && y != "" && x != y }
	return differ(a.Fingerprint, b.Fingerprint) || differ(a.Founding, b.Founding) ||
		a.Term>>32 != b.Term>>32 || a.Term == b.Term && differ(string(a.Leader), string(b.Leader))
}

func describeClusters(clusters [][]node) string {
	ids := make([][]raft.NodeID, len(clusters))
	for i, cluster := range clusters {
		for _, n := range cluster {
			ids[i] = append(ids[i], n.status.ID)
		}
	}
	text := fmt.Sprint(ids)
	return fmt.Sprintf("the addresses belong to %d different clusters, %s", len(clusters), text[1:len(text)-1])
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
	bases := strings.FieldsFunc(cmp.Or(t.addr, t.getenv("RAFTCTL_ADDR")), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if len(bases) == 0 {
		return nil, errors.New("no node to ask: set -addr or $RAFTCTL_ADDR to the URL of an admin handler")
	}
	scheme := "http://"
	if t.caCert != "" || t.cert != "" {
		scheme = "https://"
	}
	for i, base := range bases {
		if !strings.Contains(base, "://") {
			base = scheme + base
		}
		u, err := url.Parse(base)
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.ContainsAny(base, "?#") || strings.ContainsAny(u.Host, "=;") {
			return nil, fmt.Errorf("address %d is malformed: want [http[s]://]HOST:PORT[/PATH], several with commas", i+1) // it may hold a password
		}
		bases[i] = strings.TrimRight(base, "/")
	}
	return bases, nil
}

// host returns the address without the password that it may hold.
func (n node) host() string {
	u, _ := url.Parse(n.base) // baseURLs has checked it
	return u.Host
}
