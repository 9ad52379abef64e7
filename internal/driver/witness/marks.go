package witness

import (
	"cmp"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// Marks is what a leader knows about the log of its witness. The zero value is that of a new leader.
type Marks struct {
	Room Room // as last reported

	ledger    Ledger
	floor, at proto.Index // in the last mark, and of that mark; 0: this leader has appended none
	row       proto.Index // the first of the marks that precede that one without a gap, or that one
	last      proto.Index // of the log
}

// markBytes is by how much the floor rises from one mark to the next, at most.
const markBytes = 1 << 20

// marksPerWindow exceeds growth, or the window would outrun the marks, and an idle witness would keep markBytes.
const marksPerWindow = growth + 1

// Follow counts what the leader has appended.
func (m *Marks) Follow(log *raftlog.View) {
	m.ledger.Follow(log)
	m.last = log.Last()
}

// IsDue reports whether a floor is worth a mark. isAwaited says that commands wait for one.
func (m *Marks) IsDue(floor proto.Index, isAwaited bool) bool {
	endsRow := floor == m.at && m.at > m.floor+1              // one more mark rids the witness of the others
	if floor <= m.floor || m.isClearUpTo(floor) && !endsRow { // otherwise each mark would call for the next
		return false
	}
	isFull := m.Room.Window > 0 && m.Room.Left == 0
	return m.floor == 0 || isFull || isAwaited || m.ledger.After(m.floor)-m.ledger.After(floor) >= m.window(marksPerWindow*markBytes)/marksPerWindow
}

// window returns that of the witness, or a limit if that is less.
func (m *Marks) window(limit int64) int64 { return min(limit, cmp.Or(m.Room.Window, limit)) }

// unreported returns the size of the entries that the last report does not count, and that the witness may have to keep.
func (m *Marks) unreported() int64 { return m.ledger.After(max(m.Room.Last, m.floor)) }

// isClearUpTo reports whether nothing but marks lies between the last floor and an entry. Several may be under way.
func (m *Marks) isClearUpTo(index proto.Index) bool {
	return m.at > 0 && index <= m.at && m.row <= m.floor+1
}

// At returns the index of the last mark, or 0.
func (m *Marks) At() proto.Index { return m.at }

// Appended records a mark.
func (m *Marks) Appended(floor, at proto.Index) {
	if m.at == 0 || at != m.at+1 {
		m.row = at
	}
	m.floor, m.at = floor, at
	m.ledger.Forget(floor)
}

// KnowsRoom reports whether the last report says what the witness has left. Otherwise the next one may admit more.
func (m *Marks) KnowsRoom() bool {
	return m.Room.Window > 0 && (m.Room.Left == 0 || m.unreported() == 0)
}

// Allowed returns how many bytes of commands the witness takes. That is a window after the floor, or after its last report if it has that
// much left: all groups of a host are told of the same room. Instead of a window it may be the next batch, whatever its size.
func (m *Marks) Allowed(maxWindow, next int64) int64 {
	window := m.window(maxWindow)
	allowed := max(0, window-m.ledger.After(m.floor), min(window, m.Room.Left)-m.unreported())
	if m.isClearUpTo(m.last) || m.unreported() == 0 && max(1, next) <= m.Room.Left {
		return max(allowed, next, 1)
	}
	return allowed
}

// OnlyLags reports whether the witness has said that it has room for all that it lacks, and for the next batch. It is then not full,
// even if its window is.
func (m *Marks) OnlyLags(next int64) bool {
	return m.Room.Window > 0 && m.unreported() > 0 && m.Room.Left >= m.unreported()+max(1, next)
}
