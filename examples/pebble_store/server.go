package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/raft/raft"
)

var errNoReplica = fmt.Errorf("%w: the host has no replica of the group", raft.ErrNotAccepted)

// server is a host with its database. Its methods may be called from any goroutine.
type server struct {
	host  *raft.Host
	store *store

	deleting sync.Mutex // held during a deletion, and while the database is closed
	stopped  bool       // guarded by deleting
}

// startServer keeps the log and the database side by side in dir, because neither is of use without the other. It owns
// the transport, even if it fails.
func startServer(ctx context.Context, dir string, config raft.Config, transport raft.Transport) (*server, error) {
	store, err := openStore(filepath.Join(dir, "pebble"), vfs.Default)
	if err != nil {
		return nil, errors.Join(err, transport.Close())
	}
	config.DataDir = filepath.Join(dir, "raft")
	config.ForwardAll = true
	config.ApplyErrors = []error{errMalformed, errNotNumber}
	host, err := raft.NewHost(raft.HostConfig{Config: config, Open: store.open}, transport)
	if err != nil {
		return nil, errors.Join(err, transport.Close(), store.close())
	}
	s := &server{host: host, store: store}
	if err = host.Start(ctx); err == nil {
		err = s.resumeDeletions(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, s.stop())
	}
	return s, nil
}

// stop waits for the host without a deadline, because its replicas use the database until they have stopped.
func (s *server) stop() error {
	err := s.host.Stop(context.Background())
	s.deleting.Lock()
	defer s.deleting.Unlock()
	if s.stopped {
		return err
	}
	s.stopped = true
	return errors.Join(err, s.host.Err(), s.store.close())
}
