package raft

// Each recovery or restore begins a history. Several may continue the same log and know nothing of
// each other, so each draws its first term. The upper half of a term is the number of its history, which
// is 0 for the one that began with the bootstrap. The names of entries and sessions follow from that.

const (
	// TermsPerHistory separates the terms before a recovery from those after it. The lost members
	// may have reached terms that the survivor does not know, but not through that many elections.
	TermsPerHistory = 1 << 32

	// firstTerms is how many of them a history may begin with. The rest is left for its elections.
	firstTerms = 1 << 30

	// historyShift is the position of the history in the name of a session. No index reaches that bit.
	// Programs rely on the index below it.
	historyShift = 48

	// LastHistory follows from the bits that the names of sessions have for it. Terms stay far below
	// MaxTerm, and are exact as floating-point numbers.
	LastHistory = 1<<(64-historyShift) - 1

	// MaxContinuedTerm is the last term of a log that another history can continue.
	MaxContinuedTerm Term = LastHistory*TermsPerHistory - 1

	// MaxImportedIndex bounds the index of a state from elsewhere. It leaves half of the indexes to the new cluster.
	MaxImportedIndex Index = 1 << (historyShift - 1)
)

// HistoryOf returns the number of the history that a term belongs to.
func HistoryOf(t Term) Term { return t / TermsPerHistory }

// NextHistory returns the first term of a history that continues a log of term t. Its number is drawn
// from the first eighth of those that are left, so that further histories can draw too. The lowest bit
// of random is not used, because drawn numbers are odd.
func NextHistory(t Term, random uint64) Term {
	choices := max(1, (LastHistory-min(HistoryOf(t), LastHistory))/8)
	return (HistoryOf(t)+1+Term(random>>32)%choices)*TermsPerHistory + Term(random>>1%firstTerms)
}

// SessionID returns the name of the session that an entry opens. Names rise along a log. Two histories that
// continue one log use the same indexes, while clients of one may turn to the other.
func SessionID(id EntryID) Index {
	return id.Index + Index(HistoryOf(id.Term))<<historyShift
}
