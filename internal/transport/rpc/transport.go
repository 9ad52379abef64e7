// Package rpc carries calls and ordered streams between nodes over TCP, with or without TLS. It treats
// messages as bytes. The calling package defines their kinds and their meaning.
//
// A [Transport] keeps two connections to each peer that it calls, one for small and
// urgent requests and one for bulk. It makes them when they are needed. Package wire
// describes the bytes, and progress.go when a connection or a request counts as stuck.
package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/guard"
	"github.com/raft/raft/internal/wire"
)

// Transport is one node's end of its connections with all others.
type Transport struct {
	options Options // immutable
	errs    *Errors // options.Errors
	budget  *wire.Budget
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc

	service     atomic.Pointer[service] // nil before Serve
	incarnation atomic.Uint64           // of the node's current storage
	isShared    atomic.Bool             // set by Share
	isCrowded   atomic.Bool             // set by SetCrowded
	stats       counters
	reports     reportLimiter
	tasks       sync.WaitGroup // all goroutines except that of the listener, and handlers, for which their connection waits
	accepting   sync.WaitGroup // the goroutine of the listener

	mu        sync.Mutex // guards what follows; never held across I/O
	closed    bool
	listener  net.Listener
	addresses map[string]string
	links     map[linkKey]*link
	sockets   map[net.Conn]bool // open connections, true for inbound ones
	inbound   int
	served    map[*conn]struct{} // inbound connections after their handshake
}

// Options are the settings of a [Transport]. A field is required unless its zero value has a meaning.
type Options struct {
	// Timeout bounds a round trip. The time to connect and the silence on a connection derive from it.
	Timeout time.Duration

	TLS            func() *tls.Config // called for each new connection; nil: plain text
	Keys           *Keys              // in place of TLS
	PlainText      bool               // allowed beyond loopback, and beside TLS
	AnyName        bool               // certificates need not name their node
	Misuse         error              // if set, Serve and all calls fail with it
	Listener       net.Listener       // nil: Serve listens on the node's address
	ListenAddress  string             // in place of the node's address
	Dial           func(ctx context.Context, address string) (net.Conn, error)
	HasDialer      bool // Dial is the application's, and only it knows what addresses look like
	ReceiveBudget  int  // bytes of received requests without an answer, over all connections
	SendQueue      int  // bytes to be written, for each connection and each stream
	MaxConnections int  // inbound
	Errors         *Errors
}

// Check returns what is wrong with the options, as far as that shows without a peer.
func (o *Options) Check() error {
	switch {
	case o.Misuse != nil:
		return o.Misuse
	case o.Keys != nil && o.TLS != nil:
		return errors.New("WithKey excludes WithTLS and WithCurrentTLS: give one of them")
	}
	if config, _ := o.currentTLS(); config != nil { // one that is missing now may come later
		return checkAuthorities(config)
	}
	return nil
}

// Node is what a transport knows of the node that it serves.
type Node struct {
	ID          string
	Address     string
	Fingerprint [16]byte // of its cluster; zero: not known yet
	Incarnation uint64   // of its storage
	Logger      *zap.Logger
}

type service struct {
	local     Node
	handler   Handler
	keyConfig *tls.Config // nil without Options.Keys
}

var errTransportClosed = errors.New("this node's transport is closed")

// New returns a transport that knows the addresses of peers. It does nothing before Serve.
func New(peers map[string]string, options Options) *Transport {
	t := &Transport{
		options:   options,
		errs:      options.Errors,
		budget:    wire.NewBudget(options.ReceiveBudget),
		addresses: maps.Clone(peers),
		links:     make(map[linkKey]*link),
		sockets:   make(map[net.Conn]bool),
		served:    make(map[*conn]struct{}),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Serve starts accepting connections and returns. It may be called once.
func (t *Transport) Serve(local Node, handler Handler) error {
	if err := t.options.Check(); err != nil {
		return fmt.Errorf("%w: %w", t.errs.Config, err)
	}
	t.checkOwnCertificates(local)
	service := &service{local: local, handler: handler}
	if keys := t.options.Keys; keys != nil {
		var err error
		if service.keyConfig, err = keys.configFor(local.ID); err != nil {
			return fmt.Errorf("%w: %w", t.errs.Config, err)
		}
	}
	if err := t.listen(service); err != nil {
		return err
	}
	t.options.warnOfPlainText(local.Logger)
	return nil
}

func (t *Transport) listen(service *service) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return fmt.Errorf("raft: cannot serve: %w", errTransportClosed)
	}
	if t.listener != nil {
		return errors.New("raft: Serve was called before: a transport serves one node, once")
	}
	local, listener := &service.local, t.options.Listener
	if listener == nil {
		var err error
		address := cmp.Or(t.options.ListenAddress, local.Address)
		if listener, err = net.Listen("tcp", address); err != nil {
			return fmt.Errorf("raft: cannot listen on %q, the address of node %s: %w; "+
				"check that it is an address of this machine and that no other program uses the port, "+
				"or listen elsewhere with WithListenAddress or WithListener", address, local.ID, err)
		}
		if err := t.options.checkLoopback(listener.Addr()); err != nil {
			listener.Close()
			return fmt.Errorf("%w: cannot listen on %q: %w", t.errs.Config, address, err)
		}
	}
	t.listener = listener
	t.SetIncarnation(local.Incarnation)
	t.service.Store(service)
	t.accepting.Go(func() { t.accept(listener, service) })
	return nil
}

// SetIncarnation records that the node's storage was replaced after Serve.
func (t *Transport) SetIncarnation(incarnation uint64) { t.incarnation.Store(incarnation) }

// Share prepares a transport for the requests of many groups, before Serve. Their handler bounds each group, so a
// connection may have far more requests running.
func (t *Transport) Share() { t.isShared.Store(true) }

// SetCrowded says whether frames come from several senders at a time. They are then left to the writers, which let
// other senders run first, so that many frames share a write.
func (t *Transport) SetCrowded(isCrowded bool) { t.isCrowded.Store(isCrowded) }

// Addr returns the address that the transport listens on, nil before Serve.
func (t *Transport) Addr() net.Addr {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.listener == nil {
		return nil
	}
	return t.listener.Addr()
}

// UpdatePeers replaces the addresses of peers without blocking. It closes connections to peers
// whose address has changed or is missing.
func (t *Transport) UpdatePeers(peers map[string]string) {
	t.mu.Lock()
	t.addresses = maps.Clone(peers)
	var stale []*link
	for key, link := range t.links {
		if t.addresses[key.peer] != link.address {
			stale = append(stale, link)
			delete(t.links, key)
		}
	}
	t.mu.Unlock()
	for _, link := range stale {
		link.close(t.errs.AddressChanged)
	}
}

// Close breaks all connections, which ends the contexts of handlers, and waits for the
// handlers to return. It may be called more than once.
func (t *Transport) Close() error {
	t.mu.Lock()
	listener := t.listener
	if listener == nil {
		listener = t.options.Listener // owned even if Serve was never called
	}
	first := !t.closed
	t.closed = true
	t.cancel()
	for socket := range t.sockets {
		socket.Close()
	}
	t.mu.Unlock()

	var err error
	if first && listener != nil {
		err = t.closeListener(listener)
	}
	t.tasks.Wait()
	return err
}

// listenerTimeout is how long Close waits for a listener. One that shares a port may block until the
// owner of the port closes it.
const listenerTimeout = time.Second

func (t *Transport) closeListener(listener net.Listener) error {
	ended := make(chan error, 1)
	go func() {
		err := guard.Call("the listener", listener.Close)
		t.accepting.Wait()
		ended <- err
	}()
	select {
	case err := <-ended:
		return err
	case <-time.After(listenerTimeout):
		t.report("", "leave the listener behind", zap.String("because", "its Close or its Accept does not return"))
		return nil
	}
}

// start runs task on a goroutine that Close waits for. It returns false if the transport is
// closed.
func (t *Transport) start(task func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.tasks.Go(task)
	return true
}
