package driver

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// Where other nodes listen. An address is a hint, because a request that arrives at another node or
// another disk is refused there. So a node tries the addresses that it knows in turn, until it gets
// an answer.

// addresses is what a driver knows about where other nodes listen.
type addresses struct {
	configured     map[proto.NodeID]string // Config.Peers of this start
	founders       map[proto.NodeID]string // as calls of Node.Found have listed them
	lastAdvertised map[proto.NodeID]string // what each node last said about itself
	advertised     map[proto.NodeID]string // the same, until the log has a newer address
	logged         map[proto.NodeID]string // the addresses in the current configuration
	inUse          map[proto.NodeID]string // see [AddressInUse]; replaced as a whole
	failures       map[proto.NodeID]int    // calls in a row without an answer
	turns          map[proto.NodeID]int    // which of the known addresses to try, see pick
	current        map[proto.NodeID]string // what the transport uses
	newLeader      proto.Member            // a leader that the log does not know yet; no ID: none
	tried          attempt                 // the last attempt to reach a leader that may have moved
	changed        bool                    // current must be rebuilt
	moved          bool                    // a member may have answered at another address than the one in the log
	proposeOwn     bool                    // this node proposes its own address if it leads as the only voter
	builtFor       uint64                  // the value of Core.reconfigured that current was built for
}

// attempt identifies a call to the leader of a term at one of its addresses.
type attempt struct {
	term    proto.Term
	turn    int
	address string
}

// triesPerAddress is how many heartbeats in a row may fail before the next address is tried. A
// change of the address closes the connection, and a slow peer loses the entries that are under way
// on it.
const triesPerAddress = 3

func newAddresses(configured map[proto.NodeID]string, statesOwn bool) addresses {
	return addresses{
		configured: configured, lastAdvertised: map[proto.NodeID]string{}, advertised: map[proto.NodeID]string{},
		logged: map[proto.NodeID]string{},
		turns:  map[proto.NodeID]int{}, current: map[proto.NodeID]string{}, changed: true, proposeOwn: statesOwn,
	}
}

// recordAdvertised records where a member says that it listens. If the member does not answer at the address in
// the log, this one is tried next. The log's comes first, because a member may know itself by an
// address such as 0.0.0.0, which is useless to others.
func (a *addresses) recordAdvertised(id proto.NodeID, address string) {
	if address == "" || a.lastAdvertised[id] == address {
		return
	}
	a.lastAdvertised[id], a.advertised[id], a.changed = address, address, true
	a.moved = true // an answer that states no address may have come first
	if a.failures[id] > 0 && address != a.logged[id] {
		a.turns[id] = 1
	}
}

// recordResult records the end of a call. After every tries failures in a row, the next address is
// tried.
func (a *addresses) recordResult(id proto.NodeID, err error, tries int) {
	if errors.Is(err, proto.ErrAddressChanged) { // all calls that hung end at once, and would use up the tries of the next address
		return
	}
	if err == nil {
		if a.failures[id] > 0 {
			drop(&a.failures, id)
			a.moved = true
		}
		a.moved = a.moved || a.turns[id] > 0 && a.current[id] != a.logged[id] // it may have turned there after an earlier answer
		return
	}
	if a.inUse[id] != "" {
		a.recordInUse(AddressInUse{ID: id}) // the host tells again
	}
	if put(&a.failures, id, a.failures[id]+1); a.failures[id]%tries == 0 {
		a.turns[id]++
		a.changed = true
	}
}

// pick returns the address to try for a member.
func (a *addresses) pick(id proto.NodeID, logged string) string {
	var known []string
	for _, address := range []string{logged, a.advertised[id], a.configured[id]} {
		if address != "" && !slices.Contains(known, address) {
			known = append(known, address)
		}
	}
	if len(known) == 0 {
		return ""
	}
	if slices.Contains(known, a.inUse[id]) {
		return a.inUse[id]
	}
	return known[a.turns[id]%len(known)]
}

// isOnlyOneKnown reports whether there is no other address to try for a member.
func (a *addresses) isOnlyOneKnown(id proto.NodeID) bool {
	return !a.mayHaveMoved(id) && cmp.Or(a.configured[id], a.logged[id]) == a.logged[id]
}

// mayHaveMoved reports whether a member has stated another address than the log has.
func (a *addresses) mayHaveMoved(id proto.NodeID) bool {
	return cmp.Or(a.advertised[id], a.logged[id]) != a.logged[id]
}

// endSearch returns to the address in the log for a member that an idle leader leaves out. The host awaits it there.
func (a *addresses) endSearch(id proto.NodeID) {
	if a.failures[id] > 0 && a.turns[id] > 0 && !a.mayHaveMoved(id) {
		a.turns[id], a.changed = 0, true
	}
}

// AddressInUse reports that the host reaches a node at another address than this replica has chosen. The
// replica's calls succeed, so it would never try that address, and its log would keep the old one.
type AddressInUse struct {
	ID      proto.NodeID
	Address string
}

func (AddressInUse) IsEvent() {}

func (a *addresses) recordInUse(e AddressInUse) {
	inUse := map[proto.NodeID]string{e.ID: e.Address}
	for id, address := range a.inUse {
		if id != e.ID && a.current[id] != "" {
			inUse[id] = address
		}
	}
	a.inUse, a.changed = inUse, true
}

// recordReportedLeader records the leader that a voter follows. This node has not heard from that leader, so
// one of them has moved. If the log does not know the leader yet, this node also sends it a
// request, so that the leader learns where this node listens.
func (d *Driver) recordReportedLeader(r *proto.VoteResponse) {
	a, c := &d.addresses, d.core
	if r.Leader == "" || r.LeaderAddress == "" || c.Leader() != "" {
		return
	}
	if _, known := c.Configuration().Member(r.Leader); known {
		a.recordAdvertised(r.Leader, r.LeaderAddress)
		return
	}
	a.newLeader = proto.Member{ID: r.Leader, Address: r.LeaderAddress}
	a.changed = true
	d.pingLeader(r.Leader, 0)
}

// recordCallingLeader records a leader that addresses an empty node by its lost disk. The node asks that leader to add it,
// because Config.Peers may name no other member. A replica without peers heeds only a call that could have opened it.
func (d *Driver) recordCallingLeader(h proto.Header, address string, isInvitation bool) {
	a, c := &d.addresses, d.core
	mayAsk := len(a.configured) > 0 || d.isHosted && isInvitation
	if mayAsk && c.Configuration().Index == 0 && (c.IsNew() || h.Fingerprint == c.Settings().Fingerprint) {
		a.newLeader, a.changed = proto.Member{ID: h.From, Address: address}, true
		a.recordAdvertised(h.From, address) // in case it is in Peers with another address
	}
}

// JoinAsked reports the end of a join request. Err is set if the peer did not answer or belongs to another
// cluster.
type JoinAsked struct {
	Peer proto.NodeID
	Err  error
}

// handleJoinAsked lets a node without a log try another address. Other nodes learn that from their vote requests.
func (d *Driver) handleJoinAsked(e JoinAsked) {
	if d.core.Configuration().Index == 0 {
		d.addresses.recordResult(e.Peer, e.Err, 1)
	}
}

// findLeader tests the address of a leader that may have moved, because forwarded calls and reads
// need it. A failure selects the next address, which the next heartbeat tests.
func (d *Driver) findLeader(beat *proto.Heartbeat) {
	a, id := &d.addresses, beat.From
	advertised, next := a.lastAdvertised[id], attempt{beat.Term, a.turns[id], a.current[id]}
	if advertised == "" || advertised == a.logged[id] && advertised == next.address || next == a.tried {
		return
	}
	a.tried = next
	d.pingLeader(id, beat.Incarnation)
}

// pingLeader tests the address of a leader with a pre-vote request. No member grants it, because it describes an empty
// log.
func (d *Driver) pingLeader(id proto.NodeID, disk uint64) {
	c := d.core
	question := &proto.VoteRequest{Header: c.Header(id, disk), Term: c.Term() + 1, PreVote: true, Address: c.Settings().Address}
	d.work.Requests = append(d.work.Requests, core.Request{To: id, Message: question, Term: c.Term()})
}

// UpdateAddresses returns the addresses that the transport is to use, or nil if it has them
// already. They are those of members, of nodes that were removed not long ago, and of nodes that
// are to be added.
func (d *Driver) UpdateAddresses() map[proto.NodeID]string {
	a, c := &d.addresses, d.core
	if !a.changed && a.builtFor == c.Reconfigured() {
		return nil
	}
	a.changed, a.builtFor = false, c.Reconfigured()
	book := map[proto.NodeID]string{}
	if c.Configuration().Index == 0 {
		maps.Copy(book, a.founders)
	}
	for _, id := range d.survey.asking {
		if address := a.configured[id]; address != "" {
			book[id] = address
		}
	}
	for _, p := range d.followers {
		if address := a.current[p.ID()]; address != "" {
			book[p.ID()] = address
		}
	}
	if _, known := c.Configuration().Member(a.newLeader.ID); known {
		a.newLeader = proto.Member{}
	}
	if a.newLeader.ID != "" {
		book[a.newLeader.ID] = a.newLeader.Address
	}
	if c.Configuration().Index == 0 || c.Settings().Join { // it may send them a join request
		for id := range a.configured {
			book[id] = a.pick(id, cmp.Or(d.settings.TicketAddresses[id], a.configured[id]))
		}
	}
	for _, m := range c.Configuration().Members {
		if before := a.logged[m.ID]; before != "" && before != m.Address {
			delete(a.advertised, m.ID)     // the log has a newer address
			delete(a.lastAdvertised, m.ID) // but perhaps the member has not moved yet
			a.turns[m.ID], a.tried = 0, attempt{}
		}
		a.logged[m.ID] = m.Address
	}
	for one := range c.KnownConfigurations {
		for _, m := range one.Members {
			book[m.ID] = a.pick(m.ID, m.Address)
		}
	}
	for _, m := range c.Configuration().Vacancies {
		if c.Configuration().Intents[m.ID].Generation > 0 {
			book[m.ID] = m.Address
		}
	}
	for _, q := range d.reconfiguration.diskQueries {
		for _, change := range q.Changes {
			if change.Kind == proto.ChangeAdd {
				book[change.Member.ID] = change.Member.Address
			}
		}
	}
	if maps.Equal(a.current, book) {
		return nil
	}
	a.current, a.moved = book, a.moved || len(a.inUse) > 0
	d.forgetNonMembers()
	return book
}

// proposeMovedAddresses makes a leader append the new addresses of members that have moved, if no other change is under way.
// They are only needed to find the members after the next start. All moves are one change, because two members may
// have exchanged their addresses. A leader leaves its own address to the next leader, which knows whether it
// works, unless there can be no next leader.
func (d *Driver) proposeMovedAddresses(now time.Duration) {
	a, c := &d.addresses, d.core
	statesOwn := a.proposeOwn && c.Role() == proto.Leader && len(c.Configuration().Incoming) == 1 && c.SoleVoter()
	if c.Role() != proto.Leader || !a.moved && !statesOwn {
		return
	}
	var moves []proto.MemberChange
	for _, id := range proto.SortedKeys(a.advertised) {
		m, member := c.Configuration().Member(id)
		if found := a.current[id]; member && found == a.advertised[id] && found != m.Address && a.failures[id] == 0 {
			m.Address = found
			moves = append(moves, proto.MemberChange{Kind: proto.ChangeUpdate, Member: m})
		}
	}
	own, _ := c.Configuration().Member(c.ID())
	isTaken := slices.ContainsFunc(moves, func(move proto.MemberChange) bool { return move.Member.Address == own.Address })
	if isTaken || statesOwn && own.Address != c.Settings().Address {
		own.Address = c.Settings().Address
		moves = append(moves, proto.MemberChange{Kind: proto.ChangeUpdate, Member: own})
	}
	if len(moves) > 0 {
		next, err := c.PlannedChange(0, moves, nil)
		if err == nil {
			d.step(now, core.ConfigurationProposed{Next: next})
		}
		if !errors.Is(err, proto.ErrInvalidChange) { // otherwise another member has such an address
			return
		}
	}
	a.moved, a.proposeOwn = false, a.proposeOwn && !statesOwn
}

// forgetNonMembers forgets what is known about nodes that are not members and are not to be added.
func (d *Driver) forgetNonMembers() {
	a := &d.addresses
	isUnused := func(id proto.NodeID) bool { return a.current[id] == "" }
	for _, known := range []map[proto.NodeID]string{a.lastAdvertised, a.advertised, a.logged} {
		maps.DeleteFunc(known, func(id proto.NodeID, _ string) bool { return isUnused(id) })
	}
	maps.DeleteFunc(a.failures, func(id proto.NodeID, _ int) bool { return isUnused(id) })
	maps.DeleteFunc(a.turns, func(id proto.NodeID, _ int) bool { return isUnused(id) })
	if d.core.Configuration().Index > 0 {
		maps.DeleteFunc(d.rejected, func(id proto.NodeID, _ string) bool { return isUnused(id) })
		maps.DeleteFunc(d.loggedAt, func(id proto.NodeID, _ time.Duration) bool { return isUnused(id) })
	}
}

// FoundersNamed has the transport learn where the nodes listen that a call of Node.Found asks.
type FoundersNamed struct{ Members []proto.Member }

func (FoundersNamed) IsEvent() {}

func (a *addresses) recordFounders(members []proto.Member) {
	if len(a.founders) > 2*proto.MaxContacts || a.founders == nil {
		a.founders = map[proto.NodeID]string{}
	}
	for _, m := range members {
		a.changed = a.changed || a.founders[m.ID] != m.Address
		a.founders[m.ID] = m.Address
	}
}
