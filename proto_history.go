package raft

// Each recovery or restore begins a history. Several may continue the same log and know nothing of
// each other, so each draws its first term. The names of its entries and sessions follow from that.
//
//	bit 47    32   31   30   29          0
//	 recoveries  |  1 |  0 | random number    and each election adds 1
//
// Version 0.2.0 began with zeros in all 32 lower bits. Its histories continue as they are.

const (
	// termsPerRecovery separates the terms before a recovery from those after it. The lost members
	// may have reached terms that the survivor does not know, but not through that many elections.
	termsPerRecovery = 1 << 32

	// drawnBit is set in the terms of a history whose first term was drawn.
	drawnBit = 1 << 31

	// firstTerms is how many first terms a history draws from. As many are left for its elections.
	firstTerms = 1 << 30

	// sessionShift is the position of the term in the name of a session.
	sessionShift = 16

	// maxRecoveries follows from the bits that the names of sessions have for recoveries. Terms stay
	// far below maxTerm, and are exact as floating-point numbers.
	maxRecoveries = 1<<(64-sessionShift)/termsPerRecovery - 1
)

// recoveries returns how many recoveries and restores lie before a term.
func (t Term) recoveries() Term { return t / termsPerRecovery }

// isDrawn reports whether a term belongs to a history whose first term was drawn. Releases up to
// 0.2.0 name the sessions of such a term differently, so they must not apply its entries.
func (t Term) isDrawn() bool { return t.recoveries() > 0 && t&drawnBit != 0 }

// nextHistory returns the first term of a history that continues a log of term t. It uses the upper
// bits of random, because drawn numbers are odd.
func (t Term) nextHistory(random uint64) Term {
	return (t.recoveries()+1)*termsPerRecovery + drawnBit + Term(random>>32%firstTerms)
}

// session returns the name of the session that an entry opens. Names rise along a log, because indexes
// rise and terms never fall. After a recovery, new entries get the indexes of lost ones, while clients
// of lost sessions still use their names. The term keeps the two apart.
func (id EntryID) session() Index {
	term := id.Term
	if !term.isDrawn() {
		term -= term % termsPerRecovery
	}
	return id.Index + Index(term)<<sessionShift
}
