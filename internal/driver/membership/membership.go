// Package membership changes the members on a leader: for callers, and as the intents in the configuration call for.
// docs/internals/identity.md has the rules.
//
//   - changes.go: callers that change the members. checks.go: when a change has to wait, or is refused. support.go: what members understand.
//   - questions.go: the incarnations of new members. observation.go: callers that must know something about a member.
//   - reconciler.go, catch_up.go, dead.go, intent_wait.go: intents, which outlast a leader.
//   - status.go: what is wrong with a member. old_data.go: what earlier releases have stored.
package membership

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// Members holds the changes that are under way.
type Members struct {
	settings Settings
	version  uint64 // see [digestOf]

	queued       []ChangeRequested // they wait until the leader may append them, see [core.ErrTooEarly]
	queries      []*query          // changes that wait until new members have reported their incarnations
	asked        proto.Index       // counts the questions for incarnations
	revision     uint64            // counts the changes of queries
	change       *changeWaiter     // nil: no caller waits
	observations []observation     // of members that callers wait for

	reconciler
	hold      hold
	supported support

	decided Decisions
}

// Settings are the parts of Config that concern the members.
type Settings struct {
	RemoveDeadAfter time.Duration
	Version         string
}

// Facts are what changes depend on.
type Facts struct {
	*part.Turn
	LastCommand  proto.Index   // the last committed entry that may be a command
	RecentCommit proto.Index   // beside a witness, an entry that was committed a moment ago
	ApplyWait    time.Duration // of this node's committed entries

	Refusals map[proto.NodeID]string // why this node turns peers away
	Reach    reach.Table
}

// Decisions are what the core is to do, in this order.
type Decisions struct {
	Heartbeats bool                 // begin a round at once
	Next       *proto.Configuration // append it; nil: none
}

// MaxQueuedChanges bounds the changes that wait for the first commit of a leader. The lists of callers that
// wait for newcomers have the same bound.
const MaxQueuedChanges = 64

// New returns that of a node which does not lead.
func New(s Settings) Members { return Members{settings: s, version: digestOf(s.Version)} }

// Decided returns what the calls since the last one have decided. It follows each call that has Facts.
func (m *Members) Decided() (d Decisions) {
	d, m.decided = m.decided, Decisions{}
	return d
}

// propose has the leader append a configuration. No other change is made until it has.
func (m *Members) propose(next proto.Configuration) {
	m.decided.Next, m.hold = &next, hold{}
}

// isFinal reports whether the configuration is committed, is not joint, and is not about to change.
func (m *Members) isFinal(t *part.Turn) bool {
	return m.decided.Next == nil && t.IsConfigurationFinal()
}

// IsIdle reports whether there is nothing to advance.
func (m *Members) IsIdle(t *part.Turn) bool { return !t.Leads() && len(m.queued) == 0 }

// AdvanceCallers ends the waits that events have decided, and makes the changes for which nothing more is to be asked.
func (m *Members) AdvanceCallers(f Facts) {
	m.hold.isHolding = false // the changes that wait ask again
	m.advanceQueries(f)
	m.finishChange(f.Turn)
}

// Advance starts the changes that had to wait, and those that the intents call for.
func (m *Members) Advance(f Facts) {
	m.finishIntentWaits(f.Turn) // before a further change hides that an intent was reached
	if len(m.queued) > 0 && !f.HoldsCalls && (!f.Serves() || f.CommittedInTerm()) {
		early := m.queued
		m.queued = nil
		for _, e := range early {
			m.Change(f, e)
		}
	}
	m.reconcile(f)
	m.observations = slices.DeleteFunc(m.observations, func(o observation) bool { return m.finishObservation(f, o) })
}

// EndLeadership ends the waits that only a leader can fulfil. Callers whose change is not in the log receive err.
func (m *Members) EndLeadership(t *part.Turn, err error) {
	if w := m.change; w != nil {
		t.End(w.Done, w.index, &proto.OutcomeUnknownError{Index: w.index, Term: w.term, Cause: part.ErrLeadershipLost})
	}
	for _, e := range m.queued {
		t.End(e.Done, 0, err)
	}
	for _, q := range m.queries {
		t.End(q.Done, 0, err)
	}
	for _, o := range m.observations {
		t.End(o.Done, 0, err)
	}
	for _, w := range m.waits {
		t.End(w.Done, 0, err)
	}
	*m = Members{settings: m.settings, version: m.version, asked: m.asked, revision: m.revision, supported: m.supported}
}

// HasCallers reports whether any waits for a change that is not in the log.
func (m *Members) HasCallers() bool {
	return len(m.queued)+len(m.queries)+len(m.observations)+len(m.waits) > 0
}

// HasQueued reports whether one waits for its turn.
func (m *Members) HasQueued() bool { return len(m.queued) > 0 }

// AddNeed adds what the changes wait for.
func (m *Members) AddNeed(t *part.Turn, n *part.Need) {
	if len(m.queries) > 0 {
		n.WakeAt(m.queries[0].began + queryTimeouts*t.ElectionTimeout())
	}
	if m.hold.isHolding {
		n.WakeAt(m.hold.at + t.ElectionTimeout())
	}
	n.NeedsFollowers = n.NeedsFollowers || m.HasCallers() || len(m.catchUps)+len(m.slotQueries) > 0
	for _, p := range t.Followers {
		if p.IsLeftOut && m.settings.RemoveDeadAfter > 0 {
			n.WakeIfLater(m.deadAt(t, p))
		}
	}
}
