package wal

import "errors"

// The index has all that the records say. So an open log gets rid of a damaged segment by cleaning up to it.

// leaveDamage ends the active segment if it is damaged, because cleaning never removes that one. Without space for another
// file the next Append tries again. A log that OpenRemains has opened is also rewritten at once, because until then a
// crash would undo each repair.
func (s *Shared) leaveDamage() error {
	if s.active().isDamaged.Load() {
		err := s.switchSegment(0)
		if s.stalled = errors.Is(err, ErrNoSpace); s.stalled {
			return nil
		} else if err != nil {
			return err
		}
	}
	for s.index.segments[0].file == (voidFile{}) && s.canRewrite() {
		if err := s.appendAll(nil); err != nil {
			return err
		}
	}
	return nil
}

// canRewrite reports whether a segment is damaged, and cleaning can get further with that.
func (s *Shared) canRewrite() bool { return s.measure().lastDamaged > 0 && s.NeedsCleaning() }

// Close first rewrites what is known to be damaged. It then does what Log.Close does.
func (s *Shared) Close() error {
	if s.waits {
		return s.Abandon()
	}
	for s.stalled = false; s.canRewrite() && s.Append(nil) == nil; { // Close returns its error
	}
	return s.journal.Close()
}
