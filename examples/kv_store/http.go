package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raft/raft"
)

const (
	maxValueBytes   = 1 << 20
	maxHeaderBytes  = 64 << 10 // includes the key, and the old value of a compare-and-set
	maxCommandBytes = maxValueBytes + 2*maxHeaderBytes

	keyHeader     = "Idempotency-Key"
	awaitedHeader = "Idempotency-First-Awaited"
	sessionWindow = 256 // how many writes of a session may be outstanding
)

// routes returns the whole API. Any node serves any request, because package raft finds the leader.
func (s *server) routes(allowRestore bool) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /sessions", withoutKey(s.unlessWitness(s.openSession)))
	mux.Handle("DELETE /sessions/{id}", withoutKey(s.unlessWitness(s.closeSession)))
	s.addAdminRoutes(mux, allowRestore)
	for _, path := range []string{"/sessions", "/sessions/{id}", "/status", "/members", "/members/{id}", "/transfer", "/snapshot"} {
		mux.Handle(path, handler(refuseMethod))
	}
	mux.Handle("/", handler(func(http.ResponseWriter, *http.Request) error {
		return refuse(http.StatusNotFound, "no such path: want /kv/{key}")
	}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/kv/") { // the mux would redirect the key "a//b" to "a/b"
			s.unlessWitness(s.serveKey).ServeHTTP(w, r)
		} else {
			mux.ServeHTTP(w, r)
		}
	})
}

// serveKey serves /kv/KEY. Keys and values may have any bytes.
func (s *server) serveKey(w http.ResponseWriter, r *http.Request) error {
	key := strings.TrimPrefix(r.URL.Path, "/kv/")
	if key == "" {
		return refuse(http.StatusBadRequest, "the key is empty: want /kv/{key}")
	}
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return s.read(w, r, key)
	case http.MethodPut, http.MethodPost, http.MethodDelete:
		return s.write(w, r, key)
	}
	w.Header().Set("Allow", "GET, HEAD, PUT, POST, DELETE")
	return refuseMethod(w, r)
}

func refuseMethod(_ http.ResponseWriter, r *http.Request) error {
	return refuse(http.StatusMethodNotAllowed, "method %s is not served here", r.Method)
}

// write executes the command that a request stands for, and answers with its result.
func (s *server) write(w http.ResponseWriter, r *http.Request, key string) error {
	place, placeErr := parsePlace(r)
	c, err := parseCommand(w, r, key)
	if err = cmp.Or(placeErr, err); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout) // without a majority the call would wait forever
	defer cancel()
	var result raft.Result
	data := c.encode()
	if place.Session == 0 {
		result, err = s.node.Execute(ctx, data)
	} else {
		result, err = s.node.ProposeInSession(ctx, place, data)
	}
	if err != nil {
		answerFailedWrite(w, place, result.Index, err)
		return nil
	}
	switch re, err := decodeReply(result.Response); {
	case err != nil:
		return err
	case re.command != checksum(data):
		return refuse(http.StatusUnprocessableEntity, "%s %s was used for another write", keyHeader, r.Header.Get(keyHeader))
	case re.outcome == outcomeAbsent:
		answer(w, http.StatusNotFound, body{Outcome: applied, Index: result.Index, Error: "the key is absent"})
	case re.outcome == outcomeConflict:
		answerValue(w, http.StatusConflict, result.Index, re.value) // the client can retry with it
	case c.op == opAdd:
		answerValue(w, http.StatusOK, result.Index, re.value)
	default:
		answer(w, http.StatusOK, body{Outcome: applied, Index: result.Index})
	}
	return nil
}

func parseCommand(w http.ResponseWriter, r *http.Request, key string) (command, error) {
	c := command{key: key}
	query, err := parseQuery(r, "if", "if-absent", "add")
	switch {
	case err != nil:
		return c, err
	case r.Method != http.MethodPost && len(query) > 0:
		return c, refuse(http.StatusBadRequest, "%s takes no parameters: conditions go with POST", r.Method)
	case r.Method == http.MethodDelete:
		return command{op: opDelete, key: key}, nil
	case r.Method == http.MethodPut:
		c.op = opSet
	case len(query) != 1:
		return c, refuse(http.StatusBadRequest, "POST wants either ?if=old, ?if-absent or ?add=number; PUT sets a value whatever is there")
	case query.Has("if"):
		c.op, c.old = opSwap, []byte(query.Get("if"))
	case query.Has("if-absent"):
		c.op = opCreate
	default:
		n, err := strconv.ParseInt(query.Get("add"), 10, 64)
		if err != nil {
			return c, refuse(http.StatusBadRequest, "parameter add: %v", err)
		}
		return command{op: opAdd, key: key, value: strconv.AppendInt(nil, n, 10)}, nil
	}
	c.value, err = io.ReadAll(http.MaxBytesReader(w, r.Body, maxValueBytes))
	if errors.As(err, new(*http.MaxBytesError)) {
		return c, refuse(http.StatusRequestEntityTooLarge, "the value is too large: want at most %d bytes", maxValueBytes)
	} else if err != nil {
		return c, refuse(http.StatusBadRequest, "the body cannot be read: %v", err)
	}
	return c, nil
}

// parsePlace returns the place of a write in its session, or the zero value if it has no idempotency key. The
// answers to the latest writes are kept, unless the client names the lowest number that it still waits for.
func parsePlace(r *http.Request) (raft.SessionPlace, error) {
	key, awaited := strings.Join(r.Header.Values(keyHeader), ","), strings.Join(r.Header.Values(awaitedHeader), ",")
	if key == "" && awaited == "" {
		return raft.SessionPlace{}, nil
	}
	session, number, _ := strings.Cut(key, "-")
	id, n := numberIn(session), numberIn(number)
	first := n - min(n, sessionWindow) + 1
	if awaited != "" {
		first = numberIn(awaited)
	}
	if id == 0 || first == 0 || first > n || n-first >= sessionWindow {
		return raft.SessionPlace{}, refuse(http.StatusBadRequest, "%s %q, %s %q: want <session>-<number>, and nothing or one of the %d numbers up to that",
			keyHeader, key, awaitedHeader, awaited, sessionWindow)
	}
	return raft.SessionPlace{Session: raft.Index(id), Sequence: n, FirstAwaited: first}, nil
}

// numberIn returns 0 unless s is a number.
func numberIn(s string) uint64 {
	if n, err := strconv.ParseUint(s, 10, 64); err == nil {
		return n
	}
	return 0
}

// read answers from this node's store, once that has every write which the read must see.
func (s *server) read(w http.ResponseWriter, r *http.Request, key string) error {
	options, err := parseReadOptions(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	// Read returns the index, which View does not. It is enough, because a restore replaces the store under its lock.
	index, err := s.node.Read(ctx, options)
	if err != nil {
		return refuse(http.StatusServiceUnavailable, "reading again does no harm: %v", err)
	}
	value, exists, last := s.store.read(key)
	index = max(index, last) // the read also sees the commands applied since
	if exists {
		answerValue(w, http.StatusOK, index, value)
	} else {
		setIndex(w, index) // even if it is 0
		answer(w, http.StatusNotFound, body{Outcome: applied, Index: index, Error: "the key is absent"})
	}
	return nil
}

var levels = map[string]raft.ReadLevel{
	"linearizable": raft.ReadConfirmed,    // relies on no clock
	"lease":        raft.ReadLinearizable, // relies on clocks if the leader has -lease-reads
	"stale":        raft.ReadLocal,
}

func parseReadOptions(r *http.Request) (raft.ReadOptions, error) {
	query, err := parseQuery(r, "consistency", "min-index", "max-staleness")
	level, isLevel := levels[cmp.Or(query.Get("consistency"), "linearizable")]
	index, indexErr := strconv.ParseUint(query.Get("min-index"), 10, 64)
	staleness, stalenessErr := time.ParseDuration(query.Get("max-staleness"))
	switch {
	case !isLevel:
		err = refuse(http.StatusBadRequest, "parameter consistency: want linearizable, lease or stale")
	case query.Has("min-index") && indexErr != nil:
		err = refuse(http.StatusBadRequest, "parameter min-index: %v", indexErr)
	case query.Has("max-staleness") && (stalenessErr != nil || staleness < 0 || level == raft.ReadLocal):
		err = refuse(http.StatusBadRequest, "parameter max-staleness: want a duration such as 2s, and not with consistency=stale")
	}
	return raft.ReadOptions{Level: level, MinIndex: raft.Index(index), MaxStaleness: staleness, Retry: true}, err
}

// parseQuery refuses unknown and repeated parameters, because ignoring them would change what a request means.
func parseQuery(r *http.Request, known ...string) (url.Values, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "the query does not parse: %v", err)
	}
	for name, values := range query {
		if !slices.Contains(known, name) || len(values) > 1 {
			return nil, refuse(http.StatusBadRequest, "parameter %q: want %s, each once at most", name, strings.Join(known, ", "))
		}
	}
	return query, nil
}

func (s *server) openSession(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	session, err := s.node.OpenSession(ctx)
	if err == nil {
		index := session.ID() % (1 << 48) // the upper bits tell clusters apart
		answerValue(w, http.StatusOK, index, strconv.AppendUint(nil, uint64(session.ID()), 10))
	}
	return err
}

func (s *server) closeSession(w http.ResponseWriter, r *http.Request) error {
	id := numberIn(r.PathValue("id"))
	if id == 0 {
		return refuse(http.StatusBadRequest, "session %q: want a number from 1 on", r.PathValue("id"))
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	err := s.node.CloseSession(ctx, raft.Index(id))
	if err == nil {
		answer(w, http.StatusOK, body{Outcome: applied})
	}
	return err
}

// withoutKey refuses an idempotency key, which a client might otherwise rely on.
func withoutKey(next handler) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if r.Header.Get(keyHeader) != "" {
			return refuse(http.StatusBadRequest, "%s is for writes of /kv/{key}: this request would be executed again", keyHeader)
		}
		return next(w, r)
	}
}

// unlessWitness returns next on a data member. A witness has no keys and values, and sends its clients to the leader.
func (s *server) unlessWitness(next handler) handler {
	if !s.config.Witness {
		return next
	}
	return func(w http.ResponseWriter, r *http.Request) error {
		// A new cluster has a leader a moment before that has announced its address.
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			status := s.node.Status()
			if address := s.httpAddresses(status)[status.Leader]; address != "" && status.Leader != status.ID {
				// Clients resolve "/.." in a Location, but it is part of a key.
				w.Header().Set("Location", "http://"+address+strings.ReplaceAll(r.URL.RequestURI(), "/.", "/%2E"))
				return refuse(http.StatusTemporaryRedirect, "%s is a witness: ask http://%s (curl -L does)", status.ID, address)
			}
		}
		return refuse(http.StatusServiceUnavailable, "%s is a witness, and knows no leader", s.config.ID)
	}
}
