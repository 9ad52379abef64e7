package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/raft/raft"
)

// A write in a session is executed once, however often it is sent. A client opens a session, numbers its
// writes from 1, and sends each with a header:
//
//	Idempotency-Key: <session>-<number>
//
// If a write gets no response, or its outcome is unknown, the client sends it again with the same key, to
// any node. The final response is that of the one attempt that was executed.
//
// A client may have its latest 256 writes outstanding, and send them in any order. By default the responses
// to all of them are kept. A header releases the earlier ones:
//
//	Idempotency-First-Awaited: <lowest number that is not answered yet>
//
// The number of sessions is limited, and the least recently used one expires. Its client gets 410. It must
// open another session, and find out by itself what became of its unanswered writes. The space for responses
// is limited too. If a response was dropped, a 409 in JSON reports that the write was executed, and at which
// index. A different write under a used key is refused with 422.

const (
	keyHeader     = "Idempotency-Key"
	awaitedHeader = "Idempotency-First-Awaited"

	// sessionWindow is how many commands of a session may be outstanding.
	sessionWindow = 256
)

// readPlace returns the place of a write in its session, or the zero value if it has no session.
func readPlace(r *http.Request) (raft.SessionPlace, error) {
	key, awaited := strings.Join(r.Header.Values(keyHeader), ", "), strings.Join(r.Header.Values(awaitedHeader), ", ")
	if key == "" && awaited == "" {
		return raft.SessionPlace{}, nil
	}
	session, number, _ := strings.Cut(key, "-")
	id, err := parsePositive(session)
	n, e := parsePositive(number)
	err = errors.Join(err, e)
	first := n - min(n, sessionWindow) + 1
	if awaited != "" {
		first, e = parsePositive(awaited)
		err = errors.Join(err, e)
	}
	switch {
	case err != nil:
		return raft.SessionPlace{}, fmt.Errorf("%s %q, %s %q: want <session>-<number>, and a number or nothing; all from 1 on",
			keyHeader, key, awaitedHeader, awaited)
	case first > n || n-first >= sessionWindow:
		return raft.SessionPlace{}, fmt.Errorf("%s %q, %s %q: want one of the %d numbers from that on",
			keyHeader, key, awaitedHeader, awaited, sessionWindow)
	default:
		return raft.SessionPlace{Session: raft.Index(id), Sequence: n, FirstAwaited: first}, nil
	}
}

// parsePositive parses a number that is at least 1.
func parsePositive(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, 64)
	if err == nil && n == 0 {
		err = errors.New("0: want a number from 1 on")
	}
	return n, err
}

// propose proposes a command, in a session if at names one.
func (a *api) propose(ctx context.Context, at raft.SessionPlace, command []byte) (result raft.Result, err error) {
	if at.Session == 0 {
		return a.node.Propose(ctx, command)
	}
	err = a.whileLeading(ctx, func(ctx context.Context) error {
		result, err = a.node.ProposeInSession(ctx, at, command)
		return err
	})
	return result, err
}

// whileLeading calls do if this node leads, and cancels it as soon as another node leads. Otherwise raft
// would retry the call until this node leads again, and the client would not be redirected.
func (a *api) whileLeading(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watch := a.node.WatchLeader(ctx)
	if present := <-watch; !present.IsSelf {
		return &raft.NotLeaderError{Leader: present.Leader, Address: present.Address}
	}
	go func() {
		for present := range watch {
			if present.Leader != "" && !present.IsSelf {
				cancel()
			}
		}
	}()
	return do(ctx)
}

// openSession opens a session. If the response is lost, the unused session eventually expires.
func (a *api) openSession(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), a.timeout)
	defer cancel()
	session, err := a.node.OpenSession(ctx)
	if err != nil {
		a.fail(w, r, err)
		return
	}
	id := session.ID()
	index := id % (1 << 48) // the upper bits tell clusters and their histories apart
	writeValue(w, http.StatusOK, index, strconv.AppendUint(nil, uint64(id), 10))
}

// closeSession closes a session. It also succeeds if the session has already ended.
func (a *api) closeSession(w http.ResponseWriter, r *http.Request) {
	id, err := parsePositive(strings.TrimPrefix(r.URL.Path, "/sessions/"))
	if err != nil {
		refuse(w, http.StatusBadRequest, prefixError("session", err))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), a.timeout)
	defer cancel()
	err = a.whileLeading(ctx, func(ctx context.Context) error { return a.node.CloseSession(ctx, raft.Index(id)) })
	if err != nil {
		a.fail(w, r, err)
		return
	}
	answer(w, http.StatusOK, body{Outcome: "applied"})
}
