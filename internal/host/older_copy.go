package host

import (
	"fmt"

	proto "github.com/raft/raft/internal/proto"
)

// All replicas share one log. If it lacks an entry that one of them has acknowledged, it is an older copy or has lost
// writes, and any of them may have forgotten a vote or an entry. The host then marks all as outdated, and to each that
// is damage. It looks for the proof itself, because the replica that a leader's heartbeat is for may not run.
//
// A state machine that is ahead of its log counts as proof too. It may only be the wrong one, but after a change of the
// leader nothing else shows that the log has gone back. A replica that seems alone in its group is not
// spared, because the lost entries may have added members.

// identity is a replica as its group knows it. A repair changes the incarnation, and a recovery the fingerprint.
type identity struct {
	incarnation uint64
	fingerprint [16]byte // zero while it waits to be added
}

// covers reports whether a hard state belongs to this replica.
func (i identity) covers(s proto.HardState) bool {
	return i.incarnation != 0 && i.incarnation == s.Incarnation && (i.fingerprint == s.Fingerprint || i.fingerprint == [16]byte{})
}

// stored returns the durable hard state of a group and its last index, as they were at one moment. The state is zero
// if it cannot be read, which the start of the replica reports.
func (h *Host) stored(group proto.GroupID) (s proto.HardState, last proto.Index) {
	contents := h.log.Contents(uint64(group))
	if proto.UnmarshalHardState(&s, contents.State) != nil {
		s = proto.HardState{}
	}
	return s, proto.Index(contents.Last.Index)
}

// checkAcknowledged marks all replicas as outdated if a heartbeat proves that the log has lost an entry. Only a leader of
// a later term can have removed it. A replica with damaged entries may know less of its end than it did.
func (h *Host) checkAcknowledged(beat *proto.Heartbeat) {
	if uint64(beat.Match) <= h.log.LastIndex(beat.Group) || beat.To != h.settings.ID || proto.CheckRequest(beat) != nil {
		return
	}
	group := proto.GroupID(beat.Group)
	s, last := h.stored(group)
	if own := (identity{s.Incarnation, s.Fingerprint}); !own.covers(proto.HardState{Incarnation: beat.Disk, Fingerprint: beat.Fingerprint}) ||
		beat.Term < s.Term || beat.Match <= last || h.log.Damage(beat.Group) != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.outdated[group].covers(s) { // otherwise it is no news, and the replicas that have begun since are sound
		h.markOutdated(fmt.Sprintf("in group %d it has acknowledged entry %d to %s, and its log ends at %d", group, beat.Match, beat.From, last))
	}
}

// reportOlderCopy marks the replicas as outdated, because the start of this one has found that the log lacks entries.
func (t *Tenant) reportOlderCopy(finding error) {
	h := t.host
	s, _ := h.stored(t.Group)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.outdated[t.Group].incarnation != s.Incarnation { // otherwise it is no news, even if the replica was recovered since
		h.markOutdated(fmt.Sprintf("in group %d %s", t.Group, proto.ErrorText(finding)))
	}
}

// markOutdated ends the use of the present replicas. The marks are written before any save that follows. mu is held.
func (h *Host) markOutdated(proof string) {
	groups := proto.SortedKeys(h.tenants)
	for _, group := range groups {
		if s, _ := h.stored(group); s.Incarnation != 0 {
			h.outdated[group] = identity{s.Incarnation, s.Fingerprint}
		}
	}
	h.outdatedBy = proof
	h.queueMarks(groups)
	for _, group := range groups {
		if t := h.tenants[group]; t.state <= serving && t.replica != nil {
			t.abortIfOutdated()
		}
	}
}

// abortIfOutdated has an outdated replica stop, or ask for a repair. The host's mu is held.
func (t *Tenant) abortIfOutdated() {
	if err := t.outdatedError(); err != nil {
		t.replica.Abort(err)
	}
}

// checkCurrent returns an error if the replica is outdated.
func (t *Tenant) checkCurrent() error {
	t.host.mu.RLock()
	defer t.host.mu.RUnlock()
	return t.outdatedError()
}

// outdatedError is checkCurrent with the host's mu held.
func (t *Tenant) outdatedError() error {
	h := t.host
	if h.markOf(t.Group) == (identity{}) {
		return nil
	}
	return fmt.Errorf("%w: host %s has given up its replica of group %d: %w: %s; set Repair, or delete the replica and call EnsureMember, "+
		"or call RecoverCluster if no other member has its data", proto.ErrOtherDisk, h.settings.ID, t.Group, proto.ErrOlderCopy, h.outdatedBy)
}

// markOf returns the identity of a group's replica if that is outdated, and otherwise zero. mu is held.
func (h *Host) markOf(group proto.GroupID) identity {
	if mark, isMarked := h.outdated[group]; isMarked {
		if s, _ := h.stored(group); mark.covers(s) {
			return mark
		}
	}
	return identity{}
}
