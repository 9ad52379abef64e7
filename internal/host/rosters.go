package host

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Two things about a group show in none of its own messages: that another cluster has its number, and that its replicas
// have failed. So hosts exchange rosters, which list both for all their replicas. A host calls those that get its pulses, and
// those in its Peers. It does so after a change, and repeats the call only where no link would show the next one.

// rosters are the entries of this host and of its peers.
type rosters struct {
	mu      sync.Mutex // guards what follows, and the findings of the tenants; no other lock is taken under it
	own     map[proto.GroupID]proto.RosterEntry
	version uint64 // of own
	peers   map[proto.NodeID]*peerRoster

	isChanged bool          // the findings are out of date
	dueAt     time.Duration // nothing is compared or sent before
}

// peerRoster is what a host knows of the roster of another one.
type peerRoster struct {
	entries []proto.RosterEntry
	version uint64
	known   uint64 // the version of this host's roster that the peer has

	link       uint64        // over which it was last called; 0: none
	askAt      time.Duration // again, if no link shows its changes
	validUntil time.Duration // without a link
	isAsked    bool          // a call is under way
	isRefused  bool          // the last call has failed
	hasFinding bool
}

// Changes are sent once in an election timeout, and in one more for each of this many entries, because a roster travels whole.
// The gap ends at rosterInterval, or rosters would expire between two calls.
const entriesPerGap = 256

// In election timeouts.
const (
	rosterInterval = 10  // between two calls without a change
	rosterBackOff  = 600 // after a peer has shown that it takes no rosters
)

// editRoster changes the entry of the tenant's group, or removes it if edit is nil.
func (t *Tenant) editRoster(edit func(*proto.RosterEntry)) {
	r := &t.host.rosters
	r.mu.Lock()
	was := r.own[t.Group]
	is := was
	if delete(r.own, t.Group); edit != nil {
		is.Group = t.Group
		edit(&is)
		r.own[t.Group] = is
	}
	if r.own[t.Group] != was {
		r.version += 2
	}
	r.isChanged, t.findings.isTold = true, false // a replica that has begun anew must be told again
	r.mu.Unlock()
	t.host.env.WakePulser()
}

// noteCluster records the cluster that the replica serves.
func (t *Tenant) noteCluster(c proto.ClusterID) {
	digest := binary.BigEndian.Uint64(c.Fingerprint[:]) ^ binary.BigEndian.Uint64(c.Fingerprint[8:])
	t.editRoster(func(e *proto.RosterEntry) {
		e.Fingerprint, e.Founding, e.Failure = digest|1, c.Founding, proto.NotFailed
	})
}

// advanceRosters makes the calls that are due, compares what has changed, and returns when it must be called again.
func (h *Host) advanceRosters(sharing []proto.NodeID) (alarm time.Duration) {
	r, now, timeout := &h.rosters, h.env.Now(), h.settings.ElectionTimeout
	links := h.Budgets.Host.Load().Links
	r.mu.Lock()
	if now < r.dueAt {
		defer r.mu.Unlock()
		return r.dueAt
	}
	calls := r.dueCalls(h.settings, now, sharing, links)
	isChanged := r.isChanged
	if r.isChanged = false; isChanged || len(calls) > 0 {
		r.dueAt = now + timeout*time.Duration(min(1+len(r.own)/entriesPerGap, rosterInterval))
	}
	alarm = max(r.dueAt, now)
	if alarm == now {
		alarm += rosterInterval * timeout
	}
	r.mu.Unlock()
	for _, request := range calls {
		h.sendRoster(request)
	}
	if isChanged {
		h.compareRosters()
	}
	return alarm
}

// dueCalls also forgets the rosters of peers that have been silent. mu is held.
func (r *rosters) dueCalls(s Settings, now time.Duration, sharing []proto.NodeID, links *proto.Links) (calls []*proto.ForwardRequest) {
	called := slices.Concat(sharing, proto.SortedKeys(s.Peers))
	if _, hasGroup0 := r.own[0]; len(r.own) == int(proto.BoolToUint(hasGroup0)) { // its Peers may be plain nodes
		called = sharing
	}
	for _, id := range called {
		p, link := r.peer(id), links.To(id).ID
		isNews := link != 0 && link != p.link || p.known != r.version && !p.isRefused
		isWatched := link != 0 && !p.hasFinding && !p.isRefused
		if id == s.ID || p.isAsked || !isNews && (isWatched || now < p.askAt) {
			continue
		}
		p.isAsked, p.link = true, link
		calls = append(calls, &proto.ForwardRequest{From: s.ID, To: id, Kind: proto.ForwardRoster, Payload: r.compose(p)})
	}
	for _, id := range proto.SortedKeys(r.peers) {
		if p := r.peers[id]; now >= p.validUntil && links.To(id).ID == 0 {
			r.isChanged = r.isChanged || len(p.entries) > 0
			if p.entries, p.version = nil, 0; !slices.Contains(called, id) && !p.isAsked {
				delete(r.peers, id)
			}
		}
	}
	return calls
}

func (r *rosters) peer(id proto.NodeID) *peerRoster {
	if r.peers[id] == nil {
		r.peers[id] = new(peerRoster)
	}
	return r.peers[id]
}

// compose returns the roster for a peer. mu is held.
func (r *rosters) compose(p *peerRoster) []byte {
	m := proto.Roster{Version: r.version, Known: p.version, HasEntries: p.known != r.version}
	if m.HasEntries {
		for _, group := range proto.SortedKeys(r.own) {
			m.Entries = append(m.Entries, r.own[group])
		}
	}
	return m.Marshal()
}

// absorb takes over the roster of a peer, in a call or in an answer. mu is held.
func (h *Host) absorb(p *peerRoster, m proto.Roster, room rosterRoom) {
	p.known, p.isRefused, p.validUntil = m.Known, false, h.env.Now()+3*rosterInterval*h.settings.ElectionTimeout
	if m.HasEntries && m.Version != p.version {
		p.entries = nil
		p.entries, p.version, h.rosters.isChanged = room.fit(m.Entries, h.rosters.held()), m.Version, true
	}
}

func (h *Host) sendRoster(request *proto.ForwardRequest) {
	r, timeout := &h.rosters, h.settings.ElectionTimeout
	h.env.SendPulse(request, 4*timeout, func(response proto.PeerResponse, err error) {
		var m proto.Roster
		answer, isAnswered := response.(*proto.ForwardResponse)
		isAnswered = isAnswered && err == nil
		if isAnswered {
			err = m.Unmarshal(answer.Payload)
		}
		room := h.roomFor(request.To, m)
		r.mu.Lock()
		p := r.peer(request.To)
		p.isAsked, p.isRefused, p.askAt = false, true, h.env.Now()+rosterInterval*timeout
		if err == nil {
			h.absorb(p, m, room)
		} else if isAnswered || takesNoPulses(err) {
			p.askAt += rosterBackOff * timeout
		}
		r.mu.Unlock()
		h.env.WakePulser()
	})
}

func (h *Host) answerRoster(request *proto.ForwardRequest) (proto.PeerResponse, error) {
	r, from, id := &h.rosters, request.From, h.settings.ID
	if request.To != id || from == id || !proto.IsValidID(from) {
		return nil, fmt.Errorf("%w: a roster from %q to %q arrived at %q", proto.ErrWrongNode, from, request.To, id)
	}
	var m proto.Roster
	if err := m.Unmarshal(request.Payload); err != nil {
		return nil, err
	}
	room := h.roomFor(from, m)
	defer h.env.WakePulser()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.peers[from] == nil && len(r.peers) >= maxRosters {
		return nil, fmt.Errorf("%w: host %s keeps the rosters of %d others", proto.ErrOverloaded, id, maxRosters)
	}
	p := r.peer(from)
	h.absorb(p, m, room)
	return &proto.ForwardResponse{Payload: r.compose(p)}, nil
}
