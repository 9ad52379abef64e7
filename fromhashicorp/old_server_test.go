package fromhashicorp_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	hashicorp "github.com/hashicorp/raft"
	boltstore "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
)

// A server of hashicorp/raft in a process of its own. It takes one order per line of its input, and ends with it.
// Its timeouts never expire, so a busy machine changes no leader. The order "campaign" starts an election.

const (
	serverVariable = "FROMHASHICORP_TEST_SERVER"
	boltLog        = "raft.db"
	walLog         = "wal"
)

func TestMain(m *testing.M) {
	if log := os.Getenv(serverVariable); log != "" {
		if err := serve(log); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	m.Run()
}

type store interface {
	hashicorp.LogStore
	hashicorp.StableStore
	io.Closer
}

// walStore also closes the metadata, which the WAL leaves locked.
type walStore struct {
	*wal.WAL
	meta *metadb.BoltMetaDB
}

func (s walStore) Close() error { return errors.Join(s.WAL.Close(), s.meta.Close()) }

// openStore opens the store that the last element of log names.
func openStore(log string) (store, error) {
	if filepath.Base(log) == boltLog {
		return boltstore.NewBoltStore(log)
	}
	if err := os.MkdirAll(log, 0o700); err != nil {
		return nil, err
	}
	meta := new(metadb.BoltMetaDB)
	w, err := wal.Open(log, wal.WithMetaStore(meta), wal.WithSegmentSize(4<<10), wal.WithLogger(hclog.NewNullLogger()))
	return walStore{w, meta}, err
}

type oldServer struct {
	*hashicorp.Raft
	id        hashicorp.ServerID
	link      *link
	transport *hashicorp.NetworkTransport
	commands  atomic.Int64
}

func serve(log string) error {
	dir := filepath.Dir(log)
	logs, logErr := openStore(log)
	snapshots, snapshotErr := hashicorp.NewFileSnapshotStore(dir, 2, io.Discard)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(logErr, snapshotErr, err); err != nil {
		return err
	}
	s := &oldServer{id: hashicorp.ServerID(filepath.Base(dir)), link: &link{Listener: listener}}
	s.transport = hashicorp.NewNetworkTransport(s.link, 2, time.Minute, io.Discard)
	config := hashicorp.DefaultConfig()
	config.LocalID, config.LogOutput = s.id, io.Discard
	config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = time.Hour, time.Hour, time.Hour
	config.SnapshotInterval, config.SnapshotThreshold, config.TrailingLogs = 20*time.Millisecond, 120, 20
	if s.Raft, err = hashicorp.NewRaft(config, new(ledger), logs, logs, snapshots, s.transport); err != nil {
		return err
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		answer, err := s.obey(words[0], words[1:])
		if err != nil {
			return fmt.Errorf("%s: %s: %w", s.id, words[0], err)
		}
		fmt.Println("answer", answer)
	}
	return nil
}

func (s *oldServer) obey(order string, args []string) (answer string, err error) {
	switch order {
	case "address":
		return s.link.Addr().String(), nil
	case "stat":
		return s.Stats()[args[0]], nil
	case "bootstrap":
		var c hashicorp.Configuration
		for _, arg := range args {
			id, address, _ := strings.Cut(arg, "=")
			c.Servers = append(c.Servers, hashicorp.Server{ID: hashicorp.ServerID(id), Address: hashicorp.ServerAddress(address)})
		}
		err = s.BootstrapCluster(c).Error()
	case "campaign":
		request := hashicorp.TimeoutNowRequest{ProtocolVersion: hashicorp.ProtocolVersionMax}
		err = s.transport.TimeoutNow(s.id, s.transport.LocalAddr(), &request, new(hashicorp.TimeoutNowResponse))
	case "snapshot":
		if err = s.Snapshot().Error(); errors.Is(err, hashicorp.ErrNothingNewToSnapshot) {
			err = nil
		}
	case "cut", "heal":
		s.link.set(order == "cut")
	case "write":
		count, _ := strconv.Atoi(args[1])
		writers, _ := strconv.Atoi(args[2])
		for range writers {
			go s.write(args[0], count/writers)
		}
	}
	return "", err
}

// write applies commands one by one, and prints each that is acknowledged.
func (s *oldServer) write(prefix string, count int) {
	for range count {
		command := fmt.Sprintf("%s-%s-%d", prefix, s.id, s.commands.Add(1))
		if future := s.Apply([]byte(command), 0); future.Error() == nil {
			fmt.Println("acknowledged", future.Index(), command)
		}
	}
}

// link is a StreamLayer that can be cut. A cut link leaves its callers waiting, so they do not back off for long.
type link struct {
	net.Listener
	mu    sync.Mutex
	isCut bool
	conns []net.Conn
}

// set closes all connections, also those that have waited during a cut.
func (l *link) set(isCut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range l.conns {
		conn.Close()
	}
	l.isCut, l.conns = isCut, nil
}

// admit registers a connection, and reports whether it may be used.
func (l *link) admit(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = append(l.conns, conn)
	return !l.isCut
}

func (l *link) Accept() (net.Conn, error) {
	for {
		if conn, err := l.Listener.Accept(); err != nil || l.admit(conn) {
			return conn, err
		}
	}
}

func (l *link) Dial(address hashicorp.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", string(address), timeout)
	if err == nil && !l.admit(conn) {
		return nil, errors.Join(errors.New("the link is cut"), conn.Close())
	}
	return conn, err
}
