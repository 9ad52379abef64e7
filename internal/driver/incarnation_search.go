package driver

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/addresses"
	proto "github.com/raft/raft/internal/proto"
)

// incarnationSearch asks for the incarnation of a member that awaits its first one, or of a vacancy, until the log names it.
type incarnationSearch struct {
	id          proto.NodeID
	generation  proto.Index
	number      proto.Index   // of the query, see [incarnationQuery]
	since       time.Duration // when this leader began to ask
	askAt       time.Duration
	incarnation incarnation // the last answer; zero: there is none
	lastError   string
}

// searchFor returns the search for a slot: one that is under way, or a new one.
func (d *Driver) searchFor(now time.Duration, s proto.Slot, known []incarnationSearch) incarnationSearch {
	for _, q := range known {
		if q.id == s.ID && q.generation == s.Generation {
			return q
		}
	}
	d.reconfiguration.asked++
	return incarnationSearch{id: s.ID, generation: s.Generation, number: d.reconfiguration.asked, since: now, askAt: now}
}

// searchOf returns the search for an id, or the zero value.
func (d *Driver) searchOf(id proto.NodeID) incarnationSearch {
	for _, q := range d.reconciler.searches {
		if q.id == id {
			return q
		}
	}
	return incarnationSearch{}
}

func (d *Driver) handleSearchAnswer(question proto.Index, e *core.ResponseReceived) {
	i := slices.IndexFunc(d.reconciler.searches, func(q incarnationSearch) bool { return q.number == question })
	if i < 0 {
		return
	}
	q := &d.reconciler.searches[i]
	d.addresses.RecordResult(q.id, e.Err, addresses.TriesPerAddress)
	var err error
	if q.incarnation, err = d.incarnationInAnswer(e); err != nil {
		q.lastError = proto.ErrorText(err)
	}
}

// advanceSearch appends the incarnation that was found to the log, or asks again. A vacancy takes only the one that was
// admitted.
func (d *Driver) advanceSearch(now time.Duration, q *incarnationSearch) {
	c := d.core
	s, found := c.Configuration().Slot(q.id), map[proto.NodeID]incarnation{q.id: q.incarnation}
	switch {
	case q.incarnation.number == 0 || s.Generation != q.generation || c.ContradictsState():
	case !s.IsVacant:
		if err := d.tryChange(now, ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeIntent, Member: s.Member, Force: true}}}, found); err != nil {
			q.lastError = proto.ErrorText(err)
		}
	case q.incarnation.number != s.Intent.Incarnation:
		q.lastError = "its data directory is not the one that was admitted"
	default:
		if err := d.tryChange(now, Addition(c.Configuration(), s.Member, c.ID(), c.Settings().Address), found); err != nil {
			d.endIntentWaits(q.id, err)
			q.incarnation, q.lastError = incarnation{}, proto.ErrorText(err)
		}
	}
	if now >= q.askAt && c.Configuration().Slot(q.id).Generation == q.generation {
		q.askAt = now + c.HeartbeatInterval()
		d.askForIncarnation(q.id, q.number)
	}
}

// Addition returns the change that adds a member as a learner, with the intent that it gets its role. The
// leader may have moved away from the member's address, and then states its own.
func Addition(c proto.Configuration, m proto.Member, leader proto.NodeID, leaderAddress string) ChangeRequested {
	e := ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeAdd, Member: proto.MergeMember(m, proto.Member{Role: proto.Learner})}}}
	if proto.Votes(m.Role) {
		e.Intents = map[proto.NodeID]proto.Intent{m.ID: {Role: proto.Voter}}
	}
	if own, _ := c.Member(leader); own.Address == m.Address {
		e.Changes = append(e.Changes, proto.MemberChange{Kind: proto.ChangeUpdate,
			Member: proto.MergeMember(own, proto.Member{Address: leaderAddress})})
	}
	return e
}
