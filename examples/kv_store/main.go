// Command kv_store is a replicated key-value store with an HTTP API. README.md shows how to use it.
//
//	store.go     the state machine, and the encoding of its commands
//	snapshot.go  its snapshots, which are written while commands are applied
//	http.go      the API for clients: writes, reads and sessions
//	answers.go   how errors become status codes
//	admin.go     the API for operators
//	main.go      start and stop
//	flags.go     the command line
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/raft/raft"
)

const (
	requestTimeout = 5 * time.Second              // how long a request waits for a majority
	stopTimeout    = requestTimeout + time.Second // for each step of a clean stop
)

// main exits with 0 after Ctrl-C, SIGTERM or the removal of its nodes, with 1 after a failure, and with 2 for bad flags.
func main() {
	o, err := parseFlags(os.Args[1:])
	if err != nil {
		fmt.Fprintf(os.Stderr, "kv_store: %v\nSee -help.\n", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the program at once
	if err := serve(ctx, o); err != nil {
		fmt.Fprintf(os.Stderr, "kv_store: %v\n%s", err, adviceFor(err))
		if errors.Is(err, raft.ErrConfig) {
			os.Exit(2)
		}
		os.Exit(1)
	}
}

func adviceFor(err error) string {
	switch {
	case errors.Is(err, raft.ErrDataDirInUse):
		return "Another process has this directory open: end that one, or name another directory with -data.\n"
	case errors.Is(err, raft.ErrCorrupt):
		return "Nothing was changed there. Check the disk. While the others have a leader, start this node without -repair=false.\n" +
			"If that was refused, move its directory away and start it again. Otherwise see \"raftctl help verify\".\n"
	}
	return ""
}

// serve runs the nodes of this process until ctx ends, one of them fails, or all are removed from the cluster.
func serve(ctx context.Context, o options) error {
	var servers []*server
	for _, m := range o.local {
		peers, clients, err := o.listen(&m)
		if err != nil {
			return err
		}
		s, err := newServer(o, m, o.config(m), peers, clients)
		if err != nil {
			return err
		}
		servers = append(servers, s)
		fmt.Printf("Node %s serves at http://%s, and its live page is at http://%[2]s/raft/\n", m.id, m.http)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		if l, err := servers[0].node.WaitForLeader(ctx); err == nil {
			fmt.Printf("Node %s leads.\n", l.Leader)
		}
	}()
	var running sync.WaitGroup
	errs := make([]error, len(servers))
	for i, s := range servers {
		running.Go(func() {
			id, dir := s.config.ID, s.config.DataDir
			switch err := s.run(ctx); {
			case err == nil:
				fmt.Printf("Node %s has stopped. Its data is in %s: the same command resumes from there.\n", id, dir)
			case errors.Is(err, raft.ErrRemoved):
				fmt.Printf("Node %s was removed from the cluster and has stopped. Its data is in %s.\n", id, dir)
			default:
				errs[i] = fmt.Errorf("node %s, data in %s: %w", id, dir, err)
				cancel() // stop the other nodes too
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

// server is one node with its HTTP API.
type server struct {
	config   raft.Config
	node     *raft.Node
	store    *store   // the state machine of the node
	initial  []member // the members of -peers
	http     *http.Server
	listener net.Listener // for clients
}

// newServer starts nothing. The store begins empty, and the node fills it from its data directory.
func newServer(o options, m member, config raft.Config, peers, clients net.Listener) (_ *server, err error) {
	s := &server{config: config, store: newStore(), initial: o.initial, listener: clients}
	var machine raft.StateMachine = s.store
	if config.Witness {
		machine = nil
	}
	transport := raft.NewTCPTransport(o.peers, config.ElectionTimeout, o.access.TCPOptions(raft.WithListener(peers))...)
	if s.node, err = raft.NewNode(config, machine, transport); err != nil {
		return nil, err
	}
	s.http = &http.Server{ // no client may hold a connection forever
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       20 * time.Second,
		WriteTimeout:      20*time.Second + requestTimeout,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          zap.NewStdLog(config.Logger.Named("http")),
	}
	s.http.Handler = o.access.Guard(s.routes(o.allowRestore), append([]string{hostOf(m.http)}, o.hosts...)...)
	return s, nil
}

// run serves until ctx ends or something fails. After a clean stop it returns nil.
func (s *server) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	var nodeErr, httpErr error
	running.Go(func() {
		defer cancel()
		nodeErr = s.node.Run(context.Background()) // with ctx it would stop without a handover
	})
	running.Go(func() {
		defer cancel()
		if err := s.http.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
			httpErr = err
		}
	})
	<-ctx.Done()

	// A leader hands over first, because a witness sends its clients to the leader. Then the requests
	// in progress finish while the node still serves them.
	if s.node.Leader().IsSelf {
		_ = withStopTimeout(func(ctx context.Context) error { return s.node.TransferLeadership(ctx, "") }) // or the others elect one
	}
	if withStopTimeout(s.http.Shutdown) != nil {
		s.http.Close() // cuts slow clients off
	}
	stopErr := withStopTimeout(s.node.Stop)
	running.Wait()
	return errors.Join(nodeErr, httpErr, stopErr)
}

func withStopTimeout(step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	return step(ctx)
}

// config returns the settings of a node.
func (o options) config(m member) raft.Config {
	config := raft.NewConfig(m.id, m.raft, o.peers)
	if o.join {
		config.Metadata = []byte(m.http) // the other members learn it from the log
	}
	config.Admit, config.ElectionTimeout = admit, o.electionTimeout
	config.DataDir = o.dataDir(m.id)
	config.Witness, config.Repair, config.LeaseReads = o.witness, o.repair, o.leaseReads
	config.SegmentBytes, config.SnapshotEntries, config.TrailingEntries = o.segmentBytes, o.snapshotEntries, (o.snapshotEntries+9)/10
	config.ForwardAll = true // so that operators can ask any node
	config.MaxCommandBytes = maxCommandBytes

	format := zap.NewDevelopmentEncoderConfig()
	format.EncodeTime, format.ConsoleSeparator = zapcore.TimeEncoderOfLayout("15:04:05.000"), "  "
	config.Logger = zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(format), os.Stderr, zap.InfoLevel)).Named(string(m.id))
	return config
}

// admit lets in the members, and any node with -join, which announces its HTTP address. So a removed node
// of -peers stays out if something restarts it.
func admit(_ context.Context, r raft.JoinRequest) error {
	if r.Current == nil && len(r.Member.Metadata) == 0 {
		return errors.New("it is no member: start it with -join, or add it")
	}
	return nil
}
