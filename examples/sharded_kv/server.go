package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/examples/access"
)

const maxGroups = 16_384

type settings struct {
	id                       raft.NodeID
	founders                 map[raft.NodeID]string
	raftAddress, httpAddress string
	dir, zone                string
	groups                   int
	tls                      *tls.Config // nil: none
	access                   access.Rules
	allowsRestore            bool
	allowsDelete             bool
	log                      *slog.Logger
	actions                  []admin.Action
}

// server is one run of a host, with its HTTP server.
type server struct {
	settings
	raftListener, httpListener net.Listener

	host     *raft.Host
	shards   []atomic.Pointer[shard]  // by group
	servedAt []atomic.Pointer[string] // by group: the address that has last taken a request
	peers    client
	web      http.Server
	cancel   context.CancelFunc
	workers  sync.WaitGroup

	hasSurplus atomic.Bool // it has opened a replica above its number of groups
	failed     chan error  // gets why it cannot go on
}

// listen returns a server that has its ports. Call stop on it, even if start fails.
func listen(given settings) (s *server, err error) {
	s = &server{settings: given, peers: newClient(given.tls, given.access.Token), failed: make(chan error, 1)}
	s.shards, s.servedAt = make([]atomic.Pointer[shard], s.groups+1), make([]atomic.Pointer[string], s.groups+1)
	if s.raftListener, err = listenAt(&s.raftAddress); err != nil {
		return nil, err
	}
	if s.httpListener, err = listenAt(&s.httpAddress); err != nil {
		return nil, errors.Join(err, s.raftListener.Close())
	}
	if s.tls != nil {
		s.httpListener = tls.NewListener(s.httpListener, s.tls)
	}
	return s, nil
}

// listenAt replaces the port 0 in an address by the one that the system has chosen.
func listenAt(address *string) (net.Listener, error) {
	listener, err := net.Listen("tcp", *address)
	if _, port, _ := net.SplitHostPort(*address); err == nil && port == "0" {
		*address = listener.Addr().String()
	}
	return listener, err
}

func (s *server) start(ctx context.Context) (err error) {
	options := s.access.TCPOptions(raft.WithListener(s.raftListener))
	if s.tls != nil {
		options = append(options, raft.WithTLS(s.tls))
	}
	known := maps.Clone(s.founders) // the host reports it if they have another cluster under the number of a group
	known[s.id] = s.raftAddress
	config := raft.NewConfig(s.id, s.raftAddress, known)
	config.Cluster, config.DataDir, config.Metadata = "sharded_kv", s.dir, []byte(s.httpAddress)
	config.ForwardAll, config.Logger = true, raft.NewSlogLogger(s.log)
	s.host, err = raft.NewHost(raft.HostConfig{
		Config: config, Open: s.open, BalanceLeaders: true, Zone: s.zone, MaxGroups: maxGroups,
	}, raft.NewTCPTransport(nil, time.Second, options...))
	if err != nil {
		return err
	}
	running, cancel := context.WithCancel(context.Background())
	s.cancel, s.web.Handler, s.web.ReadHeaderTimeout = cancel, s.routes(), requestTimeout
	if err := s.host.Start(ctx); err != nil {
		return err
	}
	if err := s.createGroups(ctx); err != nil {
		return err
	}
	s.workers.Go(func() { _ = s.web.Serve(s.httpListener) }) // until stop
	s.workers.Go(func() { s.place(running) })
	s.workers.Go(func() {
		if err := s.watchCount(running); err != nil {
			s.failed <- err
		}
	})
	return nil
}

// open needs no isNew, because a shard stores nothing itself. It opens a group above -groups too, which shows whether that is wrong.
func (s *server) open(group raft.GroupID, _ bool, config *raft.Config) (raft.StateMachine, error) {
	if group < 1 || group > maxGroups {
		return nil, errors.New("the store has no such group")
	}
	if group == rosterGroup { // a new host joins it by itself; the other groups get their members from their leaders
		config.Admit = func(context.Context, raft.JoinRequest) error { return nil }
	}
	fresh := &shard{values: map[string][]byte{}}
	if group > raft.GroupID(s.groups) {
		s.hasSurplus.Store(true)
	} else {
		s.shards[group].Store(fresh)
	}
	return fresh, nil
}

// createGroups founds the groups at the first start of a founder, or has another host ask to join the roster. The roster comes
// last, so a host that has it is done.
func (s *server) createGroups(ctx context.Context) error {
	if _, isDone := s.host.Node(rosterGroup); isDone {
		return nil
	}
	for group := raft.GroupID(s.groups); group >= rosterGroup; group-- {
		if group == rosterGroup || s.founders[s.id] != "" {
			if _, err := s.host.Create(ctx, group, s.founders); err != nil && !errors.Is(err, raft.ErrOtherDisk) { // otherwise the group has left the founders
				return err
			}
		}
	}
	return nil
}

func (s *server) stop() error {
	defer s.raftListener.Close() // in case the start has failed
	defer s.httpListener.Close()
	if s.host == nil {
		return nil
	}
	s.cancel()
	err := s.host.Stop(context.Background()) // first, because that ends the streams of events
	grace, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if s.web.Shutdown(grace) != nil {
		_ = s.web.Close()
	}
	s.workers.Wait()
	return cmp.Or(err, s.host.Err())
}
