package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/core/raftlog"
	"github.com/raft/raft/internal/driver/leading"
	proto "github.com/raft/raft/internal/proto"
)

// Probe lets the simulation check a driver's state from outside this package. It does not affect the driver's
// decisions, and its results must not be modified. The library itself uses [View].
type Probe struct{ d *Driver }

// NewProbe returns the probe of a driver. Probes of one driver are equal.
func NewProbe(d *Driver) Probe { return Probe{d} }

// The state of Figure 2 of the Raft paper, and what belongs to it.

func (p Probe) Settings() core.Settings { return p.d.core.Settings() }
func (p Probe) Role() proto.Role        { return p.d.core.Role() }
func (p Probe) Term() proto.Term        { return p.d.core.Term() }
func (p Probe) VotedFor() proto.NodeID  { return p.d.core.VotedFor() }
func (p Probe) Leader() proto.NodeID    { return p.d.core.Leader() }
func (p Probe) Commit() proto.Index     { return p.d.core.Commit() }
func (p Probe) Applied() proto.Index    { return p.d.turn.Applied }
func (p Probe) Kept() proto.Index       { return p.d.state.Kept() }
func (p Probe) Round() uint64           { return p.d.core.Round() }
func (p Probe) Learned() proto.Learned  { return p.d.core.Learned() }
func (p Probe) Damage() error           { return p.d.damage.ToRepair() }

func (p Probe) Status(now time.Duration) proto.Status { return p.d.Status(now, 0, nil) }

// Changes returns the numbers of the last change of the hard state, and of the last one on disk.
func (p Probe) Changes() (last, durable uint64) {
	return p.d.core.LastChange(), p.d.core.DurableChange()
}

// The log and the snapshots.

func (p Probe) Compacted() proto.EntryID               { return p.d.core.Log().Compacted() }
func (p Probe) Last() proto.Index                      { return p.d.core.Log().Last() }
func (p Probe) lastTerm() proto.Term                   { return p.d.core.Log().LastTerm() }
func (p Probe) CachedFrom() proto.Index                { return p.d.core.Log().CachedFrom() }
func (p Probe) Cached(index proto.Index) proto.Entries { return p.d.core.Log().From(index, 1) }
func (p Probe) Snapshot() proto.Index                  { return p.d.core.Snapshot().Index }
func (p Probe) IsReceiving() bool                      { return p.d.core.Incoming() != nil }

// UnsavedBytes returns how much of the disk the entries will take that are not written yet.
func (p Probe) UnsavedBytes() int64 { return p.d.core.Log().BytesAfter(p.d.core.Log().Durable()) }

// TermAt returns the term of an entry, or 0 if the log does not know it.
func (p Probe) TermAt(index proto.Index) proto.Term {
	term, _ := p.d.core.Log().Term(index)
	return term
}

// IsAheadOf reports whether this log is more up-to-date than another one.
func (p Probe) IsAheadOf(other Probe) bool {
	return p.d.core.Log().MoreUpToDate(other.Last(), other.lastTerm())
}

// CapturedSnapshot returns the last entry of the view that is open, unless that is for a checksum or a backup.
func (p Probe) CapturedSnapshot() (proto.Index, bool) {
	return p.d.state.LastCaptured()
}

// Transfers returns how many snapshots this node is sending.
func (p Probe) Transfers() int { return p.d.core.Transfers() }

// Pinned returns Demand.Pinned.
func (p Probe) Pinned() int64 { return p.d.room.Pinned() }

// WitnessRoom returns how many more bytes a witness takes until it is full.
func (p Probe) WitnessRoom() int64 { return p.d.witnessRoom().Left }

// The members.

func (p Probe) Configuration() proto.Configuration { return p.d.core.Configuration() }
func (p Probe) ConfigurationAt(index proto.Index) proto.Configuration {
	return p.d.core.ConfigurationAt(index)
}
func (p Probe) Reconfigured() uint64              { return p.d.core.Reconfigured() }
func (p Probe) Counts(c proto.Configuration) bool { return p.d.core.Counts(c) }
func (p Probe) MayLead() bool                     { return p.d.core.MayLead() }
func (p Probe) IsNew() bool                       { return p.d.core.IsNew() }
func (p Probe) IsLoneInitialMember() bool         { return p.d.core.IsLoneInitialMember() }

// Configurations returns those that are still known, the oldest first.
func (p Probe) Configurations() (all []proto.Configuration) {
	for one := range p.d.core.KnownConfigurations {
		all = append(all, one)
	}
	return all
}

// OutdatedConfigurations returns how many configurations are kept that nothing needs.
func (p Probe) OutdatedConfigurations() (count int) {
	c, earlier := p.d.core, p.Configurations()
	earlier = earlier[:len(earlier)-1]
	for i, one := range earlier {
		count += int(proto.BoolToUint(i > 0 && one.Index <= p.d.turn.Applied))
	}
	return count + int(proto.BoolToUint(len(earlier) > 0 && c.Configuration().Index <= p.d.turn.Applied))
}

// MayHandOverTo reports whether this leader could make a member its successor.
func (p Probe) MayHandOverTo(id proto.NodeID) bool {
	peer := p.d.turn.Follower(id)
	return peer != nil && leading.MaySucceed(&p.d.turn, peer) && !peer.HasOtherIncarnation() && !p.d.turn.LacksCompacted(peer)
}

// AcceptsNameOf reports whether the name of a candidate's cluster allows this node to vote for it.
func (p Probe) AcceptsNameOf(candidate Probe) bool {
	return p.d.core.CheckName(&proto.VoteRequest{Cluster: candidate.d.core.ClaimedName()}) == nil
}

// The comparison of states.

func (p Probe) IsDiverged() bool                   { return p.d.core.IsDiverged() }
func (p Probe) WithholdsState() bool               { return p.d.core.WithholdsState() }
func (p Probe) OwesState() bool                    { return p.d.core.WithholdsNeededSnapshot() }
func (p Probe) Comparison() proto.Comparison       { return p.d.comparison.Tally().Result }
func (p Probe) Differing() []proto.NodeID          { return p.d.comparison.Result(&p.d.turn).Differing }
func (p Probe) ComparedAmong() proto.Configuration { return p.d.comparison.Tally().Members }

// FoundAt returns the last entry at which this node has found a member to differ.
func (p Probe) FoundAt(id proto.NodeID) proto.Index { return p.d.comparison.Tally().FoundAt[id] }

// HasDiffered reports whether a member has said, with its last checksum, that it differed before.
func (p Probe) HasDiffered(id proto.NodeID) bool {
	return p.d.comparison.Tally().Sums[id].DifferedAt > 0
}

// What is held in memory.

func (p Probe) HasReads() bool         { return !p.d.reads.IsEmpty() }
func (p Probe) HasQueuedChanges() bool { return p.d.members.HasQueued() }
func (p Probe) UnfinishedBytes() int   { return p.d.commands.unfinishedBytes }

// CachedBytes returns the weight of the log in memory, and its bound. The weight is 0 while nothing can be dropped.
func (p Probe) CachedBytes() (cached, most int) {
	log, most := p.d.core.Log(), p.d.settings.LogCacheBytes
	switch {
	case len(proto.RunsOf(log.Cached())) == 0 || proto.RunsOf(log.Cached())[0].Last() > log.Durable():
		return 0, most
	case proto.RunsOf(log.Cached())[0].Last() > p.d.turn.Applied:
		return log.CachedBytes(), raftlog.UnappliedCaches*(most+1) - 1 // the log rounds
	default:
		return log.CachedBytes(), most
	}
}

// MostInflightBytes returns the most bytes of entries that are under way to one peer.
func (p Probe) MostInflightBytes() (most int) {
	for _, peer := range p.d.turn.Followers {
		most = max(most, peer.Status(0).InflightBytes)
	}
	return most
}

// The driver's own checks, which panic.

func (p Probe) CheckInvariants() { p.d.core.CheckInvariants() }
func (p Probe) CheckWaiting()    { p.d.checkWaiting() }

// CheckEachStep says whether the driver makes these checks after every step.
func (p Probe) CheckEachStep(on bool) { p.d.verify = on }
