package host

import (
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
// The longest logs are also compacted while the volume is short. A replica cannot see that from its own entries.

// MeasureLog returns the space of the shared log, and the group's part of it. With release the log first removes its
// recycled files.
func (t *Tenant) MeasureLog(release bool) (wal.Room, proto.LogShare) {
	h := t.host
	room := h.freeWatch.note(h.gauge.Read(release))
	share := t.logShare(h.isVolumeShort(room))
	if room.IsKnown() { // all groups may grow at once, and each has measured the same free space
		share.Step = min(share.Step, max(1, (room.Free+room.Secured)/8/int64(max(1, h.Groups()))))
	}
	return room, share
}

// LogShare returns the group's part of LogBytes.
func (t *Tenant) LogShare() proto.LogShare { return t.logShare(false) }

// HasUsedLogShare reports whether the group's commands must wait for a compaction, or soon will.
func (t *Tenant) HasUsedLogShare() bool {
	h := t.host
	own, all := h.log.LiveBytes(t.key())
	isNearCeiling := t.logCeiling(all, 0)-all < int64(h.settings.LogBytes)/64
	return t.LogShare().IsFull || isNearCeiling && own > h.shortLogBytes()
}

// shortLogBytes returns how long any log may be.
func (h *Host) shortLogBytes() int64 { return int64(h.settings.LogBytes / 16 / max(1, h.Groups())) }

func (t *Tenant) logShare(isVolumeShort bool) proto.LogShare {
	h := t.host
	own, all := h.log.LiveBytes(t.key())
	limit, groups := int64(h.settings.LogBytes), int64(max(1, h.Groups()))
	free := max(0, limit-all)
	share := proto.LogShare{Step: max(1, free/4/groups), IsFull: own > max(free, h.shortLogBytes())}
	share.IsOverdrawn = share.IsFull && own > 3*free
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
	own := t.LogBytes() + ownUnwritten
	return max(lowest, limit-limit/16-2*own, all+t.host.shortLogBytes()-own)
}

// publishLogBytes tells the replicas how much the log keeps.
func (h *Host) publishLogBytes() {
	_, all := h.log.LiveBytes(0)
	h.Budgets.LogBytes.Store(all)
}
