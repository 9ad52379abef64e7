package host

import (
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// Any host may send a roster, of any length. So the entries of all peers share a bound. Its first half takes whole rosters,
// because this host may get their groups later. The second half is for what matters now, and strangers cannot fill it.

const (
	maxRosters      = 1024 // peers whose rosters a host takes
	rosterShare     = 8    // the entries take at most MemoryBytes divided by this
	bytesOfOneEntry = 32   // in memory
)

// rosterRoom is what decides which entries of a roster are kept.
type rosterRoom struct {
	half   int             // in entries
	groups []proto.GroupID // whose entries may use the second half, sorted
}

// roomFor returns the room for the roster of a peer. The lock of the rosters is not held.
func (h *Host) roomFor(peer proto.NodeID, m proto.Roster) rosterRoom {
	room := rosterRoom{half: h.settings.MemoryBytes / rosterShare / bytesOfOneEntry / 2}
	if m.HasEntries && (h.settings.Peers[peer] != "" || h.routes.Address(peer) != "") {
		room.groups = h.groups()
	}
	return room
}

// fit returns the entries to keep, beside those that are held of other peers.
func (r rosterRoom) fit(entries []proto.RosterEntry, held int) (kept []proto.RosterEntry) {
	if held+len(entries) <= r.half {
		return entries
	}
	for _, e := range entries {
		if held+len(kept) < 2*r.half && isAmong(r.groups, e.Group) {
			kept = append(kept, e)
		}
	}
	return slices.Clone(kept) // without the spare capacity
}

// held returns the number of the entries of all peers. mu is held.
func (r *rosters) held() (entries int) {
	for _, p := range r.peers {
		entries += len(p.entries)
	}
	return entries
}

func isAmong(sorted []proto.GroupID, group proto.GroupID) bool {
	_, ok := slices.BinarySearch(sorted, group)
	return ok
}
