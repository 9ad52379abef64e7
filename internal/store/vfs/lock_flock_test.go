//go:build darwin || dragonfly || freebsd || illumos || linux || netbsd || openbsd

package vfs

import (
	"os"
	"path/filepath"
	"testing"
)

// NFS allows only a shared lock on a file that is open for reading.
func TestReadersShareALock(t *testing.T) {
	name := filepath.Join(t.TempDir(), LockName)
	must(t, os.WriteFile(name, nil, 0o644))
	one, err := lock(name, os.O_RDONLY)
	must(t, err)
	other, err := lock(name, os.O_RDONLY)
	must(t, err)
	must(t, one.Close())
	_, err = lock(name, os.O_RDWR)
	wantError(t, err, ErrLocked)
	must(t, other.Close())
	writer, err := lock(name, os.O_RDWR)
	must(t, err)
	_, err = lock(name, os.O_RDONLY)
	wantError(t, err, ErrLocked)
	must(t, writer.Close())
}
