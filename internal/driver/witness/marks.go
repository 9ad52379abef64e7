package witness

import (
	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// Marks is what a leader knows about the log of its witness. The zero value is that of a new leader.
type Marks struct {
	Room Room // as last reported

	ledger    Ledger
	floor, at proto.Index // in the last mark, and of that mark; 0: this leader has appended none
	last      proto.Index // of the log
}

// markBytes is by how much the floor rises from one mark to the next.
const markBytes = 1 << 20

// Follow counts what the leader has appended.
func (m *Marks) Follow(log *raftlog.View) {
	m.ledger.Follow(log)
	m.last = log.Last()
}

// IsDue reports whether a floor is worth a mark. isAwaited says that commands wait for one.
func (m *Marks) IsDue(floor proto.Index, isAwaited bool) bool {
	if floor <= m.floor || m.isClearUpTo(floor) { // otherwise each mark would call for the next
		return false
	}
	isFull := m.Room.Window > 0 && m.Room.Left == 0
	return m.floor == 0 || isFull || isAwaited || m.ledger.After(m.floor)-m.ledger.After(floor) >= markBytes
}

// isClearUpTo reports whether nothing but the last mark lies between its floor and an entry.
func (m *Marks) isClearUpTo(index proto.Index) bool { return index == m.at && m.at == m.floor+1 }

// At returns the index of the last mark, or 0.
func (m *Marks) At() proto.Index { return m.at }

// Appended records a mark.
func (m *Marks) Appended(floor, at proto.Index) {
	m.floor, m.at = floor, at
	m.ledger.Forget(floor)
}

// KnowsRoom reports whether the last report says what the witness has left. It does not while a new leader waits for the first one,
// or while the witness lacks entries whose size that leader does not know.
func (m *Marks) KnowsRoom() bool {
	return m.Room.Window > 0 && (m.Room.Left == 0 || m.ledger.After(max(m.Room.Last, m.floor)) < Unknown)
}

// Allowed returns how many bytes of commands the witness takes: what it has left, or else a window after the floor. A witness that keeps
// nothing takes the next batch, whatever its size.
func (m *Marks) Allowed(maxWindow, next int64) int64 {
	window := maxWindow
	if m.Room.Window > 0 {
		window = min(window, m.Room.Window)
	}
	allowed := max(0, window-m.ledger.After(m.floor), m.Room.Left-m.ledger.After(max(m.Room.Last, m.floor)))
	if m.isClearUpTo(m.last) {
		return max(allowed, next, 1)
	}
	return allowed
}
