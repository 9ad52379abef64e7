package driver

import (
	"time"

	"github.com/raft/raft/internal/driver/space"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// What a replica may use of its host. After each step the driver states its demand, and before the next one it
// gets an allowance. None of this is needed for safety. A replica without a host has only the limits of its settings.

// Allowance is a replica's present part of the budgets of its host.
type Allowance struct {
	CacheBytes    int // of entries in memory, applied or not
	InflightBytes int // under way to one follower
	SnapshotRate  int
	ProposedBytes int // of all replicas, which share the links of the host

	OthersSpace int64 // the sum of the other replicas' Demand.Space
	LogBytes    int64 // of all replicas, with the entries that are not written yet
	LogCeiling  int64 // how far this replica's commands may raise that; 0: no limit
	Lacking     int   // how many replicas have Demand.LacksSpace

	MayWrite, MaySend bool // one snapshot
	MayKeepNeedless   bool // all replicas together have few entries in memory

	// IsBusy says that several groups write at a time. Each message then delays the others, so a leader saves those that
	// its next commands make needless.
	IsBusy bool

	LacksElectionSlot bool // see [electionSlot]
}

// HostState is what a host tells all its replicas.
type HostState struct {
	Links      *proto.Links // nil: no replica sleeps
	IsDraining bool
	Stall      time.Duration // how long the host's write has taken, once that exceeds DiskStallLimit; otherwise 0

	// Unasked are the peers whose groups have not all contacted this host since it returned. One of them may be the
	// group that a replica is about to bootstrap.
	Unasked []proto.NodeID

	Reach reach.Table
}

// SeeHost sets what the next steps know of the host. It must be at least as new as their events.
func (d *Driver) SeeHost(s HostState) { d.host = s }

// Demand is what a replica uses of the budgets of its host, or waits for.
type Demand struct {
	CachedBytes   int // of entries in memory
	ProposedBytes int // of a leader's commands that are not yet both applied and on its own disk
	ReceivedBytes int // of a follower's entries that are not on its disk yet

	Space      int64 // of the volume, which the entries that it has accepted will still take: in the log, and in its next snapshot
	Unwritten  int64 // the part for the log
	LacksSpace bool  // it measures again and again
	Pinned     int64 // how much of its log does not count against the host's LogBytes, see [pin]

	IsFeeding     bool // it sends a snapshot, or entries that it reads from the disk
	Writes, Sends bool // a snapshot, or would with an allowance
	SendsToVoter  bool
	WritesLater   bool // a snapshot is due, and the state machine has been busy for too long to wait in line

	Elects   bool // it uses an election slot, or waits for one
	IsUrgent bool // something waits for that election
}

// Allow limits the steps that follow.
func (d *Driver) Allow(a Allowance) {
	d.allowance, d.isHosted = a, true
	host := space.Host{Others: a.OthersSpace, Logs: a.LogBytes, Ceiling: a.LogCeiling, IsExempt: !d.couldCompact()}
	if d.mustGrowLog() {
		host.Ceiling = 0
	}
	d.admission.granted = min(d.admission.granted, d.space.SeeHost(host))
}

// Demand returns what the last step has left in use or waiting.
func (d *Driver) Demand(now time.Duration) Demand {
	c, p := d.core, &d.compaction
	demand := Demand{CachedBytes: c.Log().CachedBytes(), ProposedBytes: d.unfinishedBytes, LacksSpace: d.lacksSpace()}
	demand.Writes = d.allowance.MayWrite && (p.capturing || p.writing) || d.awaitsTurnToWrite(now)
	demand.WritesLater = d.isApplierStuck(now) && d.needsCapture(now)
	demand.Elects = d.slot.isWanted || d.slot.isUsed
	demand.IsUrgent = d.slot.isWanted && (now < d.slot.urgentUntil || len(d.rollCalls) > 0)
	demand.Unwritten = c.Log().BytesAfter(c.Log().Durable())
	demand.Space = demand.Unwritten
	if !c.IsWitness() {
		demand.Space += d.space.Claim(c.Log().Grown())
	}
	if c.Role() != proto.Leader {
		demand.ReceivedBytes = int(demand.Unwritten)
	}
	if demand.Pinned = d.pin.bytes; demand.Pinned == pinsAll {
		demand.Unwritten = 0
	}
	for _, p := range d.followers {
		if d.needsSendSlot(now, p) {
			demand.Sends, demand.SendsToVoter = true, demand.SendsToVoter || d.holdsVote(p)
		}
		demand.IsFeeding = demand.IsFeeding || p.Transfer() != nil && demand.Sends || p.IsReading() || p.IsPaced()
	}
	return demand
}

// fewLacking is up to how many replicas of a host deal with a lack of disk space as if each were alone.
const fewLacking = 8

// spacePollInterval returns the time between two measurements of a replica that lacks space. All replicas of a host may
// lack it at once, and their measurements must leave the processors to the snapshots that free some.
func (d *Driver) spacePollInterval() time.Duration {
	c := d.core
	eager := c.HeartbeatInterval() / 4
	return min(eager*time.Duration(max(fewLacking, d.allowance.Lacking))/fewLacking, c.ElectionTimeout()/2)
}

// mayCapture reports whether the host allows a snapshot. A backup needs no permission, because its caller bounds it.
func (d *Driver) mayCapture() bool {
	return !d.isHosted || d.allowance.MayWrite || len(d.compaction.backups) > 0
}

// awaitsTurnToWrite reports whether a snapshot is due and could begin soon. A replica whose state machine
// hangs must not keep others waiting.
func (d *Driver) awaitsTurnToWrite(now time.Duration) bool {
	return d.isHosted && !d.isApplierStuck(now) && d.needsCapture(now)
}

func (d *Driver) isApplierStuck(now time.Duration) bool {
	return d.applying && now >= d.applyingSince+d.core.ElectionTimeout()
}

// noticeDelay returns how long a leader waits for a command that can carry its commit index to the followers. On a busy
// host its callers wait for a processor.
func (d *Driver) noticeDelay() time.Duration {
	c := d.core
	if d.allowance.IsBusy {
		return max(noticeDelay, c.HeartbeatInterval())
	}
	return noticeDelay
}

// smallBatchBytes is the size up to which the bytes of a batch cost less than its messages and steps.
const smallBatchBytes = 32 << 10
