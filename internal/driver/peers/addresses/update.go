package addresses

import (
	"cmp"
	"maps"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// View says whom a node may have to reach.
type View struct {
	Configurations []proto.Configuration   // that are still known; the last one is in force
	Reconfigured   uint64                  // counts the changes of that
	Followers      []proto.NodeID          // of a leader, also those that were removed not long ago
	Surveyed       []proto.NodeID          // those of Config.Peers that are asked for their cluster
	Newcomers      []proto.Member          // that are to be added
	MayAskToJoin   bool                    // any of Config.Peers
	Ticket         map[proto.NodeID]string // the addresses in the ticket of a repair
}

// Outdate has the next Update take place, because the View has changed.
func (a *Book) Outdate() { a.changed = true }

// IsOutdated reports whether Update is due.
func (a *Book) IsOutdated(reconfigured uint64) bool { return a.changed || a.builtFor != reconfigured }

// Update returns the addresses that the transport is to use, or nil if it has them already.
func (a *Book) Update(v View) map[proto.NodeID]string {
	inForce := v.Configurations[len(v.Configurations)-1]
	a.changed, a.builtFor = false, v.Reconfigured
	if _, isKnown := inForce.Member(a.newLeader.ID); isKnown {
		a.newLeader = proto.Member{}
	}
	book := a.outsideTheLog(v, inForce.Index == 0)
	a.recordLogged(inForce.Members)
	for _, one := range v.Configurations {
		for _, m := range one.Members {
			book[m.ID] = a.pick(m.ID, m.Address)
		}
	}
	for _, m := range inForce.Vacancies {
		if inForce.Intents[m.ID].Generation > 0 {
			book[m.ID] = m.Address
		}
	}
	for _, m := range v.Newcomers {
		book[m.ID] = m.Address
	}
	defer a.forgetUnused() // also if the book is the same, because strangers may have come and gone since the last one
	if maps.Equal(a.current, book) {
		return nil
	}
	a.current, a.moved = book, a.moved || len(a.inUse) > 0
	return book
}

// outsideTheLog returns the addresses that count unless a configuration has another.
func (a *Book) outsideTheLog(v View, hasNoLog bool) map[proto.NodeID]string {
	book := map[proto.NodeID]string{}
	if hasNoLog {
		maps.Copy(book, a.initialMembers)
	}
	for _, id := range v.Surveyed {
		if address := a.configured[id]; address != "" {
			book[id] = address
		}
	}
	for _, id := range v.Followers {
		if address := a.current[id]; address != "" {
			book[id] = address
		}
	}
	if a.newLeader.ID != "" {
		book[a.newLeader.ID] = a.newLeader.Address
	}
	if hasNoLog || v.MayAskToJoin {
		for id := range a.configured {
			book[id] = a.pick(id, cmp.Or(v.Ticket[id], a.configured[id]))
		}
	}
	return book
}

func (a *Book) recordLogged(members []proto.Member) {
	for _, m := range members {
		if before := a.logged[m.ID]; before != "" && before != m.Address {
			delete(a.advertised, m.ID)     // the log has a newer address
			delete(a.lastAdvertised, m.ID) // but perhaps the member has not moved yet
			delete(a.turns, m.ID)
			a.tried = attempt{}
		}
		a.logged[m.ID] = m.Address
	}
}

// forgetUnused forgets what is known about nodes that are not members and are not to be added.
func (a *Book) forgetUnused() {
	for _, known := range []map[proto.NodeID]string{a.lastAdvertised, a.advertised, a.logged} {
		maps.DeleteFunc(known, func(id proto.NodeID, _ string) bool { return a.current[id] == "" })
	}
	for _, known := range []map[proto.NodeID]int{a.failures, a.turns} {
		maps.DeleteFunc(known, func(id proto.NodeID, _ int) bool { return a.current[id] == "" })
	}
}

// SuspectMoves has a leader look for moved members once more.
func (a *Book) SuspectMoves() { a.moved = true }

// SuspectsMoves reports whether a member may have answered at another address than the log has.
func (a *Book) SuspectsMoves() bool { return a.moved }

// OwesOwnAddress reports whether this node has yet to state its address, if it leads as the only voter.
func (a *Book) OwesOwnAddress() bool { return a.proposeOwn }

// Moves returns the changes that give members the addresses at which they have answered. own is this node, at the address
// where it listens. It moves too with statesOwn, or if another member has taken its old address.
func (a *Book) Moves(c proto.Configuration, own proto.Member, statesOwn bool) (moves []proto.MemberChange) {
	for _, id := range proto.SortedKeys(a.advertised) {
		m, isMember := c.Member(id)
		if found := a.current[id]; isMember && found == a.advertised[id] && found != m.Address && a.failures[id] == 0 {
			m.Address = found
			moves = append(moves, proto.MemberChange{Kind: proto.ChangeUpdate, Member: m})
		}
	}
	logged, _ := c.Member(own.ID)
	isTaken := slices.ContainsFunc(moves, func(move proto.MemberChange) bool { return move.Member.Address == logged.Address })
	if isTaken || statesOwn && logged.Address != own.Address {
		logged.Address = own.Address
		moves = append(moves, proto.MemberChange{Kind: proto.ChangeUpdate, Member: logged})
	}
	return moves
}

// EndMoves records that nothing is left to do about the result of Moves.
func (a *Book) EndMoves(statesOwn bool) { a.moved, a.proposeOwn = false, a.proposeOwn && !statesOwn }
