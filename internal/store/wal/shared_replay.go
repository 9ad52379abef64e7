package wal

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/store/vfs"
)

// sharedReplay is the replayer and isolator of a Shared.
type sharedReplay struct {
	sharedRecords
	log *Shared
}

func (r *sharedReplay) target() catalog { return &r.log.index }

func (r *sharedReplay) begin(b base) { r.log.index.owner, r.log.index.first = b.state, b.firstSegment }

func (r *sharedReplay) apply(bodies int64) error { return r.log.index.apply(&r.sharedRecords, bodies) }

func (r *sharedReplay) isolate(s *segment, body damagedBody) {
	r.log.noteDamage(r.runKeys[body.run], r.runs[body.run].first, s, body.offset)
}

func (r *sharedReplay) checkComplete(j *journal) error {
	x := &r.log.index
	if len(x.segments) == 0 {
		return nil
	}
	oldest := x.segments[0]
	if oldest.number > x.first {
		return vfs.Corruptf(j.path(fileName(oldest.number-1, segmentSuffix)), 0, "it is missing: the log begins with segment %d", x.first)
	}
	for _, s := range x.segments[:x.first-oldest.number] {
		if s.kept != 0 {
			return vfs.Corruptf(s.name, 0, "it is still needed, although the log begins with segment %d", x.first)
		}
	}
	for _, k := range x.order {
		if err := k.checkComplete(); err != nil {
			return vfs.Corruptf(x.segment(k.positionsIn).name, 0, "key %d: %v", k.key, err)
		}
	}
	return nil
}

// checkComplete returns an error unless the spans and terms cover exactly the kept entries.
func (k *keyLog) checkComplete() error {
	next := k.compacted.Index + 1
	for _, s := range k.spans.all() {
		if s.first > next {
			break
		}
		next = s.last() + 1
	}
	if next != k.last.Index+1 {
		return fmt.Errorf("entry %d is missing", next)
	}
	term := k.compacted.Term
	for i, start := range k.terms {
		if start.Term < term || i == 0 && start.First != k.compacted.Index+1 {
			return fmt.Errorf("entry %d of term %d follows one of term %d", start.First, start.Term, term)
		}
		term = start.Term
	}
	if term != k.last.Term || (len(k.terms) == 0) != (k.last.Index == k.compacted.Index) {
		return errors.New("its terms do not fit its last entry")
	}
	return nil
}
