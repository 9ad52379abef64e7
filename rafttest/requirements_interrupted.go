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
