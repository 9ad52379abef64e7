package replica

import (
	"errors"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/reading"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica/meter"
	"github.com/raft/raft/internal/store"
)

// Meters are the counters behind raft.Metrics, which documents what they mean. Any goroutine may read them.
//
// To add a metric, add a field here, list it for [Meters.Add], and count it in the method of [turnMeter] that sees its cause. If no turn
// shows the cause, count it in the core and pass the count on in [driver.View]. CONTRIBUTING.md has all steps.
type Meters struct {
	Stages meter.Stages // how long commands take on a leader, by stage

	// Durations, except for ApplyEntries.
	Apply, ApplyEntries meter.Histogram // of each task of the applier, and its number of entries
	Sync                meter.Histogram // of each write to the log
	Election            meter.Histogram // of each time without a known leader
	Read                meter.Histogram // of each wait for a majority or for the leader
	Snapshot, Restore   meter.Histogram // of writing and of restoring a snapshot

	Committed, NotLeader, Refused, Unknown atomic.Uint64                      // proposals by outcome; package raft counts most of Refused
	Leaders, Won, Lost                     atomic.Uint64                      // changes of the leader, and this node's elections
	Written                                atomic.Uint64                      // bytes of entries
	Sent, Received                         atomic.Uint64                      // bytes of snapshots
	Segments                               atomic.Int64                       // files of the log; sampled each second
	Reads                                  [proto.ReadLocal + 1]atomic.Uint64 // by level
	Leased                                 meter.Counter                      // reads that ReadByLease has answered

	oldestAt atomic.Int64 // when the first entry of the log has come, plus 1 ns; 0: there is none

	mu         sync.Mutex // guards what follows
	applyRate  meter.Rate
	readRate   meter.Rate
	ratedReads uint64 // those that readRate has got
	peerErrors map[proto.NodeID]uint64
}

// turnMeter updates the Meters once per turn, from the driver's input, output and view.
// It uses the time of the turn, and does no work per command.
type turnMeter struct {
	*Meters
	saving, applying, writing meter.Span

	ages      meter.Ages
	sampledAt time.Duration
	unsampled uint64 // entries given to the applier since

	campaign    proto.Term    // in which this node is a candidate; 0: in none
	ledTerm     proto.Term    // the last one whose leader was known
	hasLeader   bool          // at present
	leaderSince time.Duration // when hasLeader or ledTerm last changed
}

// observe counts one turn. in is what the driver got, w is the work that it returned, and v is its state
// afterwards.
func (o *turnMeter) observe(now time.Duration, in *dequeued, w *driver.Work, v *driver.View, files store.LogFiles) {
	o.observeDeferred(&in.deferral, v)
	o.observeEvents(v, in.events)
	o.observeLeader(now, v)
	for _, b := range in.batches {
		if first := uint64(b.Appended.Index); first > 0 {
			o.Stages.Append(now, b.arrived, first+uint64(len(b.Proposals))-1, len(b.Proposals))
		}
	}
	o.Stages.Advance(now, uint64(v.Durable), uint64(v.Commit), uint64(v.Applied))
	o.observeWork(now, v, w)
	if o.sampledAt == 0 || now >= o.sampledAt+time.Second || v.IsAsleep { // a sleeper may make no further turn
		o.sampledAt = now
		o.observeLog(now, v)
		o.observeRate(now)
		o.Segments.Store(int64(files.Segments()))
	}
}

func (o *turnMeter) observeRate(now time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.applyRate.Add(now, o.unsampled)
	o.unsampled = 0
	reads := o.Leased.Load()
	for level := range o.Reads {
		reads += o.Reads[level].Load()
	}
	o.readRate.Add(now, reads-o.ratedReads)
	o.ratedReads = reads
}

// observeLog records when the first entry of the log has come.
func (o *turnMeter) observeLog(now time.Duration, v *driver.View) {
	var oldestAt int64
	if at, ok := o.ages.Oldest(now, uint64(v.First), uint64(v.Last)); ok {
		oldestAt = int64(at) + 1
	}
	o.oldestAt.Store(oldestAt)
}

// observeDeferred ends the times of a write and of a task whose results have waited for this turn.
func (o *turnMeter) observeDeferred(d *deferral, v *driver.View) {
	if d.savedAt > 0 {
		o.saving.End(d.savedAt)
		o.Stages.Advance(d.savedAt, uint64(v.Durable), 0, 0)
	}
	if d.appliedAt > 0 {
		o.applying.End(d.appliedAt)
		o.Stages.Advance(d.appliedAt, 0, 0, uint64(v.Applied))
	}
}

// observeEvents counts the driver's input: reads, failed requests and chunks of snapshots.
func (o *turnMeter) observeEvents(v *driver.View, events []core.Event) {
	for _, event := range events {
		switch e := event.(type) {
		case *reading.Wait:
			o.Reads[min(e.Options.Level, proto.ReadLocal)].Add(uint64(max(1, 1+e.Others)))
		case *core.ResponseReceived:
			if e.Err != nil {
				o.countError(v, e.From)
			} else if chunk, ok := e.Request.(*proto.InstallSnapshot); ok {
				o.Sent.Add(uint64(len(chunk.Data)))
			}
		case core.AppendLost:
			o.countError(v, e.To)
		case core.ChunkStored:
			o.Received.Add(uint64(len(e.Chunk.Request.Data)))
		}
	}
}

// countError counts a failed request, and forgets nodes that are no members.
func (o *turnMeter) countError(v *driver.View, peer proto.NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.addErrors(peer, 1)
	maps.DeleteFunc(o.peerErrors, func(id proto.NodeID, _ uint64) bool {
		_, member := v.Configuration.Member(id)
		return !member
	})
}

// observeLeader counts changes of the driver's state: elections and new leaders.
func (o *turnMeter) observeLeader(now time.Duration, v *driver.View) {
	switch {
	case o.campaign > 0 && o.campaign == v.SendsIn:
		o.Won.Add(1)
	case o.campaign > 0 && (o.campaign < v.Term || v.Role != proto.Candidate):
		o.Lost.Add(1)
	}
	o.campaign = 0
	if v.Role == proto.Candidate && v.SendsIn == 0 {
		o.campaign = v.Term
	}
	hasLeader := v.Leader != ""
	isNew := hasLeader && o.ledTerm != v.Term
	if hasLeader == o.hasLeader && !isNew {
		return
	}
	if !o.hasLeader {
		o.Election.Time(now-o.leaderSince, 1)
	}
	if isNew {
		o.ledTerm = v.Term
		o.Leaders.Add(1)
	}
	o.hasLeader, o.leaderSince = hasLeader, now
	o.Stages.Reset()
}

// observeWork counts the driver's output: writes, snapshots, tasks of the applier, and the outcomes of proposals.
func (o *turnMeter) observeWork(now time.Duration, v *driver.View, w *driver.Work) {
	if w.Save != nil {
		o.saving.Begin(now, &o.Sync)
		o.Written.Add(uint64(w.Save.Entries.Size()))
	} else if !v.Saving {
		o.saving.End(now)
	}
	if job := w.Snapshot; job != nil && job.Kind == proto.ToFile || w.Rebuild != nil {
		o.writing.Begin(now, &o.Snapshot)
	} else if !v.WritingSnapshot {
		o.writing.End(now)
	}
	switch task := w.Apply; {
	case task == nil && v.Applying:
	case task == nil || task.Capture != nil || task.Check != nil:
		o.applying.End(now)
	case task.Restore != proto.EntryID{}:
		o.applying.Begin(now, &o.Restore)
	default:
		o.applying.Begin(now, &o.Apply)
		o.ApplyEntries.Add(uint64(task.Last-task.First+1), 1)
		o.unsampled += uint64(task.Last - task.First + 1)
		for _, run := range task.Waiting {
			o.Committed.Add(uint64(len(run.Proposals)))
		}
	}
	for _, run := range w.Failed {
		if run.First > 0 {
			o.Unknown.Add(uint64(len(run.Proposals)))
		} else if errors.Is(run.Err, proto.ErrDiskFull) {
			o.Refused.Add(uint64(len(run.Proposals)))
		} else {
			o.NotLeader.Add(uint64(len(run.Proposals)))
		}
	}
	if w.Readers > 0 {
		o.Read.Time(now-w.ReadersSince, w.Readers)
	}
}

// ErrorsByPeer returns a copy of the counts of failed requests.
func (m *Meters) ErrorsByPeer() map[proto.NodeID]uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.peerErrors)
}

// EntriesPerSecond returns how many entries were applied lately, to two decimal places.
func (m *Meters) EntriesPerSecond(now time.Duration) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return math.Round(100*m.applyRate.PerSecond(now)) / 100
}

// ReadsPerSecond is EntriesPerSecond for reads of any level.
func (m *Meters) ReadsPerSecond(now time.Duration) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return math.Round(100*m.readRate.PerSecond(now)) / 100
}

// OldestEntryAge returns roughly how long the log has held its first entry, or 0 if it is empty.
func (m *Meters) OldestEntryAge(now time.Duration) time.Duration {
	if at := m.oldestAt.Load(); at > 0 {
		return max(0, now-time.Duration(at-1))
	}
	return 0
}

// Add adds the counters and histograms of other, and not what it says about the present.
func (m *Meters) Add(other *Meters) {
	counters, histograms := m.counters(), m.histograms()
	for i, counter := range other.counters() {
		if n := counter.Load(); n > 0 {
			counters[i].Add(n)
		}
	}
	for i, histogram := range other.histograms() {
		histograms[i].Merge(histogram)
	}
	m.Leased.Add(other.Leased.Load())

	other.mu.Lock() // first, because a sum is never added to one of its parts
	defer other.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	for peer, count := range other.peerErrors {
		m.addErrors(peer, count)
	}
}

// addErrors is called with mu held.
func (m *Meters) addErrors(peer proto.NodeID, count uint64) {
	if m.peerErrors == nil {
		m.peerErrors = map[proto.NodeID]uint64{}
	}
	m.peerErrors[peer] += count
}

func (m *Meters) counters() []*atomic.Uint64 {
	return []*atomic.Uint64{
		&m.Committed, &m.NotLeader, &m.Refused, &m.Unknown, &m.Leaders, &m.Won, &m.Lost, &m.Written, &m.Sent, &m.Received,
		&m.Reads[proto.ReadLinearizable], &m.Reads[proto.ReadConfirmed], &m.Reads[proto.ReadLocal],
	}
}

func (m *Meters) histograms() []*meter.Histogram {
	return []*meter.Histogram{
		&m.Stages.Total, &m.Stages.Queue, &m.Stages.Disk, &m.Stages.Network, &m.Stages.Apply,
		&m.Apply, &m.ApplyEntries, &m.Sync, &m.Election, &m.Read, &m.Snapshot, &m.Restore,
	}
}
