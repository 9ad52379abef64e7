package wal

import (
	"bytes"
	"context"
	"io"
	"slices"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/wire/crc32c"
)

// What both kinds of logs do to erase discarded entries. The package comment has the design.

// Blanker overwrites the first entries of a body, and leaves the others readable. It returns the offset of four bytes among
// those entries whose values do not matter. If there are none, it reports false.
type Blanker func(body []byte, entries int) (unused int, ok bool)

// Guard runs a step of an erasure while no other call that writes to the log is under way, and returns its error.
type Guard func(step func() error) error

// Unguarded is the Guard of a caller that makes no other such call.
func Unguarded(step func() error) error { return step() }

const (
	erasingStep = 4 << 20 // bounds the bytes of a step, because appends wait for it
	pageBytes   = 4 << 10 // what even a small write costs
)

// deadBody is the place of a body that the log no longer needs.
type deadBody struct{ offset, length, checksum uint32 }

func (s span) body() deadBody { return deadBody{s.offset, s.length, s.checksum} }

// appendDead adds the body of a span to a list, unless it is no longer than the checksum that would stay.
func appendDead(list []deadBody, s span) []deadBody {
	if s.length <= 4 {
		return list
	}
	return append(list, s.body())
}

func (d deadBody) end() int64 { return int64(d.offset) + int64(d.length) }

// blank returns what replaces the body: zeros, and four bytes that give them its checksum.
func (d deadBody) blank() []byte {
	b := make([]byte, d.length)
	crc32c.Force(b, len(b)-4, d.checksum)
	return b
}

// blankHead returns the body of a span without its compacted entries, with the same length and checksum. It returns nil if
// there is nothing to change.
func (s *segment) blankHead(run span, compacted uint64, blank Blanker) ([]byte, error) {
	if run.first > compacted || run.isLost() {
		return nil, nil
	}
	old := make([]byte, run.length)
	if err := s.readAt(old, int64(run.offset)); err != nil {
		return nil, err
	}
	if err := s.checkBody(run, old); err != nil { // the new checksum would hide the damage
		return nil, s.noteDamage(err)
	}
	body := bytes.Clone(old)
	unused, ok := blank(body, int(compacted+1-run.first))
	if !ok {
		return nil, nil
	}
	crc32c.Force(body, unused, run.checksum)
	if bytes.Equal(body, old) {
		return nil, nil
	}
	return body, nil
}

// eraser is one erasure.
type eraser struct {
	*journal
	ctx   context.Context
	guard Guard
}

// erase has the dead bodies erased, and then clears what files hold from an earlier use. Erasures run one at a time, so
// that an Append waits for one step at most.
func (j *journal) erase(ctx context.Context, guard Guard, eraseBodies func(*eraser) error) error {
	select {
	case j.erasing <- struct{}{}:
		defer func() { <-j.erasing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	e := &eraser{journal: j, ctx: ctx, guard: guard}
	if err := eraseBodies(e); err != nil {
		return j.refusal(err)
	}
	return j.refusal(e.repeat(e.clearStale))
}

// repeat takes steps until one is the last, or fails. Each has the turn.
func (e *eraser) repeat(step func() (isLast bool, err error)) (err error) {
	for isLast := false; !isLast && err == nil; {
		if err := e.ctx.Err(); err != nil {
			return err
		}
		err = e.guard(func() (err error) {
			e.beginAppend()
			defer e.endTurn()
			if err = e.Err(); err == nil {
				isLast, err = step()
			}
			return err
		})
	}
	return err
}

// confirm writes an empty batch, which proves that all before it were durable. Otherwise recovery could take the last of them
// for torn, and drop it: the one with a body that is half overwritten, or the one that has discarded it. It never writes
// two in a row, or erasures that are repeated on a full disk would use up the reserve.
func (e *eraser) confirm() error {
	if e.confirmed == e.next {
		return nil
	}
	e.beginBatch()
	_, err := e.writeBatch()
	if err == nil {
		e.confirmed = e.next
	}
	return err
}

// overwrite writes to bytes that nothing needs, unless they have that content. So a refusal leaves the log usable.
func (e *eraser) overwrite(file vfs.File, content []byte, offset int64, prepare func() error) error {
	old := make([]byte, len(content))
	n, err := file.ReadAt(old, offset)
	if err != nil && err != io.EOF {
		return err
	}
	if bytes.Equal(old[:n], content[:n]) {
		return nil
	}
	if err := prepare(); err != nil {
		return err
	}
	if _, err = file.WriteAt(content[:n], offset); err != nil && !vfs.IsNoSpace(err) {
		return e.fail(err)
	}
	return err
}

// sync is also due if nothing was written, because a killed process may have done that.
func (e *eraser) sync(file vfs.File) error {
	if err := file.Sync(); err != nil {
		return e.fail(err)
	}
	return nil
}

// clearStale is a step that clears the end of a segment, or a spare. No file is recycled during an erasure, so that ends.
func (e *eraser) clearStale() (isLast bool, err error) {
	e.remover.Wait()
	if err := e.Err(); err != nil {
		return false, err
	}
	for _, s := range e.segments {
		if used := e.usedBytes(s); s.stale > used {
			s.stale, err = e.clearEnd(s.file, used, s.stale)
			return false, err
		}
	}
	if shortage := e.shortage.Load(); shortage != nil { // the next spare may take long
		return false, *shortage
	}
	if e.spare != nil {
		next := <-e.spare
		defer func() { e.spare <- next }()
		if next.stale > 0 {
			next.stale, err = e.clearEnd(next.file, 0, next.stale)
			return false, err
		}
	}
	e.releasing.Lock()
	defer e.releasing.Unlock()
	e.mu.RLock()
	recycled := slices.Clone(e.recycled) // it can only grow meanwhile
	e.mu.RUnlock()
	for i, s := range recycled {
		if s.stale > 0 {
			stale, err := e.clearEnd(s.file, 0, s.stale)
			e.mu.Lock()
			defer e.mu.Unlock()
			e.recycled[i].stale = stale
			return false, err
		}
	}
	return true, e.fs.SyncDir(e.dir) // spares are removed without that
}

// usedBytes returns where the batches of a segment end, including its seal.
func (j *journal) usedBytes(s *segment) int64 {
	if s == j.active() {
		return s.filled
	}
	return s.filled + sealBytes
}

// clearEnd durably clears the last part of a range, and returns where the rest ends.
func (e *eraser) clearEnd(file vfs.File, from, to int64) (rest int64, err error) {
	rest = max(from, to-erasingStep)
	for at := rest; at < to && err == nil; at += int64(len(zeros)) {
		err = e.overwrite(file, zeros[:min(int64(len(zeros)), to-at)], at, func() error { return nil })
	}
	if err == nil {
		err = e.sync(file)
	}
	if err != nil {
		return to, err
	}
	return rest, nil
}
