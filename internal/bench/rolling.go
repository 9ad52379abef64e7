package main

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// rolling measures how long writes pause while one leader after another is stopped and started again. Callers write through
// the members that are up. A sample is the longest time between two acknowledged writes, from just before Stop until
// the node has caught up.
func (t task) rolling(ctx context.Context, s samples) error {
	c, err := t.openCluster(ctx)
	if err != nil {
		return err
	}
	b := &balancer{last: time.Now()}
	b.route(c.nodes, nil)
	l := &load{bytes: t.Row.Bytes, callers: t.Row.Callers, count: math.MaxInt, do: b.propose, retry: func(context.Context) {}}
	ended := make(chan error, 1)
	go func() { ended <- l.run(samples{}) }() // failed writes are expected, and not reported
	for i := 0; i < t.Row.Trials && err == nil; i++ {
		err = t.restartLeader(ctx, c, b, s)
	}
	l.stage.Store(stopping)
	if err := errors.Join(err, <-ended); err != nil {
		return err
	}
	if err := awaitEqual(ctx, c.states); err != nil {
		return err
	}
	return c.close()
}

// restartLeader takes one sample.
func (t task) restartLeader(ctx context.Context, c *cluster, b *balancer, s samples) (err error) {
	ctx, cancel := context.WithTimeout(ctx, trialLimit)
	defer cancel()
	if err := errors.Join(pause(ctx, leaderWarmUp), c.awaitLeader(ctx)); err != nil {
		return err
	}
	leader := *c.leader.Load()
	i := slices.Index(c.nodes, leader)
	b.resetGap()
	b.route(c.nodes, leader)
	if err := errors.Join(leader.(*ourNode).Stop(ctx), c.closeNode(i)); err != nil {
		return err
	}
	if c.nodes[i], err = t.openNode(i); err != nil {
		return err
	}
	if err := catchUp(ctx, c.nodes[i]); err != nil {
		return err
	}
	b.route(c.nodes, nil)
	gap, err := b.awaitGap(ctx)
	if err == nil {
		s.add(outage, gap.Seconds())
	}
	return err
}

// balancer spreads commands over the members that are up, and times the gaps between acknowledgements.
type balancer struct {
	up atomic.Pointer[[]node]

	mu      sync.Mutex // guards the fields below
	last    time.Time
	longest time.Duration
}

// route sends further commands to all nodes but down, which may be nil.
func (b *balancer) route(nodes []node, down node) {
	up := slices.DeleteFunc(slices.Clone(nodes), func(n node) bool { return n == down })
	b.up.Store(&up)
}

func (b *balancer) propose(ctx context.Context, _ int, command []byte) error {
	up := *b.up.Load()
	err := up[rand.IntN(len(up))].Propose(ctx, command)
	if err == nil {
		b.acknowledge()
	}
	return err
}

func (b *balancer) acknowledge() {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.last, b.longest = now, max(b.longest, now.Sub(b.last))
}

func (b *balancer) resetGap() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.longest = 0
}

// awaitGap returns the longest gap since resetGap. It waits for one more acknowledgement,
// because the gap that is still open may be the longest.
func (b *balancer) awaitGap(ctx context.Context) (time.Duration, error) {
	for began := time.Now(); pause(ctx, time.Millisecond) == nil; {
		b.mu.Lock()
		last, longest := b.last, b.longest
		b.mu.Unlock()
		if last.After(began) {
			return longest, nil
		}
	}
	return 0, errNothingDone
}
