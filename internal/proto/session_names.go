package raft

import "math"

// SessionNames gives the sessions of one cluster other names than those of another.
//
// The log knows a session by its [SessionID], which is the same in all clusters that have not drawn their history. Clients get
// that ID with a tag added to its history, and a member takes the tag off again before it proposes. So a name from elsewhere leads
// to no session, while entries and snapshots stay as version 0.4.0 reads them. The zero value changes no ID.
//
// The log says which sessions get the tag. Configuration.TaggedFrom only ever rises or is cleared, so a name that was handed out
// without the tag stays valid. A leader of version 0.4.0, which adds no tag, clears the field with its first entry.
type SessionNames struct {
	tag  Term  // drawn with the Founding number
	From Index // Configuration.TaggedFrom
}

const (
	// taggedHistories is how many histories get the tag. Only restores into the running cluster count up to there.
	taggedHistories = 1 << 10

	// A tag is one of 2^tagBits numbers from firstTag on. That is above the history that a copy draws, and keeps names below 2^63.
	firstTag, tagBits = 1 << 13, 14

	// noSession is the ID of no session, because a log begins with a configuration.
	noSession Index = 1
)

// SessionNames returns those that hold once the configuration is committed.
func (c Configuration) SessionNames() SessionNames {
	if c.Founding == 0 {
		return SessionNames{}
	}
	return SessionNames{tag: Term(firstTag + c.Founding>>(64-tagBits)), From: c.TaggedFrom}
}

// CanTag reports whether the sessions that are opened in a term can get a tag.
func (n SessionNames) CanTag(t Term) bool { return n.tag != 0 && HistoryOf(t) < taggedHistories }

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
	if id>>historyShift >= taggedHistories || n.From == 0 || id%(1<<historyShift) <= n.From {
		return id
	}
	return id + Index(n.tag)<<historyShift
}

// ID returns the session that a name stands for, in a term. A name without the tag stands for itself, unless that session
// has got the tag.
func (n SessionNames) ID(name Index, t Term) Index {
	if n.Name(name) != name {
		return noSession
	}
	id := name - Index(n.tag)<<historyShift
	if id == 0 || !n.covers(Term(name>>historyShift)) || n.covers(HistoryOf(t)) { // version 0.4.0 may have drawn such a history
		return name
	}
	return id
}

func (n SessionNames) covers(history Term) bool {
	return history >= n.tag && history < n.tag+taggedHistories
}

// MayMisread reports whether a member that has these names at its commit index must catch up before it asks for the ID of a name.
// It may lack the tag, or the entry that began or ended the tags.
func (n SessionNames) MayMisread(name Index, t Term, commit Index) bool {
	history := Term(name >> historyShift)
	if history < taggedHistories {
		return name%(1<<historyShift) > commit || n.Name(name) != name
	}
	return n.tag == 0 && history > HistoryOf(t)
}

// NextHistory is [NextHistory] above the tagged names, so that no name has two meanings, and names rise.
func (n SessionNames) NextHistory(t Term, random uint64) Term {
	return NextHistory(max(t, (n.tag+taggedHistories)*TermsPerHistory), random)
}
