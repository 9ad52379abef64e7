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

// ErrCorruptVersion is matched by a [NewerError] if the checksum of the header fits the known version.
// Then only the number has changed, and no later release wrote the file.
var ErrCorruptVersion = errors.New("its checksum is that of the known version")

// Corrupt returns the error so that it also matches ErrCorruptVersion.
func (e NewerError) Corrupt() error { return fmt.Errorf("%w: %w", e, ErrCorruptVersion) }
