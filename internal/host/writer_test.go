package host

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/replica"
)

// steppedClock is an environment that only tells the time.
type steppedClock struct {
	Env
	now time.Duration
}

func (c *steppedClock) Now() time.Duration { return c.now }

func TestWriterYieldsWhileSavesArrive(t *testing.T) {
	for name, test := range map[string]struct {
		lastWrite int // its saves
		arriving  int // one during each yield
		yieldTime time.Duration
		yields    int
	}{
		"not busy":         {lastWrite: busySaves - 1, arriving: 10},
		"nothing arrives":  {lastWrite: busySaves, yields: quietYields},
		"saves arrive":     {lastWrite: busySaves, arriving: 10, yields: 10 + quietYields},
		"yields take long": {lastWrite: busySaves, arriving: 10, yieldTime: maxGathering / 2, yields: 2},
	} {
		t.Run(name, func(t *testing.T) {
			clock, yields := &steppedClock{now: time.Hour}, 0
			h := &Host{env: clock, Budgets: new(replica.Budgets)}
			h.noteSaves(test.lastWrite)
			h.GatherSaves(func() {
				clock.now += test.yieldTime
				if yields++; yields <= test.arriving {
					h.writer.queue = append(h.writer.queue, new(save))
				}
			})
			require.Equal(t, test.yields, yields)
		})
	}
}
