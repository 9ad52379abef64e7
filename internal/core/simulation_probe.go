package core

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// Probe lets the simulation check a driver's state from outside this package. It does not affect the driver's
// decisions, and its results must not be modified. The library itself uses [View].
type Probe struct{ d *Driver }

// NewProbe returns the probe of a driver. Probes of one driver are equal.
func NewProbe(d *Driver) Probe { return Probe{d} }

// The state of Figure 2 of the Raft paper, and what belongs to it.

func (p Probe) Settings() Settings     { return p.d.core.settings }
func (p Probe) Role() proto.Role       { return p.d.core.role }
func (p Probe) Term() proto.Term       { return p.d.core.currentTerm }
func (p Probe) VotedFor() proto.NodeID { return p.d.core.votedFor }
func (p Probe) Leader() proto.NodeID   { return p.d.core.leader }
func (p Probe) Commit() proto.Index    { return p.d.core.commitIndex }
func (p Probe) Applied() proto.Index   { return p.d.applied }
func (p Probe) Kept() proto.Index      { return p.d.kept }
func (p Probe) Round() uint64          { return p.d.core.round }
func (p Probe) Learned() proto.Learned { return p.d.core.learned }
func (p Probe) Damage() error          { return p.d.damage }

func (p Probe) Status(now time.Duration) proto.Status { return p.d.Status(now, 0, nil) }

// Changes returns the numbers of the last change of the hard state, and of the last one on disk.
func (p Probe) Changes() (last, durable uint64) {
	return p.d.core.lastChange, p.d.core.durableChange
}

// The log and the snapshots.

func (p Probe) Compacted() proto.EntryID               { return p.d.core.log.Compacted() }
func (p Probe) Last() proto.Index                      { return p.d.core.log.Last() }
func (p Probe) lastTerm() proto.Term                   { return p.d.core.log.LastTerm() }
func (p Probe) CachedFrom() proto.Index                { return p.d.core.log.CachedFrom() }
func (p Probe) Cached(index proto.Index) proto.Entries { return p.d.core.log.From(index, 1) }
func (p Probe) Snapshot() proto.Index                  { return p.d.core.snapshot.Index }
func (p Probe) IsReceiving() bool                      { return p.d.core.incoming != nil }

// TermAt returns the term of an entry, or 0 if the log does not know it.
func (p Probe) TermAt(index proto.Index) proto.Term {
	term, _ := p.d.core.log.Term(index)
	return term
}

// IsAheadOf reports whether this log is more up-to-date than another one.
func (p Probe) IsAheadOf(other Probe) bool {
	return p.d.core.log.MoreUpToDate(other.Last(), other.lastTerm())
}

// CapturedSnapshot returns the last entry of the view that is open, unless that is for a checksum or a backup.
func (p Probe) CapturedSnapshot() (proto.Index, bool) {
	return p.d.compaction.captured.index, !p.d.comparison.viewing && p.d.compaction.copying == nil
}

// Transfers returns how many snapshots this node is sending.
func (p Probe) Transfers() int { return p.d.core.transfers() }

// The members.

func (p Probe) Configuration() proto.Configuration { return p.d.core.configuration }
func (p Probe) ConfigurationAt(index proto.Index) proto.Configuration {
	return p.d.core.ConfigurationAt(index)
}
func (p Probe) Reconfigured() uint64              { return p.d.core.reconfigured }
func (p Probe) Counts(c proto.Configuration) bool { return p.d.core.Counts(c) }
func (p Probe) MayLead() bool                     { return p.d.core.mayLead() }
func (p Probe) IsNew() bool                       { return p.d.core.isNew() }
func (p Probe) IsLoneFounder() bool               { return p.d.core.isLoneFounder() }

// Configurations returns those that are still known, the oldest first.
func (p Probe) Configurations() []proto.Configuration {
	return append(slices.Clip(p.d.core.earlier), p.d.core.configuration)
}

// OutdatedConfigurations returns how many configurations are kept that nothing needs.
func (p Probe) OutdatedConfigurations() (count int) {
	c := p.d.core
	for i, one := range c.earlier {
		count += int(proto.BoolToUint(i > 0 && one.Index <= p.d.applied))
	}
	return count + int(proto.BoolToUint(len(c.earlier) > 0 && c.configuration.Index <= p.d.applied))
}

// MayHandOverTo reports whether this leader could make a member its successor.
func (p Probe) MayHandOverTo(id proto.NodeID) bool {
	c := p.d.core
	peer := p.d.follower(id)
	return peer != nil && c.maySucceed(id) && !peer.otherDisk && !p.d.lacksCompacted(peer)
}

// AcceptsNameOf reports whether the name of a candidate's cluster allows this node to vote for it.
func (p Probe) AcceptsNameOf(candidate Probe) bool {
	return p.d.core.checkName(&proto.VoteRequest{Cluster: candidate.d.core.claimedName()}) == nil
}

// The comparison of states.

func (p Probe) IsDiverged() bool                   { return p.d.core.IsDiverged() }
func (p Probe) WithholdsState() bool               { return p.d.core.withholdsState() }
func (p Probe) OwesState() bool                    { return p.d.core.withholdsNeededSnapshot() }
func (p Probe) Comparison() proto.Comparison       { return p.d.comparison.result }
func (p Probe) Differing() []proto.NodeID          { return p.d.comparisonResult().Differing }
func (p Probe) ComparedAmong() proto.Configuration { return p.d.comparison.members }

// FoundAt returns the last entry at which this node has found a member to differ.
func (p Probe) FoundAt(id proto.NodeID) proto.Index { return p.d.findings[id] }

// HasDiffered reports whether a member has said, with its last checksum, that it differed before.
func (p Probe) HasDiffered(id proto.NodeID) bool { return p.d.comparison.sums[id].DifferedAt > 0 }

// What is held in memory.

func (p Probe) HasReads() bool         { return p.d.reads.count > 0 || len(p.d.reads.cancelled) > 0 }
func (p Probe) HasQueuedChanges() bool { return len(p.d.reconfiguration.queued) > 0 }
func (p Probe) UnfinishedBytes() int   { return p.d.unfinishedBytes }

// CachedBytes returns the weight of the log in memory, and its bound. The weight is 0 while nothing can be dropped.
func (p Probe) CachedBytes() (cached, most int) {
	log, most := &p.d.core.log, p.d.settings.LogCacheBytes
	switch {
	case len(proto.RunsOf(log.Cached())) == 0 || proto.RunsOf(log.Cached())[0].Last() > log.Durable():
		return 0, most
	case proto.RunsOf(log.Cached())[0].Last() > p.d.applied:
		return log.CachedBytes(), raftlog.UnappliedCaches*(most+1) - 1 // the log rounds
	default:
		return log.CachedBytes(), most
	}
}

// MostInflightBytes returns the most bytes of entries that are under way to one peer.
func (p Probe) MostInflightBytes() (most int) {
	for _, peer := range p.d.followers {
		most = max(most, peer.bytes)
	}
	return most
}

// The driver's own checks, which panic.

func (p Probe) CheckInvariants() { p.d.core.checkInvariants() }
func (p Probe) CheckWaiting()    { p.d.checkWaiting() }

// CheckEachStep says whether the driver makes these checks after every step.
func (p Probe) CheckEachStep(on bool) { p.d.verify = on }
