//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/rpc"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/placement"
)

// hostDirVariable makes the test binary run as a host, whose ID is the name of the directory.
const hostDirVariable = "PEBBLE_STORE_TEST_HOST"

func TestMain(m *testing.M) {
	if dir := os.Getenv(hostDirVariable); dir == "" {
		m.Run()
	} else if err := runHost(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// pipes is a connection over the standard input and output of a host.
type pipes struct {
	io.Reader
	io.WriteCloser
}

// runHost serves the calls of the test until its standard input ends, so no host outlives the test.
func runHost(dir string) error {
	listener, err := net.FileListener(os.NewFile(3, "listener"))
	if err != nil {
		return err
	}
	s, err := startServer(context.Background(), dir, raft.Config{
		ID: raft.NodeID(filepath.Base(dir)), Address: listener.Addr().String(), Cluster: "kills",
		ElectionTimeout: 200 * time.Millisecond, CompareInterval: 300 * time.Millisecond,
		SnapshotBytes: 64 << 10, SnapshotEntries: 100, TrailingEntries: 10, // each move needs a snapshot
		Logger: raft.NewSlogLogger(slog.New(slog.NewTextHandler(os.Stderr, nil))),
	}, raft.NewTCPTransport(nil, 200*time.Millisecond, raft.WithListener(listener)))
	if err != nil {
		return err
	}
	if err := rpc.Register(Host{s}); err != nil {
		return err
	}
	rpc.ServeConn(pipes{os.Stdin, os.Stdout})
	return s.stop()
}

// Host has the calls of a host's process. Package rpc needs exported names.
type Host struct{ s *server }

// Request has the arguments of all calls.
type Request struct {
	Timeout time.Duration
	Group   raft.GroupID

	Op         operation // of Write
	Key, Value []byte    // of Write and Get

	Peers map[raft.NodeID]string // of Create

	From raft.NodeID // of Move
	To   raft.Member
}

// Reply has the results of all calls.
type Reply struct {
	Value       []byte // of Write and Get
	NotAccepted bool   // of Write

	Applied          raft.Index // of Checksums
	Kept, Recomputed uint64

	Stored   map[raft.GroupID]bool // of Inspect
	Restored map[raft.GroupID]bool // the replicas that have received a snapshot in this process
	Faults   []string
}

func (r Request) context() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), r.Timeout)
}

func (h Host) Create(r Request, _ *Reply) error {
	ctx, cancel := r.context()
	defer cancel()
	_, err := h.s.host.Create(ctx, r.Group, r.Peers)
	return err
}

func (h Host) Write(r Request, reply *Reply) (err error) {
	ctx, cancel := r.context()
	defer cancel()
	reply.Value, err = h.s.write(ctx, r.Group, command{r.Op, r.Key, r.Value})
	if reply.NotAccepted = errors.Is(err, raft.ErrNotAccepted); reply.NotAccepted {
		return nil
	}
	return err
}

func (h Host) Get(r Request, reply *Reply) (err error) {
	ctx, cancel := r.context()
	defer cancel()
	reply.Value, _, err = h.s.get(ctx, r.Group, r.Key, linearizable)
	return err
}

func (h Host) Move(r Request, _ *Reply) error {
	ctx, cancel := r.context()
	defer cancel()
	if isMade, err := (placement.Local{Host: h.s.host}).Move(ctx, placement.Move{Group: r.Group, From: r.From, To: r.To}); isMade || err != nil {
		return err
	}
	return raft.ErrOutcomeUnknown
}

func (h Host) Delete(r Request, _ *Reply) error {
	ctx, cancel := r.context()
	defer cancel()
	return h.s.deleteReplica(ctx, r.Group)
}

// Checksums reads both sums from one snapshot, because a command of a killed host may still commit.
func (h Host) Checksums(r Request, reply *Reply) error {
	ctx, cancel := r.context()
	defer cancel()
	return h.s.read(ctx, r.Group, linearizable, func(m *machine) error {
		snapshot := m.db.NewSnapshot()
		defer snapshot.Close()
		header, err := readHeader(snapshot, m.group)
		if err != nil {
			return err
		}
		reply.Applied, reply.Kept = header.applied, header.checksum
		reply.Recomputed, err = recompute(snapshot, m.group)
		return err
	})
}

// Inspect also reports the faults that the next kill would hide.
func (h Host) Inspect(_ Request, reply *Reply) (err error) {
	if err := h.s.host.Err(); err != nil {
		reply.Faults = append(reply.Faults, err.Error())
	}
	reply.Restored = map[raft.GroupID]bool{}
	for group, node := range h.s.host.Nodes() {
		reply.Restored[group] = node.Metrics().SnapshotBytesReceived > 0
		if err := node.Err(); err != nil && !errors.Is(err, raft.ErrRemoved) {
			reply.Faults = append(reply.Faults, fmt.Sprintf("group %d has stopped: %v", group, err))
		}
		if c := node.Status().Comparison; c != nil && (c.Split || len(c.Differing) > 0) {
			reply.Faults = append(reply.Faults, fmt.Sprintf("the states of group %d differ: %+v", group, *c))
		}
	}
	reply.Stored, err = storedGroups(h.s.store.db)
	return err
}
