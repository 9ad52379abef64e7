package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/raft/raft"
)

// failingNode returns err from every call.
type failingNode struct{ err error }

func (n failingNode) Propose(context.Context, []byte) (raft.Result, error) {
	return raft.Result{Response: []byte("no reply")}, n.err
}

func (n failingNode) Read(context.Context, raft.ReadOptions) (raft.Index, error) { return 3, n.err }

func (n failingNode) WatchLeader(context.Context) <-chan raft.Leadership {
	watch := make(chan raft.Leadership, 1)
	watch <- raft.Leadership{IsSelf: true}
	close(watch)
	return watch
}

func (n failingNode) OpenSession(context.Context) (*raft.Session, error) { return nil, n.err }

func (n failingNode) CloseSession(context.Context, raft.Index) error { return n.err }

func (n failingNode) ProposeInSession(ctx context.Context, _ raft.SessionPlace, command []byte) (raft.Result, error) {
	return n.Propose(ctx, command)
}

func (n failingNode) TakeSnapshot(ctx context.Context) (raft.Index, error) {
	if n.err == nil {
		<-ctx.Done()
		return 0, ctx.Err()
	}
	return 0, n.err
}

func (n failingNode) AddVoter(context.Context, raft.Member) error { return n.err }

func (n failingNode) AddLearner(context.Context, raft.Member) error { return n.err }

func (n failingNode) RemoveMember(context.Context, raft.NodeID) error { return n.err }

func (n failingNode) TransferLeadership(context.Context, raft.NodeID) error { return n.err }

func (n failingNode) ChangeMembers(context.Context, raft.Index, ...raft.MemberChange) (raft.Index, error) {
	return 0, n.err
}

// Status has three members. b is a founder whose HTTP address is in -peers, c has joined later, and d has
// moved from its address in -peers.
func (n failingNode) Status() raft.Status {
	return raft.Status{Members: []raft.Member{
		{ID: "b", Address: "raft-b"}, {ID: "c", Address: "raft-c", Metadata: []byte("web-c")}, {ID: "d", Address: "raft-d"},
	}}
}

var failingFounders = []member{{"b", "raft-b", "web-b"}, {"c", "raft-c", "web-of-old"}, {"d", "raft-elsewhere", "web-d"}}

// handle serves a request, such as "PUT /kv/k", with an api on n.
func handle(n node, request string, header http.Header) response {
	method, path, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, path, nil)
	r.Header = header
	w := httptest.NewRecorder()
	(&api{n, newStore(), failingFounders, time.Second}).ServeHTTP(w, r)
	return response{w.Code, w.Body.String(), w.Header()}
}
