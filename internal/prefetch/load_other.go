//go:build !amd64 || !gc || purego

package prefetch

import "unsafe"

func load(unsafe.Pointer, uintptr) {}
