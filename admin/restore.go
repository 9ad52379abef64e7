package admin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store/backup"
)

const restorePath = "/restore"

// readTimeout is how long a client may block one read of an upload.
const readTimeout = time.Minute

var errRestoreNotAllowed = errcode.Forbidden.Errorf("this handler restores no backups: the application must set admin.Options.AllowRestore")

// serveRestore leaves the body unread until the node is ready for it. So a client that has sent
// "Expect: 100-continue" uploads nothing to a node that refuses.
func (h *handler) serveRestore(w http.ResponseWriter, r *http.Request) {
	if !h.options.AllowRestore {
		writeError(w, r, errRestoreNotAllowed)
		return
	}
	query, err := parseQuery(r, "POST /restore[?foreign=true], with a backup as the body")
	mayBeForeign := false
	if err == nil {
		mayBeForeign, err = boolParameter(query, "foreign", false)
	}
	if err != nil {
		writeError(w, r, err)
		return
	}
	clearWriteDeadline(w)
	body := newUpload(w, r)
	var source io.Reader = body
	if !mayBeForeign {
		source = &ownBackup{source: body, check: h.checkOrigin}
	}
	index, err := h.node.Restore(r.Context(), backup.Entire{Reader: source}) // so a request that breaks off late changes nothing
	var unknown *raft.OutcomeUnknownError
	switch {
	case err == nil:
		writeJSON(w, http.StatusOK, object{"index": index})
	case errors.As(err, &unknown):
		text := fmt.Sprintf("outcome unknown: the backup may become entry %d of term %d: %v", unknown.Index, unknown.Term, unknown.Cause)
		writeJSON(w, errcode.OutcomeUnknown.Status(), errorBody{Body: errcode.Body{Words: text, Code: errcode.OutcomeUnknown}, Index: unknown.Index, Term: unknown.Term})
	default:
		writeError(w, r, codeOfRefusedRestore(err, body).With(err))
	}
}

// checkOrigin returns an error for a backup of another group or cluster.
func (h *handler) checkOrigin(info recovery.BackupInfo) error {
	var cluster string
	_ = h.node.Tune(func(config *raft.Config) { cluster = config.Cluster }) // it changes nothing
	if err := recovery.Mismatch(info, h.group, cluster); err != nil {
		return errcode.Foreign.With(err)
	}
	return nil
}

// ownBackup is a backup that fails at its first read unless its origin passes a check.
type ownBackup struct {
	source  io.Reader
	check   func(recovery.BackupInfo) error // nil after the first read
	refusal error
}

func (b *ownBackup) Read(p []byte) (int, error) {
	if b.check != nil {
		var info recovery.BackupInfo
		info, b.source = recovery.PeekBackup(b.source)
		b.refusal, b.check = b.check(info), nil
	}
	if b.refusal != nil {
		return 0, b.refusal
	}
	return b.source.Read(p)
}

// codeOfRefusedRestore returns a code with the status 503 only if another node may do better.
func codeOfRefusedRestore(err error, body *upload) errcode.Code {
	if body.err != nil && body.err != io.EOF {
		err = errcode.BadRequest.With(err)
	}
	return cmp.Or(errcode.Among(err, errcode.NoLeader, errcode.NotLeader, errcode.Stopped, errcode.BadRequest,
		errcode.Corrupt, errcode.Unsupported, errcode.Foreign, errcode.ChangeInProgress, errcode.Witness), errcode.RestoreRefused)
}

// upload is a long request body. Each read has its own deadline, so that the server's ReadTimeout does not
// cut it off, and a client that stops sending does not hold it for ever.
type upload struct {
	body    io.Reader
	control *http.ResponseController
	err     error // that has ended it
}

func newUpload(w http.ResponseWriter, r *http.Request) *upload {
	u := &upload{body: r.Body, control: http.NewResponseController(w)}
	if r.Body == nil { // the request was built in code
		u.err = io.EOF
	}
	u.setDeadline(time.Now().Add(readTimeout))
	return u
}

func (u *upload) Read(p []byte) (n int, err error) {
	if u.err != nil {
		return 0, u.err
	}
	u.setDeadline(time.Now().Add(readTimeout))
	if n, u.err = u.body.Read(p); u.err == io.EOF {
		u.setDeadline(time.Time{}) // otherwise it would cancel the request while the cluster restores
	}
	return n, u.err
}

func (u *upload) setDeadline(t time.Time) {
	_ = u.control.SetReadDeadline(t) // a wrapped writer may have none
}
