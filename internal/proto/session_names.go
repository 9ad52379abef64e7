package raft

import "math"

// SessionNames gives the sessions of one cluster other names than those of another. Its value is a tag that is drawn with the Founding number.
//
// The log knows a session by its [SessionID], which is the same in all clusters that have not drawn their history. Clients get
// that ID with the tag added to its history, and a member takes the tag off again before it proposes. So a name from elsewhere leads
// to no session, while entries and snapshots stay as version 0.4.0 reads them. The zero value changes no ID.
type SessionNames Term

const (
	// taggedHistories is how many histories get the tag. Only restores into the running cluster count up to there.
	taggedHistories = 1 << 10

	// A tag is one of 2^tagBits numbers from firstTag on. That is above the history that a copy draws, and keeps names below 2^63.
	firstTag, tagBits = 1 << 13, 14
)

// SessionNamesOf returns those of the cluster with a Founding number.
func SessionNamesOf(founding uint64) SessionNames {
	if founding == 0 {
		return 0
	}
	return SessionNames(firstTag + founding>>(64-tagBits))
}

// WithNamesOf returns a Founding number that has the names of another one, unless that is 0. Sessions continue in a restored cluster.
func WithNamesOf(other, founding uint64) uint64 {
	const rest = math.MaxUint64 >> tagBits
	if other == 0 {
		return founding
	}
	return other&^rest | founding&rest
}

// Name returns the name of a session for its client.
func (n SessionNames) Name(id Index) Index {
	if id>>historyShift >= taggedHistories {
		return id
	}
	return id + Index(n)<<historyShift
}

// ID returns the session that a name stands for, in a term. A name without the tag stands for itself, because it may be from before
// all members knew names.
func (n SessionNames) ID(name Index, t Term) Index {
	id := name - Index(n)<<historyShift
	if id == 0 || !n.covers(Term(name>>historyShift)) || n.covers(HistoryOf(t)) { // version 0.4.0 may have drawn such a history
		return name
	}
	return id
}

func (n SessionNames) covers(history Term) bool {
	return history >= Term(n) && history < Term(n)+taggedHistories
}

// MayBeTagged reports whether a name needs the tag of its cluster to be understood, in a term.
func MayBeTagged(name Index, t Term) bool { return Term(name>>historyShift) > HistoryOf(t) }

// NextHistory is [NextHistory] above the tagged names, so that no name has two meanings, and names rise.
func (n SessionNames) NextHistory(t Term, random uint64) Term {
	return NextHistory(max(t, (Term(n)+taggedHistories)*TermsPerHistory), random)
}
