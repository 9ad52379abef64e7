package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/health"
)

const wholeBackup = "The backup is whole. It covers entry %d of term %d, with %d bytes of state."

// download is a backup that a node has begun to send.
type download struct {
	*http.Response
	from      node
	isCurrent bool // it has every write that was acknowledged before the command
}

func (t *tool) backup(ctx context.Context) error {
	var d download
	var last raft.EntryID
	var size int64
	isStdout, err := t.writeBackup(t.args[0], func(w io.Writer) (err error) {
		ctx, stop := t.untilSignal(ctx) // to remove the unfinished file
		defer stop()
		if err := t.findCluster(ctx); err != nil {
			return err
		}
		defer t.warnOfSkipped()
		if d, err = t.openBackup(ctx); err != nil {
			return err
		}
		defer d.Body.Close()
		t.warnOfBackup(d)
		if last, size, err = raft.InspectBackup(io.TeeReader(d.Body, w)); err != nil {
			return failf(exitFailed, "the backup has not arrived whole: %w", err)
		}
		return nil
	})
	if err != nil || isStdout {
		return err
	}
	s, verdict := d.from.status, "has every acknowledged write"
	if health.HasDiverged(s) {
		verdict = "differs from the majority's state"
	} else if !d.isCurrent {
		verdict = "may be old"
	}
	result := object{"index": last.Index, "term": last.Term, "state_bytes": size, "node": s.ID, "current": d.isCurrent, "diverged": health.HasDiverged(s)}
	return t.printf(result, wholeBackup+" It is from %s, and %s.", last.Index, last.Term, size, s.ID, verdict)
}

func (t *tool) warnOfBackup(d download) {
	if d.Header.Get("Raft-Has-Leader") == "false" {
		t.warnf("%s knows no leader, so the backup may be old and lack acknowledged writes.", d.from.host())
	} else if !d.isCurrent {
		t.warnf("%s is behind its leader, so the backup may be old and lack acknowledged writes.", d.from.host())
	}
	if health.HasDiverged(d.from.status) {
		t.warnf("the state of %s differs from the majority's.", d.from.status.ID)
	}
}

// openBackup takes the backup of the first node that has every acknowledged write. If none knows a
// leader, or with -stale, it falls back on the node that has applied most.
func (t *tool) openBackup(ctx context.Context) (download, error) {
	var tried []node
	var failures []error
	for {
		nodes, err := t.backupSources()
		i := slices.IndexFunc(nodes, func(n node) bool {
			return !slices.Contains(n.status.Causes, raft.CauseNoLeader) && !slices.ContainsFunc(tried, n.is)
		})
		if i < 0 && exitCode(err) != exitUnhealthy && t.awaitSlow(ctx) {
			continue
		} else if err != nil {
			return download{}, err
		} else if i < 0 {
			break
		}
		d, err := t.requestCurrent(ctx, nodes[i])
		if err == nil || ctx.Err() != nil {
			return d, err
		}
		tried, failures = append(tried, nodes[i]), append(failures, err)
	}
	if !t.stale && slices.ContainsFunc(tried, func(n node) bool { return t.probe(ctx, n.base).hasLeader() }) {
		return download{}, joinFailures(failures)
	}
	nodes, _ := t.backupSources()
	n := slices.MaxFunc(nodes, func(a, b node) int { return cmp.Compare(a.status.AppliedIndex, b.status.AppliedIndex) })
	if t.stale {
		return t.requestBackup(ctx, n, "&stale=true")
	}
	return t.requestBackup(ctx, n, "")
}

// backupSources returns the nodes whose states are acceptable, however old.
func (t *tool) backupSources() ([]node, error) {
	nodes, err := t.oneCluster()
	if err != nil || t.diverged {
		return nodes, err
	}
	first := nodes[0].status.ID
	if nodes = slices.DeleteFunc(nodes, func(n node) bool { return health.HasDiverged(n.status) }); len(nodes) == 0 {
		return nil, fmt.Errorf("the state of %s differs from the majority's: ask another member, or accept that with -diverged", first)
	}
	return nodes, nil
}

// requestCurrent asks for a backup that has every acknowledged write.
func (t *tool) requestCurrent(ctx context.Context, n node) (download, error) {
	if n.status.Fingerprint != "" || !n.hasLeader() {
		return t.requestBackup(ctx, n, "&stale=false")
	}
	// A handler of version 0.2.0 confirms nothing, so the leader's commit index is awaited here.
	var members []raft.MemberStatus
	if err := t.call(ctx, []node{n}, get("/cluster"), &members); err != nil {
		return download{}, err
	}
	leader := health.Leader(members)
	for end := time.Now().Add(2 * time.Second); leader.ID != "" && time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if t.probe(ctx, n.base).status.AppliedIndex >= leader.CommitIndex {
			d, err := t.requestBackup(ctx, n, "")
			d.isCurrent = err == nil && d.Header.Get("Raft-Has-Leader") != "false"
			return d, err
		}
	}
	return download{}, failf(exitUnhealthy, "%s may lack acknowledged writes: ask another member, or accept that with -stale", n.status.ID)
}

func (t *tool) requestBackup(ctx context.Context, n node, parameters string) (download, error) {
	response, err := t.send(ctx, n.base, post(fmt.Sprint("/backup?diverged=", t.diverged, parameters), nil))
	if err != nil {
		return download{}, err
	}
	return download{Response: response, from: n, isCurrent: response.Header.Get("Raft-Current") == "true"}, nil
}

func (t *tool) printBackup(last raft.EntryID, size int64) error {
	return t.printf(object{"index": last.Index, "term": last.Term, "state_bytes": size}, wholeBackup, last.Index, last.Term, size)
}
