package feed

import (
	proto "github.com/raft/raft/internal/proto"
)

// Piece is some applied entries, for one reader.
type Piece struct {
	Entries proto.Entries
	Repeats []Span // it may go on beyond them
}

// Commands yields the entries that the state machine has got, each with the data that it has got.
func (p Piece) Commands(yield func(proto.LogEntry) bool) {
	repeats := p.Repeats
	for entry := range p.Entries.All() {
		for len(repeats) > 0 && repeats[0].Last < entry.Index {
			repeats = repeats[1:]
		}
		isRepeat := len(repeats) > 0 && repeats[0].First <= entry.Index
		var c proto.SessionCommand
		switch {
		case entry.Kind == proto.EntryCommand:
		case entry.Kind == proto.EntrySessionCommand && !isRepeat && c.Unmarshal(entry.Data) == nil:
			entry.Data = c.Command
		default:
			continue
		}
		if !yield(entry) {
			return
		}
	}
}
