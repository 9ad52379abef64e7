//go:build !linux || !(amd64 || arm64)

package vfs

// quickLookup confirms nothing on this system, so each name is looked up with stat.
type quickLookup struct{}

func (quickLookup) confirms(*osFile, string, int64) bool { return false }
