// Package prefetch asks the processor to load memory into its caches. Many lines then arrive at once, where code that
// finds them missing would wait for one after the other.
//
// It is only a hint, and no access, so other goroutines may be writing that memory. It does nothing on other processors
// than amd64, or with the build tag purego.
package prefetch

import "unsafe"

// Value begins to load *p, without what that points to. p may be nil.
func Value[T any](p *T) {
	if p != nil {
		load(unsafe.Pointer(p), unsafe.Sizeof(*p))
	}
}

// First begins to load the first element of a slice, or the place to which it would be appended.
func First[T any](s []T) {
	if cap(s) > 0 {
		Value(&s[:1][0])
	}
}
