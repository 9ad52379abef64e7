// Package buffer allocates byte slices that their callers fill.
package buffer

// Uncleared returns an empty slice of that capacity. The caller must not read bytes that it has not written.
func Uncleared(capacity int) []byte { return make([]byte, 0, capacity) }
