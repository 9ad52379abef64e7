package main

import (
	"context"
	"net/http"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// mountAdmin serves the live page, the metrics and the endpoints of raftctl below /raft/. The guard of
// package access stands in front of them, as of the rest of the API.
func mountAdmin(server *http.Server, node *raft.Node, allowRestore bool) {
	clients := server.Handler
	handler := admin.Handler(node, admin.Options{Authenticated: true, AllowChanges: true, AllowRestore: allowRestore})
	operators := http.StripPrefix("/raft", handler)

	// Shutdown waits for all requests, and a stream of events lasts as long as the node.
	serving, stop := context.WithCancel(context.Background())
	server.RegisterOnShutdown(stop)

	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet && (r.URL.Path == "/" || r.URL.Path == "/raft"):
			http.Redirect(w, r, "/raft/", http.StatusFound)
		case r.URL.Path == "/readyz":
			handler.ServeHTTP(w, r)
		case r.URL.Path == "/raft/events":
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(serving, cancel)()
			operators.ServeHTTP(w, r.WithContext(ctx))
		case strings.HasPrefix(r.URL.Path, "/raft/"):
			operators.ServeHTTP(w, r)
		default:
			clients.ServeHTTP(w, r)
		}
	})
}
