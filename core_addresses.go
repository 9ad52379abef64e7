package raft

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"
)

// Where other nodes listen. An address is a hint, because a request that arrives at another node or
// another disk is refused there. So a node tries the addresses that it knows in turn, until it gets
// an answer.

// addresses is what a driver knows about where other nodes listen.
type addresses struct {
	configured map[NodeID]string // Config.Peers of this start
	said       map[NodeID]string // what each node last said about itself
	heard      map[NodeID]string // the same, until the log gets a newer address
	logged     map[NodeID]string // by the configuration in force
	failures   map[NodeID]int    // calls in a row without an answer
	turns      map[NodeID]int    // which of the known addresses to try, see pick
	current    map[NodeID]string // what the transport uses
	newLeader  Member            // a leader that the log does not know yet; no ID: none
	tried      attempt           // the last one to reach a leader that may have moved
	changed    bool              // current must be rebuilt
	moved      bool              // a member may have been found elsewhere than the log says
	ownIsDue   bool              // this node is to enter its own address, should it lead as the only voter
	builtFor   uint64            // the value of core.reconfigured that current was built for
}

// attempt identifies a call to the leader of a term at one of its addresses.
type attempt struct {
	term    Term
	turn    int
	address string
}

// triesOfAnAddress is how many heartbeats in a row may fail before the next address is tried. A
// change of the address closes the connection, and a slow peer loses the entries that are under way
// on it.
const triesOfAnAddress = 3

func newAddresses(configured map[NodeID]string, statesOwn bool) addresses {
	return addresses{
		configured: configured, said: map[NodeID]string{}, heard: map[NodeID]string{}, logged: map[NodeID]string{}, failures: map[NodeID]int{},
		turns: map[NodeID]int{}, current: map[NodeID]string{}, changed: true, ownIsDue: statesOwn,
	}
}

// hear records where a member says that it listens. If the member does not answer at the address in
// the log, this one is tried next. The log's comes first, because a member may know itself by an
// address such as 0.0.0.0, which is useless to others.
func (a *addresses) hear(id NodeID, address string) {
	if address == "" || a.said[id] == address {
		return
	}
	a.said[id], a.heard[id], a.changed = address, address, true
	a.moved = true // an answer that states no address may have come first
	if a.failures[id] > 0 && address != a.logged[id] {
		a.turns[id] = 1
	}
}

// answered records the end of a call. After every tries failures in a row, the next address is
// tried.
func (a *addresses) answered(id NodeID, err error, tries int) {
	if err == nil {
		if a.failures[id] > 0 {
			delete(a.failures, id)
			a.moved = true
		}
		return
	}
	if a.failures[id]++; a.failures[id]%tries == 0 {
		a.turns[id]++
		a.changed = true
	}
}

// pick returns the address to try for a member.
func (a *addresses) pick(id NodeID, logged string) string {
	var known []string
	for _, address := range []string{logged, a.heard[id], a.configured[id]} {
		if address != "" && !slices.Contains(known, address) {
			known = append(known, address)
		}
	}
	if len(known) == 0 {
		return ""
	}
	return known[a.turns[id]%len(known)]
}

// meetLeader records the leader that a voter follows. This node has not heard from that leader, so
// one of them has moved. If the log does not know the leader yet, this node also sends it a
// request, so that the leader learns where this node listens.
func (d *driver) meetLeader(r *VoteResponse) {
	a, c := &d.addresses, d.core
	if r.Leader == "" || r.LeaderAddress == "" || c.leader != "" {
		return
	}
	if _, known := c.configuration.member(r.Leader); known {
		a.hear(r.Leader, r.LeaderAddress)
		return
	}
	a.newLeader = Member{ID: r.Leader, Address: r.LeaderAddress}
	a.changed = true
	d.greet(r.Leader, 0)
}

// noteCaller records a leader that calls an empty node by its lost disk. The node asks that leader
// to add it, because Config.Peers may name no other member.
func (d *driver) noteCaller(beat *Heartbeat) {
	a, c := &d.addresses, d.core
	if len(a.configured) > 0 && c.configuration.index == 0 && (c.isNew() || beat.Fingerprint == c.settings.fingerprint) {
		a.newLeader, a.changed = Member{ID: beat.From, Address: beat.LeaderAddress}, true
		a.hear(beat.From, beat.LeaderAddress) // in case it is in Peers with another address
	}
}

// joinAsked: a request to be taken in has ended. err is not nil if the peer has not answered it, or
// is of another cluster.
type joinAsked struct {
	peer NodeID
	err  error
}

// handleJoinAsked lets a node without a log try another address. Others learn that from their votes.
func (d *driver) handleJoinAsked(e joinAsked) {
	if d.core.configuration.index == 0 {
		d.addresses.answered(e.peer, e.err, 1)
	}
}

// findLeader tests the address of a leader that may have moved, because forwarded calls and reads
// need it. A failure selects the next address, which the next heartbeat tests.
func (d *driver) findLeader(beat *Heartbeat) {
	a, id := &d.addresses, beat.From
	said, next := a.said[id], attempt{beat.Term, a.turns[id], a.current[id]}
	if said == "" || said == a.logged[id] && said == next.address || next == a.tried {
		return
	}
	a.tried = next
	d.greet(id, beat.Incarnation)
}

// greet sends a pre-vote request that no member grants, because it describes an empty log.
func (d *driver) greet(id NodeID, disk uint64) {
	c := d.core
	question := &VoteRequest{Header: c.header(id, disk), Term: c.currentTerm + 1, PreVote: true, Address: c.settings.address}
	d.work.requests = append(d.work.requests, request{to: id, message: question, term: c.currentTerm, role: c.role})
}

// updateAddresses returns the addresses that the transport is to use, or nil if it has them
// already. They are those of members, of nodes that were removed not long ago, and of nodes that
// are to be added.
func (d *driver) updateAddresses() map[NodeID]string {
	a, c := &d.addresses, d.core
	if !a.changed && a.builtFor == c.reconfigured {
		return nil
	}
	a.changed, a.builtFor = false, c.reconfigured
	book := map[NodeID]string{}
	for _, id := range d.survey.asking {
		if address := a.configured[id]; address != "" {
			book[id] = address
		}
	}
	for _, p := range c.peers {
		if address := a.current[p.id]; address != "" {
			book[p.id] = address
		}
	}
	if _, known := c.configuration.member(a.newLeader.ID); known {
		a.newLeader = Member{}
	}
	if a.newLeader.ID != "" {
		book[a.newLeader.ID] = a.newLeader.Address
	}
	if c.configuration.index == 0 || c.settings.join { // it may ask them to be taken in
		for id := range a.configured {
			book[id] = a.pick(id, cmp.Or(d.settings.ticketed[id], a.configured[id]))
		}
	}
	for _, m := range c.configuration.members {
		if before := a.logged[m.ID]; before != "" && before != m.Address {
			delete(a.heard, m.ID) // the log has a newer address
			delete(a.said, m.ID)  // but perhaps the member has not moved yet
			a.turns[m.ID], a.tried = 0, attempt{}
		}
		a.logged[m.ID] = m.Address
	}
	for _, one := range append(slices.Clip(c.earlier), c.configuration) {
		for _, m := range one.members {
			book[m.ID] = a.pick(m.ID, m.Address)
		}
	}
	for _, m := range c.configuration.vacancies {
		if c.configuration.intents[m.ID].generation > 0 {
			book[m.ID] = m.Address
		}
	}
	for _, q := range d.reconfiguration.inquiries {
		for _, change := range q.changes {
			if change.Kind == ChangeAdd {
				book[change.Member.ID] = change.Member.Address
			}
		}
	}
	if maps.Equal(a.current, book) {
		return nil
	}
	a.current = book
	d.forgetStrangers()
	return book
}

// followMoves makes a leader enter the new addresses of members that have moved into the log, if no
// other change is under way. They are only needed to find the members after the next start. All
// moves are one change, because two members may have exchanged their addresses. A leader leaves its own to
// the next one, which knows whether it works, unless there can be no next one.
func (d *driver) followMoves(now time.Duration) {
	a, c := &d.addresses, d.core
	statesOwn := a.ownIsDue && c.role == Leader && len(c.configuration.incoming) == 1 && c.soleVoter()
	if c.role != Leader || !a.moved && !statesOwn {
		return
	}
	var moves []MemberChange
	for _, id := range sortedKeys(a.heard) {
		m, member := c.configuration.member(id)
		if found := a.current[id]; member && found == a.heard[id] && found != m.Address && a.failures[id] == 0 {
			m.Address = found
			moves = append(moves, MemberChange{Kind: ChangeUpdate, Member: m})
		}
	}
	own, _ := c.configuration.member(c.settings.id)
	isTaken := slices.ContainsFunc(moves, func(move MemberChange) bool { return move.Member.Address == own.Address })
	if isTaken || statesOwn && own.Address != c.settings.address {
		own.Address = c.settings.address
		moves = append(moves, MemberChange{Kind: ChangeUpdate, Member: own})
	}
	if len(moves) > 0 {
		next, err := c.plannedChange(0, moves, nil)
		if err == nil {
			d.step(now, configurationProposed{next})
		}
		if !errors.Is(err, ErrInvalidChange) { // otherwise another member has such an address
			return
		}
	}
	a.moved, a.ownIsDue = false, a.ownIsDue && !statesOwn
}

// forgetStrangers forgets what is known about nodes that are not members and are not to be added.
func (d *driver) forgetStrangers() {
	a := &d.addresses
	isStranger := func(id NodeID) bool { return a.current[id] == "" }
	for _, known := range []map[NodeID]string{a.said, a.heard, a.logged} {
		maps.DeleteFunc(known, func(id NodeID, _ string) bool { return isStranger(id) })
	}
	maps.DeleteFunc(a.failures, func(id NodeID, _ int) bool { return isStranger(id) })
	maps.DeleteFunc(a.turns, func(id NodeID, _ int) bool { return isStranger(id) })
	if d.core.configuration.index > 0 {
		maps.DeleteFunc(d.rejected, func(id NodeID, _ string) bool { return isStranger(id) })
		maps.DeleteFunc(d.loggedAt, func(id NodeID, _ time.Duration) bool { return isStranger(id) })
	}
}
