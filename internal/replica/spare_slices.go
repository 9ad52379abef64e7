package replica

import "sync"

// spareSlices keeps the arrays of slices that every batch of commands needs for a moment.
type spareSlices[T any] struct{ pool sync.Pool }

// take returns an empty slice, whose capacity holds only zeros.
func (s *spareSlices[T]) take() []T {
	if spare, ok := s.pool.Get().(*[]T); ok {
		return *spare
	}
	return nil
}

// put takes a slice to which nothing else refers, with only zeros behind its length.
func (s *spareSlices[T]) put(used []T) {
	used = emptied(used)
	s.pool.Put(&used)
}
