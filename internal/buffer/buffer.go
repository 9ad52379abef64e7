// Package buffer allocates byte slices without zeroing them.
package buffer

import (
	"strings"
	"unsafe"
)

// Uncleared returns an empty slice of that capacity. Its memory is not zeroed, which saves a pass over
// large batches. The caller must not read bytes that it has not written.
func Uncleared(capacity int) []byte {
	if capacity == 0 {
		return nil
	}
	var b strings.Builder // the only way to get such memory without linking to the runtime
	b.Grow(capacity)
	b.WriteByte(0) // a string without bytes points nowhere
	return unsafe.Slice(unsafe.StringData(b.String()), capacity)[:0]
}
