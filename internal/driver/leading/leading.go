// Package leading says who should lead, and when a leader gives way. These are preferences: the core only carries them out, and no
// vote depends on them. docs/internals/leadership.md has the rules.
//
//   - reasons.go: the table of all reasons to hand over unasked. handover.go: how a leader acts on it.
//   - lateness.go: whether another voter would serve faster. snapshots.go: whether this one fails a follower that needs the state.
//   - successor.go: who follows.
//   - transfer.go: callers that want another leader. slot.go: how many elections a host begins at once.
package leading

import (
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// Leadership is what a node knows about its own and other members' fitness to lead.
type Leadership struct {
	settings Settings

	record   fitness.Record           // of the members that have failed as leaders, this node among them
	followed proto.NodeID             // the last leader, unless it has handed over
	attempts map[string]time.Duration // when it last gave up leadership, by the name of the reason
	leave    leave
	order    order
	slot     slot

	waiter    *waiter   // nil: no caller waits for a handover that has begun
	postponed *transfer // nil: no caller waits for one to begin

	tenure
}

// tenure is zero unless this node leads.
type tenure struct {
	electedAt time.Duration
	service   service
	offered   offer
	absences  part.Each[absence]

	deprivedSince part.Each[time.Duration] // see [Leadership.noteObstacles]; 0: it is not
}

// Settings are the parts of Config that concern leadership.
type Settings struct {
	DiskStallLimit time.Duration
	Balances       bool // leadership goes to the voter with the first rank
}

// Facts are what a leader is judged by.
type Facts struct {
	*part.Turn
	Load

	IsStuck       bool // no majority has disk space for its entries
	IsFullAlone   bool // commands have long waited for its disk, and a majority of the others has space
	IsExhausted   bool // that has no space for any command
	FailsFollower bool // it cannot read what one needs
	NeedsRepair   bool
	HasOperation  bool // a change of the leader would fail a caller's operation, or begin a catch-up anew

	ViewObstacle string // why no view of the state can be had at present
}

// Load is how the entries of a leader fare.
type Load struct {
	UnfinishedBytes int  // of those that are not yet both applied and on its disk
	IsThrottled     bool // further commands wait for those
	IsRestoring     bool // or for a backup
	IsStreaming     bool // the state machine has a view open for a follower

	SaveWait  time.Duration
	AppliedAt time.Duration // when the applied index last grew
	SpooledAt time.Duration // when the state machine last waited for a view
	Reach     reach.Table   // what its own probes show
}

// New returns that of a node which knows of no leader.
func New(s Settings) Leadership { return Leadership{settings: s} }

// BeginTenure follows the election of this node, or the end of its leadership.
func (l *Leadership) BeginTenure(t *part.Turn) {
	l.tenure = tenure{electedAt: t.Now}
	if !t.Leads() {
		l.endPostponed(t, t.NotLeader())
	}
}

// NoteLeader puts the last leader on probation, if it has not handed over to the present one.
func (l *Leadership) NoteLeader(t *part.Turn) {
	if leader := t.Leader(); leader != l.followed && leader != "" {
		if l.followed != "" && l.followed != t.ID() {
			l.record.Add(t.Now, l.followed, fitness.Minor, t.ElectionTimeout())
		}
		l.followed = leader
	}
}

// NoteSuccessor records that the successor of the last leader asks for a vote. If it lacks entries, that leader could not send them, or
// it has been too slow for the handover.
func (l *Leadership) NoteSuccessor(t *part.Turn, id proto.NodeID, lacksEntries bool) {
	if lacksEntries {
		l.record.Add(t.Now, id, fitness.Major, t.ElectionTimeout())
	}
	l.NoteHandover(t, lacksEntries)
}

// NoteHandover records that the last leader hands over. Only its successor is told whether it has failed.
func (l *Leadership) NoteHandover(t *part.Turn, hasFailed bool) {
	if hasFailed && l.followed != "" && l.followed != t.ID() {
		l.record.Add(t.Now, l.followed, fitness.Major, t.ElectionTimeout())
	}
	l.followed = ""
}

// Stop ends all waits.
func (l *Leadership) Stop(t *part.Turn, err error) {
	l.endPostponed(t, err)
	if l.waiter != nil {
		l.endWait(t, &proto.OutcomeUnknownError{Cause: err})
	}
}

// AddNeed adds what handovers and elections wait for. A leader looks again when its entries begin to be late.
func (l *Leadership) AddNeed(t *part.Turn, n *part.Need) {
	n.NeedsFollowers = n.NeedsFollowers || t.Handover() != nil || t.Departure() > 0 || l.postponed != nil
	n.HasWork = n.HasWork || l.waiter != nil
	if s := &l.service; s.Index > 0 {
		n.WakeIfLater(s.Since + t.ElectionTimeout() + s.grace)
	}
	l.addSlotNeed(t, n)
	n.IsUnsettled = n.IsUnsettled || t.Penalty != fitness.None // afterwards, because no replica without a leader is fit
}
