package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/catchup"
	"github.com/raft/raft/internal/driver/compare"
	"github.com/raft/raft/internal/driver/feed"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/pacing"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/peers"
	"github.com/raft/raft/internal/driver/readiness"
	"github.com/raft/raft/internal/driver/reading"
	"github.com/raft/raft/internal/driver/rescue"
	"github.com/raft/raft/internal/driver/restoring"
	"github.com/raft/raft/internal/driver/sleep"
	"github.com/raft/raft/internal/driver/space"
	"github.com/raft/raft/internal/driver/standing"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/driver/witness"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// Driver is the deterministic layer between the core and the goroutines of a node. It steps the core, tracks the callers that wait
// for commands, and calls its parts. It hands out at most one write and one task for the applier at a time.
type Driver struct {
	core     *core.Core
	turn     part.Turn
	verify   bool // check invariants after every step
	settings Settings

	commands     commands
	hostFindings finding.Set
	reconfigured uint64 // the core's count, as of Turn.Witness

	work      Work
	spareSave *proto.SaveBatch // for the next work; nil if none was given back
	spareTask *ApplyTask       // likewise

	// The last facts for two parts. Each row of their tables would otherwise get a copy.
	forState   state.Facts
	forLeading leading.Facts

	pace       pacing.Pace
	lag        readiness.Lag
	state      state.Owner
	room       space.Room
	leading    leading.Leadership
	reads      reading.Reads
	sleep      sleep.Group
	catchUp    catchup.Followers
	members    membership.Members
	standing   standing.Standing
	peers      peers.Peers
	feed       feed.Feed
	restore    restoring.Restore
	comparison compare.Comparison
	damage     rescue.Damage
	witness    witness.Care
}

// Settings are the parts of Config that the driver needs.
type Settings struct {
	MaxApplyBytes     int
	MaxUnappliedBytes int
	LogCacheBytes     int
	SnapshotEntries   int // 0: only when a caller or a follower needs one
	SnapshotBytes     int
	TrailingEntries   int
	WitnessBytes      int
	Peers             map[proto.NodeID]string
	TicketAddresses   map[proto.NodeID]string // the addresses in the ticket of a repair
	ReturnsAs         proto.MemberRole        // if not 0, it replaces a damaged disk, so the state machine may be ahead of the log
	StateFromDisk     uint64                  // the incarnation of that disk, if the state machine has kept its state from then
	HostHasListened   func() bool             // see [core.Conditions]; nil: no host listens for this node
	Holders           func() []proto.NodeID   // the other hosts that serve this group; nil without a host
	AsksToVote        bool                    // the node asks to become a voter
	StatesAddress     bool                    // its own address is one that others can use
	RemoveDeadAfter   time.Duration
	DiskStallLimit    time.Duration
	SnapshotRate      int  // bytes per second to one follower
	Balances          bool // leadership goes to the voter with the first rank
	SkipsProbes       bool // for tests that name each message

	Checksums        compare.Source
	CompareInterval  time.Duration
	Version          string
	StopOnDivergence bool
}

// New returns a driver for a core.
func New(c *core.Core, s Settings) *Driver {
	d := &Driver{
		core: c, turn: part.Turn{State: &c.State}, settings: s, verify: core.CheckInvariants,
		state:      state.New(state.Settings{SnapshotEntries: s.SnapshotEntries, SnapshotBytes: s.SnapshotBytes, TrailingEntries: s.TrailingEntries}),
		room:       space.New(),
		leading:    leading.New(leading.Settings{DiskStallLimit: s.DiskStallLimit, Balances: s.Balances}),
		members:    membership.New(membership.Settings{RemoveDeadAfter: s.RemoveDeadAfter, Version: s.Version}),
		standing:   standing.New(standing.Settings{Peers: s.Peers, AsksToVote: s.AsksToVote, ReturnsAs: s.ReturnsAs}),
		feed:       feed.New(c.Learned().Retention),
		comparison: compare.New(compare.Settings{Checksums: s.Checksums, CompareInterval: s.CompareInterval, Version: s.Version, StopOnDivergence: s.StopOnDivergence}),
	}
	d.peers = peers.New(&d.turn, peers.Settings{Peers: s.Peers, TicketAddresses: s.TicketAddresses, StatesAddress: s.StatesAddress, SkipsProbes: s.SkipsProbes})
	d.followWitness()
	d.turn.HoldsCalls = d.standing.IsAboutToServe(d.standingFacts(0))
	return d
}

// Tuning holds the settings that may change while a node runs.
type Tuning struct {
	SnapshotEntries, SnapshotBytes, TrailingEntries int
	SnapshotRate                                    int
}

// Tune replaces these settings, from the next step on.
func (d *Driver) Tune(t Tuning) {
	d.state.Tune(state.Settings{SnapshotEntries: t.SnapshotEntries, SnapshotBytes: t.SnapshotBytes, TrailingEntries: t.TrailingEntries})
	d.settings.SnapshotRate = t.SnapshotRate
}

// Stop ends all waits, and returns the work that notifies the callers. Other nodes may still apply
// commands that are in the log.
func (d *Driver) Stop(cause error) Work {
	t, err := &d.turn, proto.StoppedError(d.core.ID(), cause)
	t.Replies = append(t.Replies, d.core.RefuseAll(err)...)
	for _, chunk := range d.work.Chunks {
		t.Answer(chunk.Respond, nil, err)
	}
	d.failFrom(0, proto.OrStopped(cause))
	if d.work.Apply != nil {
		d.Abandon(d.work.Apply.Waiting, cause)
	}
	d.state.Stop(t, err)
	d.members.EndLeadership(t, err)
	d.leading.Stop(t, err)
	d.reads.Stop(t, err)
	d.feed.Stop(t, d.work.Jobs, err)
	d.sleep.Stop(t, err)
	d.restore.Stop(t, err)
	w := d.work
	w.Messages, w.Outcomes, w.Notices = t.Messages, t.Outcomes, append(w.Notices, d.sleep.TakeNotices()...)
	return w
}
