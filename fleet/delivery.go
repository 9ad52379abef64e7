package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/store"
)

// parallelDeliveries bounds the calls of Config.Deliver for one table on one host, so a receiver that hangs holds up no other table.
const parallelDeliveries = 64

// delivery knows the replicas that have events. A shard without any costs nothing.
type delivery struct {
	slots               sync.Map      // for each name of a table: a chan nothing with a token for each call
	wake                chan struct{} // holds one token while the set has news
	delivered, failures atomic.Uint64

	mu      sync.Mutex
	pending map[raft.GroupID]bool // true while a goroutine delivers for it
	news    []raft.GroupID        // that were added since the last look
}

func newDelivery() delivery {
	return delivery{wake: make(chan struct{}, 1), pending: map[raft.GroupID]bool{}}
}

// note is store.Options.OnEvents.
func (d *delivery) note(group raft.GroupID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, isKnown := d.pending[group]; !isKnown {
		d.pending[group], d.news = false, append(d.news, group)
		select {
		case d.wake <- struct{}{}:
		default:
		}
	}
}

// deliverEvents looks at a replica as soon as it gets events, and then now and again, because it may become the leader.
func (f *Fleet) deliverEvents() {
	d := &f.delivery
	for lookAt := time.Now(); f.pause(f.ctx, time.Until(lookAt), d.wake) == nil; {
		d.mu.Lock()
		groups := d.news
		if d.news = nil; !time.Now().Before(lookAt) {
			groups, lookAt = slices.Collect(maps.Keys(d.pending)), time.Now().Add(f.timeouts(0.5))
		}
		d.mu.Unlock()
		for _, group := range groups {
			f.considerDelivery(group)
		}
	}
}

// considerDelivery begins a delivery if one is due.
func (f *Fleet) considerDelivery(group raft.GroupID) {
	node, ok := f.host.Node(group)
	leads := ok && node.Leader().IsSelf && f.config.Deliver != nil
	f.delivery.mu.Lock()
	defer f.delivery.mu.Unlock()
	if !f.delivery.pending[group] && f.keepPending(group, leads) {
		f.work.Go(func() { f.deliverShard(node, group) })
	}
}

// keepPending forgets a replica that has no events, and reports whether it is being delivered for. The store tells of an
// event after it has published its header, so none is missed. The lock of the delivery is held.
func (f *Fleet) keepPending(group raft.GroupID, isDelivering bool) bool {
	if m := f.store().Machine(group); m == nil || m.Header().Events == 0 {
		delete(f.delivery.pending, group)
		return false
	}
	f.delivery.pending[group] = isDelivering
	return isDelivering
}

// deliverShard delivers while the replica leads and has events.
func (f *Fleet) deliverShard(node *raft.Node, group raft.GroupID) {
	var taken uint64 // the last event that Deliver has taken, unless a command has removed it
	for wait, goesOn := f.timeouts(0.2), true; goesOn; {
		var err error
		if taken == 0 {
			taken, err = f.deliverOnce(node, group)
		}
		if err == nil {
			ctx, cancel := context.WithTimeout(f.ctx, f.timeouts(20))
			if reply := f.propose(ctx, node, store.Command{Op: store.OpDelivered, Number: taken}); reply.Code == store.Done {
				taken, wait = 0, f.timeouts(0.2)
			}
			cancel()
		}
		if err != nil || taken != 0 {
			_ = f.pause(f.ctx, wait, nil)
			wait = min(2*wait, f.timeouts(10))
		}
		leads := node.Leader().IsSelf && f.ctx.Err() == nil
		f.delivery.mu.Lock()
		goesOn = f.keepPending(group, leads)
		f.delivery.mu.Unlock()
	}
}

// deliverOnce passes the oldest events to the application, and returns the number of the last.
func (f *Fleet) deliverOnce(node *raft.Node, group raft.GroupID) (last uint64, err error) {
	m := f.store().Machine(group)
	if m == nil {
		return 0, errors.New("the replica is deleted")
	}
	found, _ := f.delivery.slots.LoadOrStore(m.Header().Table, make(chan nothing, parallelDeliveries))
	slots := found.(chan nothing)
	select {
	case slots <- nothing{}:
		defer func() { <-slots }()
	case <-f.ctx.Done():
		return 0, f.ctx.Err()
	}
	var events []Event
	err = node.View(f.ctx, raft.ReadOptions{Level: raft.ReadLocal}, func(context.Context) error {
		m := f.store().Machine(group)
		stored, err := m.Events()
		for _, e := range stored {
			events, last = append(events, Event{m.Header().Table, int(m.Header().Shard), e.Sequence, e.Data}), e.Sequence
		}
		return err
	})
	if err != nil || len(events) == 0 {
		return 0, cmp.Or(err, errors.New("no event is left"))
	}
	count, table, shard := len(events), events[0].Table, events[0].Shard
	if err = f.callDeliver(node, events); err == nil {
		f.delivery.delivered.Add(uint64(count))
		return last, nil
	}
	if f.ctx.Err() == nil {
		f.delivery.failures.Add(1)
		f.warnings.Warn("keep events", zap.String("because", "Deliver has failed: "+err.Error()), zap.String("table", table), zap.Int("shard", shard))
	}
	return 0, err
}

// callDeliver ends the context of a slow call once another host leads, and so delivers the same events.
func (f *Fleet) callDeliver(node *raft.Node, events []Event) (err error) {
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	watch := time.AfterFunc(f.timeouts(1), func() {
		for leadership := range node.WatchLeader(ctx) {
			if !leadership.IsSelf {
				break
			}
		}
		cancel()
	})
	defer watch.Stop()
	var running sync.WaitGroup
	running.Go(func() {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("it has panicked: %v\n%s", cause, debug.Stack())
			}
		}()
		err = errors.New("it has called runtime.Goexit") // unless it returns
		if err = f.config.Deliver(ctx, events); err != nil {
			err = errors.New(err.Error())
		}
	})
	running.Wait()
	return err
}
