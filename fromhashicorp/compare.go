package fromhashicorp

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	hashicorp "github.com/hashicorp/raft"

	"github.com/raft/raft"
)

// compareHistories checks the entries that the winner will replay against their copies in another source,
// because no store checks an entry when it reads it. Entries of different terms may differ (thesis §3.5).
func compareHistories(ctx context.Context, winner, other *history) error {
	if other == winner {
		return nil
	}
	conflict := func(format string, args ...any) error {
		return fmt.Errorf("%w: sources %s and %s %s: one is damaged or of another cluster", raft.ErrCorrupt, winner.ID, other.ID, fmt.Sprintf(format, args...))
	}
	if found, err := winner.contains(other.committed); err != nil || !found {
		return cmp.Or(err, conflict("disagree on %s, which a snapshot of %s covers", other.committed, other.ID))
	}
	hasForked := false
	for index := max(winner.base.index+1, other.firstStored); index <= min(winner.last.index, other.last.index, other.lastStored); index++ {
		isCovered := index <= other.base.index // the log may have gaps and stale entries there
		theirs, err := other.entry(index)
		if isCovered && errors.Is(err, hashicorp.ErrLogNotFound) {
			continue
		}
		ours, ownErr := winner.entry(index)
		switch err = cmp.Or(ctx.Err(), err, ownErr); {
		case err != nil:
			return err
		case ours.Term == theirs.Term && hasForked:
			return conflict("agree on the term of entry %d, but not on that of an earlier one", index)
		case ours.Term == theirs.Term && !haveSameContent(ours, theirs):
			return conflict("differ in entry %d", index)
		case ours.Term != theirs.Term && !ours.AppendedAt.IsZero() && ours.AppendedAt.Equal(theirs.AppendedAt) && haveSameContent(ours, theirs):
			return conflict("differ only in the term of entry %d", index) // a damaged term could choose the winner
		case ours.Term != theirs.Term && !isCovered:
			hasForked = true
		}
	}
	return nil
}

// haveSameContent compares two entries, apart from their terms. Old releases of hashicorp/raft store no time.
func haveSameContent(a, b *hashicorp.Log) bool {
	sameTime := a.AppendedAt.IsZero() || b.AppendedAt.IsZero() || a.AppendedAt.Equal(b.AppendedAt)
	return a.Type == b.Type && sameTime && bytes.Equal(a.Extensions, b.Extensions) &&
		(bytes.Equal(a.Data, b.Data) || a.Index == 1 && a.Type == hashicorp.LogConfiguration && haveSameFounders(a, b))
}

// haveSameFounders compares two first entries. Each server bootstraps on its own, and may list the servers in
// another order or at other addresses.
func haveSameFounders(a, b *hashicorp.Log) bool {
	founders := func(entry *hashicorp.Log) (list []string) {
		c, _ := decodeConfiguration(entry) // a damaged entry names nobody
		for _, s := range c.Servers {
			list = append(list, fmt.Sprint(s.Suffrage, " ", s.ID))
		}
		slices.Sort(list)
		return list
	}
	return slices.Equal(founders(a), founders(b))
}
