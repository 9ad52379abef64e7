package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// progressInterval is how often a command that waits for a member looks at the transfer of its snapshot.
const progressInterval = 5 * time.Second

// waitWords has the values of PeerStatus.WaitsFor in words.
var waitWords = map[string]string{
	"turn":       "its turn",
	"state":      "the leader's state machine or disk",
	"rate_limit": "the rate limit",
	"receiver":   "the receiver or the link",
	"restore":    "the receiver to restore it",
}

func describeBytes(n uint64) string {
	if n < 1024 {
		return fmt.Sprint(n, " B")
	}
	size, units := float64(n)/1024, []string{"KiB", "MiB", "GiB", "TiB"}
	for size >= 1024 && len(units) > 1 {
		size, units = size/1024, units[1:]
	}
	return fmt.Sprintf("%.1f %s", size, units[0])
}

// describeProgress has no total for a state that is streamed, because its size is unknown until the end.
func describeProgress(p raft.SnapshotTransfer) string {
	total := "so far"
	if p.Total > 0 {
		total = "of " + describeBytes(p.Total)
	}
	return fmt.Sprintf("%s %s, %s/s", describeBytes(p.Done), total, describeBytes(uint64(max(0, p.BytesPerSecond))))
}

// describeStage says how far a transfer is, and what it waits for.
func describeStage(t health.Transfer) string {
	var parts []string
	if t.IsRunning() || t.WaitsFor == "" {
		parts = append(parts, describeProgress(t.SnapshotTransfer))
	}
	if t.WaitsFor != "" {
		parts = append(parts, "waits for "+cmp.Or(waitWords[t.WaitsFor], t.WaitsFor))
	}
	return strings.Join(parts, ", ")
}

func describeTransfer(t health.Transfer) string {
	switch t.Direction {
	case health.Send:
		return fmt.Sprintf("snapshot from %s to %s: %s", t.Host, t.Peer, describeStage(t))
	case health.Receive:
		return fmt.Sprintf("snapshot from %s to %s: %s", t.Peer, t.Host, describeStage(t))
	default:
		return fmt.Sprintf("%s on %s: %s", t.Direction, t.Host, describeStage(t))
	}
}

// nodeTransferRows returns the rows of "status" for the snapshots and the backup of a node.
func nodeTransferRows(s raft.Status) (rows []row) {
	for _, t := range health.TransfersOf(s) {
		titles := map[string]string{health.Send: "Sending to " + string(t.Peer), health.Receive: "Receiving", health.Restore: "Restoring"}
		rows = append(rows, row{titles[t.Direction], describeStage(t)})
	}
	if s.Backup != nil {
		rows = append(rows, row{"Backup", describeProgress(*s.Backup)})
	}
	return rows
}

// groupTransferLines describes up to limit transfers of hosts, or all if limit is 0.
func groupTransferLines(transfers []health.Transfer, limit uint64) (lines []string) {
	for i, t := range transfers {
		if limit > 0 && uint64(i) == limit {
			return append(lines, fmt.Sprintf(`%d more, which "raftctl groups -n 0" shows`, len(transfers)-i))
		}
		lines = append(lines, fmt.Sprintf("group %d, %s", t.Group, describeTransfer(t)))
	}
	return lines
}

// transfersTo describes the snapshots that a member gets or waits for.
func transfersTo(id raft.NodeID, members []raft.MemberStatus) (lines []string) {
	var all []health.Transfer
	for _, m := range members {
		all = append(all, health.TransfersOf(m.Status)...)
	}
	for _, t := range health.Distinct(all) {
		if t.Receiver() == id {
			lines = append(lines, describeTransfer(t))
		}
	}
	return lines
}

// showProgress reports the transfers to a member on standard error, until stop is called.
func (t *tool) showProgress(ctx context.Context, id raft.NodeID) (stop func()) {
	return t.watchProgress(ctx, func(ctx context.Context) string {
		members, _ := t.clusterStatus(ctx, bestInformed(t.nodes)) // the change does not depend on it
		return strings.Join(transfersTo(id, members), "; ")
	})
}
