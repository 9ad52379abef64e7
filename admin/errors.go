package admin

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
)

var (
	errNoState    = errcode.NoState.Errorf("this node has applied nothing yet: ask another one")
	errBadRequest = errcode.BadRequest.Errorf("bad request")
)

// errorBody is the answer to a request that has failed.
type errorBody struct {
	errcode.Body
	Advice string `json:"advice,omitempty"` // in terms of HTTP, so a tool puts its own in its place

	// The entry of a restore whose outcome is unknown.
	Index raft.Index `json:"index,omitempty"`
	Term  raft.Term  `json:"term,omitempty"`
}

func writeError(w http.ResponseWriter, r *http.Request, err error) {
	if errors.As(err, new(*http.MaxBytesError)) {
		err = errcode.TooLarge.With(err)
	}
	body := errorBody{Body: errcode.BodyOf(err)}
	if notLeader, ok := errors.AsType[*raft.NotLeaderError](err); ok && body.Code == errcode.NotLeader {
		body.Words = fmt.Sprintf("%v: the leader is %s", raft.ErrNotLeader, notLeader.Leader) // its Raft address is of no use here
	}
	body.Advice = adviceFor(body.Code, r)
	writeJSON(w, body.Code.Status(), body)
}

func adviceFor(code errcode.Code, r *http.Request) string {
	switch {
	case code == errcode.NotLeader && r.URL.Path == restorePath: // it is never forwarded
		return "ask the leader's admin handler"
	case code == errcode.NotLeader:
		return "ask the leader's admin handler, or set Config.ForwardAll"
	case code == errcode.NeedsForce && r.Method == http.MethodDelete: // only a removal can be forced
		return "to do it anyway, use ?force=true"
	case code == errcode.Stale, code == errcode.Diverged, code == errcode.Foreign:
		return fmt.Sprintf("accept that with ?%s=true", code)
	default:
		return ""
	}
}
