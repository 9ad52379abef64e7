package raft

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// meteredBatch returns a function that does all that metrics cost a leader for one batch of commands:
// the time of its arrival, and the turns in which it is appended, written, committed and applied.
func meteredBatch(t testing.TB, commands int) func() {
	r, _ := newManualReplica(t)
	v, b := r.driver.view(), &batch{commandBatch: commandBatch{proposals: make([]proposal, commands)}}
	task := &applyTask{first: 1, last: Index(commands), waiting: []waitingRun{{proposals: b.proposals}}}
	proposing, answer := dequeued{batches: []*batch{b}}, dequeued{events: []driverEvent{answered{}}}
	saving, applying, nothing := work{save: new(SaveBatch)}, work{apply: task}, work{}
	clock := newLoop(nil)
	return func() {
		b.arrived, b.appended.Index = clock.now(), v.applied+1
		r.turnMeter.observe(1, &proposing, &saving, &v, r.files)
		v.durable = v.applied + Index(commands)
		r.turnMeter.observe(2, &answer, &nothing, &v, r.files)
		v.commit = v.durable
		r.turnMeter.observe(3, &answer, &applying, &v, r.files)
		v.applied = v.commit
		r.turnMeter.observe(4, &answer, &nothing, &v, r.files)
	}
}

func TestMetricsAllocateNothing(t *testing.T) {
	require.Zero(t, testing.AllocsPerRun(1000, meteredBatch(t, 16)))
}

func BenchmarkMetrics(b *testing.B) {
	for _, commands := range []int{1, 16, 256} {
		b.Run(fmt.Sprint("batch of ", commands), func(b *testing.B) {
			for meter := meteredBatch(b, commands); b.Loop(); {
				meter()
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*commands), "ns/command")
		})
	}
}
