package driver

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// tenure is what a driver knows only while its node leads.
type tenure struct {
	followers []*follower // one for each progress of the core, in its order
	electedAt time.Duration

	service service
	offered core.HandoverRequested // the last handover that no caller has asked for, until that has failed

	notice commitNotice // when followers learn the commit index
	spare  spareBatch   // when followers get entries that a commit does not need them for

	care witnessCare

	proposed proto.Index // its last command

	recompare   bool // a diverged member may have been healed by a restart, so states are compared early
	hasNewState bool // a follower may have restarted since the last mark
}

// follower is what a leader knows about a member beyond its progress.
type follower struct {
	*core.Progress

	// As it last reported.
	penalty      fitness.Penalty
	isFull       bool            // it has no disk space for commands
	space        uint64          // see HeartbeatResponse.Room
	restoreSpace uint64          // see HeartbeatResponse.RestoreRoom
	lastKind     proto.EntryKind // the last kind of entries that it understands; 0 until it has answered
	version      versionDigest
	isHasty      bool // it has a shorter election timeout than this leader
	pace         pace
	cannotCall   bool // this leader

	attempts attempts
	hold     hold
	state    followerState
	shortcut shortcut

	mayHaveRestarted bool          // a message to it has failed since
	shortUntil       time.Duration // see [Driver.sharesShortage]
	pausedUntil      time.Duration // it had no disk space for the last entries
	slack            time.Duration // how much older its contact may be, because it is heard only as often as pulses go
	advancedAt       time.Duration // when its match index last grew
	excusedUntil     time.Duration // its silence counts from then, see [Driver.deadAt]
	promptUntil      time.Duration // see [Driver.expectWaiters]
	isSpare          bool          // the last commit did not need it, see [spareBatch]

	isAbsent, hasReturned bool // see [Driver.noteAbsences]
}

func (d *Driver) follower(id proto.NodeID) *follower {
	for _, p := range d.followers {
		if p.ID() == id {
			return p
		}
	}
	return nil
}

// updateFollowers follows a change of the core's peers. A member that the core begins anew with is new here too.
func (d *Driver) updateFollowers() {
	peers := d.core.Peers()
	if slices.EqualFunc(d.followers, peers, func(f *follower, p *core.Progress) bool { return f.Progress == p }) {
		return
	}
	followers := make([]*follower, len(peers))
	for i, p := range peers {
		if followers[i] = d.follower(p.ID()); followers[i] == nil || followers[i].Progress != p {
			followers[i] = &follower{Progress: p}
		}
	}
	d.followers = followers
}

// quorumValue returns the largest value that a majority has reached, if own is that of this node.
func (d *Driver) quorumValue(own uint64, of func(*follower) uint64) uint64 {
	return d.core.QuorumValue(own, func(p *core.Progress) uint64 { return of(d.follower(p.ID())) })
}

func (d *Driver) lacksCompacted(p *follower) bool { return d.core.LacksCompacted(p.Progress) }
