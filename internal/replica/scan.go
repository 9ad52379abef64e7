package replica

import (
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// readLog returns some entries from first on, after comparing them with the terms that the core knows.
func readLog(storage store.Storage, terms proto.TermStarts, first, last proto.Index, maxBytes int) (proto.Entries, error) {
	entries, err := storage.Entries(first, last, maxBytes)
	if err == nil {
		err = terms.Check(entries, first, last)
	}
	return entries, err
}

// scanLog passes the entries from first to last to visit, piece by piece.
func scanLog(storage store.Storage, terms proto.TermStarts, first, last proto.Index, visit func(proto.Entries)) error {
	const pieceBytes = 4 << 20
	for first <= last {
		entries, err := readLog(storage, terms, first, last, pieceBytes)
		if err != nil {
			return err
		}
		visit(entries)
		first = proto.LastIndex(entries) + 1
	}
	return nil
}
