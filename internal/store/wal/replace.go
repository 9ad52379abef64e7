package wal

import (
	"cmp"
	"context"
	"errors"
	"slices"
)

// Erase durably removes the entries that are compacted by now from all files. It needs free space for one segment, and
// otherwise returns an error that matches ErrNoSpace. Any goroutine may call it before Close, and appends go on meanwhile.
func (l *Log) Erase(ctx context.Context, blank Blanker) error {
	return l.erase(ctx, Unguarded, func(e *eraser) error {
		var segments []*indexedSegment
		err := e.repeat(func() (bool, error) {
			l.removeCompacted() // a segment may have been the active one at the last compaction
			segments = slices.Clone(l.index.segments)
			return true, nil
		})
		for i := 0; i < len(segments) && err == nil; i++ {
			r := &replacement{eraser: e, log: l, old: segments[i], blank: blank}
			err = e.repeat(r.step)
			err = errors.Join(err, l.dropSpare(r.copy))
		}
		return err
	})
}

// replacementSpare is the number in the name of the copy, until that is complete.
const replacementSpare = ballastSpare - 1

// replacement gives a segment a copy of its file that differs only in discarded entries. It cannot write in place, because
// a torn body would be damage.
type replacement struct {
	*eraser
	log   *Log
	old   *indexedSegment
	blank Blanker

	copy    spare
	copied  int64
	erases  int        // so many of old.dead
	patches []deadBody // not copied yet, sorted
	head    deadBody   // the one among them that keeps some entries
	newHead []byte
}

func (r *replacement) step() (isLast bool, err error) {
	if r.old.number < r.segments[0].number { // it was removed
		return true, nil
	}
	if r.copy.file == nil {
		if err := r.plan(); err != nil || len(r.patches) == 0 {
			return true, err
		}
		if err := r.confirm(); err != nil {
			return true, err
		}
		if r.copy, err = r.makeSpare(replacementSpare, r.old.size); err != nil {
			return true, err
		}
	}
	used := r.usedBytes(r.old.segment)
	if err := r.copyUpTo(min(used, r.copied+erasingStep)); err != nil || r.copied < used {
		return false, err
	}
	return true, r.replace()
}

// plan lists the bodies that change.
func (r *replacement) plan() (err error) {
	r.patches, r.erases = slices.Clone(r.old.dead), len(r.old.dead)
	if len(r.old.spans) > 0 {
		first := r.old.spans[0]
		if r.newHead, err = r.old.blankHead(first, r.log.index.compacted.Index, r.blank); r.newHead != nil {
			r.head = first.body()
			r.patches = append(r.patches, r.head)
		}
	}
	slices.SortFunc(r.patches, func(a, b deadBody) int { return cmp.Compare(a.offset, b.offset) })
	return err
}

// copyUpTo durably copies the bytes before an offset, and the rest of a body that changes.
func (r *replacement) copyUpTo(end int64) error {
	n := 0
	for ; n < len(r.patches) && int64(r.patches[n].offset) < end; n++ {
		end = max(end, r.patches[n].end())
	}
	b := make([]byte, end-r.copied)
	if err := r.old.readAt(b, r.copied); err != nil {
		return err
	}
	for _, body := range r.patches[:n] {
		content := r.newHead
		if body != r.head {
			content = body.blank()
		}
		copy(b[int64(body.offset)-r.copied:], content)
	}
	if _, err := r.copy.file.WriteAt(b, r.copied); err != nil {
		return err
	}
	r.copied, r.patches = end, r.patches[n:]
	return r.copy.file.Sync()
}

// replace durably gives the copy the name of the segment.
func (r *replacement) replace() error {
	if err := r.old.checkName(); err != nil { // the copy must not hide that, and an Append checks its own file
		return err
	}
	if err := r.swap(); err != nil {
		return err
	}
	r.copy, r.old.written, r.old.stale = spare{}, r.copied, 0
	r.old.dead = append([]deadBody(nil), r.old.dead[r.erases:]...)
	if err := r.fs.SyncDir(r.dir); err != nil {
		return r.fail(err)
	}
	return nil
}

// swap closes the old file first, because Windows replaces no open one.
func (r *replacement) swap() error {
	s := r.old.segment
	s.use.Lock()
	defer s.use.Unlock()
	_ = s.file.Close() // the copy has all that it needs
	s.file = r.copy.file
	err := r.fs.Rename(r.copy.name, s.name)
	if err == nil {
		return nil
	}
	old, failure := r.fs.Open(s.name)
	if failure != nil {
		r.copy = spare{} // reads go on in it
		return r.fail(errors.Join(err, failure))
	}
	s.file = old
	return err
}
