package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
	"github.com/raft/raft/internal/proto/finding"
)

// fromBestNode takes the backup of the first node that has every acknowledged write. If none has a
// leader, or with -stale, it falls back on the node that has applied most.
func (r *receiver) fromBestNode(ctx context.Context) error {
	t := r.tool
	var tried, reached []node
	var failures []error
	for {
		nodes, err := t.backupSources(ctx, tried)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(nodes, mayBeCurrent(tried))
		if i < 0 {
			keepsLeader := func(n node) bool { return t.probe(ctx, n.base).hasLeader() } // it may have lost it since the first probe
			if !t.stale && slices.ContainsFunc(reached, keepsLeader) {
				return joinFailures(failures)
			}
			if i := slices.IndexFunc(t.usable(), node.divergesUnderALeader); i >= 0 && !t.stale && !t.diverged {
				const text = "the state of %s %s, and the other addresses may lack acknowledged writes: " +
					"ask another member, or accept one of these with -diverged or -stale"
				return failf(exitUnhealthy, text, t.usable()[i].status.ID, t.usable()[i].divergence())
			}
			return r.fromMostAdvanced(ctx, nodes)
		}
		retry, err := r.try(ctx, nodes[i], t.requestCurrent)
		if !retry {
			return err
		}
		tried, failures = append(tried, nodes[i]), append(failures, err)
		if exitCode(err) != exitUnreachable {
			reached = append(reached, nodes[i])
		}
	}
}

func (r *receiver) fromMostAdvanced(ctx context.Context, nodes []node) error {
	slices.SortStableFunc(nodes, func(a, b node) int {
		return cmp.Or(falseFirst(a.divergence() != "", b.divergence() != ""), cmp.Compare(b.status.AppliedIndex, a.status.AppliedIndex))
	})
	var failures []error
	for _, n := range nodes {
		retry, err := r.try(ctx, n, r.tool.requestAnyAge)
		if !retry {
			return err
		}
		failures = append(failures, err)
	}
	return joinFailures(failures)
}

// try asks one node for its backup, and receives it. retry is as for receive.
func (r *receiver) try(ctx context.Context, n node, request func(context.Context, node) (download, error)) (retry bool, err error) {
	d, err := request(ctx, n)
	if err != nil {
		return ctx.Err() == nil, err
	}
	if retry, err = r.receive(ctx, d); retry {
		r.tool.warnf("%s aborted the transfer.", n.host())
	}
	return retry, err
}

// mayBeCurrent returns a predicate for the nodes that are still worth asking for a current backup.
func mayBeCurrent(tried []node) func(node) bool {
	return func(n node) bool {
		return !slices.Contains(n.status.Causes, raft.CauseNoLeader) && !slices.ContainsFunc(tried, n.sameAs)
	}
}

// backupSources returns the nodes whose states are acceptable, however old, with the best first. It waits
// for slow addresses unless an untried node may be current and has not diverged.
func (t *tool) backupSources(ctx context.Context, tried []node) ([]node, error) {
	isGood := func(n node) bool { return mayBeCurrent(tried)(n) && n.divergence() == "" && !n.isWitness() }
	nodes, err := t.oneCluster()
	for err == nil && !slices.ContainsFunc(nodes, isGood) && t.awaitSlow(ctx) {
		nodes, err = t.oneCluster()
	}
	if err = cmp.Or(err, context.Cause(ctx)); err != nil {
		return nil, err
	}
	witness := nodes[0].status.ID
	if nodes = slices.DeleteFunc(nodes, node.isWitness); len(nodes) == 0 {
		return nil, failf(exitUnhealthy, "only the witness %s answers, and it has no state: start a data member, and give -addr its address", witness)
	}
	slices.SortStableFunc(nodes, func(a, b node) int {
		return cmp.Or(falseFirst(a.divergence() != "", b.divergence() != ""), falseFirst(a.status.Backup != nil, b.status.Backup != nil))
	})
	if t.diverged {
		return nodes, nil
	}
	if first := nodes[0]; first.divergence() != "" {
		advice := "find the cause"
		if health.HasDiverged(first.status) {
			advice = "ask another member"
		}
		return nil, fmt.Errorf("the state of %s %s: %s, or accept that with -diverged", first.status.ID, first.divergence(), advice)
	}
	return slices.DeleteFunc(nodes, func(n node) bool { return n.divergence() != "" }), nil
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	default:
		return -1
	}
}

// divergence says what is wrong with the node's state, if anything.
func (n node) divergence() string {
	switch found := health.Findings(n.status); {
	case !found.Bars(finding.Backups) || found.Has(finding.Stopped):
		return ""
	case found.Has(finding.Diverged):
		return "differs from the majority's"
	default:
		return "differs from that of other members, and no majority agrees"
	}
}

func (n node) divergesUnderALeader() bool { return n.divergence() != "" && n.hasLeader() }

// requestCurrent asks for a backup that has every acknowledged write.
func (t *tool) requestCurrent(ctx context.Context, n node) (download, error) {
	return t.requestBackup(ctx, n, "&stale=false")
}

// requestAnyAge accepts an old backup with -stale, or from a node without a leader.
func (t *tool) requestAnyAge(ctx context.Context, n node) (download, error) {
	if t.stale {
		return t.requestBackup(ctx, n, "&stale=true")
	}
	return t.requestBackup(ctx, n, "")
}

func (t *tool) requestBackup(ctx context.Context, n node, parameters string) (download, error) {
	response, err := t.send(ctx, n.base, post(fmt.Sprint("/backup?diverged=", t.diverged, parameters), nil))
	if err != nil {
		return download{}, err
	}
	return download{Response: response, from: n, isCurrent: response.Header.Get("Raft-Current") == "true"}, nil
}
