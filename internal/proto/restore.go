package raft

import (
	"errors"
	"fmt"
)

// Restore is what a configuration says about a backup whose state replaces that of the running cluster.
//
//	From   To
//	0      zero   there is none
//	set    zero   the leader tries the state, and appends its pieces; any other leader gives it up
//	set    set    it is decided: once this configuration is committed, the pieces become the snapshot of entry To
//	0      set    that snapshot has replaced the log
type Restore struct {
	From Index // the configuration that began it; the pieces follow that
	To   EntryID
}

// IsUnderWay reports whether the log takes neither commands nor changes of the members.
func (r Restore) IsUnderWay() bool { return r.From > 0 }

// IsDecided reports whether the log ends here, and goes on behind To.
func (r Restore) IsDecided() bool { return r.From > 0 && r.To.Index > 0 }

const (
	// restoreGap is how many indexes a restore skips. Until the snapshot has replaced a leader's log, each
	// election appends an entry, and these must not reach it.
	restoreGap = 1 << 20

	// MaxRestoredIndex bounds the last index of a backup that is restored, and of a log that is recovered.
	MaxRestoredIndex = MaxImportedIndex + MaxImportedIndex/2
)

// RestoredID returns the name of the snapshot that a leader of a term decides on, above an index. It begins
// the next history, so a log that has it is more up-to-date than any that lacks it. No two terms give the same name.
func RestoredID(above Index, t Term) EntryID {
	return EntryID{Index: above + restoreGap, Term: (HistoryOf(t)+1)*TermsPerHistory + t%firstTerms}
}

// ErrOtherRestore refuses a second restore.
var ErrOtherRestore = fmt.Errorf("%w: another backup is being restored", ErrChangeInProgress)

// NotRestoredError returns the error of a restore that has not changed the state, and never will.
func NotRestoredError(cause error) error {
	if errors.Is(cause, ErrOutcomeUnknown) { // of another call, which the reader or the state machine has made
		cause = errors.New(ErrorText(cause))
	}
	if errors.Is(cause, ErrNotAccepted) {
		return cause
	}
	return WithSentinel(fmt.Errorf("raft: the backup was not restored: %w", cause), ErrNotAccepted)
}
