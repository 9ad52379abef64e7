package vfs

import (
	"errors"
	"math/rand/v2"
)

// Reserve is File.Allocate for a caller that counts on the space, and does not care what the new bytes are. If the file system
// cannot allocate, Reserve writes them, and reports that. The bytes are random, because a server may compress them. They are
// synced, because NFS may refuse them only then.
func Reserve(file File, size int64) (isWritten bool, err error) {
	if err := file.Allocate(size); !errors.Is(err, errors.ErrUnsupported) {
		return false, err
	}
	at, err := file.Size()
	if err != nil {
		return false, err
	}
	noise, piece := rand.NewChaCha8([32]byte{}), make([]byte, min(max(0, size-at), 1<<20))
	for ; at < size; at += int64(len(piece)) {
		piece = piece[:min(int64(len(piece)), size-at)]
		_, _ = noise.Read(piece) // never fails
		if _, err := file.WriteAt(piece, at); err != nil {
			return true, err
		}
	}
	return true, file.Sync()
}
