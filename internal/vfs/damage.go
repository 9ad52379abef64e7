package vfs

import (
	"errors"
	"fmt"
)

// CorruptError reports where a file is damaged.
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

// NewerError reports that a later release wrote a file. That is not damage.
type NewerError struct {
	Have, Known uint32 // versions of the format
}

func (e NewerError) Error() string {
	return fmt.Sprintf("it has format version %d, this release reads version %d: "+
		"use the release that wrote it, or a later one; if there is none, it is damaged", e.Have, e.Known)
}

// ErrRottenVersion is matched by a [NewerError] if the checksum of the header fits the known version.
// Then only the number has changed, and no later release wrote the file.
var ErrRottenVersion = errors.New("its checksum is that of the known version")

// Rotten returns the error so that it also matches ErrRottenVersion.
func (e NewerError) Rotten() error { return fmt.Errorf("%w: %w", e, ErrRottenVersion) }

// Pace is called after each read of a scrub, and waits as long as the rate limit requires for that many
// bytes. An error ends the scrub.
type Pace func(bytes int) error

// ForScrub wraps a file for checking its first length bytes. Each read calls pace, and a failed read
// counts as damage. Where the system allows it, reads come from the medium and not from the cache.
func ForScrub(file File, name string, length int64, pace Pace) File {
	if cached, ok := file.(interface{ dropCache(length int64) }); ok {
		cached.dropCache(length)
	}
	return scrubFile{file, name, pace}
}

type scrubFile struct {
	File
	name string
	pace Pace
}

func (f scrubFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if n < len(p) {
		return n, Corruptf(f.name, offset+int64(n), "it cannot be read: %v", err)
	}
	if err := f.pace(n); err != nil {
		return 0, err
	}
	return n, nil
}
