package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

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
	text, _ := json.Marshal(body) // cannot fail for strings and numbers
	w.Header().Set("Content-Type", "application/json")
	if r.ProtoMajor == 1 && r.ContentLength != 0 && r.Body != nil { // HTTP/2 ends an upload without ending the connection
		w.Header().Set("Connection", "close")                       // otherwise the server waits for more of the body before it answers
		w.Header().Set("Content-Length", strconv.Itoa(len(text)+1)) // so the answer is whole before the handler returns
		defer linger(w, r)
	}
	w.WriteHeader(body.Code.Status())
	_, _ = w.Write(append(text, '\n')) // fails only if the client has left
}

// lingerTime is how long a refused client has to notice the answer, and to stop sending.
const lingerTime = 2 * time.Second

// linger sends the answer, and discards the rest of the request for a moment. A connection that is closed with unread
// bytes is reset, and the client may then lose the answer (RFC 9112, section 9.6).
func linger(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	if control.EnableFullDuplex() == nil && control.SetReadDeadline(time.Now().Add(lingerTime)) == nil && control.Flush() == nil {
		_, _ = io.Copy(io.Discard, r.Body)
	}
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
