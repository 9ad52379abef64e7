package engine

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/host"
	"github.com/raft/raft/internal/host/overview"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/scrub"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/transport"
)

// hostedHome is the [home] of one run of a replica on a [Host].
type hostedHome struct {
	host   *Host
	tenant *host.Tenant

	made  chan struct{} // closed once node or err is set
	node  *Node
	err   error       // why there is no node
	saved func(error) // the replica's method, bound once

	viewed overview.Replica // set with node

	mu          sync.Mutex // guards what follows
	hasDisk     bool       // workers may be added to the loop
	isScrubbing bool       // the node's scrubber is one of them
}

// start opens the replica and runs it, in the background.
func (h *hostedHome) start() {
	if !h.host.goActive(h.run) {
		h.refuse(proto.StoppedError(h.host.settings.ID, h.host.Err()))
	}
}

// run starts the node, and leaves it to the workers of the host.
func (h *hostedHome) run() {
	err := errors.New("raft: HostConfig.Open ended the goroutine that it was called from")
	defer func() {
		if err != nil {
			h.refuse(err)
		}
	}()
	n, failure := h.host.open(h.tenant, h.tenant.Peers(), h.askInitialMembers, h.newNode)
	if err = failure; err != nil {
		h.logRefusal(err)
		return
	}
	_ = n.claimRun() // nobody else has the node
	h.node, h.saved = n, n.Replica.Saved
	h.viewed = overview.Replica{Replica: n.Replica, Scrubber: n.Scrubber, RequestStatus: n.Replica.RequestStatus}
	if !h.host.publish(h) {
		h.node, err = nil, proto.StoppedError(n.settings.ID, h.host.Err())
		return
	}
	h.host.warnOfNoChecker(n)
	close(h.made)
	h.host.active.Add(1)
	n.run(h.host.ctx, func(error) { h.host.active.Done() })
}

// refuse ends a run that has no node.
func (h *hostedHome) refuse(err error) {
	h.err = err
	h.end(err)
	h.host.mu.Lock()
	delete(h.host.starts, h.tenant)
	h.host.mu.Unlock()
	close(h.made)
}

func (h *hostedHome) newNode(parts Parts, t *transport.Transport) *Node {
	h.tenant.Configure(&parts.Replica)
	parts.Settings.ScrubInterval = -1 // the host makes the slow passes
	n := newNode(parts, t, h)
	n.log = n.log.With(zap.Uint64("group", uint64(h.tenant.Group)))
	return n
}

// askInitialMembers is a [host.AskFunc].
func (h *hostedHome) askInitialMembers() []error {
	questions := h.tenant.Questions()
	if len(questions) == 0 {
		return nil
	}
	h.tenant.Routes.Name(proto.OnlyAt(h.tenant.Peers()))
	h.host.feed.await(h.host.ctx)
	ctx, cancel := context.WithTimeout(h.host.ctx, h.host.settings.HeartbeatInterval)
	defer cancel()
	var calls sync.WaitGroup
	answers := make([]error, len(questions))
	for i, request := range questions {
		calls.Go(func() { _, answers[i] = h.host.transport.Call(ctx, request.To, request) })
	}
	calls.Wait()
	return answers
}

// patience is how long the start of a host waits for a replica that gets no further.
func (h *hostedHome) patience() time.Duration { return 10 * h.host.settings.ElectionTimeout }

// awaitServing waits until the replica has read its files, has ended, or has taken too long.
func (h *hostedHome) awaitServing() {
	ctx, cancel := context.WithTimeout(h.host.ctx, h.patience())
	defer cancel()
	select {
	case <-h.made:
	case <-ctx.Done():
		return
	}
	if h.node != nil {
		select {
		case <-h.node.started:
		case <-h.node.done:
		case <-ctx.Done():
		}
	}
}

// awaitCatchingUp waits until the state machine has what was committed, for as long as it gets further.
func (h *hostedHome) awaitCatchingUp() {
	if h.host.home(h.tenant.Group) != h {
		return
	}
	for applied := proto.Index(0); ; {
		ctx, cancel := context.WithTimeout(h.host.ctx, h.patience())
		err := h.node.awaitStart(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			return
		}
		before := applied
		if applied = h.node.Status().AppliedIndex; applied == before {
			return
		}
	}
}

func (h *hostedHome) newRunner(l *loop) runner {
	return newPooledRunner(l, &h.host.pool)
}
func (h *hostedHome) directory() replica.Directory { return h.tenant.Directory() }

// checkTransport has nothing to do, because the transport of the host serves already.
func (h *hostedHome) checkTransport(context.Context, []proto.Member) error { return nil }

func (h *hostedHome) openStorage() (store.Storage, *proto.Ticket, error) {
	storage, returning, err := h.tenant.OpenStorage()
	if err != nil {
		return nil, nil, err
	}
	return storage, returning, nil
}

func (h *hostedHome) listen(disk *startedDisk) error {
	if tcp := h.node.transport.TCP(); tcp != nil && disk != nil && h.tenant.Group == 0 {
		tcp.Connections.SetIncarnation(disk.incarnation) // a follower without a host asks for it, to watch this process
	}
	h.tenant.Listen(h.node.Replica)
	return nil
}

func (h *hostedHome) configuredPeers() map[proto.NodeID]string {
	if peers := h.node.settings.Peers; len(peers) > 0 {
		return peers
	}
	return h.host.settings.Peers
}

func (h *hostedHome) addresses() *addressFeed { return h.host.feed }

func (h *hostedHome) watchLeader(tcp *transport.TCP, term proto.Term, leader proto.NodeID, _ uint64) (stop func()) {
	return h.host.watches.add(h.host.ctx, tcp, leader, h.node.Replica, term)
}

func (h *hostedHome) epoch() time.Time           { return h.host.epoch }
func (h *hostedHome) save(batch proto.SaveBatch) { h.tenant.BeginSave(batch, h.saved) }
func (h *hostedHome) awaitSave()                 { h.tenant.AwaitSave() }

func (h *hostedHome) end(err error) {
	h.tenant.End(err)
	h.host.forgetUnlessKept(h.tenant.Group)
}

// The log and the transport stay open for the other replicas.

func (h *hostedHome) closeStorage(bool) error                    { return nil }
func (h *hostedHome) stopListening(context.Context, error) error { return nil }

func (h *hostedHome) beginDisk() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hasDisk, h.isScrubbing = true, false
}

func (h *hostedHome) endDisk() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hasDisk = false
}

// prepareScrub starts the node's scrubber, which on a host only makes the passes that a repair waits for.
func (h *hostedHome) prepareScrub() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.node.loop; h.hasDisk && !h.isScrubbing {
		h.isScrubbing = true
		l.workers.Go(l.scrub)
	}
}

// scrub is the replica's part in a pass of the host, which has read the log. A worker of the loop reads the snapshots,
// and the caller does the pauses. So the node can stop at any moment.
func (h *hostedHome) scrub(pace vfs.Pace) {
	n, reads := h.node, make(chan int)
	h.mu.Lock()
	if l := n.loop; h.hasDisk {
		l.workers.Go(func() {
			defer close(reads)
			h.scrubSnapshots(l.ctx, reads)
		})
	} else {
		close(reads)
	}
	h.mu.Unlock()
	for bytes := range reads {
		_ = pace(bytes) // it fails once the host stops, and then so does the node
	}
}

func (h *hostedHome) scrubSnapshots(ctx context.Context, reads chan<- int) {
	pass := scrub.Pass{Bytes: uint64(h.tenant.LogBytes()), Err: h.tenant.Damage()}
	if pass.Err == nil {
		pass.Err = h.node.Replica.ScrubSnapshots(func(bytes int) error {
			select {
			case reads <- bytes:
				pass.Bytes += uint64(bytes)
			case <-ctx.Done():
			}
			return ctx.Err()
		})
	}
	pass.Ended = time.Now()
	if ctx.Err() == nil {
		h.node.reportFinding(pass.Err)
		h.node.Scrubber.Publish(pass)
	}
}
