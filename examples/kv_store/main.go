// Command kv_store is a replicated key-value store with an HTTP API, the
// example to copy from:
//
//	store.go     the state machine: what is replicated
//	snapshot.go  its snapshots: they are written while commands are applied
//	http.go      the API: requests become commands, errors become status codes
//	read.go      reads: each node answers them itself
//	session.go   writes that are executed once, however often they are sent
//	members.go   changes of the members
//	redirect.go  followers send clients to the leader
//	witness.go   a node without keys and values
//	admin.go     /raft/: the live page, metrics, and what raftctl calls
//	main.go      the wiring of all that to raft, start and stop
//	flags.go     the command line
//	welcome.go   the hints that are printed at the start
//	../access    who may use the two ports
//
// Without flags it runs a cluster of three nodes in one process:
//
//	go run ./examples/kv_store
//	curl -L -X PUT -d world http://127.0.0.1:8001/kv/hello
//	curl http://127.0.0.1:8002/kv/hello
//
// Any node answers reads itself, with the requested consistency, and redirects writes to the leader. A write
// with an idempotency key may be sent again, and is executed once:
//
//	curl 'http://127.0.0.1:8003/kv/hello?consistency=stale'
//	session=$(curl -s -L -X POST http://127.0.0.1:8001/sessions)
//	curl -L -X POST -H "Idempotency-Key: $session-1" 'http://127.0.0.1:8002/kv/counter?add=1'
//
// With -id it runs one node, so that three terminals make a cluster whose
// processes can be killed:
//
//	go run ./examples/kv_store -id a
//	go run ./examples/kv_store -id b
//	go run ./examples/kv_store -id c
//
// A node keeps its data in a directory, by default a.raft for node a. After a stop or a crash it restarts
// with that data, and catches up. It takes snapshots regularly, so that neither the log nor the time to
// start grows without bound. To take one at once:
//
//	curl -X POST http://127.0.0.1:8001/snapshot
//
// With -join and a member it runs a further node, which joins automatically:
//
//	go run ./examples/kv_store -id d -join a=127.0.0.1:5001
//
// With -join alone a node waits until it is added. It may replace another member, whose process then exits:
//
//	go run ./examples/kv_store -id d -raft 127.0.0.1:5004 -http 127.0.0.1:8004 -join
//	curl -L -X POST 'http://127.0.0.1:8001/members?id=d&raft=127.0.0.1:5004&http=127.0.0.1:8004&replace=c'
//
// With -witness a node votes and keeps the log, but no keys and values. Two other nodes then survive the loss of one machine:
//
//	members=a=127.0.0.1:5001,b=127.0.0.1:5002,c=127.0.0.1:5003
//	go run ./examples/kv_store -id a -join $members
//	go run ./examples/kv_store -id b -join $members
//	go run ./examples/kv_store -id c -join $members -witness
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/raft/raft"
)

const (
	// requestTimeout bounds how long a request waits for a majority.
	requestTimeout = 5 * time.Second

	// stopTimeout bounds a clean stop: a little longer than a request.
	stopTimeout = requestTimeout + time.Second

	// transportTimeout is how long a peer has to answer. The election timeout, by default 500 ms, is a good value.
	transportTimeout = 500 * time.Millisecond
)

func main() {
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

// run returns the exit status: 0 after Ctrl-C, SIGTERM or the removal of all local nodes, 1 after a failure,
// and 2 for bad flags.
func run(args []string, stdout, stderr io.Writer) int {
	o, err := parseFlags(args, stderr)
	switch {
	case errors.Is(err, errHelp):
		return 0
	case err != nil:
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the program at once

	if err := serve(ctx, o, newLogger(stderr), stdout); err != nil {
		fmt.Fprintf(stderr, "kv_store: %v\n", err)
		return 1
	}
	if ctx.Err() != nil {
		fmt.Fprintf(stdout, "Stopped. The data is in %s: the same command resumes from there.\n", list(o.dataDirs()))
	}
	return 0
}

// serve runs the local nodes until ctx ends, one of them fails, or all are removed from the cluster.
func serve(ctx context.Context, o options, logger *zap.Logger, stdout io.Writer) error {
	// Open all ports first, so that either all nodes start or none does.
	listeners, err := listenAll(o)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var replicas []*replica
	for _, m := range o.local {
		transport := raft.NewTCPTransport(o.peers(), transportTimeout, o.access.TCPOptions(raft.WithListener(listeners[m.id][0]))...)
		config := o.config(m.id)
		config.Logger = logger.Named(string(m.id))
		r, err := newReplica(config, o.members, transport)
		if err != nil {
			return err // a bug, because parseFlags has checked the configuration
		}
		mountAdmin(r.server, r.node, o.restore)
		r.server.Handler = o.access.Guard(r.server.Handler, append([]string{hostOf(m.http)}, o.hosts...)...)
		replicas = append(replicas, r)
	}
	var running sync.WaitGroup
	errs := make([]error, len(replicas))
	for i, r := range replicas {
		m := o.local[i]
		running.Go(func() {
			err := r.run(ctx, listeners[m.id][1])
			if errors.Is(err, raft.ErrRemoved) {
				fmt.Fprintf(stdout, "Node %s was removed from the cluster and has stopped. Its data is in %s.\n"+
					"Started with -join and members, it joins again by itself. Otherwise it waits to be added.\n", m.id, o.dataDir(m.id))
				return
			}
			errs[i] = withAdvice(err, m.id, o.dataDir(m.id))
			cancel() // stop the other nodes too
		})
	}
	running.Go(func() { printWelcome(ctx, o, replicas[0].node, stdout) })
	running.Wait()
	return errors.Join(errs...)
}

// listenAll opens the Raft port and the HTTP port of every local node. If any fails, it closes them all and
// reports every failure. It replaces port 0 in an address by the port that the system chose.
func listenAll(o options) (map[raft.NodeID][2]net.Listener, error) {
	listeners := map[raft.NodeID][2]net.Listener{}
	var problems []error
	for i, m := range o.local {
		var pair [2]net.Listener
		for use, address := range []*string{&o.local[i].raft, &o.local[i].http} {
			l, err := net.Listen("tcp", o.listenAddress(use, *address))
			if err != nil && o.mayMove {
				*address = anyPort
				l, err = net.Listen("tcp", o.listenAddress(use, anyPort))
			}
			if err != nil {
				problems = append(problems, fmt.Errorf("node %s, %s: %w", m.id, []string{"raft", "http"}[use], err))
				continue
			}
			pair[use] = l
			if strings.HasSuffix(*address, ":0") {
				*address = withHost("127.0.0.1", l.Addr().String())
			}
		}
		listeners[m.id] = pair
	}
	if len(problems) == 0 {
		return listeners, nil
	}
	for _, pair := range listeners {
		for _, l := range pair {
			if l != nil {
				l.Close()
			}
		}
	}
	err := errors.Join(problems...)
	if errors.As(err, new(*net.DNSError)) || errors.Is(err, syscall.EADDRNOTAVAIL) {
		return nil, fmt.Errorf("%w\nif the host does not lead to this machine, or not yet, add -listen 0.0.0.0", err)
	}
	return nil, fmt.Errorf("%w\nif another program uses a port, choose others with -peers, or with -raft and -http, see -help", err)
}

// withAdvice adds the node, its data directory and advice for the operator to an error.
func withAdvice(err error, id raft.NodeID, dir string) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("node %s, data in %s: %w", id, dir, err)
	switch {
	case errors.Is(err, raft.ErrDataDirInUse):
		return fmt.Errorf("%w\nanother process has this directory open: end that one, or name another directory with -data", err)
	case errors.Is(err, raft.ErrCorrupt):
		return fmt.Errorf("%w\nnothing was changed there. Check the disk. While the others have a leader, start this node without -repair=false.\n"+
			"If that was refused, move its directory away and start it again. Otherwise see \"raftctl help verify\"", err)
	default:
		return err
	}
}

// replica is one node of the cluster with its HTTP server.
type replica struct {
	node   *raft.Node
	server *http.Server
}

// newReplica returns a replica that is ready to run. It starts nothing.
//
// The store always starts empty. The node restores the newest snapshot from its data directory, and applies
// the log entries that follow it.
func newReplica(config raft.Config, founders []member, transport raft.Transport) (*replica, error) {
	s := newStore()
	node, err := raft.NewNode(config, machineFor(config, s), transport)
	if err != nil {
		return nil, err
	}
	address := &http.Server{
		Handler: &api{node: leaderOnly{node}, store: s, founders: founders, timeout: requestTimeout},
		// No client may hold a connection forever.
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       20 * time.Second,
		WriteTimeout:      20*time.Second + requestTimeout,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          zap.NewStdLog(config.Logger.Named("http")),
	}
	return &replica{node, address}, nil
}

// run serves until ctx ends or something fails. After a clean stop it returns nil.
func (r *replica) run(ctx context.Context, listener net.Listener) error {
	ended := make(chan error, 2)
	// Run(ctx) would stop the node abruptly. The call of Stop below stops it gracefully.
	go func() { ended <- r.node.Run(context.Background()) }()
	go func() { ended <- r.server.Serve(listener) }()
	var err error
	waiting := 2
	select {
	case <-ctx.Done():
	case err = <-ended: // neither returns unless it has failed
		waiting--
	}
	// Transfer leadership first, so that the server still redirects clients to the next leader. Then drain the
	// requests in progress while the node still serves them, and cut off slow clients. Stop the node last. Each
	// step has its own timeout.
	transfer, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	_ = leaderOnly{r.node}.TransferLeadership(transfer, "") // the others elect one anyway
	requests, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if e := r.server.Shutdown(requests); e != nil {
		r.server.Close()
	}
	stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	err = errors.Join(err, r.node.Stop(stopping))
	for range waiting {
		if e := <-ended; !errors.Is(e, http.ErrServerClosed) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// list joins names as in "a, b and c".
func list(names []string) string {
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// newLogger returns a human-readable logger, with short times and the node's name first.
func newLogger(w io.Writer) *zap.Logger {
	config := zap.NewDevelopmentEncoderConfig()
	config.EncodeTime = zapcore.TimeEncoderOfLayout("15:04:05.000")
	config.CallerKey, config.StacktraceKey = zapcore.OmitKey, zapcore.OmitKey
	config.ConsoleSeparator = "  "
	return zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(config), zapcore.Lock(zapcore.AddSync(w)), zap.InfoLevel))
}
