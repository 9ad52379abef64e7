package host

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/host/pulse"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// When a peer returns, the host has each group send it a heartbeat, a few at a time. Its pulses say how many are left. So
// a host that has lost its disk knows when it has heard of all its replicas.

// roll is the groups that have not yet dealt with the return of a peer.
type roll struct {
	began, movedAt time.Duration
	waiting        []proto.GroupID
	unlisted       []proto.GroupID // that no answered pulse has listed
	window         int64           // how many the peer takes at a time
	open           *atomic.Int64
}

const (
	listenTimeouts  = 3  // election timeouts after its start in which a host's running peers have all sent pulses
	patientTimeouts = 10 // election timeouts for which a replica that starts, or was refused, holds things up
)

// advanceRolls begins the rolls of the peers that have returned, and continues all. The lock of the pulses is held.
func (h *Host) advanceRolls(now time.Duration, returned []proto.NodeID, state *replica.HostState) {
	rolls := h.pulses.rolls
	for _, peer := range returned {
		next := &roll{began: now, movedAt: now, waiting: h.groups(), unlisted: h.groupsWith(peer), window: 1, open: new(atomic.Int64)}
		if last := rolls[peer]; last != nil {
			next.open = last.open
		}
		rolls[peer] = next
	}
	for _, peer := range proto.SortedKeys(rolls) {
		r, isAbsent := rolls[peer], state.Links.To(peer).IsAbsent
		if !isAbsent {
			h.advanceRoll(now, peer, r)
		}
		if isAbsent || r.left() == 0 {
			delete(rolls, peer)
		}
	}
	if !h.isIntroduced.Load() && now >= h.openedAt+listenTimeouts*h.settings.ElectionTimeout && len(state.Unasked) == 0 && len(h.unheard(state)) == 0 {
		h.isIntroduced.Store(true)
	}
}

func (h *Host) advanceRoll(now time.Duration, peer proto.NodeID, r *roll) {
	for ; len(r.waiting) > 0 && r.open.Load() < r.window; r.waiting = r.waiting[1:] {
		if h.isResuming(r.waiting[0]) && now < r.movedAt+patientTimeouts*h.settings.ElectionTimeout {
			return
		}
		if t := h.serving(r.waiting[0]); t != nil && t.Routes.Names(peer) {
			r.movedAt = now
			r.open.Add(1)
			t.replica.PeerReturned(peer, r.began, func() {
				r.open.Add(-1)
				h.env.WakePulser()
			})
		}
	}
}

func (r *roll) left() uint64 { return uint64(len(r.waiting)+len(r.unlisted)) + uint64(r.open.Load()) }

// isResuming reports whether the replica of a group is starting with its host.
func (h *Host) isResuming(group proto.GroupID) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	t := h.tenants[group]
	return t != nil && t.state == opening && !t.isAsked()
}

// unasked returns Pulse.Unasked. The lock of the pulses is held.
func (h *Host) unasked(c pulse.Call) uint64 {
	if c.Link == 0 {
		return uint64(h.Groups())
	}
	if r := h.pulses.rolls[c.To]; r != nil {
		return r.left()
	}
	return 0
}

// unlisted returns Pulse.Groups. The lock of the pulses is held.
func (h *Host) unlisted(c pulse.Call) []proto.GroupID {
	if r := h.pulses.rolls[c.To]; r != nil && c.Link != 0 {
		return r.unlisted[:min(len(r.unlisted), proto.MaxListedGroups)]
	}
	return nil
}

// noteListed records that the peer has answered a pulse with these groups.
func (r *roll) noteListed(groups []proto.GroupID) {
	if n := len(groups); n <= len(r.unlisted) && slices.Equal(groups, r.unlisted[:n]) {
		r.unlisted = r.unlisted[n:]
	}
}

// noteMissed records that a leader may count on a replica which the host lacks. mu is held.
func (h *Host) noteMissed(group proto.GroupID) {
	h.isIntroduced.Store(false)
	if len(h.missed) < h.settings.MaxGroups || h.missed[group] > 0 {
		h.missed[group] = h.env.Now() + listenTimeouts*h.settings.ElectionTimeout
	}
}

// isUnexpected reports whether the host has listened for a group, and nothing shows that it counts on the host. mu is held.
func (h *Host) isUnexpected(group proto.GroupID) bool {
	return h.isIntroduced.Load() && h.missed[group] == 0 && len(h.log.Label(uint64(group))) == 0
}

// unheard returns the peers whose groups may not all have sent this host a heartbeat. A peer that answers pulses may
// still look for this host at an old address. One that has never answered may lead groups that were on a lost disk.
// The lock of the pulses is held.
func (h *Host) unheard(state *replica.HostState) []proto.NodeID {
	peers := slices.Clip(state.Unasked)
	for _, out := range state.Links.Out {
		calls := slices.ContainsFunc(state.Links.In, func(in proto.Link) bool { return in.Peer == out.Peer })
		if !calls && (out.ID != 0 && !out.IsOneWay || out.HeardAt == 0 && h.hasRegainedGroupWith(out.Peer)) {
			peers = append(peers, out.Peer)
		}
	}
	return peers
}

// hasRegainedGroupWith reports whether a replica has replaced a lost one in this run, and has the peer as a member. One
// without a leader does not count, because its members may be outdated. The lock of the pulses is held.
func (h *Host) hasRegainedGroupWith(peer proto.NodeID) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, t := range h.tenants {
		if t.isAsked() && t.label.replacesLostDisk && t.state == serving && t.replica.KnowsLeader() && slices.Contains(t.members, peer) {
			return true
		}
	}
	return false
}

// checkComplete returns an error while groups may count on replicas that the host lacks.
func (h *Host) checkComplete() error {
	if missed := h.missedGroups(); len(missed) > 0 {
		return h.missedError(missed)
	}
	if h.isIntroduced.Load() {
		return nil
	}
	h.pulses.mu.Lock()
	defer h.pulses.mu.Unlock()
	if peers := h.unheard(h.Budgets.Host.Load()); len(peers) > 0 {
		return fmt.Errorf("groups on %v have not contacted it yet", peers)
	}
	return fmt.Errorf("it waits for %v after its start, in case existing groups contact it", listenTimeouts*h.settings.ElectionTimeout)
}

// missedError names a deleted replica first, because no leader opens that one unasked.
func (h *Host) missedError(missed []proto.GroupID) error {
	for _, group := range missed {
		if l, _ := h.label(group); l.state == labelDeleted && !l.replacesLostDisk {
			return fmt.Errorf("it has deleted its replica of group %d, which may still have it as a member: %s", group, adviceAfterDeletion(group))
		}
	}
	return fmt.Errorf("leaders may expect replicas that it has not opened: %d in all, the first of group %d", len(missed), missed[0])
}

func adviceAfterDeletion(group proto.GroupID) string {
	return fmt.Sprintf("a deleted replica does not return by itself, so add the host again (raftctl add -group %d, or EnsureMember), or remove it from that group", group)
}

// missedGroups returns the groups without a replica whose leaders have sent a heartbeat lately, or have had no time to.
func (h *Host) missedGroups() []proto.GroupID {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.env.Now()
	for group, until := range h.missed {
		if t := h.tenants[group]; now >= until || t != nil && t.state == serving {
			delete(h.missed, group)
		}
	}
	return proto.SortedKeys(h.missed)
}
