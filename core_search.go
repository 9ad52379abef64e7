package raft

import (
	"slices"
	"time"
)

// search asks for the disk of a member that awaits its first one, or of a vacancy, until the log names it.
type search struct {
	id         NodeID
	generation Index
	number     Index         // of the question, see [inquiry]
	since      time.Duration // when this leader began to ask
	askAt      time.Duration
	disk       uint64 // the last answer; 0: there is none
	lastError  string
}

// searchFor returns the search for a seat: one that is under way, or a new one.
func (d *driver) searchFor(now time.Duration, s seat, known []search) search {
	for _, q := range known {
		if q.id == s.ID && q.generation == s.generation {
			return q
		}
	}
	d.reconfiguration.asked++
	return search{id: s.ID, generation: s.generation, number: d.reconfiguration.asked, since: now, askAt: now}
}

// searchOf returns the search for an id, or the zero value.
func (d *driver) searchOf(id NodeID) search {
	for _, q := range d.reconciler.searches {
		if q.id == id {
			return q
		}
	}
	return search{}
}

func (d *driver) handleSearchAnswer(question Index, e answered) {
	i := slices.IndexFunc(d.reconciler.searches, func(q search) bool { return q.number == question })
	if i < 0 {
		return
	}
	q := &d.reconciler.searches[i]
	d.addresses.answered(q.id, e.err, triesOfAnAddress)
	var err error
	if q.disk, err = d.diskInAnswer(e); err != nil {
		q.lastError = wordsOf(err)
	}
}

// advanceSearch enters the disk that was found, or asks again. A vacancy takes only the disk that was admitted.
func (d *driver) advanceSearch(now time.Duration, q *search) {
	c := d.core
	s, found := c.configuration.seat(q.id), map[NodeID]uint64{q.id: q.disk}
	switch {
	case q.disk == 0 || s.generation != q.generation || c.contradictsState():
	case !s.isVacant:
		_ = d.tryChange(now, changeWanted{changes: []MemberChange{{Kind: changeIntent, Member: s.Member, Force: true}}}, found)
	case q.disk != s.intent.disk:
		q.lastError = "it has another disk than the one that was admitted"
	default:
		if err := d.tryChange(now, addition(c.configuration, s.Member, c.settings.id, c.settings.address), found); err != nil {
			d.endIntentWaits(q.id, err)
			q.disk, q.lastError = 0, wordsOf(err)
		}
	}
	if now >= q.askAt && c.configuration.seat(q.id).generation == q.generation {
		q.askAt = now + c.settings.heartbeatInterval
		d.askForDisk(q.id, q.number)
	}
}

// addition returns the change that adds a member as a learner, with the intent that it gets its role. The
// leader may have moved away from the member's address, and then states its own.
func addition(c configuration, m Member, leader NodeID, leaderAddress string) changeWanted {
	e := changeWanted{changes: []MemberChange{{Kind: ChangeAdd, Member: mergeMember(m, Member{Role: Learner})}}}
	if m.Role == Voter {
		e.intents = map[NodeID]intent{m.ID: {role: Voter}}
	}
	if own, _ := c.member(leader); own.Address == m.Address {
		e.changes = append(e.changes, MemberChange{Kind: ChangeUpdate, Member: mergeMember(own, Member{Address: leaderAddress})})
	}
	return e
}
