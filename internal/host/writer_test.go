package host

import (
	"cmp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/wal"
)

// steppedClock is an environment that only tells the time.
type steppedClock struct {
	Env
	now time.Duration
}

func (c *steppedClock) Now() time.Duration { return c.now }
func (c *steppedClock) WakeWriter()        {}

func TestWriterYieldsWhileSavesArrive(t *testing.T) {
	for name, test := range map[string]struct {
		lastWrite int // its saves
		arriving  int // one during each yield
		bytes     int // of each
		yieldTime time.Duration
		timeout   time.Duration // of elections; 0: a second
		yields    int
	}{
		"not busy":          {lastWrite: busySaves - 1, arriving: 10},
		"nothing arrives":   {lastWrite: busySaves, yields: quietYields},
		"saves arrive":      {lastWrite: busySaves, arriving: 10, yields: 10 + quietYields},
		"yields take long":  {lastWrite: busySaves, arriving: 10, yieldTime: maxGathering / 2, yields: 2},
		"short timeout":     {lastWrite: busySaves, arriving: 10, yieldTime: time.Millisecond, timeout: 20 * time.Millisecond, yields: 1},
		"the write is full": {lastWrite: busySaves, arriving: 10, bytes: maxWriteBytes / 4, yields: 4},
	} {
		t.Run(name, func(t *testing.T) {
			clock, yields := &steppedClock{now: time.Hour}, 0
			h := &Host{env: clock, Budgets: new(replica.Budgets)}
			h.settings.ElectionTimeout = cmp.Or(test.timeout, time.Second)
			batch := proto.SaveBatch{Entries: proto.MakeEntries(proto.LogEntry{Index: 1, Term: 1, Data: make([]byte, test.bytes)})}
			h.noteSaves(test.lastWrite)
			h.GatherSaves(func() {
				clock.now += test.yieldTime
				if yields++; yields <= test.arriving {
					(&Tenant{host: h}).enqueue(batch, wal.Change{}, nil)
				}
			})
			require.Equal(t, test.yields, yields)
			h.writer.takeSaves()
			require.Zero(t, h.writer.queuedBytes)
		})
	}
}
