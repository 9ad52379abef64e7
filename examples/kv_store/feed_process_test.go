package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/raft/raft"
)

// feedFlag makes the test binary run a kv_store that also serves its feed. Its limits are so small that a witness is
// full within a second.
const feedFlag = "-with-feed"

// feedLine is a line in the response to GET /feed. The last one has an error.
type feedLine struct {
	raft.Command
	Error       string
	IsCompacted bool
}

// runIfFeedProcess does not return if the command line has feedFlag.
func runIfFeedProcess() {
	i := slices.Index(os.Args, feedFlag)
	if i < 0 {
		return
	}
	if err := serveWithFeed(slices.Concat(os.Args[1:i], os.Args[i+1:])); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serveWithFeed(args []string) error {
	o, err := parseFlags(args, os.Stderr)
	if err != nil {
		return err
	}
	listeners, err := listenAll(o)
	if err != nil {
		return err
	}
	id := o.local[0].id
	config := o.config(id)
	config.Logger = newLogger(os.Stderr).Named(string(id))
	config.WitnessBytes, config.MaxUnappliedBytes = 32<<10, 8<<10
	config.LogCacheBytes = 8 << 10 // so that readers use the disk, and a witness that lags gets a stub
	config.ElectionTimeout, config.CompareInterval = 250*time.Millisecond, time.Second
	r, err := newReplica(config, o.members, raft.NewTCPTransport(o.peers(), transportTimeout, raft.WithListener(listeners[id][0])))
	if err != nil {
		return err
	}
	mountAdmin(r.server, r.node, false)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	mountFeed(ctx, r.server, r.node)
	return r.run(ctx, listeners[id][1])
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
				refuse(w, http.StatusConflict, err)
			}
		case "/backup":
			if _, err := node.Backup(r.Context(), w); err != nil {
				panic(http.ErrAbortHandler) // the status may have been sent
			}
		default:
			others.ServeHTTP(w, r)
		}
	})
}

func serveFeed(ctx context.Context, w http.ResponseWriter, node *raft.Node, from raft.Index) {
	clearDeadlines(w)
	lines := json.NewEncoder(w)
	for command, err := range node.Commands(ctx, from) {
		line := feedLine{Command: command}
		if err != nil {
			line.Error, line.IsCompacted = err.Error(), errors.Is(err, raft.ErrCompacted)
		}
		if lines.Encode(line) != nil || http.NewResponseController(w).Flush() != nil {
			return
		}
	}
}
