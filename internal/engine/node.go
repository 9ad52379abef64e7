package engine

import (
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/engine/logging"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/scrub"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/transport"
)

// Settings are the fields of a raft.Config that the goroutines of a node or a host need.
type Settings struct {
	ID      proto.NodeID
	Address string
	Cluster string
	Peers   map[proto.NodeID]string
	Join    bool

	HeartbeatInterval, ElectionTimeout time.Duration

	ScrubInterval time.Duration
	ScrubRate     int

	Storage store.Storage // nil: the node uses DataDir
	DataDir string
	Log     wal.Options

	Logger *zap.Logger
}

// Parts are what a [Node] is made of, wherever it runs.
type Parts struct {
	Settings Settings
	Replica  replica.Settings
	Machine  replica.MachineFuncs
	Handler  transport.Handler // the raft.Node, which gets the requests of peers
}

// Node is the inside of a raft.Node: the goroutines around one replica.
type Node struct {
	// Immutable.
	Replica   *replica.Replica
	Handler   transport.Handler
	Scrubber  *scrub.Scrubber
	settings  Settings
	loop      *loop
	home      home
	transport *transport.Transport // for calls; home serves and closes it
	log       *zap.Logger          // never blocks
	logQueue  *logging.Queue       // from log to the user's logger
	started   chan struct{}        // closed once the loop runs
	done      chan struct{}        // closed at the end of Run

	starting sync.Once     // closes started
	storage  store.Storage // set by Run before anything else uses it

	finding atomic.Value // the text of the last damage that was logged

	Events    Watchers[Event]
	watchers  Watchers[replica.Leadership]
	callbacks callbacks

	mu       sync.Mutex // guards what follows
	ran      bool
	stopping bool
	told     replica.Leadership // to the watchers
}

// NodeMaker is [NewNode], or its counterpart on a host.
type NodeMaker func(Parts, *transport.Transport) *Node

// NewNode returns a node that has its own storage, and owns t.
func NewNode(parts Parts, t *transport.Transport) *Node {
	home := &ownHome{feed: newAddressFeed()}
	home.node = newNode(parts, t, home)
	t.SetOwner(home.node.Replica.ReportPanic)
	return home.node
}

func newNode(parts Parts, t *transport.Transport, home home) *Node {
	s := parts.Settings
	logger, lines := logging.NewQueue(s.Logger)
	n := &Node{
		Handler: parts.Handler, Scrubber: scrub.New(s.ScrubInterval, s.ScrubRate),
		settings: s, home: home, transport: t, logQueue: lines,
		started: make(chan struct{}), done: make(chan struct{}),
	}
	n.loop = newLoop(n)
	parts.Replica.Epoch = n.loop.epoch
	n.Replica = replica.New(parts.Replica, parts.Machine, n.loop)
	n.loop.replica, n.callbacks.fail = n.Replica, n.Replica.ReportPanic
	n.showStarting("the node is not running: Run has not been called")
	n.log = logger.WithOptions(zap.WrapCore(home.wrapLog), withEvents(&n.Events)).Named("raft").With(zap.String("node", string(s.ID)))
	return n
}

func (n *Node) showStarting(reason string) {
	n.Replica.ShowInactive(proto.Status{ID: n.settings.ID}, proto.CauseStarting, reason)
}

// Now returns the time on the replica's clock.
func (n *Node) Now() time.Duration { return n.loop.Now() }

// CertificateExpiry returns raft.Metrics.CertificateExpiry.
func (n *Node) CertificateExpiry() time.Time { return n.transport.CertificateExpiry() }
