package main

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"time"
)

// pipe measures the baseline of a move: one process writes a view straight into the restore of another database.
func (t task) pipe(ctx context.Context, s samples) error {
	from, err := openDatabase(filepath.Join(t.Dir, "from"), t.Prepared)
	if err != nil {
		return err
	}
	to, err := openDatabase(filepath.Join(t.Dir, "to"), "")
	if err != nil {
		return err
	}
	if err := from.apply(1, func(int) (uint64, []byte) { return 1, loadCommand }); err != nil {
		return err
	}
	stopHeap, began := watchHeap(), time.Now()
	if err := pipeDatabase(ctx, from, to); err != nil {
		return err
	}
	took := time.Since(began)
	s.add(stateMiB, mebibytes(t.Row.StateBytes))
	s.addMoveTimes(t.Row.StateBytes, took, took)
	heap := stopHeap()
	s.add(senderHeap, heap)
	s.add(receiverHeap, heap)
	return errors.Join(from.close(), to.close())
}

func pipeDatabase(ctx context.Context, from, to *database) error {
	r, w := io.Pipe()
	view, wrote := from.view(), make(chan error, 1)
	go func() {
		w.CloseWithError(view.WriteTo(ctx, w))
		wrote <- view.Close()
	}()
	err := to.restore(r)
	r.CloseWithError(err)
	return errors.Join(err, <-wrote)
}
