package raft

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/meter"
)

// meters are the counters behind Metrics.
type meters struct {
	stages                                                       meter.Stages
	apply, applyEntries, sync, election, read, snapshot, restore meter.Histogram

	committed, notLeader, refused, unknown atomic.Uint64
	leaders, won, lost                     atomic.Uint64
	written, sent, received                atomic.Uint64
	segments, oldest                       atomic.Int64
	reads                                  [ReadLocal + 1]atomic.Uint64
	leased                                 meter.Counter

	mu         sync.Mutex // guards peerErrors
	peerErrors map[NodeID]uint64
}

// turnMeter fills the meters from what goes into the driver and what comes out. It
// uses the time of each turn, and does nothing for single commands.
type turnMeter struct {
	*meters
	saving, applying, writing meter.Span

	ages      meter.Ages
	sampledAt time.Duration

	campaign    Term          // in which this node is a candidate; 0: in none
	ledTerm     Term          // the last one whose leader was known
	hasLeader   bool          // at present
	leaderSince time.Duration // when hasLeader or ledTerm last changed
}

// observe counts one turn.
func (o *turnMeter) observe(now time.Duration, in *dequeued, w *work, v *view, files logFiles) {
	o.observeEvents(v, in.events)
	o.observeLeader(now, v)
	for _, b := range in.batches {
		if first := uint64(b.appended.Index); first > 0 {
			o.stages.Append(now, b.arrived, first+uint64(len(b.proposals))-1, len(b.proposals))
		}
	}
	o.stages.Advance(now, uint64(v.durable), uint64(v.commit), uint64(v.applied))
	o.observeWork(now, v, w)
	if o.sampledAt == 0 || now >= o.sampledAt+time.Second {
		o.sampledAt = now
		o.oldest.Store(int64(o.ages.Oldest(now, uint64(v.first), uint64(v.last))))
		o.segments.Store(int64(files.Segments()))
	}
}

func (o *turnMeter) observeEvents(v *view, events []driverEvent) {
	for _, event := range events {
		switch e := event.(type) {
		case *readWait:
			o.reads[min(e.options.Level, ReadLocal)].Add(uint64(max(1, 1+e.others)))
		case answered:
			if e.err != nil {
				o.countError(v, e.from)
			} else if chunk, ok := e.request.(*InstallSnapshot); ok {
				o.sent.Add(uint64(len(chunk.Data)))
			}
		case appendLost:
			o.countError(v, e.to)
		case chunkStored:
			o.received.Add(uint64(len(e.chunk.request.Data)))
		}
	}
}

// countError counts a failed request, and forgets nodes that are no members.
func (o *turnMeter) countError(v *view, peer NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.peerErrors == nil {
		o.peerErrors = map[NodeID]uint64{}
	}
	o.peerErrors[peer]++
	maps.DeleteFunc(o.peerErrors, func(id NodeID, _ uint64) bool {
		_, member := v.configuration.member(id)
		return !member
	})
}

func (o *turnMeter) observeLeader(now time.Duration, v *view) {
	switch {
	case o.campaign == v.term && v.role == Leader:
		o.won.Add(1)
	case o.campaign > 0 && (o.campaign < v.term || v.role != Candidate):
		o.lost.Add(1)
	}
	if o.campaign = 0; v.role == Candidate {
		o.campaign = v.term
	}
	hasLeader := v.leader != ""
	isNew := hasLeader && o.ledTerm != v.term
	if hasLeader == o.hasLeader && !isNew {
		return
	}
	if !o.hasLeader {
		o.election.Time(now-o.leaderSince, 1)
	}
	if isNew {
		o.ledTerm = v.term
		o.leaders.Add(1)
	}
	o.hasLeader, o.leaderSince = hasLeader, now
	o.stages.Reset()
}

func (o *turnMeter) observeWork(now time.Duration, v *view, w *work) {
	if w.save != nil {
		o.saving.Begin(now, &o.sync)
		o.written.Add(uint64(w.save.Entries.Size()))
	} else if !v.saving {
		o.saving.End(now)
	}
	if job := w.snapshot; job != nil && job.backup == nil && !job.forChecksum {
		o.writing.Begin(now, &o.snapshot)
	} else if !v.writingSnapshot {
		o.writing.End(now)
	}
	switch task := w.apply; {
	case task == nil && v.applying:
	case task == nil || task.capture != nil:
		o.applying.End(now)
	case task.restore != EntryID{}:
		o.applying.Begin(now, &o.restore)
	default:
		o.applying.Begin(now, &o.apply)
		o.applyEntries.Add(uint64(task.last-task.first+1), 1)
		for _, run := range task.waiting {
			o.committed.Add(uint64(len(run.proposals)))
		}
	}
	for _, run := range w.failed {
		if run.first > 0 {
			o.unknown.Add(uint64(len(run.proposals)))
		} else {
			o.notLeader.Add(uint64(len(run.proposals)))
		}
	}
	if w.readers > 0 {
		o.read.Time(now-w.readersSince, w.readers)
	}
}
