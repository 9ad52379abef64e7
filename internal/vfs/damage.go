package vfs

import (
	"errors"
	"fmt"
)

// CorruptError says that a file is not what was written, and where.
type CorruptError struct {
	File   string
	Offset int64
	Reason string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("%s is damaged at offset %d: %s", e.File, e.Offset, e.Reason)
}

// Corruptf returns a *CorruptError with a formatted reason.
func Corruptf(file string, offset int64, format string, args ...any) error {
	return &CorruptError{file, offset, fmt.Sprintf(format, args...)}
}

// NewerError says that a file was written by a later release, which is no
// damage.
type NewerError struct {
	Have, Known uint32 // versions of the format
}

func (e NewerError) Error() string {
	return fmt.Sprintf("it has format version %d, this release reads version %d: use the release that wrote it, or a later one; if there is none, it is damaged", e.Have, e.Known)
}

// ErrRottenVersion is matched by a [NewerError] if the checksum of the header fits the known version.
// Then only the number has changed, and no later release wrote the file.
var ErrRottenVersion = errors.New("its checksum is that of the known version")

// Rotten returns the error so that it also matches ErrRottenVersion.
func (e NewerError) Rotten() error { return fmt.Errorf("%w: %w", e, ErrRottenVersion) }

// Pace is called after each read of a check in the background, and waits as long as that many
// bytes may take. An error ends the check.
type Pace func(bytes int) error

// ForScrub returns a file for checking its first length bytes. Reads keep to pace, and one that
// fails counts as damage. Where the system allows it, they come from the medium and not from its cache.
func ForScrub(file File, name string, length int64, pace Pace) File {
	if cached, ok := file.(interface{ dropCache(length int64) }); ok {
		cached.dropCache(length)
	}
	return scrubbed{file, name, pace}
}

type scrubbed struct {
	File
	name string
	pace Pace
}

func (f scrubbed) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if n < len(p) {
		return n, Corruptf(f.name, offset+int64(n), "it cannot be read: %v", err)
	}
	if err := f.pace(n); err != nil {
		return 0, err
	}
	return n, nil
}
