package main

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
)

// servePage serves the live page on loopback. An application only needs to mount admin.Handler on each node.
// This page must outlive every node, so it gathers statuses and events itself.
func (c *cluster) servePage(port int, endTour func()) (*http.Server, error) {
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, fmt.Errorf("the page: %w\nif another program uses the port, choose others with -base-port", err)
	}
	mux := http.NewServeMux()
	for _, pattern := range []string{"/{$}", "/options", "/actions/"} {
		mux.Handle(pattern, c.running(c.ids[0]).admin) // these also work once that node has stopped
	}
	mux.Handle("GET /events", c.events)
	mux.HandleFunc("GET /cluster", c.serveCluster)
	mux.HandleFunc("GET /summary", c.serveSummary)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/members") || r.URL.Path == "/transfer" {
			endTour() // the tour relies on three voters, and on the leader that it has named
		}
		if m := c.bestNode(); m != nil {
			m.admin.ServeHTTP(w, r)
		} else {
			reply(w, http.StatusServiceUnavailable, map[string]string{"error": "no node runs", "code": "stopped"})
		}
	})
	page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Raft-Admin", "1") // raftctl accepts no answer without it
		mux.ServeHTTP(w, r)
	})
	server := &http.Server{Addr: listener.Addr().String(), Handler: c.access.Guard(page), ReadHeaderTimeout: stepTimeout}
	go server.Serve(listener) // until Close
	return server, nil
}

func reply(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body)
}
