package vfs

import "os"

// OSForBackups is like [OS], and opens existing files only for reading.
func OSForBackups() FS { return backupFS{OS()} }

type backupFS struct{ FS }

func (backupFS) Open(name string) (File, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	return newOSFile(file), nil
}

// Empty removes the content of a file.
func Empty(file File) error { return file.Truncate(0) }
