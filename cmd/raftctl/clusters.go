package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft"
)

// findCluster is findNodes for a command that needs AllowChanges, for which a wrong path is wrong usage.
func (t *tool) findCluster(ctx context.Context) error {
	err := t.findNodes(ctx)
	if errors.Is(err, errNoHandler) {
		return exitError{err, exitUsage}
	}
	return err
}

// oneCluster is usable for a command that must not pick one of two clusters by chance.
func (t *tool) oneCluster() ([]node, error) {
	nodes := t.usable()
	if clusters := byCluster(nodes); len(clusters) > 1 {
		return nil, failf(exitUnhealthy, "%s, and nothing is done: give -addr those of one", describeClusters(clusters))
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
