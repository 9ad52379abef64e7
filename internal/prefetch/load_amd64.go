//go:build gc && !purego

package prefetch

import "unsafe"

//go:noescape
func load(from unsafe.Pointer, size uintptr)
