package wal

import "github.com/raft/raft/internal/vfs"

// remove queues segments for removal in the background.
func (l *Log) remove(segments []*segment) {
	l.mu.Lock()
	l.removals = append(l.removals, segments...)
	start := len(l.removals) > 0 && !l.removing
	l.removing = l.removing || start
	l.mu.Unlock()
	switch {
	case !start:
	case l.options.Inline:
		l.removeAll()
	default:
		l.background.Go(l.removeAll)
	}
}

// removeAll removes the queued segments, oldest first. Each removal is durable before the next begins,
// because the remaining segments must be consecutive.
func (l *Log) removeAll() {
	for {
		l.mu.Lock()
		if len(l.removals) == 0 || l.removeErr != nil {
			l.removing = false
			l.mu.Unlock()
			return
		}
		s, keeps := l.removals[0], len(l.recycled) < maxRecycled
		l.mu.Unlock()

		err := l.removeOne(s, keeps && s.size == l.options.SegmentBytes)

		l.mu.Lock()
		if err != nil {
			l.removeErr = err
		} else {
			l.removals = l.removals[1:]
		}
		l.mu.Unlock()
	}
}

// maxRecycled is how many files of removed segments are kept as spares.
const maxRecycled = 2

// removeOne removes a segment, or turns it into a spare. It releases the file once all
// reads of it have ended.
func (l *Log) removeOne(s *segment, keep bool) error {
	name := l.path(fileName(s.number, spareSuffix))
	var err error
	if keep = keep && !s.file.Lost(s.name, s.size); keep {
		err = l.fs.Rename(s.name, name)
	} else {
		err = vfs.RemoveIfExists(l.fs, s.name)
	}
	if err == nil {
		err = l.fs.SyncDir(l.dir)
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
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recycled = append(l.recycled, spare{name, s.file, s.size, s.size})
	return nil
}
