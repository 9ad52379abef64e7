package engine

import (
	"context"
	"fmt"
	"runtime"
	"sync"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/engine/workpool"
	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/scrub"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/transport"
	"github.com/raft/raft/internal/transport/rpc"
)

// hostWorkers are the goroutines that a Host has for all its replicas. They decide nothing.
type hostWorkers struct {
	pool        workpool.Pool // runs the turns and the appliers
	writable    chan struct{} // holds one token while the disk writer has work
	feed        *addressFeed
	workers     sync.WaitGroup
	stopWorking context.CancelFunc

	pulsing      chan struct{}  // holds one token while the pulser has work
	pulseCalls   sync.WaitGroup // with the pulser; grows only until pulseContext ends
	pulseContext context.Context
	cancelPulses context.CancelFunc
}

func newHostWorkers() hostWorkers {
	ctx, cancel := context.WithCancel(context.Background())
	return hostWorkers{writable: make(chan struct{}, 1), pulsing: make(chan struct{}, 1), feed: newAddressFeed(), pulseContext: ctx, cancelPulses: cancel}
}

// hostEnv is the [host.Env] of a Host.
type hostEnv struct{ *Host }

func (e hostEnv) Start(t *host.Tenant)                      { e.homeOf(t).start() }
func (e hostEnv) UpdatePeers(peers map[proto.NodeID]string) { e.feed.send(peers) }
func (e hostEnv) Fail(err error)                            { e.cancel(hostFailure{err}) }

func (e hostEnv) WakeWriter() { signal(e.writable) }

// signal puts a token into a channel, unless that has one.
func signal(tokens chan<- struct{}) {
	select {
	case tokens <- struct{}{}:
	default:
	}
}

// startWorkers starts the workers. They outlast a failure of the host, because its replicas need them to stop.
func (h *Host) startWorkers() {
	ctx, cancel := context.WithCancel(context.Background())
	h.stopWorking = cancel
	c, log := &h.settings, h.shared.Log()
	h.workers.Go(func() { h.write(ctx) })
	h.workers.Go(func() {
		var warner listenWarner
		h.feed.run(ctx, func(peers map[proto.NodeID]string) {
			if h.isStopping() { // connections stay for the last answers
				return
			}
			h.transport.UpdatePeers(peers)
			warner.check(c, h.transport, h.log, peers)
		})
	})
	h.workers.Go(func() { scrub.New(c.ScrubInterval, c.ScrubRate).Run(ctx, h.scrub) })
	h.workers.Go(func() { watchLog(ctx, c.ElectionTimeout, log.CheckName, h.failForDamage) })
	h.workers.Go(func() { h.watchSpace(ctx) })
	hostEnv{h}.WakeWriter() // the log may need cleaning
}

func (h *Host) stopWorkers() {
	h.stopWorking()
	h.feed.close()
	h.workers.Wait()
	h.pool.Close()
	h.watches.running.Wait()
}

// write is the disk writer.
func (h *Host) write(ctx context.Context) {
	for {
		select {
		case <-h.writable:
		case <-ctx.Done():
			return
		}
		for more := true; more && ctx.Err() == nil; more = h.shared.Write() {
			h.shared.GatherSaves(runtime.Gosched)
		}
	}
}

// scrub is one pass over the files of all replicas.
func (h *Host) scrub(pace vfs.Pace) error {
	if err := h.shared.ScrubLog(pace); store.IsDamage(err) {
		h.log.Warn("rewrite the log", zap.String("because", proto.ErrorText(err)))
	} else if err != nil {
		return err
	}
	for _, home := range h.sortedHomes() {
		home.scrub(pace)
	}
	return nil
}

// failForDamage stops the host, because the file that it writes to is gone.
func (h *Host) failForDamage(err error) {
	hostEnv{h}.Fail(fmt.Errorf("raft: the log of host %s is damaged: %w", h.settings.ID, store.DiskError(err)))
}

// leaderWatches waits for the end of other hosts' processes, with one goroutine for all the groups that a host leads.
type leaderWatches struct {
	running sync.WaitGroup

	mu     sync.Mutex // guards byHost, and the followers of each watch
	byHost map[proto.NodeID]*leaderWatch
}

type leaderWatch struct {
	followers map[*replica.Replica]proto.Term
	cancel    context.CancelFunc
}

// add has the end of a leader's process reported to a follower, until stop is called.
func (w *leaderWatches) add(ctx context.Context, tcp *transport.TCP, leader proto.NodeID, follower *replica.Replica, term proto.Term) (stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	watch := w.byHost[leader]
	if watch == nil {
		watch = &leaderWatch{followers: map[*replica.Replica]proto.Term{}}
		ctx, watch.cancel = context.WithCancel(ctx)
		if w.byHost == nil {
			w.byHost = map[proto.NodeID]*leaderWatch{}
		}
		w.byHost[leader] = watch
		w.running.Go(func() {
			for tcp.Connections.AwaitEnd(ctx, string(leader), rpc.AnyIncarnation) {
				w.report(watch)
			}
		})
	}
	watch.followers[follower] = term
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(watch.followers, follower)
		if len(watch.followers) == 0 {
			watch.cancel()
			delete(w.byHost, leader)
		}
	}
}

func (w *leaderWatches) report(watch *leaderWatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for follower, term := range watch.followers {
		follower.LeaderEnded(term)
	}
}
