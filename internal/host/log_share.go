package host

import (
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/wal"
)

// How the groups divide LogBytes. Once three quarters are used, the logs that are longer than the average are compacted
// early. A log that is not compacted may take half of what the others have left, and then gets no further commands.
// While its snapshot is being written it may take three quarters.
//
// Many logs may reach their parts between two measurements. So each turn also compares their sum with a ceiling. That leaves
// space for shorter logs, and for those that have nothing to compact.
//
// A log may be pinned: it stands in for a state, as the pieces of a restore do. That part counts for no limit, and other groups do
// not see it. It still makes its own log long, which is then compacted as soon as it can be.
//
// Witnesses cannot compact at will. Together they stop a sixteenth below the ceiling, which is what their smallest windows add up to.
//
// The longest logs are also compacted while the volume is short. A replica cannot see that from its own entries.

// MeasureLog returns the space of the shared log, and the group's part of it. With release the log first removes its
// recycled files.
func (t *Tenant) MeasureLog(release bool) (wal.Room, proto.LogShare) {
	h := t.host
	room := h.freeWatch.note(h.gauge.Read(release))
	share := t.logShare(h.isVolumeShort(room))
	if room.IsKnown() { // all groups may grow at once, and each has measured the same free space
		part := max(1, (room.Free+room.Secured)/8/int64(max(1, h.Groups())))
		share.Step, share.Window, share.Unused = min(share.Step, part), min(share.Window, part), min(share.Unused, room.Free-room.Files)
	}
	return room, share
}

// LogShare returns the group's part of LogBytes.
func (t *Tenant) LogShare() proto.LogShare { return t.logShare(false) }

// HasUsedLogShare reports whether the group's commands must wait for a compaction, or soon will.
func (t *Tenant) HasUsedLogShare() bool {
	h := t.host
	own, all := h.countedBytes(t.key())
	isNearCeiling := t.logCeiling(all, 0)-all < int64(h.settings.LogBytes)/64
	return t.LogShare().IsFull || isNearCeiling && own > h.shortLogBytes()
}

// shortLogBytes returns how long any log may be.
func (h *Host) shortLogBytes() int64 { return int64(h.settings.LogBytes / 16 / max(1, h.Groups())) }

func (t *Tenant) logShare(isVolumeShort bool) proto.LogShare {
	h := t.host
	own, all := h.countedBytes(t.key())
	limit, groups := int64(h.settings.LogBytes), int64(max(1, h.Groups()))
	free := max(0, limit-all)
	share := proto.LogShare{Bytes: t.LogBytes(), Step: max(1, free/4/groups), IsFull: own > max(free, h.shortLogBytes())}
	share.Unused, share.Window, share.All = limit/16*13-all, h.shortLogBytes(), all
	share.IsOverdrawn = share.IsFull && own > 3*free
	own, all = share.Bytes, all+share.Bytes-own
	share.IsLong = share.IsFull || own+all > limit/4*3 && own > min(all/groups-1, free/8) && own > limit/32/groups
	share.IsLong = share.IsLong || isVolumeShort && own > all/groups/2
	if share.IsLong {
		share.Compacted = proto.Index(h.log.Contents(t.key()).Compacted.Index)
	}
	return share
}

// logCeiling returns how far the group's commands may raise the sum of all logs.
func (t *Tenant) logCeiling(all, ownUnwritten int64) int64 {
	limit := int64(t.host.settings.LogBytes)
	lowest := limit - limit/8
	if all < limit/4*3 { // most turns need no lock
		return lowest
	}
	own, _ := t.host.countedBytes(t.key())
	own += ownUnwritten
	return max(lowest, limit-limit/16-2*own, all+t.host.shortLogBytes()-own, all+min(t.unusedPin(), limit)-ownUnwritten)
}

// unusedPin returns by how many bytes the group's log can grow before they count.
func (t *Tenant) unusedPin() int64 {
	p := &t.host.pins
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(0, p.bytes[t.key()]-t.LogBytes())
}

// pins has the pinned bytes of the few logs that have any, by key.
type pins struct {
	mu    sync.Mutex // also orders the changes of Budgets.LogBytes
	bytes map[uint64]int64
}

// pinLog sets how many bytes of the group's log are pinned.
func (t *Tenant) pinLog(bytes int64) {
	p := &t.host.pins
	p.mu.Lock()
	if p.bytes == nil {
		p.bytes = map[uint64]int64{}
	}
	p.bytes[t.key()] = bytes
	if bytes == 0 {
		delete(p.bytes, t.key())
	}
	p.mu.Unlock()
	t.host.publishLogBytes()
}

// countedBytes returns how much of one log, and of all, counts against LogBytes.
func (h *Host) countedBytes(key uint64) (own, all int64) {
	h.pins.mu.Lock()
	defer h.pins.mu.Unlock()
	return h.unpinnedBytes(key)
}

// unpinnedBytes is countedBytes with the lock held. It reads the pins first, so that a compaction meanwhile cannot raise the result.
func (h *Host) unpinnedBytes(key uint64) (own, all int64) {
	var pinned int64
	for pinnedKey, bytes := range h.pins.bytes {
		size, _ := h.log.LiveBytes(pinnedKey)
		pinned += min(size, bytes)
	}
	own, all = h.log.LiveBytes(key)
	return max(0, own-h.pins.bytes[key]), max(0, all-pinned)
}

// publishLogBytes tells the replicas how much of the log counts.
func (h *Host) publishLogBytes() {
	h.pins.mu.Lock()
	defer h.pins.mu.Unlock()
	_, all := h.unpinnedBytes(0)
	h.Budgets.LogBytes.Store(all)
}
