package raft

import (
	"slices"
	"time"
)

// driverProbe lets the simulation check a driver's state from outside this package. It changes nothing that
// decides, and what it returns must not be changed. The library itself uses [view].
type driverProbe struct{ d *driver }

// newDriverProbe returns the probe of a driver. Probes of one driver are equal.
func newDriverProbe(d *driver) driverProbe { return driverProbe{d} }

// The state of Figure 2 of the Raft paper, and what belongs to it.

func (p driverProbe) settings() coreSettings { return p.d.core.settings }
func (p driverProbe) role() Role             { return p.d.core.role }
func (p driverProbe) term() Term             { return p.d.core.currentTerm }
func (p driverProbe) votedFor() NodeID       { return p.d.core.votedFor }
func (p driverProbe) leader() NodeID         { return p.d.core.leader }
func (p driverProbe) commit() Index          { return p.d.core.commitIndex }
func (p driverProbe) applied() Index         { return p.d.applied }
func (p driverProbe) kept() Index            { return p.d.kept }
func (p driverProbe) round() uint64          { return p.d.core.round }
func (p driverProbe) learned() learned       { return p.d.core.learned }
func (p driverProbe) damage() error          { return p.d.damage }

func (p driverProbe) status(now time.Duration) Status { return p.d.statusWith(now, 0, nil) }

// changes returns the numbers of the last change of the hard state, and of the last one on disk.
func (p driverProbe) changes() (last, durable uint64) {
	return p.d.core.lastChange, p.d.core.durableChange
}

// The log and the snapshots.

func (p driverProbe) compacted() EntryID         { return p.d.core.log.compacted }
func (p driverProbe) last() Index                { return p.d.core.log.last() }
func (p driverProbe) lastTerm() Term             { return p.d.core.log.lastTerm() }
func (p driverProbe) cachedFrom() Index          { return p.d.core.log.cachedFrom() }
func (p driverProbe) cached(index Index) Entries { return p.d.core.log.from(index, 1) }
func (p driverProbe) snapshot() Index            { return p.d.core.snapshot.Index }
func (p driverProbe) isReceiving() bool          { return p.d.core.incoming != nil }
func (p driverProbe) hasSnapshotFailed() bool    { return p.d.compaction.lastError != "" }

// termAt returns the term of an entry, or 0 if the log does not know it.
func (p driverProbe) termAt(index Index) Term {
	term, _ := p.d.core.log.term(index)
	return term
}

// isAheadOf reports whether this log is more up-to-date than another one.
func (p driverProbe) isAheadOf(other driverProbe) bool {
	return p.d.core.log.moreUpToDate(other.last(), other.lastTerm())
}

// capturedSnapshot returns the last entry of the view that is open, unless that is for a checksum or a backup.
func (p driverProbe) capturedSnapshot() (Index, bool) {
	return p.d.compaction.captured.index, !p.d.comparison.viewing && p.d.compaction.copying == nil
}

// The members.

func (p driverProbe) configuration() configuration { return p.d.core.configuration }
func (p driverProbe) configurationAt(index Index) configuration {
	return p.d.core.configurationAt(index)
}
func (p driverProbe) reconfigured() uint64        { return p.d.core.reconfigured }
func (p driverProbe) counts(c configuration) bool { return p.d.core.counts(c) }
func (p driverProbe) mayLead() bool               { return p.d.core.mayLead() }
func (p driverProbe) isNew() bool                 { return p.d.core.isNew() }
func (p driverProbe) standsAlone() bool           { return p.d.core.standsAlone() }

// configurations returns those that are still known, the oldest first.
func (p driverProbe) configurations() []configuration {
	return append(slices.Clip(p.d.core.earlier), p.d.core.configuration)
}

// outdatedConfigurations returns how many configurations are kept that nothing needs.
func (p driverProbe) outdatedConfigurations() (count int) {
	c := p.d.core
	for i, one := range c.earlier {
		count += int(boolToUint(i > 0 && one.index <= p.d.applied))
	}
	return count + int(boolToUint(len(c.earlier) > 0 && c.configuration.index <= p.d.applied))
}

// mayHandOverTo reports whether this leader could make a member its successor.
func (p driverProbe) mayHandOverTo(id NodeID) bool {
	c := p.d.core
	peer := c.peer(id)
	return peer != nil && c.maySucceed(id) && !peer.otherDisk && !c.lacksCompacted(peer)
}

// acceptsNameOf reports whether the name of a candidate's cluster lets it have this node's vote.
func (p driverProbe) acceptsNameOf(candidate driverProbe) bool {
	return p.d.core.checkName(&VoteRequest{Cluster: candidate.d.core.claimedName()}) == nil
}

// The comparison of states.

func (p driverProbe) isDiverged() bool             { return p.d.core.isDiverged() }
func (p driverProbe) withholdsState() bool         { return p.d.core.withholdsState() }
func (p driverProbe) owesState() bool              { return p.d.core.owesState() }
func (p driverProbe) comparison() Comparison       { return p.d.comparison.result }
func (p driverProbe) differing() []NodeID          { return p.d.comparisonResult().Differing }
func (p driverProbe) comparedAmong() configuration { return p.d.comparison.members }

// foundAt returns the last entry at which this node has found a member to differ.
func (p driverProbe) foundAt(id NodeID) Index { return p.d.core.findings[id] }

// hasDiffered reports whether a member has said, with its last checksum, that it differed before.
func (p driverProbe) hasDiffered(id NodeID) bool { return p.d.comparison.sums[id].differedAt > 0 }

// What is held in memory.

func (p driverProbe) hasReads() bool         { return p.d.reads.count > 0 || len(p.d.reads.cancelled) > 0 }
func (p driverProbe) hasQueuedChanges() bool { return len(p.d.reconfiguration.early) > 0 }
func (p driverProbe) unfinishedBytes() int   { return p.d.unfinishedBytes }

// cachedBytes returns the weight of the log in memory, and its bound. The weight is 0 while nothing can be dropped.
func (p driverProbe) cachedBytes() (cached, most int) {
	log, most := &p.d.core.log, p.d.settings.logCacheBytes
	switch {
	case len(log.runs) == 0 || log.runs[0].last() > log.durable:
		return 0, most
	case log.runs[0].last() > p.d.applied:
		return log.cachedBytes, unappliedCaches*(most+1) - 1 // the log rounds
	default:
		return log.cachedBytes, most
	}
}

// mostInflightBytes returns the most bytes of entries that are under way to one peer.
func (p driverProbe) mostInflightBytes() (most int) {
	for _, peer := range p.d.core.peers {
		most = max(most, peer.bytes)
	}
	return most
}

// The driver's own checks, which panic.

func (p driverProbe) checkInvariants() { p.d.core.checkInvariants() }
func (p driverProbe) checkWaiting()    { p.d.checkWaiting() }

// checkEachStep says whether the driver makes these checks after every step.
func (p driverProbe) checkEachStep(on bool) { p.d.verify = on }
