package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/examples/access"
)

// transportTimeout is how long a peer has to answer. It equals the default election timeout.
const transportTimeout = 500 * time.Millisecond

// cluster is three nodes of one process.
type cluster struct {
	peers   map[raft.NodeID]string
	ids     []raft.NodeID // sorted
	log     *zap.Logger   // for the tour's own commands
	nodeLog *zap.Logger
	dir     string // has a data directory for each node
	faults  *faults
	events  *eventLog
	options admin.Options
	access  access.Rules

	// mu guards what follows. While the tour lasts nothing else writes, so it reads without mu.
	mu      sync.Mutex
	members map[raft.NodeID]*member // the running nodes
	latest  map[raft.NodeID]*member // the latest run of each node, even if it has stopped
}

// member is one running node.
type member struct {
	node    *raft.Node
	journal *journal
	admin   http.Handler
	crash   context.CancelFunc // stops it abruptly
}

func newCluster(peers map[raft.NodeID]string, dir string, log *zap.Logger) *cluster {
	return &cluster{
		peers:   peers,
		ids:     slices.Sorted(maps.Keys(peers)),
		log:     log.Named("client"),
		nodeLog: log,
		members: map[raft.NodeID]*member{},
		dir:     dir,
		latest:  map[raft.NodeID]*member{},
		faults:  newFaults(),
		events:  newEventLog(),
	}
}

func (c *cluster) listAddresses() []string {
	var list []string
	for _, id := range c.ids {
		list = append(list, c.peers[id])
	}
	return list
}

// other returns a running node that is not id.
func (c *cluster) other(id raft.NodeID) raft.NodeID {
	for _, other := range c.ids {
		if other != id && c.members[other] != nil {
			return other
		}
	}
	panic("no other node runs")
}

func (c *cluster) dataDir(id raft.NodeID) string { return filepath.Join(c.dir, string(id)+".raft") }

// start creates a node and runs it. A node that ran before reuses its data directory. That holds its vote
// and its log, which the others rely on.
func (c *cluster) start(id raft.NodeID) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	// The transport could listen itself. Listening here distinguishes a busy port from other errors.
	listener, err := net.Listen("tcp", c.peers[id])
	if err != nil {
		return fmt.Errorf("%s: %w\nif another program uses the port, choose others with -base-port", id, err)
	}
	config := raft.NewConfig(id, c.peers[id], c.peers)
	config.DataDir = c.dataDir(id)
	config.SegmentBytes = 1 << 20 // each node preallocates two segments, and a tour needs little
	config.TrailingEntries = 1    // kept behind a snapshot
	config.Logger = c.nodeLog.Named(string(id))
	// The page can start a node that was removed. Without Admit, it would wait to be added.
	config.Admit = func(context.Context, raft.JoinRequest) error { return nil }
	ctx, crash := context.WithCancel(context.Background())
	m := &member{journal: new(journal), crash: crash}
	transport := raft.NewTCPTransport(c.peers, transportTimeout, c.access.TCPOptions(raft.WithListener(listener), c.faults.dialer(c.peers[id]))...)
	if m.node, err = raft.NewNode(config, m.journal, transport); err != nil {
		crash()
		listener.Close()
		return err
	}
	m.admin = admin.Handler(m.node, c.options)
	c.members[id], c.latest[id] = m, m
	go c.events.collect(m.node.Events(context.Background()))
	go m.node.Run(ctx) // runs until stop or crash, which return its error
	return nil
}

// release removes a node from the running ones, and clears its fault.
func (c *cluster) release(id raft.NodeID) *member {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members[id]
	delete(c.members, id)
	c.faults.set(c.peers[id], healthy)
	return m
}

// crash stops a node without notifying the others, and waits until its data directory can be opened again.
func (c *cluster) crash(id raft.NodeID) error {
	m := c.release(id)
	m.crash()
	<-m.node.Done()
	return m.node.Err()
}

// stop stops a node gracefully and waits until it has stopped.
func (c *cluster) stop(ctx context.Context, id raft.NodeID) error {
	m := c.release(id)
	defer m.crash()
	return errors.Join(m.node.Stop(ctx), m.node.Err())
}

// stopAll stops the leader last. Otherwise it would transfer leadership to a node that is about to stop.
func (c *cluster) stopAll(ctx context.Context) error {
	var order []raft.NodeID
	for id, m := range c.members {
		if m.node.Leader().IsSelf {
			order = append(order, id)
		} else {
			order = slices.Insert(order, 0, id)
		}
	}
	var errs []error
	for _, id := range order {
		if err := c.stop(ctx, id); !errors.Is(err, raft.ErrRemoved) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// awaitLeader waits until the node at knows a running leader other than old.
func (c *cluster) awaitLeader(ctx context.Context, at, old raft.NodeID) (raft.NodeID, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	node := c.members[at].node
	for l := range node.WatchLeader(ctx) { // closed when ctx ends or the node does
		if l.Leader != "" && l.Leader != old && c.members[l.Leader] != nil {
			return l.Leader, nil
		}
	}
	if err := node.Err(); err != nil {
		return "", err
	}
	return "", fmt.Errorf("no leader was elected: %s", node.Status().Reason)
}

// propose replicates a command. It finds the leader, and retries while the command has certainly not been accepted.
func (c *cluster) propose(ctx context.Context, command string) (raft.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for {
		if m := c.bestNode(); m != nil {
			result, err := m.node.Propose(ctx, []byte(command))
			if !errors.Is(err, raft.ErrNotAccepted) {
				return result, err
			}
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return raft.Result{}, fmt.Errorf("no leader has accepted the command: %w", context.Cause(ctx))
		}
	}
}

// statuses asks each node directly. Unlike Node.ClusterStatus it sees both sides of a cut.
// A node that is not a member has no role.
func (c *cluster) statuses() []raft.MemberStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []raft.MemberStatus
	members := c.newestConfiguration().Members
	for _, id := range c.ids {
		s := raft.MemberStatus{Member: raft.Member{ID: id, Address: c.peers[id]}}
		if i := slices.IndexFunc(members, func(m raft.Member) bool { return m.ID == id }); i >= 0 {
			s.Member = members[i]
		}
		switch m, fault := c.members[id], c.faults.of(c.peers[id]); {
		case m == nil:
			s.Err = errors.New("stopped")
		case fault == frozen:
			s.Err = errors.New(string(frozen))
		default:
			if s.Err = m.node.Err(); s.Err == nil {
				s.Status = m.node.Status()
			}
		}
		all = append(all, s)
	}
	return all
}

// newestConfiguration returns the status of the node that has the newest configuration. The caller holds mu.
func (c *cluster) newestConfiguration() (newest raft.Status) {
	for _, m := range c.latest {
		if s := m.node.Status(); len(s.Members) > 0 && s.ConfigurationIndex >= newest.ConfigurationIndex {
			newest = s
		}
	}
	return newest
}

// bestNode returns the leader of the highest term, or else a node that answers and preferably has data, or else nil.
func (c *cluster) bestNode() *member {
	var best raft.Status
	for _, m := range c.statuses() {
		s := m.Status
		if s.ID != "" && len(best.Members) == 0 || s.Role == raft.Leader && (best.Role != raft.Leader || s.Term > best.Term) {
			best = s
		}
	}
	return c.running(best.ID)
}

// running returns a node, or nil if it was stopped.
func (c *cluster) running(id raft.NodeID) *member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.members[id]
}

// compact makes the running nodes take a snapshot and drop the entries before it. A leader keeps the entries
// that a follower lacks until that follower has been silent for an election timeout, so compact waits that
// long for away.
func (c *cluster) compact(ctx context.Context, away raft.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for !c.isSilent(away) {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("no leader has missed %s: %w", away, context.Cause(ctx))
		}
	}
	for _, m := range c.members {
		if _, err := m.node.TakeSnapshot(ctx); err != nil {
			return err
		}
	}
	return nil
}

// isSilent reports whether a leader has not heard from a node for an election timeout.
func (c *cluster) isSilent(id raft.NodeID) bool {
	for _, m := range c.members {
		for _, peer := range m.node.Status().Peers { // only a leader has Peers
			if peer.ID == id && peer.LastContact > transportTimeout {
				return true
			}
		}
	}
	return false
}

// awaitEqual waits until all nodes have applied the same commands in the same order, with each acknowledged
// command exactly once. It returns the number of commands.
func (c *cluster) awaitEqual(ctx context.Context, acknowledged []string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for {
		journals := map[raft.NodeID][]string{}
		for id, m := range c.members {
			journals[id] = m.journal.all()
		}
		err := compare(journals, c.ids, acknowledged)
		if err == nil {
			return len(journals[c.ids[0]]), nil
		}
		select {
		case <-ticker.C: // followers learn of the last commit with the next heartbeat
		case <-ctx.Done():
			return 0, err
		}
	}
}
