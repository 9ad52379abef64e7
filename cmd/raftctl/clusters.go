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
	return differ(a.Fingerprint, b.Fingerprint) || differ(a.Founding, b.Founding)
}

// differ reports whether two values are both known, and not the same.
func differ[T ~string](x, y T) bool { return x != "" && y != "" && x != y }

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
