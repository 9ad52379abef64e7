//go:build !darwin && !dragonfly && !freebsd && !illumos && !linux && !netbsd && !openbsd && !windows

package vfs

import (
	"errors"
	"io"
	"os"
)

// lock fails, because two processes without a lock would ruin each other's files.
func lock(name string, _ int) (io.Closer, error) {
	return nil, &os.PathError{Op: "lock", Path: name, Err: errors.ErrUnsupported}
}
