package guard

import (
	"cmp"
	"context"
	"io"
	"slices"
)

// An application need not look at the context that comes with a reader or a writer. So each that it gets is one of these.

// Reader fails once its context has ended. It keeps its first error, which an application may take for the end.
type Reader struct {
	ctx context.Context
	r   io.Reader
	err error
}

// NewReader returns a [Reader] of r.
func NewReader(ctx context.Context, r io.Reader) *Reader { return &Reader{ctx: ctx, r: r} }

func (r *Reader) Read(p []byte) (int, error) {
	if r.err = cmp.Or(r.err, r.ctx.Err()); r.err != nil {
		return 0, r.err
	}
	n, err := r.r.Read(p[:min(len(p), pieceBytes)])
	if err != io.EOF {
		r.err = err
	}
	return n, err
}

// Err returns the first error of a read, other than io.EOF.
func (r *Reader) Err() error { return r.err }

// pieceBytes is how much is read or written between two looks at the context.
const pieceBytes = 1 << 20

type writer struct {
	ctx context.Context
	w   io.Writer
}

// NewWriter returns a writer that fails once its context has ended, also within one large write.
func NewWriter(ctx context.Context, w io.Writer) io.Writer { return writer{ctx, w} }

func (w writer) Write(p []byte) (written int, err error) {
	for piece := range slices.Chunk(p, pieceBytes) {
		if err := w.ctx.Err(); err != nil {
			return written, err
		}
		n, err := w.w.Write(piece)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}
