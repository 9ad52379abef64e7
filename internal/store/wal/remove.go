package wal

import "github.com/raft/raft/internal/store/vfs"

// removeOldest queues the first n segments for removal in the background. The catalog must not refer to them.
func (j *journal) removeOldest(n int) {
	j.mu.Lock()
	j.removals = append(j.removals, j.segments[:n]...)
	j.segments = j.segments[n:]
	start := len(j.removals) > 0 && !j.removing
	j.removing = j.removing || start
	j.mu.Unlock()
	switch {
	case !start:
	case j.options.Inline:
		j.removeAll()
	default:
		j.remover.Go(j.removeAll)
	}
}

// removeAll removes the queued segments, oldest first. Each removal is durable before the next begins,
// because the remaining segments must be consecutive.
func (j *journal) removeAll() {
	for {
		j.mu.Lock()
		if len(j.removals) == 0 || j.removeErr != nil {
			j.removing = false
			j.mu.Unlock()
			return
		}
		s, keeps := j.removals[0], len(j.recycled) < maxRecycled && len(j.erasing) == 0
		j.mu.Unlock()

		err := j.removeOne(s, keeps && !s.isDamaged.Load() && s.size == j.options.SegmentBytes)

		j.mu.Lock()
		if err != nil {
			j.removeErr = err
		} else {
			j.removals = j.removals[1:]
		}
		j.mu.Unlock()
	}
}

// maxRecycled is how many files of removed segments are kept as spares.
const maxRecycled = 2

// removeOne removes a segment, or turns it into a spare. It releases the file once all
// reads of it have ended.
func (j *journal) removeOne(s *segment, keep bool) error {
	name := j.path(fileName(s.number, spareSuffix))
	var err error
	if keep = keep && !s.file.Lost(s.name, s.size); keep {
		err = j.fs.Rename(s.name, name)
		keep = !vfs.IsNoSpace(err) // the longer name may need a block
	}
	if !keep {
		err = vfs.RemoveIfExists(j.fs, s.name)
	}
	if err == nil {
		err = j.fs.SyncDir(j.dir)
	}
	if err != nil {
		return err
	}
	s.use.Lock()
	defer s.use.Unlock()
	if !keep {
		_ = s.file.Close()
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.recycled = append(j.recycled, spare{name: name, file: s.file, size: s.size, written: s.size, stale: s.size})
	return nil
}
