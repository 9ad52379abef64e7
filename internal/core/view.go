package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// coreView is what other layers may know of a core. Nothing that it refers to ever changes.
type coreView struct {
	Role       proto.Role
	Term       proto.Term
	Leader     proto.NodeID // empty if unknown
	LeaderDisk uint64

	Header        proto.Header // of a request to the leader
	Configuration proto.Configuration
	Reconfigured  uint64 // counts its changes

	First, Last     proto.Index // of the log; First is Last+1 if it is empty
	Durable, Commit proto.Index
	Terms           proto.TermStarts
	Snapshot        proto.Index // the last entry that the newest snapshot covers
	Saving          bool        // a write is under way
	BeganAlone      bool
	KeepsSessions   bool // see [proto.Learned]
}

// View returns what other layers may know of the core.
func (c *Core) View() coreView {
	return coreView{
		Role: c.role, Term: c.currentTerm, Leader: c.leader, LeaderDisk: c.leaderDisk,
		Header: c.header(c.leader, c.leaderDisk), Configuration: c.configuration, Reconfigured: c.reconfigured,
		First: c.log.FirstKept(), Last: c.log.Last(), Durable: c.log.Durable(), Commit: c.commitIndex,
		Terms: c.log.Terms(), Snapshot: c.snapshot.Index, Saving: c.isWriting, BeganAlone: c.beganAlone,
		KeepsSessions: c.learned.KeepsSessions,
	}
}

// View is what other layers may know of a driver and its core.
type View struct {
	coreView
	LeaderAddress string
	WatchedTerm   proto.Term      // whose leader's process is worth watching; 0: none
	CommonKind    proto.EntryKind // the last kind of entries that all members understand
	LeaseEnd      time.Duration   // 0: there is no lease

	IsAsleep        bool
	Applied         proto.Index
	Applying        bool // the applier has a task
	WritingSnapshot bool
	Damage          error // nil unless the disk is to be repaired
}

// View returns what other layers may know of the driver.
func (d *Driver) View() View {
	return View{
		coreView: d.core.View(), LeaderAddress: d.leaderAddress(),
		WatchedTerm: d.core.watchedTerm(), CommonKind: d.core.commonKind(), LeaseEnd: d.leaseEnd(),
		IsAsleep: d.sleep.isAsleep, Applied: d.applied, Applying: d.applying, WritingSnapshot: d.compaction.writing, Damage: d.damage,
	}
}
