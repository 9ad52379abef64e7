package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/examples/access"
)

const (
	maxKeyBytes   = 4 << 10
	maxValueBytes = 512 << 10
	localTimeout  = 3 * time.Second // after it, another replica gets a read
)

var errNoReplica = fmt.Errorf("%w: this host has no replica of the group that knows a leader", raft.ErrNotAccepted)

// routes returns the API for clients, for other hosts, and for operators.
func (s *server) routes() http.Handler {
	mux := http.NewServeMux()
	methods := []string{"GET", "HEAD", "PUT", "DELETE"}
	for _, method := range methods {
		mux.Handle(method+" /kv/", endpoint(s.serveKey))
		mux.Handle(method+" /local/kv", endpoint(s.serveLocalKey))
	}
	options := admin.Options{Authenticated: true, AllowChanges: true, AllowRestore: s.allowsRestore, AllowDelete: s.allowsDelete, Actions: s.actions}
	mux.Handle("/raft/", http.StripPrefix("/raft", admin.HostHandler(s.host, options)))
	mux.Handle("GET /{$}", http.RedirectHandler("/raft/", http.StatusFound))
	return s.access.Guard(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/kv/") && slices.Contains(methods, r.Method) {
			endpoint(s.serveKey).ServeHTTP(w, r) // the mux would redirect the key "a//b" to "a/b"
		} else {
			mux.ServeHTTP(w, r)
		}
	}), (&url.URL{Host: s.httpAddress}).Hostname())
}

// endpoint gets the method and the body of a request. The method is never HEAD.
type endpoint func(r *http.Request, method string, body []byte) answer

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxValueBytes))
	if err != nil {
		http.Error(w, fmt.Sprintf("cannot read a value of at most %d bytes: %v", maxValueBytes, err), http.StatusBadRequest)
		return
	}
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	a := e(r, method, body)
	w.Header().Set("Content-Type", "text/plain; charset=utf-8") // a value is never a page
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(a.status)
	_, _ = w.Write(a.body) // fails only if the client has left
}

func (s *server) serveKey(r *http.Request, method string, value []byte) answer {
	key := strings.TrimPrefix(r.URL.Path, "/kv/")
	if key == "" || len(key) > maxKeyBytes {
		return answer{http.StatusBadRequest, fmt.Appendf(nil, "the key has %d bytes: want 1 to %d\n", len(key), maxKeyBytes)}
	}
	return s.route(r.Context(), groupOf(key, s.groups), request{method, "/local/kv?key=" + url.QueryEscape(key), value}, access.TokenOf(r))
}

// serveLocalKey uses the replica on this host, which passes the call on to its leader.
func (s *server) serveLocalKey(r *http.Request, method string, value []byte) answer {
	key := r.URL.Query().Get("key")
	if key == countKey {
		return answer{http.StatusBadRequest, []byte("the key is empty\n")}
	}
	if err := s.checkCount(); err != nil {
		return answer{http.StatusServiceUnavailable, fmt.Appendln(nil, err)}
	}
	if method == http.MethodGet {
		return s.get(r.Context(), key)
	}
	node, ok := s.host.Node(groupOf(key, s.groups))
	if !ok {
		return failure(method, errNoReplica)
	}
	data, _ := json.Marshal(command{[]byte(key), value, method == http.MethodDelete}) // it cannot fail
	if _, err := node.Propose(r.Context(), data); err != nil {
		return failure(method, err)
	}
	return answer{status: http.StatusNoContent}
}

func (s *server) get(ctx context.Context, key string) answer {
	state, err := s.catchUp(ctx, groupOf(key, s.groups))
	if err != nil {
		return failure(http.MethodGet, err)
	}
	if value, ok := state.get(key); ok {
		return answer{http.StatusOK, value}
	}
	return answer{http.StatusNotFound, []byte("there is no such key\n")}
}

// catchUp returns the state of a group, once that has every acknowledged write.
func (s *server) catchUp(ctx context.Context, group raft.GroupID) (*shard, error) {
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	node, ok := s.host.Node(group)
	if !ok || node.Leader().Leader == "" {
		return nil, errNoReplica
	}
	state := s.shards[group].Load() // it is that of a later replica only if this one has stopped, and then the read fails
	if state == nil {
		return nil, errNoReplica
	}
	_, err := node.ReadIndex(ctx)
	return state, err
}
