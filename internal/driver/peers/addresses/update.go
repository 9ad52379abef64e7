package addresses

import (
	"cmp"
	"maps"
	"slices"

	"github.com/raft/raft/internal/driver/part"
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
	IsHosted       bool
}

// Outdate has the next Update take place, because the View has changed.
func (a *Book) Outdate() { a.changed = true }

// IsOutdated reports whether Update is due.
func (a *Book) IsOutdated(reconfigured uint64) bool { return a.changed || a.builtFor != reconfigured }

// Update returns the candidates, or nil if they are the same as last time.
func (a *Book) Update(v View) map[proto.NodeID]proto.Candidates {
	inForce := v.Configurations[len(v.Configurations)-1]
	a.changed, a.builtFor = false, v.Reconfigured
	if _, isKnown := inForce.Member(a.newLeader.ID); isKnown {
		a.newLeader = proto.Member{}
	}
	a.recordLogged(inForce.Members, v.IsHosted)
	named := a.outsideTheLog(v, inForce.Index == 0)
	for _, one := range v.Configurations {
		for _, m := range one.Members {
			named[m.ID] = a.candidates(m.ID, m.Address)
		}
	}
	for _, m := range inForce.Vacancies {
		if inForce.Intents[m.ID].Generation > 0 {
			named[m.ID] = proto.Candidates{First: m.Address}
		}
	}
	for _, m := range v.Newcomers {
		named[m.ID] = proto.Candidates{First: m.Address}
	}
	for _, known := range []map[proto.NodeID]string{a.stated, a.found, a.logged} { // strangers may have come and gone since the last time
		maps.DeleteFunc(known, func(id proto.NodeID, _ string) bool { return named[id].First == "" })
	}
	if maps.Equal(a.named, named) {
		return nil
	}
	a.named = named
	return named
}

// candidates leaves out repetitions, so that a member that states what is known changes nothing.
func (a *Book) candidates(id proto.NodeID, first string) proto.Candidates {
	c := proto.Candidates{First: first, Stated: a.stated[id], Configured: a.configured[id]}
	if c.Stated == first {
		c.Stated = ""
	}
	return c
}

// outsideTheLog returns the candidates that count unless a configuration has others.
func (a *Book) outsideTheLog(v View, hasNoLog bool) map[proto.NodeID]proto.Candidates {
	named := map[proto.NodeID]proto.Candidates{}
	if hasNoLog {
		named = proto.OnlyAt(a.initialMembers)
	}
	for _, id := range v.Surveyed {
		if address := a.configured[id]; address != "" {
			named[id] = proto.Candidates{First: address}
		}
	}
	for _, id := range v.Followers {
		if c, isNamed := a.named[id]; isNamed {
			named[id] = c
		}
	}
	if a.newLeader.ID != "" {
		named[a.newLeader.ID] = proto.Candidates{First: a.newLeader.Address}
	}
	if hasNoLog || v.MayAskToJoin {
		for id, address := range a.configured {
			named[id] = a.candidates(id, cmp.Or(v.Ticket[id], address))
		}
	}
	return named
}

// recordLogged follows the moves in the log. So do the Peers of a replica on a host: nobody can correct them, and the
// host is not ready while it has several addresses for an absent peer.
func (a *Book) recordLogged(members []proto.Member, isHosted bool) {
	for _, m := range members {
		if before := a.logged[m.ID]; before != "" && before != m.Address {
			delete(a.stated, m.ID) // it says so again if it has not moved yet
			part.Drop(&a.found, m.ID)
			if isHosted && a.configured[m.ID] == before {
				a.configured[m.ID] = m.Address
			}
		}
		a.logged[m.ID] = m.Address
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
	for _, id := range proto.SortedKeys(a.found) {
		if m, isMember := c.Member(id); isMember && m.Address != a.found[id] && m.Address == a.logged[id] { // or the log has just got a newer one
			m.Address = a.found[id]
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
