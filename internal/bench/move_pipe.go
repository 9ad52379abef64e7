package main

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"time"
)

// pipe measures the baselines of a move: one process writes a view straight into the restore of another database. It does so
// on an idle machine, and beside hosts of this library that take the row's writes, as they do during a move.
func (t task) pipe(ctx context.Context, s samples) error {
	stopHeap := watchHeap()
	took, err := t.timePipe(ctx, "idle")
	heap := stopHeap()
	if err != nil {
		return err
	}
	s.add(idlePipeTime, took)
	s.add(pipeHeap, heap)
	cleanUp(ctx, filepath.Join(t.Dir, "idle"), nil)

	t.Peer = ours
	return t.withLoadedHosts(ctx, func(hs *hosts) error {
		_, err := t.underLoad(ctx, hs, s, func() error {
			took, err := t.timePipe(ctx, "loaded")
			s.add(moveTime, took)
			return err
		})
		return err
	})
}

// timePipe pipes the row's state between two new databases in a directory.
func (t task) timePipe(ctx context.Context, dir string) (time.Duration, error) {
	from, err := openDatabase(filepath.Join(t.Dir, dir, "from"), t.Prepared)
	if err != nil {
		return 0, err
	}
	to, err := openDatabase(filepath.Join(t.Dir, dir, "to"), "")
	if err != nil {
		return 0, err
	}
	if err := from.apply(1, func(int) (uint64, []byte) { return 1, loadCommand }); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := pipeDatabase(ctx, from, to); err != nil {
		return 0, err
	}
	return time.Since(began), errors.Join(from.close(), to.close())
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
