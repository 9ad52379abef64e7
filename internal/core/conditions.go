package core

import (
	"math"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// The core decides what is safe, and its driver what is preferable. All that the driver prefers arrives in the values of this
// file. Preferences change when a node campaigns, how much a leader sends, and when it ends a joint phase. No rule of safety depends on them.

// Conditions are what the driver prefers, and what it knows, for the next steps.
type Conditions struct {
	// Obstacle says why this node could not lead at present. It does not campaign unless that is empty.
	Obstacle string
	// Reluctance above 0 makes a node that has lost its leader wait once more. In a failover, a higher one asks later.
	Reluctance int
	// IsLastResort makes a node wait even after it has won a pre-election, once in a term.
	IsLastResort bool
	// DeclinesHandover makes a follower refuse when its leader asks it to campaign.
	DeclinesHandover bool
	// IsPostponed holds back an election that is due. The driver learns of it from ImmediateEffects.Campaigns, and ticks
	// again when it ends this condition.
	IsPostponed bool
	// AsksForSnapshot makes a follower with an empty log reject all entries.
	AsksForSnapshot bool
	// Ahead are the members that go before this node in a failover.
	Ahead []proto.NodeID

	HoldsHandover    bool        // a leader does not ask its successor to campaign yet
	HoldsJointPhase  bool        // a leader does not end a joint phase yet
	CommitsWait      bool        // commits have long stood still, so nothing is to delay a follower that they wait for
	AlignsHeartbeats bool        // a leader's rounds begin at multiples of the interval
	AnnouncedCommit  proto.Index // a leader sends a commit index up to here even without entries
	MaxTransfers     int         // how many snapshots a leader sends at once
	CatchUpRate      int         // bytes per second of snapshots, and of entries that are not in memory, to one follower

	// These two are facts. Strangers may belong to a cluster which knows this node, and have had no chance to contact it. Without
	// that, a wiped node could consent to a second bootstrap. HasListened says that the wait for a cluster that may exist is
	// over, although this node has only just started.
	Strangers   []proto.NodeID
	HasListened bool
}

// Limit is what the driver allows a leader to send to one follower. The zero value allows everything.
type Limit struct {
	HeartbeatAt time.Duration // it is left out of the periodic rounds before
	SendAt      time.Duration // it gets no entries and no snapshot before
	BatchBytes  int           // of the entries in one message; 0: no limit
	Bytes       int           // of the entries or chunks under way; 0: no limit

	AwaitsCommit bool // it gets each commit index even without entries, whatever Conditions.AnnouncedCommit says

	SkipsTo   proto.Index // until it has this entry it gets a snapshot, even if the log would do
	MayStream bool        // a view of the state could be captured for it soon
}

// Conditions returns them, for the driver to set before a step.
func (c *Core) Conditions() *Conditions { return &c.conditions }

// SetLimit replaces the limit of a follower.
func (c *Core) SetLimit(p *Progress, limit Limit) { p.limit = limit }

// Never is a time that does not come.
const Never = time.Duration(math.MaxInt64)
