package recovery

import (
	"context"
	"sync"
	"sync/atomic"
)

// Progress is told after each of several groups. Calls do not overlap. It may be nil.
type Progress func(done, total int)

// parallelFiles is how many backups or snapshots are written at a time, so that their syncs overlap.
const parallelFiles = 8

// Each calls do for 0 to count-1, on up to that many workers. It begins no further call after an error, and returns the first.
func Each(ctx context.Context, count, workers int, progress Progress, do func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var running sync.WaitGroup
	var mu sync.Mutex // guards done
	done := 0
	for range min(workers, count) {
		running.Go(func() {
			for i := int(next.Add(1)) - 1; i < count && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := do(ctx, i); err != nil {
					cancel(err)
					return
				}
				mu.Lock()
				if done++; progress != nil {
					progress(done, count)
				}
				mu.Unlock()
			}
		})
	}
	running.Wait()
	if done == count {
		return nil
	}
	return context.Cause(ctx)
}
