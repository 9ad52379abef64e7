package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
	"github.com/raft/raft/internal/ops/health"
	"github.com/raft/raft/internal/proto/finding"
)

// catchUpTimeout is how long a backup waits for its node to catch up with the leader's commit index.
const catchUpTimeout = 5 * time.Second

func (h *handler) serveBackup(w http.ResponseWriter, r *http.Request) {
	clearWriteDeadline(w)
	s, isCurrent, err := h.prepareBackup(r)
	if err != nil {
		writeError(w, r, err)
		return
	}
	name := strings.ReplaceAll(string(s.ID), ":", "@") + time.Now().UTC().Format("-20060102T150405Z") + ".backup"
	w.Header().Set("Raft-Node", url.PathEscape(string(s.ID)))
	w.Header().Set("Raft-Has-Leader", fmt.Sprint(isCurrent || s.Leader != ""))
	w.Header().Set("Raft-Current", fmt.Sprint(isCurrent))
	w.Header().Set("Raft-Diverged", fmt.Sprint(health.Findings(s).Bars(finding.Backups)))
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", name))
	sendBackup(w, r, func(body io.Writer) error {
		_, err := h.node.Backup(r.Context(), body)
		return err
	})
}

// sendBackup answers with what write writes, so that a client never takes a part for the whole.
func sendBackup(w http.ResponseWriter, r *http.Request, write func(io.Writer) error) {
	w.Header().Set("Content-Type", "application/octet-stream")
	body := &stream{response: w}
	switch err := write(body); {
	case err == nil:
	case body.started:
		// The status is sent, so only a broken response can report the failure. The deadline in the
		// past breaks it even if middleware recovers from the panic.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(-time.Second))
		panic(http.ErrAbortHandler)
	default:
		w.Header().Del("Content-Disposition")
		writeError(w, r, err)
	}
}

// prepareBackup brings the node up to date if it can, and refuses a state that the client has not accepted.
func (h *handler) prepareBackup(r *http.Request) (s raft.Status, isCurrent bool, err error) {
	query, err := parseQueryOnly(r, "POST /backup[?stale=true][&diverged=true]", "stale", "diverged")
	if err != nil {
		return s, false, err
	}
	if s = h.node.Status(); health.IsWitness(s) {
		return s, false, fmt.Errorf("%w: ask another member than %s for a backup", raft.ErrWitness, s.ID)
	}
	isCurrent = h.catchUp(r.Context())
	s = h.node.Status()
	mayBeStale, badStale := boolParameter(query, "stale", s.Leader == "")
	mayDiverge, badDiverged := boolParameter(query, "diverged", false)
	switch err = errors.Join(badStale, badDiverged); {
	case err != nil:
	case health.HasStopped(s):
		err = fmt.Errorf("%w: %s", raft.ErrStopped, s.ID)
	case s.AppliedIndex == 0: // Backup would wait until the node is added
		err = errNoState
	case health.Findings(s).Bars(finding.Backups) && !mayDiverge:
		err = errcode.Diverged.Errorf("no backup of %s, because %v: ask another member, or find the cause", s.ID, health.Findings(s).Check(finding.Backups))
	case !isCurrent && !mayBeStale:
		err = errcode.Stale.Errorf("no backup of %s, because it may lack acknowledged writes: ask another member", s.ID)
	}
	return s, isCurrent, err
}

// catchUp waits until the node has every write that was acknowledged before the call, and reports whether it
// has. It retries during an election.
func (h *handler) catchUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for began := time.Now(); ; {
		_, err := h.node.Read(ctx, raft.ReadOptions{Level: raft.ReadConfirmed})
		if errors.Is(err, raft.ErrDiverged) { // it has applied them
			return true
		}
		isLeaderless := time.Since(began) >= leaderTimeout && h.node.Leader().Leader == ""
		if err == nil || errors.Is(err, raft.ErrWitness) || isLeaderless || health.HasStopped(h.node.Status()) || pause(ctx, 50*time.Millisecond) != nil {
			return err == nil
		}
	}
}
