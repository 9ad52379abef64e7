package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft"
)

// findCluster is findNodes for commands that need AllowChanges. For them a wrong path is a usage error.
func (t *tool) findCluster(ctx context.Context) error {
	err := t.findNodes(ctx)
	if errors.Is(err, errNoHandler) {
		return exitError{err, exitUsage}
	}
	return err
}

// oneCluster returns the usable nodes, or an error if they belong to several clusters.
func (t *tool) oneCluster() ([]node, error) {
	nodes := t.usable()
	if clusters := byCluster(nodes); len(clusters) > 1 {
		return nil, failf(exitUnhealthy, "%s, and nothing is done: give -addr the addresses of only one", describeClusters(clusters))
	}
	return nodes, nil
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

// isForeignTo reports whether two nodes belong to different clusters.
func (n node) isForeignTo(other node) bool {
	a, b := n.status, other.status
	if differ(a.Fingerprint, b.Fingerprint) || differ(a.Founding, b.Founding) {
		return true
	}
	// Version 0.2.0 reports no identity, so three facts replace it. Each restore or recovery takes the term
	// past the next multiple of 2^32. A term has one leader. Of two leaders of one cluster, at least one lists
	// the other.
	return (a.Fingerprint == "" || b.Fingerprint == "") && (a.Term>>32 != b.Term>>32 ||
		differ(a.Leader, b.Leader) && (a.Term == b.Term || isVoterWithout(a, b.Leader) && isVoterWithout(b, a.Leader)))
}

// differ reports whether two values are both known, and not the same.
func differ[T ~string](x, y T) bool { return x != "" && y != "" && x != y }

// isVoterWithout reports whether a node is a voter that does not list id. A learner proves nothing, because
// in version 0.2.0 it names its last leader forever.
func isVoterWithout(s raft.Status, id raft.NodeID) bool {
	own, _ := memberOf(s, s.ID)
	_, lists := memberOf(s, id)
	return own.Role == raft.Voter && !lists
}

func describeClusters(clusters [][]node) string {
	ids := make([][]raft.NodeID, len(clusters))
	for i, cluster := range clusters {
		for _, n := range cluster {
			ids[i] = append(ids[i], n.status.ID)
		}
	}
	return fmt.Sprintf("the addresses belong to %d different clusters, %s", len(clusters), describeSides(ids))
}

func describeSides(ids [][]raft.NodeID) string {
	text := fmt.Sprint(ids)
	return text[1 : len(text)-1]
}
