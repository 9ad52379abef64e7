package vfs

import (
	"errors"
	"io"
)

// WriteFile replaces a file by one with what write writes, and syncs it. Its name is durable once SyncDir has returned.
func WriteFile(fs FS, name string, write func(io.Writer) error) error {
	if err := RemoveIfExists(fs, name); err != nil {
		return err
	}
	file, err := fs.Create(name)
	if err != nil {
		return err
	}
	if err = write(io.NewOffsetWriter(file, 0)); err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}
