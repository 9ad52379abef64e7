package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// View is what other layers may know of a driver and its core. It shows no leader while a witness leads.
type View struct {
	core.View
	LeaderAddress string
	SendsIn       proto.Term      // in which this node leads, even as a witness; 0: none
	WatchedTerm   proto.Term      // whose leader's process is worth watching; 0: none
	CommonKind    proto.EntryKind // the last kind of entries that all members understand
	LeaseEnd      time.Duration   // 0: there is no lease

	SessionNames proto.SessionNames // of the committed configuration

	IsAsleep        bool
	Applied         proto.Index
	Applying        bool // the applier has a task
	WritingSnapshot bool
	Damage          error  // nil unless the disk is to be repaired
	Rescues         uint64 // how many snapshots were taken because of damage; one may have the index of the one before
}

// View returns what other layers may know of the driver.
func (d *Driver) View() View {
	v := View{
		View: d.core.View(), LeaderAddress: d.leaderAddress(),
		WatchedTerm: d.core.WatchedTerm(), CommonKind: d.commonKind(), LeaseEnd: d.leaseEnd(),
		IsAsleep: d.isAsleep, Applied: d.applied, Applying: d.applying, WritingSnapshot: d.compaction.writing,
		Damage: d.damage, Rescues: d.rescue.count, SessionNames: d.core.ConfigurationAt(d.core.Commit()).SessionNames(),
	}
	if v.Role == proto.Leader {
		v.SendsIn = v.Term
	}
	if v.Leader != d.servingLeader() {
		v.Role, v.Leader, v.WatchedTerm = d.shownRole(), "", 0
	}
	return v
}

// leaseEnd returns until when readers may rely on the lease and read what is applied, or 0 if they
// may not.
func (d *Driver) leaseEnd() time.Duration {
	if d.core.Settings().Lease == 0 || d.applied < d.core.Commit() || d.hidesState() || d.findings().Bars(finding.Answers) {
		return 0
	}
	return d.core.LeaseEnd()
}
