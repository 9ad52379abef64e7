package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raft/raft"
)

const (
	// maxValueBytes is the size of the largest value.
	maxValueBytes = 1 << 20

	// maxHeaderBytes bounds the request line and the headers, and with them
	// the key and the old value of a compare-and-set.
	maxHeaderBytes = 64 << 10

	// maxCommandBytes leaves room for a value and all that the headers may hold.
	maxCommandBytes = maxValueBytes + 2*maxHeaderBytes
)

// api serves the store over HTTP.
//
//	GET    /kv/{key}            200 and the value, or 404; see below
//	PUT    /kv/{key}            sets the value to the body
//	DELETE /kv/{key}            200, or 404
//	POST   /kv/{key}?if=old     sets the value to the body if it is old now, else 409, or 404
//	POST   /kv/{key}?if-absent  sets the value to the body if there is none, else 409
//	POST   /kv/{key}?add=n      adds to a number, 0 if there is none, and answers with the
//	                            sum, else 409
//	POST   /sessions            opens a session of writes, and answers with its id
//	DELETE /sessions/{id}       closes it
//	GET    /status              what this node knows about the cluster
//	GET    /readyz              the same as /raft/readyz: 200 while this node can serve
//	POST   /snapshot            makes this node take a snapshot now
//	GET    /members             the members, as this node knows them
//	POST   /members?id=&raft=&http=
//	                            adds a voter, once it has caught up. &role=learner adds a
//	                            learner, &replace=id replaces that member, and &priority=
//	                            sets the preference as leader. For an existing member it
//	                            updates the HTTP address and the priority
//	DELETE /members/{id}        removes a member
//	POST   /transfer?to=id      transfers leadership, by default to any voter that can serve
//
// A change of members fails with 409 if another is in progress, or if the id exists at another address. It
// fails with 404 for an unknown member, with 400 if it is invalid, and with 502 if the new member does not
// answer. A failed transfer is a 409.
//
// The old value of a compare-and-set is a part of the URL. URL and headers
// together have room for 64 KiB; beyond that the server answers 431 by itself.
//
// The key is all that follows /kv/, percent-decoded: any bytes, but at least one. Values are raw bytes too.
// The body of a 409 is the current value, so that the caller can retry with it.
//
// Any node accepts any request, and serves reads itself. A node that does not lead answers a write or a
// change with 307 and the leader's URL. curl -L and most HTTP clients follow it, and keep the method,
// headers and body. A witness redirects reads too.
//
// By default a read on any node sees all writes that ended before it began, and relies on no clock.
// Parameters relax that:
//
//	?consistency=lease   the same, but a leader with -lease-reads answers alone, and
//	                     relies on clocks that run at about the same rate
//	?consistency=stale   this node's state, without contacting another node
//	?max-staleness=2s    may miss the writes of the last 2s (not with stale)
//	?min-index=n         with any of these: sees at least the entries up to n
//
// The header Raft-Index in the response to a write is the write's log index. A client that passes it as
// min-index reads its own writes on any node. In the response to a read, it is the index up to which the
// read has seen all writes.
//
// A write with the header Idempotency-Key is executed at most once, however often it is sent and to
// whichever node. See session.go.
//
// All other answers are JSON, with an outcome that says what a retry may do:
//
//	applied       it happened, on a majority of the nodes at least
//	not_accepted  it did not happen and will not: a retry is safe
//	unknown       it may happen or not: a retry may do it twice, unless it has the same
//	              Idempotency-Key
//	expired       it did not happen now and will not, but may have at an earlier request of
//	              the same Idempotency-Key: its session has ended (410)
type api struct {
	node     node
	store    *store // the state machine of the node
	founders []member
	timeout  time.Duration // how long a request may wait for a majority
}

// node is the part of *raft.Node that the api uses. It is an interface so that tests can inject failures.
type node interface {
	Propose(ctx context.Context, command []byte) (raft.Result, error)
	Read(ctx context.Context, options raft.ReadOptions) (raft.Index, error)
	TakeSnapshot(ctx context.Context) (raft.Index, error)
	Status() raft.Status
	WatchLeader(ctx context.Context) <-chan raft.Leadership

	OpenSession(ctx context.Context) (*raft.Session, error)
	ProposeInSession(ctx context.Context, at raft.SessionPlace, command []byte) (raft.Result, error)
	CloseSession(ctx context.Context, id raft.Index) error

	AddVoter(ctx context.Context, m raft.Member) error
	AddLearner(ctx context.Context, m raft.Member) error
	RemoveMember(ctx context.Context, id raft.NodeID) error
	ChangeMembers(ctx context.Context, expected raft.Index, changes ...raft.MemberChange) (raft.Index, error)
	TransferLeadership(ctx context.Context, to raft.NodeID) error
}

func (a *api) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// No http.ServeMux here: it would clean "/kv/a//b" and "/kv/..", which
	// are keys like any other.
	if key, isKey := strings.CutPrefix(r.URL.Path, "/kv/"); isKey {
		a.serveKey(w, r, key)
		return
	}
	page := r.URL.Path
	for _, prefix := range []string{"/members/", "/sessions/"} {
		if strings.HasPrefix(page, prefix) {
			page = prefix + "{id}"
		}
	}
	methods := a.routes()[page]
	switch serve := methods[r.Method]; {
	case methods == nil:
		refuse(w, http.StatusNotFound, errors.New("no such page: use /kv/{key}, /sessions, /status, /snapshot, /members, /transfer or /raft/"))
	case serve == nil:
		allowed := slices.Sorted(maps.Keys(methods))
		w.Header().Set("Allow", strings.Join(allowed, ", "))
		refuse(w, http.StatusMethodNotAllowed, fmt.Errorf("%s is not for %s: want %s", r.Method, page, list(allowed)))
	case r.Method != http.MethodGet && r.Header.Get(keyHeader) != "":
		refuse(w, http.StatusBadRequest, fmt.Errorf("%s is for writes of /kv/{key}: %s would be executed again if it is retried", keyHeader, page))
	default:
		serve(w, r)
	}
}

// routes returns the handlers for all paths except /kv/, by path and method.
func (a *api) routes() map[string]map[string]http.HandlerFunc {
	return map[string]map[string]http.HandlerFunc{
		"/sessions":      {"POST": a.openSession},
		"/sessions/{id}": {"DELETE": a.closeSession},
		"/status":        {"GET": a.serveStatus, "HEAD": a.serveStatus},
		"/snapshot":      {"POST": a.serveSnapshot},
		"/members":       {"GET": a.serveMembers, "HEAD": a.serveMembers, "POST": a.addMember},
		"/members/{id}":  {"DELETE": a.removeMember},
		"/transfer":      {"POST": a.transfer},
	}
}

// serveKey reads or writes the value of a key.
func (a *api) serveKey(w http.ResponseWriter, r *http.Request, key string) {
	switch {
	case key == "":
		refuse(w, http.StatusBadRequest, errors.New("the key is empty: want /kv/{key}"))
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
		a.serveRead(w, r, key)
	case r.Method == http.MethodPut, r.Method == http.MethodPost, r.Method == http.MethodDelete:
		a.serveWrite(w, r, key)
	default:
		w.Header().Set("Allow", "GET, HEAD, PUT, POST, DELETE")
		refuse(w, http.StatusMethodNotAllowed, fmt.Errorf("method %s is not served here", r.Method))
	}
}

// serveWrite turns the request into a command, proposes it, and answers with its result.
func (a *api) serveWrite(w http.ResponseWriter, r *http.Request, key string) {
	at, err := readPlace(r)
	if err != nil {
		refuse(w, http.StatusBadRequest, err)
		return
	}
	c, status, err := readCommand(w, r, key)
	if err != nil {
		refuse(w, status, err)
		return
	}
	// Without a majority a proposal would wait forever.
	ctx, cancel := context.WithTimeout(r.Context(), a.timeout)
	defer cancel()
	data := c.encode()
	result, err := a.propose(ctx, at, data)
	re, noReply := decodeReply(result.Response)
	switch {
	case errors.Is(err, raft.ErrReplyDropped) && result.Index > 0:
		answer(w, http.StatusConflict, body{Outcome: "applied", Index: result.Index, Error: err.Error()})
	case err != nil:
		a.fail(w, r, err)
	case noReply != nil:
		a.fail(w, r, noReply)
	case re.command != checksum(data):
		refuse(w, http.StatusUnprocessableEntity, fmt.Errorf("%s %s was used for another write", keyHeader, r.Header.Get(keyHeader)))
	default:
		answerWrite(w, c.op, result.Index, re)
	}
}

// answerWrite turns a reply into a response.
func answerWrite(w http.ResponseWriter, op op, index raft.Index, re reply) {
	switch {
	case re.outcome == outcomeAbsent:
		answer(w, http.StatusNotFound, body{Outcome: "applied", Index: index, Error: "the key is absent"})
	case re.outcome == outcomeConflict:
		writeValue(w, http.StatusConflict, index, re.value)
	case op == opAdd:
		writeValue(w, http.StatusOK, index, re.value)
	default:
		answer(w, http.StatusOK, body{Outcome: "applied", Index: index})
	}
}

// readCommand returns the command that a request stands for, or an error with
// its HTTP status.
func readCommand(w http.ResponseWriter, r *http.Request, key string) (command, int, error) {
	c := command{key: key}
	query, err := url.ParseQuery(r.URL.RawQuery)
	alone := func(name string) bool { return len(query) == 1 && len(query[name]) == 1 }
	switch {
	case err != nil:
		return c, http.StatusBadRequest, fmt.Errorf("the query does not parse: %w", err)
	case r.Method != http.MethodPost && len(query) > 0:
		// Ignoring a condition would overwrite the value that it protects.
		return c, http.StatusBadRequest, fmt.Errorf("%s takes no parameters: conditions go with POST", r.Method)
	case r.Method == http.MethodDelete:
		c.op = opDelete
		return c, 0, nil
	case r.Method == http.MethodPut:
		c.op = opSet
	case alone("if"):
		c.op, c.old = opSwap, []byte(query.Get("if"))
	case alone("if-absent"):
		c.op = opCreate
	case alone("add"):
		n, err := strconv.ParseInt(query.Get("add"), 10, 64)
		c.op, c.value = opAdd, strconv.AppendInt(nil, n, 10)
		return c, http.StatusBadRequest, prefixError("parameter add", err)
	default:
		return c, http.StatusBadRequest, errors.New("POST wants either ?if=old, ?if-absent or ?add=number; PUT sets a value whatever is there")
	}
	c.value, err = io.ReadAll(http.MaxBytesReader(w, r.Body, maxValueBytes))
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &tooLarge):
		return c, http.StatusRequestEntityTooLarge, fmt.Errorf("the value is too large: want at most %d bytes", tooLarge.Limit)
	case err != nil:
		return c, http.StatusBadRequest, fmt.Errorf("the body cannot be read: %w", err)
	}
	return c, 0, nil
}

// fail answers a request whose command has no reply. It passes on the guarantee of raft's error, so the
// outcome is not_accepted only if a retry is safe.
func (a *api) fail(w http.ResponseWriter, r *http.Request, err error) {
	var notLeader *raft.NotLeaderError
	var refused *raft.ApplyError
	leader := "" // its HTTP address, if this node knows it
	if errors.As(err, &notLeader) {
		leader = a.awaitHTTPAddress(r.Context(), notLeader.Leader)
	}
	switch {
	case leader != "":
		// 307 and not 301 or 302: the client must keep the method and the body.
		// Clients resolve "/.." in a Location, which is part of a key here.
		path := strings.ReplaceAll(r.URL.RequestURI(), "/.", "/%2E")
		w.Header().Set("Location", "http://"+leader+path)
		refuse(w, http.StatusTemporaryRedirect, fmt.Errorf("%s leads: ask http://%s (curl -L does)", notLeader.Leader, leader))
	case errors.Is(err, raft.ErrSessionExpired), errors.Is(err, raft.ErrReplyDropped):
		answer(w, http.StatusGone, body{Outcome: "expired", Error: err.Error()})
	case errors.Is(err, raft.ErrTooLarge):
		refuse(w, http.StatusRequestEntityTooLarge, err)
	case errors.Is(err, raft.ErrNotAccepted):
		retryLater(w, err)
	case errors.As(err, &refused):
		answer(w, http.StatusInternalServerError, body{Outcome: "applied", Index: refused.Index, Error: err.Error()})
	default:
		answer(w, http.StatusGatewayTimeout, body{Outcome: "unknown", Error: err.Error()})
	}
}

// serveStatus answers with this node's status. That is not linearizable, so another node may know more.
func (a *api) serveStatus(w http.ResponseWriter, _ *http.Request) {
	s := a.node.Status()
	writeJSON(w, struct {
		raft.Status
		HTTP map[raft.NodeID]string `json:"http"`
	}{s, a.httpAddresses(s.Members)})
}

// writeJSON answers with indented JSON.
func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.Encode(v) // an error means that the client has gone
}

// serveSnapshot makes this node take a snapshot, whether it leads or not. A slow snapshot continues after
// the request times out, and /status shows when it is done.
func (a *api) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), a.timeout)
	defer cancel()
	_, err := a.node.TakeSnapshot(ctx)
	switch {
	case err == nil:
		s := a.node.Status() // it may have a newer one by now
		answer(w, http.StatusOK, body{Outcome: "applied", Index: s.SnapshotIndex, Bytes: s.SnapshotBytes})
	case errors.Is(err, raft.ErrNotAccepted), ctx.Err() != nil:
		a.fail(w, r, err)
	default: // a full disk, for example
		refuse(w, http.StatusInternalServerError, err)
	}
}

// body is the JSON of every answer that is not a value.
type body struct {
	Outcome string     `json:"outcome"`
	Index   raft.Index `json:"index,omitempty"` // the command's log index, or the last index in a snapshot
	Bytes   uint64     `json:"bytes,omitempty"` // of a snapshot
	Error   string     `json:"error,omitempty"`
}

// retryLater answers a request that changed nothing and never will, and may be repeated.
func retryLater(w http.ResponseWriter, err error) {
	w.Header().Set("Retry-After", "1") // seconds: about two elections
	refuse(w, http.StatusServiceUnavailable, err)
}

// refuse answers a request that changed nothing and never will.
func refuse(w http.ResponseWriter, status int, err error) {
	answer(w, status, body{Outcome: "not_accepted", Error: err.Error()})
}

func answer(w http.ResponseWriter, status int, b body) {
	w.Header().Set("Content-Type", "application/json")
	if b.Index > 0 {
		setIndexHeader(w, b.Index)
	}
	w.WriteHeader(status)
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.Encode(b) // an error means that the client has gone
}

func writeValue(w http.ResponseWriter, status int, index raft.Index, value []byte) {
	w.Header().Set("Content-Type", "application/octet-stream")
	setIndexHeader(w, index)
	w.WriteHeader(status)
	w.Write(value) // an error means that the client has gone
}

// setIndexHeader reports the log index of a write, or the index up to which a read has seen all writes.
func setIndexHeader(w http.ResponseWriter, index raft.Index) {
	w.Header().Set("Raft-Index", strconv.FormatUint(uint64(index), 10))
}
