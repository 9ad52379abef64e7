package fleet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// deliverUnless has Deliver call obstacle first, and fail with it.
func (c *cluster) deliverUnless(obstacle func(context.Context, []Event) error) {
	c.alsoConfigure(func(config *Config) {
		config.Deliver = func(ctx context.Context, events []Event) error {
			if err := obstacle(ctx, events); err != nil {
				return err
			}
			return c.deliver(ctx, events)
		}
	})
}

var errSinkDown = errors.New("the other system is down")

// deliverOnceUp has Deliver fail until the result is set.
func (c *cluster) deliverOnceUp() (isUp *atomic.Bool) {
	isUp = new(atomic.Bool)
	c.deliverUnless(func(context.Context, []Event) error {
		if isUp.Load() {
			return nil
		}
		return errSinkDown
	})
	return isUp
}

// received returns the data of a shard's events, as a system gets them that skips each Sequence that is not new.
func (c *cluster) received(shard int) (data []string) {
	var last uint64
	for _, e := range c.delivered() {
		if e.Shard == shard && e.Sequence > last {
			require.Equal(c.t, "t", e.Table)
			data, last = append(data, string(e.Data)), e.Sequence
		}
	}
	return data
}

// gauges returns the sum for the hosts that run.
func (c *cluster) gauges() (sum admin.FleetGauges) {
	for _, id := range c.running() {
		g := operated{c.host(id)}.Gauges()
		sum.Events, sum.EventBytes, sum.FullestBacklog = sum.Events+g.Events, sum.EventBytes+g.EventBytes, max(sum.FullestBacklog, g.FullestBacklog)
		sum.Delivered, sum.DeliveryFailures = sum.Delivered+g.Delivered, sum.DeliveryFailures+g.DeliveryFailures
	}
	return sum
}

func TestEachFailureOfDeliverIsRepeated(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		var calls atomic.Int64
		c.deliverUnless(func(_ context.Context, events []Event) error {
			switch calls.Add(1) {
			case 1:
				clear(events[0].Data)
				return errSinkDown
			case 2:
				panic("on purpose")
			case 3:
				return (*fs.PathError)(nil)
			case 4:
				runtime.Goexit()
			}
			return nil
		})
		c.begin(1, 1)
		c.execute("h1", add("k", 1))
		time.Sleep(5 * time.Second)
		require.Equal(t, []string{"k 1"}, c.received(0))
		require.Equal(t, admin.FleetGauges{Delivered: 1, DeliveryFailures: 4}, c.gauges())
	})
}

func TestEventsArriveInOrderAcrossFailuresAndLeaders(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		var calls atomic.Int64
		c.deliverUnless(func(ctx context.Context, events []Event) error {
			if calls.Add(1)%2 == 0 {
				return errors.Join(c.deliver(ctx, events[:len(events)/2]), errSinkDown)
			}
			return nil
		})
		c.begin(3, 1)
		var want []string
		for i := range 60 {
			r := add("k", i)
			c.execute("h1", r)
			want = append(want, string(r.Data))
			c.refusal("h1", add("k", -1e6))
			if time.Sleep(50 * time.Millisecond); i == 15 || i == 30 {
				leader, _ := c.rolesInFirstShard()
				c.crash(leader)
				c.start(leader)
			}
		}
		c.eventually("all have arrived", func() bool { return len(c.received(0)) == len(want) && c.gauges().Events == 0 })
		require.Equal(t, want, c.received(0))
	})
}

func TestEventsOutlastARestartAndAMove(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		isUp := c.deliverOnceUp()
		c.begin(4, 1)
		c.addToEach("h1", 2, 1)
		leader, _ := c.rolesInFirstShard()
		require.NoError(t, c.host(leader).Retire(c.ctx(time.Minute), leader))
		rest := without(c.running(), leader)
		c.stop(c.running()...)
		isUp.Store(true)
		c.start(rest...)
		c.eventually("they have arrived without a further call", func() bool { return slices.Equal(c.received(0), []string{"k0 1", "k1 1"}) })
	})
}

func TestDeliverThatHangsHoldsUpOnlyItsShardAndItsLeader(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		var hasHung, hasEnded atomic.Bool
		c.deliverUnless(func(ctx context.Context, events []Event) error {
			if events[0].Shard != 0 || hasHung.Swap(true) {
				return nil
			}
			<-ctx.Done()
			hasEnded.Store(true)
			return ctx.Err()
		})
		c.begin(3, 6)
		const keys = 30
		c.addToEach("h1", keys, 1)
		time.Sleep(2 * time.Second)
		waiting := int(c.gauges().Events)
		require.NotZero(t, waiting)
		require.Empty(t, c.received(0))
		require.Len(t, c.delivered(), keys-waiting)

		leader, _ := c.rolesInFirstShard()
		require.NoError(t, c.host(leader).host.Drain(c.ctx(time.Minute), true))
		c.eventually("the next leader has delivered them", func() bool { return len(c.received(0)) == waiting && hasEnded.Load() })
	})
}

func TestEmitWithoutDeliverFailsItsCommand(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		c.alsoConfigure(func(config *Config) { config.Deliver = nil })
		c.begin(1, 1)
		err := c.refusal("h1", add("k", 1))
		require.ErrorAs(t, err, new(*raft.ApplyError))
		require.ErrorContains(t, err, "Config.Deliver")
		require.Empty(t, c.get("h1", "k"))
	})
}

func TestFullBacklogRefusesOnlyCommandsThatEmit(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		const eventBytes = 64 + len("k0 1")
		isUp := c.deliverOnceUp()
		c.limits.EventBytes = 4 * uint64(eventBytes)
		c.alsoConfigure(func(config *Config) { config.Apply = misbehave(applyCounter) })
		c.begin(3, 1)
		c.addToEach("h1", 2, 1)
		g := c.gauges()
		require.Equal(t, []float64{2, 2 * float64(eventBytes), 0.5}, []float64{float64(g.Events), float64(g.EventBytes), g.FullestBacklog})

		c.addToEach("h1", 2, 2)
		r := withIDAt(0, add("k0", 1))
		requireNotAccepted(t, c.refusal("h2", r), raft.ErrOverloaded)
		require.Equal(t, 1.0, c.gauges().FullestBacklog)
		c.execute("h2", Request{Table: "t", Data: []byte("!value 1")})

		isUp.Store(true)
		c.eventually("the backlog is gone", func() bool { return c.gauges().Events == 0 })
		require.EqualValues(t, 4, c.gauges().Delivered)
		require.Equal(t, "3", c.execute("h2", r), "the refusal has not used up the id")
	})
}

func TestDropTableWaitsForDelivery(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		isUp := c.deliverOnceUp()
		c.begin(3, 1)
		c.execute("h1", add("old", 1))
		err := c.host("h2").DropTable(c.ctx(5*time.Second), "t")
		requireUnknown(t, err)
		require.ErrorContains(t, err, "wait for Deliver")
		requireNotAccepted(t, c.refusal("h3", add("k", 1)), ErrNoTable)

		isUp.Store(true)
		require.NoError(t, c.host("h2").DropTable(c.ctx(time.Minute), "t"))
		require.Equal(t, []string{"old 1"}, c.received(0))

		require.NoError(t, c.host("h2").CreateTable(c.ctx(time.Minute), "t", 1))
		c.execute("h1", add("new", 1))
		c.eventually("the new table has later numbers", func() bool { return slices.Equal(c.received(0), []string{"old 1", "new 1"}) })
	})
}

func TestSequenceDoesNotRepeatAfterARecovery(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(3, 1)
		c.execute("h1", add("kept", 1))
		c.get("h1", "kept")
		c.stop("h1")
		want := []string{"kept 1"}
		for i := range 3 {
			c.execute("h2", add("lost", i))
			want = append(want, fmt.Sprint("lost ", i))
		}
		c.eventually("they have arrived", func() bool { return slices.Equal(c.received(0), want) })
		c.wipe("h2", "h3")

		dir := filepath.Join(c.dir, "h1")
		survivor, err := raft.InspectHost(t.Context(), dir)
		require.NoError(t, err)
		require.NoError(t, raft.RecoverHost(t.Context(), dir, survivor))
		c.start("h1")
		require.Equal(t, "1", c.execute("h1", add("lost", 1)))
		c.eventually("it has a later number", func() bool { return slices.Equal(c.received(0), append(want, "lost 1")) })
	})
}
