package raft

import "time"

// coreView is what other layers may know of a core. Nothing that it refers to ever changes.
type coreView struct {
	role       Role
	term       Term
	leader     NodeID // empty if unknown
	leaderDisk uint64

	header        Header // of a request to the leader
	configuration configuration

	first, last     Index // of the log; first is last+1 if it is empty
	durable, commit Index
	terms           termStarts
	snapshot        Index // the last entry that the newest snapshot covers
	saving          bool  // a write is under way
	beganAlone      bool
	keepsSessions   bool // see [learned]
}

func (c *core) view() coreView {
	return coreView{
		role: c.role, term: c.currentTerm, leader: c.leader, leaderDisk: c.leaderDisk,
		header: c.header(c.leader, c.leaderDisk), configuration: c.configuration,
		first: c.log.firstKept(), last: c.log.last(), durable: c.log.durable, commit: c.commitIndex,
		terms: c.log.terms, snapshot: c.snapshot.Index, saving: c.isWriting, beganAlone: c.beganAlone,
		keepsSessions: c.learned.keepsSessions,
	}
}

// view is what other layers may know of a driver and its core.
type view struct {
	coreView
	leaderAddress string
	watchedTerm   Term          // whose leader's process is worth watching; 0: none
	commonKind    EntryKind     // the last kind of entries that all members understand
	leaseEnd      time.Duration // 0: there is no lease

	applied         Index
	applying        bool // the applier has a task
	writingSnapshot bool
	damage          error // nil unless the disk is to be repaired
}

func (d *driver) view() view {
	return view{
		coreView: d.core.view(), leaderAddress: d.leaderAddress(),
		watchedTerm: d.core.watchedTerm(), commonKind: d.core.commonKind(), leaseEnd: d.leaseEnd(),
		applied: d.applied, applying: d.applying, writingSnapshot: d.compaction.writing, damage: d.damage,
	}
}
