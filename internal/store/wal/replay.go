package wal

import "github.com/raft/raft/internal/store/vfs"

// logReplay is the replayer of a Log.
type logReplay struct {
	records
	index *index
}

func (r *logReplay) target() catalog { return r.index }

func (r *logReplay) begin(b base) { r.index.summary = b.summary }

func (r *logReplay) apply(bodies int64) error {
	if err := r.index.check(&r.records); err != nil {
		return err
	}
	r.index.apply(&r.records, bodies)
	return nil
}

func (r *logReplay) checkComplete(j *journal) error {
	if first := r.index.firstMissing(); first > 0 {
		return vfs.Corruptf(j.path(fileName(j.segments[0].number-1, segmentSuffix)), 0, "it is missing, and with it entry %d", first)
	}
	return nil
}
