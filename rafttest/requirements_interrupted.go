package rafttest

import "github.com/raft/raft"

// checkInterrupted finds what a restore leaves behind when its node stops, and a later restore does not replace.
func checkInterrupted(r *trial) {
	source := r.fresh()
	if _, streams := source.user.(raft.StreamingStateMachine); !streams {
		return
	}
	first, err := source.advance(r.between).snapshot()
	if err != nil {
		return
	}
	later, err := source.advance(r.after).snapshot()
	if err != nil {
		return
	}
	for _, attempt := range []struct {
		length, position int
		snapshot         []byte
		crashes          bool
	}{
		{len(first) / 2, r.between, first, true},
		{max(0, len(first)-1), r.after, later, false},
		{len(first), r.after, later, true},
	} {
		s := r.used()
		s.restorePart(first, attempt.length)
		if s.durable() != nil {
			s = s.afterInterruption(attempt.crashes)
		}
		s.restoreAt(attempt.position, attempt.snapshot)
		if s.durable() != nil {
			s = s.afterCrash(s.sync())
		}
		if s.next >= attempt.position { // otherwise the restore was not durable yet
			s.finish()
		}
	}
}

// checkPartialIndex finds a durable machine that holds a part of a snapshot, and reports the index of a whole state.
func checkPartialIndex(r *trial) {
	source := r.fresh()
	if _, streams := source.user.(raft.StreamingStateMachine); !streams || source.durable() == nil {
		return
	}
	snapshot, err := source.advance(r.after).snapshot()
	if err != nil {
		return
	}
	for i, length := range []int{len(snapshot) / 2, max(0, len(snapshot)-1), len(snapshot)} {
		s := r.fresh().advance(r.between)
		synced := s.sync()
		s.restorePart(snapshot, length)
		switch s = s.afterInterruption(i == 1); {
		case s.opened == raft.PartialState:
		case s.opened == indexAfter(r.after), s.opened >= synced && s.opened <= indexAfter(r.between):
			s.next = positionAfter(s.opened)
			s.finish()
		default:
			failf("AppliedIndex returns %d: want raft.PartialState, or the whole state of index %d or %d", s.opened, indexAfter(r.between), indexAfter(r.after))
		}
	}
}

// afterInterruption opens a durable machine again that holds a part of a snapshot.
func (s *subject) afterInterruption(crashes bool) *subject {
	dir := s.dir
	if crashes {
		var err error
		dir, err = s.crash()
		must("", err)
	}
	must("Close: ", s.close())
	return s.trial.openAt(dir, true)
}
