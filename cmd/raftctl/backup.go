package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/raft/raft/internal/recovery"
)

const backupSummary = "The backup is intact. It covers entry %d of term %d, with %d bytes of state."

// download is a backup that a node has begun to send.
type download struct {
	*http.Response
	from      node
	isCurrent bool // it has every write that was acknowledged before the command
}

// source returns the id of the node, or else its address.
func (d download) source() string {
	id, _ := url.PathUnescape(d.Header.Get("Raft-Node")) // malformed: unknown
	return cmp.Or(string(d.from.status.ID), id, d.from.host())
}

// divergence is like node.divergence, but also uses a later comparison that the response reports.
func (d download) divergence() string {
	if known := d.from.divergence(); known != "" || d.Header.Get("Raft-Diverged") != "true" {
		return known
	}
	return "differs from that of other members"
}

func (t *tool) backup(ctx context.Context) error {
	if !t.given["group"] && !isBackupArgument(t.args[0]) { // it may be meant as a directory
		if err := t.findCluster(ctx); err != nil {
			return err
		}
		if t.hasFleet() {
			return t.onFleet(ctx, (*fleet).backupAll, "only", "except", "stale", "diverged")
		}
		if t.hasHosts() {
			return t.backupSet(ctx)
		}
	}
	if t.only != nil || t.except != nil {
		return failf(exitUsage, "-only and -except are for a set of backups, which needs the addresses of hosts, a directory, and no -group")
	}
	var r receiver
	isStdout, err := t.writeBackup(t.args[0], func(w io.Writer) error {
		ctx, stop := t.untilSignal(ctx) // to remove the unfinished file
		defer stop()
		if t.all == nil {
			if err := t.findCluster(ctx); err != nil {
				return err
			}
		}
		if t.hasHosts() {
			return failf(exitUsage, "the addresses are those of hosts with many groups: name a directory for all of them, or give backup a -group")
		}
		defer t.warnOfSkipped()
		r = receiver{tool: t, destination: w}
		return r.fromBestNode(ctx)
	})
	if err != nil {
		return err
	}
	d := r.received
	t.warnOfBackup(d)
	if isStdout {
		return nil
	}
	verdict := "has every acknowledged write"
	if d.divergence() != "" {
		verdict = "its state " + d.divergence()
	} else if !d.isCurrent {
		verdict = "may be old"
	}
	result := object{
		"index": r.info.Index, "term": r.info.Term, "state_bytes": r.info.StateBytes,
		"node": d.source(), "current": d.isCurrent, "diverged": d.divergence() != "",
	}
	return t.printf(result, backupSummary+" It is from %s, and %s.", r.info.Index, r.info.Term, r.info.StateBytes, d.source(), verdict)
}

func (t *tool) warnOfBackup(d download) {
	const mayBeOld = "%s %s, so the backup may be old and lack acknowledged writes."
	switch {
	case d.isCurrent:
	case d.Header.Get("Raft-Has-Leader") == "false":
		t.warnf(mayBeOld, d.from.host(), "knows no leader")
	default:
		t.warnf(mayBeOld, d.from.host(), "is not known to be up to date")
	}
	if d.divergence() != "" {
		t.warnf("the state of %s %s.", d.source(), d.divergence())
	}
	if others := d.from.status.OtherCluster; len(others) > 0 {
		t.warnf("%v of the Peers of %s belong to another cluster, whose writes the backup lacks.", others, d.source())
	}
}

// receiver writes one backup to a destination. It tries further nodes if one fails.
type receiver struct {
	tool        *tool
	destination io.Writer

	received download
	info     recovery.BackupInfo
}

// receive checks a download while it copies it. If it fails, retry says whether the destination is
// ready for the backup of another node.
func (r *receiver) receive(ctx context.Context, d download) (retry bool, err error) {
	defer d.Body.Close()
	body := &errorRecorder{Reader: d.Body}
	r.received = d
	file, isFile := r.destination.(*recovery.Draft) // unlike a stream, it can be written again
	if isFile {
		file.IsDoubted = d.divergence() != ""
	}
	switch r.info, err = recovery.CopyBackup(body, r.destination, d.from.status.Fingerprint, d.from.status.Founding); {
	case err == nil:
		return false, nil
	case ctx.Err() != nil:
		return false, context.Cause(ctx)
	case body.err == nil:
		return false, failf(exitFailed, "the backup arrived incomplete or damaged: %w", err)
	}
	err = fmt.Errorf("%s aborted the transfer (%w): it may be busy with another backup, or have stopped", d.from.host(), body.err)
	return isFile && file.Reset() == nil, err
}

// errorRecorder keeps the error of its reader, which distinguishes a broken transfer from a damaged backup.
type errorRecorder struct {
	io.Reader
	err error
}

func (w *errorRecorder) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	if err != nil && err != io.EOF {
		w.err = err
	}
	return n, err
}

// describeBackup says what an intact backup covers, and where it is from.
func describeBackup(info recovery.BackupInfo) string {
	text := fmt.Sprintf(backupSummary, info.Index, info.Term, info.StateBytes)
	if info.Time.IsZero() {
		return text
	}
	origin := fmt.Sprintf("the cluster %q (%.8s)", info.Cluster, info.Fingerprint)
	if info.Group != nil {
		origin = fmt.Sprintf("group %d of %s", *info.Group, origin)
	}
	return fmt.Sprintf("%s It was taken of %s at %s.", text, origin, info.Time.Format(time.RFC3339))
}
