package vfs

import "errors"

var errNoSpace = errors.New("no space left on device")

// LacksDescriptors reports whether an open failed because too many files are open.
func LacksDescriptors(error) bool { return false }

func isReadOnly(error) bool { return false }
