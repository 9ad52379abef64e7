package core

import (
	"math"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// The core decides what is safe, and its driver what is preferable. All that the driver prefers arrives in the values of this
// file. They only make the core wait, or send less.

// Conditions are the preferences of the driver for the next steps.
type Conditions struct {
	Obstacle         string         // why this node could not lead at present; empty if it could
	Reluctance       int            // above 0 it lets others campaign first, and after the end of a leader the less reluctant ones
	IsLastResort     bool           // it does so again when it has won a pre-election
	DeclinesHandover bool           // it does not campaign when its leader asks it to
	IsPostponed      bool           // an election that is due waits until this ends, see ImmediateEffects.Campaigns
	Ahead            []proto.NodeID // the members that go before this node when nothing else decides

	// Unheard are nodes that may belong to a cluster which knows this node, and have had no chance to contact it.
	// This is a fact and no preference: without it, a wiped node could consent to a second bootstrap.
	Unheard []proto.NodeID

	HoldsHandover    bool        // a leader does not ask its successor to campaign yet
	AlignsHeartbeats bool        // its rounds begin at multiples of the interval
	AnnouncedCommit  proto.Index // it sends a commit index up to here even without entries
	MaxTransfers     int         // how many snapshots it sends at once
	CatchUpRate      int         // bytes per second of snapshots, and of entries that are not in memory, to one follower
}

// Limit is what the driver allows a leader to send to one follower. The zero value allows everything.
type Limit struct {
	HeartbeatAt time.Duration // it is left out of the periodic rounds before
	SendAt      time.Duration // it gets no entries and no snapshot before
	BatchBytes  int           // of the entries in one message; 0: no limit
	Bytes       int           // of the entries under way; 0: no limit
}

// SetConditions replaces the conditions.
func (c *Core) SetConditions(conditions Conditions) { c.conditions = conditions }

// SetLimit replaces the limit of a follower.
func (c *Core) SetLimit(p *Progress, limit Limit) { p.limit = limit }

// Never is a time that does not come.
const Never = time.Duration(math.MaxInt64)
