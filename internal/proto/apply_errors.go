package raft

import (
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/guard"
)

// ApplyErrors is Config.ApplyErrors. An error of the state machine leaves its node as its own text, and the
// texts of the listed errors that it wraps. Searching the one for the others would find what users have typed.
type ApplyErrors []error

// The limits of ApplyErrors.
const (
	maxApplyErrors    = 1024
	maxApplyErrorText = 1024
)

// Problems returns what keeps the errors from being told apart on another node.
func (known ApplyErrors) Problems() (problems []error) {
	if len(known) > maxApplyErrors {
		return []error{fmt.Errorf("ApplyErrors has %d errors: want at most %d", len(known), maxApplyErrors)}
	}
	seen := map[string]int{}
	for i, err := range known {
		if err == nil {
			problems = append(problems, fmt.Errorf("ApplyErrors[%d] is nil", i))
			continue
		}
		text := guard.Error(err).Error()
		switch first, isTaken := seen[text]; {
		case !ApplyErrors(nil).canExamine(err):
			problems = append(problems, fmt.Errorf("ApplyErrors[%d], of type %T, has a method that panics", i, err))
		case isTaken:
			problems = append(problems, fmt.Errorf("ApplyErrors[%d] and [%d] have the same text %q: nodes tell them apart by their texts", first, i, text))
		case len(text) > maxApplyErrorText:
			problems = append(problems, fmt.Errorf("ApplyErrors[%d] has a text of %d bytes: want at most %d", i, len(text), maxApplyErrorText))
		case Unclassified(err) == nil:
			problems = append(problems, fmt.Errorf("ApplyErrors[%d], %q, says how a command ended, which an applied command must not", i, text))
		default:
			seen[text] = i
		}
	}
	return problems
}

// WrappedIn returns the texts of the listed errors that err matches, other than its own text.
func (known ApplyErrors) WrappedIn(err error) (texts []string) {
	for _, listed := range known {
		if errors.Is(err, listed) && listed.Error() != err.Error() {
			texts = append(texts, listed.Error())
		}
	}
	return texts
}

// canExamine reports whether the methods of err return from the calls that this library makes.
func (known ApplyErrors) canExamine(err error) bool {
	return guard.Survives(func() { _, _, _ = err.Error(), Unclassified(err), known.WrappedIn(err) })
}

// KeptIn returns err for an [ApplyError]. It returns a stand-in if a method of err panics, or if the ApplyError would
// hide its listed errors.
func (known ApplyErrors) KeptIn(err error) error {
	if !known.canExamine(err) {
		err = guard.Error(err)
	}
	if len(known) == 0 || Unclassified(err) != nil {
		return err
	}
	if wrapped := known.WrappedIn(err); len(wrapped) > 0 {
		return known.Rebuild(err.Error(), wrapped)
	}
	return err
}

// Rebuild returns an error with a text, which matches the listed errors with that text or a wrapped one. If only
// the text matches, the result is the listed error itself.
func (known ApplyErrors) Rebuild(text string, wrapped []string) error {
	err := errors.New(text)
	if i := slices.IndexFunc(known, func(listed error) bool { return listed.Error() == text }); i >= 0 {
		err = known[i]
	}
	for _, listed := range known {
		if slices.Contains(wrapped, listed.Error()) && !errors.Is(guard.Error(err), listed) {
			err = WithSentinel(guard.Error(err), listed)
		}
	}
	return err
}
