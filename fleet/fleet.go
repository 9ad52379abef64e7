package fleet

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/fleet/internal/store"
)

const (
	catalogGroup = admin.FleetCatalog
	storeDir     = "shards" // in DataDir
	maxGroups    = 16_384
	maxEntry     = 32 << 20 // the most that a group allows; the catalog and a restore need more than a request may have
)

// Fleet is one host of a fleet. Its methods may be called from any goroutine, and work on any host. Those that take a
// context retry until that ends.
type Fleet struct {
	config   Config // with defaults
	log      *zap.Logger
	warnings *zap.Logger // for what may repeat; it logs each action once in ten seconds
	host     *raft.Host
	catalog  *catalog.Copy

	openStore func() (*store.Store, error) // opens it once, when the host has checked and locked its directory
	opened    atomic.Pointer[store.Store]  // what that has returned
	isServing atomic.Bool                  // the start has succeeded

	leaders   sync.Map // for each raft.GroupID: the raft.NodeID that has led it last
	planner   atomic.Pointer[planner]
	moves     atomic.Uint64
	delivery  delivery
	downloads downloads

	ctx    context.Context // ends when the host begins to stop
	cancel context.CancelFunc
	mu     sync.Mutex     // held to add to work, and to cancel
	work   sync.WaitGroup // all that may use the store outside a replica
	done   chan struct{}
	err    error // set before done is closed
}

// Start starts a host, and returns once it listens and has applied what it knew to be committed. It waits for no other
// host. The fleet owns the transport, even if Start fails. The errors are those of [raft.Host.Start].
func Start(ctx context.Context, config Config, transport raft.Transport) (*Fleet, error) {
	return start(ctx, config, transport, vfs.Default, store.DefaultLimits)
}

func start(ctx context.Context, config Config, transport raft.Transport, fs vfs.FS, limits store.Limits) (_ *Fleet, err error) {
	config = config.withDefaults()
	f := &Fleet{config: config, catalog: catalog.NewCopy(), delivery: newDelivery(), done: make(chan struct{})}
	f.log = config.Host.Logger.Named("fleet").With(zap.String("node", string(config.Host.ID)))
	f.warnings = f.log.WithOptions(zap.WrapCore(func(c zapcore.Core) zapcore.Core { return zapcore.NewSamplerWithOptions(c, 10*time.Second, 1, 0) }))
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.openStore = sync.OnceValues(func() (*store.Store, error) {
		s, err := store.Open(filepath.Join(config.Host.DataDir, storeDir), store.Options{
			FS: fs, Logger: f.warnings, Errors: config.Host.ApplyErrors, OnEvents: f.delivery.note, Limits: limits,
			Apply: func(tx *store.Tx, command []byte) ([]byte, error) { return config.Apply(tx, command) },
			Query: func(tx *store.Tx, query []byte) ([]byte, error) { return config.Query(struct{ Reader }{tx}, query) },
		})
		f.opened.Store(s)
		return s, err
	})
	if err = config.validate(); err == nil {
		f.host, err = raft.NewHost(raft.HostConfig{
			Config: config.Host, Open: f.open, Serve: f.serve, Zone: config.Zone, MaxGroups: maxGroups, BalanceLeaders: true,
		}, transport)
	}
	if err != nil {
		if transport != nil {
			err = errors.Join(err, transport.Close())
		}
		return nil, err
	}
	if err := f.begin(ctx); err != nil {
		f.cancel()
		f.shutDown()
		return nil, err
	}
	f.isServing.Store(true)
	for _, loop := range []func(){f.tendStore, f.followCatalog, f.keepCatalog, f.deliverEvents} {
		f.work.Go(loop)
	}
	go f.stopWhenDue()
	return f, nil
}

func (f *Fleet) begin(ctx context.Context) (err error) {
	if err := f.host.Start(ctx); err != nil {
		return err
	}
	if _, err = f.openStore(); err != nil {
		return err
	}
	if _, hasCatalog := f.host.Node(catalogGroup); !hasCatalog {
		_, err = f.host.Create(ctx, catalogGroup, f.config.Host.Peers)
	}
	if errors.Is(err, raft.ErrConfig) || err != nil && ctx.Err() != nil { // keepCatalog repeats what else fails, and the shards serve meanwhile
		return err
	}
	return nil
}

func (f *Fleet) store() *store.Store { return f.opened.Load() }

// open is raft.HostConfig.Open.
func (f *Fleet) open(group raft.GroupID, isNew bool, config *raft.Config) (raft.StateMachine, error) {
	config.MaxCommandBytes, config.MaxPendingBytes = maxEntry, max(config.MaxPendingBytes, 2*maxEntry)
	config.Admit, config.ApplyErrors = nil, nil
	if group == catalogGroup {
		config.Admit, config.ApplyErrors = f.admit, catalog.Errors
		return f.catalog.Open(), nil
	}
	s, err := f.openStore()
	if err != nil {
		return nil, err
	}
	return s.OpenMachine(group, isNew)
}

// Stop hands over all leadership, stops the host, and waits for that. Calls that are under way fail. If ctx ends first,
// Stop returns its error, and the host continues to stop. It may be called several times.
func (f *Fleet) Stop(ctx context.Context) error {
	f.beginStop()
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return fmt.Errorf("fleet: host %s is still stopping: %w", f.config.Host.ID, ctx.Err())
	}
}

// Done returns a channel that is closed once the host has stopped. It stops by itself only if its disk fails.
// [Fleet.Stop] then returns why.
func (f *Fleet) Done() <-chan struct{} { return f.done }

func (f *Fleet) beginStop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cancel()
}

func (f *Fleet) stopWhenDue() {
	select {
	case <-f.ctx.Done():
	case <-f.host.Done():
	case <-f.store().Failed():
	}
	f.beginStop()
	f.shutDown()
}

// shutDown closes the store last, because a closed database panics.
func (f *Fleet) shutDown() {
	defer close(f.done)
	if s := f.store(); s != nil {
		s.Interrupt()
	}
	_ = f.host.Stop(context.Background()) // it fails only with its context
	f.work.Wait()
	f.err = f.host.Err()
	if s := f.store(); s != nil {
		f.err = errors.Join(f.err, s.Err(), s.Close())
	}
}

// enter reports whether the caller may use the store, until it calls work.Done.
func (f *Fleet) enter() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ctx.Err() == nil {
		f.work.Add(1)
	}
	return f.ctx.Err() == nil
}

// timeouts returns a multiple of the election timeout, by which all waits of a fleet go.
func (f *Fleet) timeouts(n float64) time.Duration {
	return time.Duration(n * float64(f.config.Host.ElectionTimeout))
}

// pause waits for a time, or until wake is ready. It returns why the caller must end, or nil.
func (f *Fleet) pause(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-ctx.Done():
	case <-f.ctx.Done():
	}
	return f.ended(ctx)
}

// each calls do for all items, for some at a time, and returns the first error. It begins none after that.
func each[T any](items []T, parallel int, do func(T) error) error {
	var workers sync.WaitGroup
	var next atomic.Int64
	var first atomic.Pointer[error]
	for range min(parallel, len(items)) {
		workers.Go(func() {
			for i := next.Add(1); i <= int64(len(items)) && first.Load() == nil; i = next.Add(1) {
				if err := do(items[i-1]); err != nil {
					first.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	if workers.Wait(); first.Load() != nil {
		return *first.Load()
	}
	return nil
}
