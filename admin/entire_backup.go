package admin

import (
	"bytes"
	"errors"
	"io"
	"iter"

	"github.com/raft/raft"
)

var errTrailingBytes = errors.New("the backup is damaged: other bytes follow its end")

// entireBackup returns the backup in a body, and withholds its last byte until the body has ended too. Node.Restore
// stops at the end of a backup, so it would accept one that other bytes follow, or whose request is aborted.
// body is read only during reads of the result.
func entireBackup(body io.Reader) (_ io.Reader, stop func()) {
	r := new(pullReader)
	r.next, stop = iter.Pull(func(yield func([]byte) bool) {
		w := &lagWriter{yield: yield}
		if _, _, r.err = raft.InspectBackup(io.TeeReader(body, w)); r.err != nil {
			return
		}
		if _, r.err = io.Copy(padding{}, body); r.err == nil {
			r.err = io.EOF
			yield(w.last)
		}
	})
	return r, stop
}

// lagWriter yields all that is written but the last byte.
type lagWriter struct {
	yield func([]byte) bool
	last  []byte
}

func (w *lagWriter) Write(p []byte) (int, error) {
	if len(p) > 0 {
		if !w.yield(w.last) || !w.yield(p[:len(p)-1]) {
			return 0, io.ErrClosedPipe
		}
		w.last = append(w.last[:0], p[len(p)-1])
	}
	return len(p), nil
}

// pullReader reads a sequence of pieces.
type pullReader struct {
	next  func() ([]byte, bool)
	piece []byte
	err   error // follows the last piece
}

func (r *pullReader) Read(p []byte) (int, error) {
	for ok := true; len(r.piece) == 0; {
		if r.piece, ok = r.next(); !ok {
			return 0, r.err
		}
	}
	n := copy(p, r.piece)
	r.piece = r.piece[n:]
	return n, nil
}

// padding accepts only the zeros that may follow a backup.
type padding struct{}

func (padding) Write(p []byte) (int, error) {
	if bytes.Count(p, []byte{0}) < len(p) {
		return 0, errTrailingBytes
	}
	return len(p), nil
}
