package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/raft/raft"
)

// init takes the place of main when this file is built with kv_store. That program also serves its feed,
// and has limits so small that a witness is full within a second.
func init() {
	if err := serveWithFeed(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serveWithFeed(args []string) error {
	o, err := parseFlags(args)
	if err != nil {
		return err
	}
	peers, clients, err := o.listen(&o.own)
	if err != nil {
		return err
	}
	config := o.config(o.own)
	config.WitnessBytes, config.MaxUnappliedBytes = 32<<10, 8<<10
	config.LogCacheBytes = 8 << 10 // so that readers use the disk, and a witness that lags gets a stub
	config.ElectionTimeout, config.CompareInterval = 250*time.Millisecond, time.Second
	s, err := newServer(o, o.own, config, peers, clients)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	mountFeed(ctx, s.http, s.node)
	return s.run(ctx)
}

// mountFeed adds GET /feed?from=, which lasts until serving ends, POST /retain?from= and GET /backup.
func mountFeed(serving context.Context, server *http.Server, node *raft.Node) {
	others := server.Handler
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from, _ := strconv.ParseUint(r.URL.Query().Get("from"), 10, 64)
		switch r.URL.Path {
		case "/feed":
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(serving, cancel)()
			serveFeed(ctx, w, node, raft.Index(from))
		case "/retain":
			if err := node.RetainLog(r.Context(), raft.Index(from)); err != nil {
				http.Error(w, err.Error(), http.StatusConflict)
			}
		case "/backup":
			serveBackup(r.Context(), w, node)
		default:
			others.ServeHTTP(w, r)
		}
	})
}

var verbs = map[op]string{opSet: "set", opDelete: "delete", opSwap: "swap", opCreate: "create", opAdd: "add"}

// serveFeed writes a line of JSON for each command, and one for the error at the end.
func serveFeed(ctx context.Context, w http.ResponseWriter, node *raft.Node, from raft.Index) {
	controller := http.NewResponseController(w)
	_, _ = controller.SetReadDeadline(time.Time{}), controller.SetWriteDeadline(time.Time{})
	lines := json.NewEncoder(w)
	for next, err := range node.Commands(ctx, from) {
		var c command
		if err == nil {
			c, err = decodeCommand(next.Data)
		}
		line := map[string]any{"Index": next.Index, "Verb": verbs[c.op], "Key": c.key, "Value": string(c.value), "Old": string(c.old)}
		if err != nil {
			line["Error"], line["IsCompacted"] = err.Error(), errors.Is(err, raft.ErrCompacted)
		}
		if lines.Encode(line) != nil || controller.Flush() != nil {
			return
		}
	}
}

// serveBackup takes a backup, and writes its content as JSON.
func serveBackup(ctx context.Context, w http.ResponseWriter, node *raft.Node) {
	var backup, snapshot bytes.Buffer
	if _, err := node.Backup(ctx, &backup); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	s := newStore()
	info, err := raft.ReadBackup(&backup, &snapshot)
	if err := errors.Join(err, s.Restore(snapshot.Bytes())); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	values := map[string]string{}
	for key, value := range s.values {
		values[key] = string(value)
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"Covered": info.Index, "LastCommand": s.index, "Values": values}) // the client may be gone
}
