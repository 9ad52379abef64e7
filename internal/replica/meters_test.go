package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

// meteredBatch returns a function that does all the metering of one batch of commands on a leader. That is the
// time of its arrival, and the turns in which it is appended, written, committed and applied.
func meteredBatch(t testing.TB, commands int) func() {
	r, _ := newManualReplica(t)
	v, b := r.driver.View(), &batch{Proposals: make([]driver.Proposal, commands)}
	task := &driver.ApplyTask{First: 1, Last: proto.Index(commands), Waiting: []driver.WaitingRun{{Proposals: b.Proposals}}}
	var proposing, answer dequeued
	proposing.batches, answer.events = []*batch{b}, []core.Event{&core.ResponseReceived{}}
	saving, applying, nothing := driver.Work{Save: new(proto.SaveBatch)}, driver.Work{Apply: task}, driver.Work{}
	epoch := time.Now()
	return func() {
		b.arrived, b.Appended.Index = time.Since(epoch), v.Applied+1
		r.turnMeter.observe(1, &proposing, &saving, &v, r.files)
		v.Durable = v.Applied + proto.Index(commands)
		r.turnMeter.observe(2, &answer, &nothing, &v, r.files)
		v.Commit = v.Durable
		r.turnMeter.observe(3, &answer, &applying, &v, r.files)
		v.Applied = v.Commit
		r.turnMeter.observe(4, &answer, &nothing, &v, r.files)
	}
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
