package vfs

import "errors"

var errNoSpace, errQuota = errors.New("no space left on device"), errors.New("disk quota exceeded")

// IsNoSpace reports whether an operation failed because the volume or a quota has no bytes or no inodes left.
func IsNoSpace(err error) bool { return errors.Is(err, errNoSpace) || errors.Is(err, errQuota) }

// LacksDescriptors reports whether an open failed because too many files are open.
func LacksDescriptors(error) bool { return false }

func isReadOnly(error) bool { return false }
