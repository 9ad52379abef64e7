package store

import "encoding/binary"

// Event is one that waits for delivery.
type Event struct {
	Sequence uint64
	Data     []byte
}

// The bounds of one call of Deliver, which always gets one event.
const (
	batchEvents = 4096
	batchBytes  = 1 << 20
)

// historyGap is less than the jump of the indexes in any restore or recovery, the least of which is that of raft.Node.Restore.
const historyGap = 1 << 19

// beginHistory keeps the numbers of events apart from those of an earlier table with this name, and from those that a
// restore has lost. Such a shard has begun at its own time, and has emitted less than an event per microsecond since.
func (a *applier) beginHistory(c *Command) { a.LastEvent = max(a.LastEvent, uint64(max(0, c.Time))) }

func (a *applier) addEvents(events [][]byte) error {
	for _, data := range events {
		a.LastEvent++
		a.Events, a.EventBytes = a.Events+1, a.EventBytes+uint64(len(data)+recordOverhead)
		if err := a.put(makeKey(a.group, kindEvent, number(a.LastEvent)), data); err != nil {
			return err
		}
	}
	return nil
}

func (a *applier) removeEvents(last uint64) error {
	return scanKind(a.batch, a.group, kindEvent, number(a.Delivered+1), func(rest, data []byte) error {
		sequence := binary.BigEndian.Uint64(rest)
		if sequence > last {
			return errEnough
		}
		a.Delivered, a.Events, a.EventBytes = sequence, a.Events-1, a.EventBytes-uint64(len(data)+recordOverhead)
		return a.batch.Delete(makeKey(a.group, kindEvent, rest), nil)
	})
}

// Events returns the oldest events that wait for delivery. Call it only inside raft.Node.View.
func (m *Machine) Events() (events []Event, err error) {
	size := 0
	err = scanKind(m.db, m.group, kindEvent, number(m.Header().Delivered+1), func(rest, data []byte) error {
		if size += len(data); len(events) == batchEvents || len(events) > 0 && size > batchBytes {
			return errEnough
		}
		events = append(events, Event{binary.BigEndian.Uint64(rest), clone(data)})
		return nil
	})
	return events, err
}

// BacklogShare returns how much of its bound the events of a shard use.
func (s *Store) BacklogShare(h *Header) float64 {
	return float64(h.EventBytes) / float64(s.options.Limits.EventBytes)
}
