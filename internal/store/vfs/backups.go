package vfs

import "os"

// OSForBackups is like [OS]. Only their owner can read the files that it creates, and it opens other files only for reading.
func OSForBackups() FS { return privateFS{OS()} }

type privateFS struct{ FS }

func (privateFS) Create(name string) (File, error) {
	return openPrivate(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

func (privateFS) Open(name string) (File, error) { return openPrivate(name, os.O_RDONLY) }

func openPrivate(name string, flag int) (File, error) {
	file, err := os.OpenFile(name, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return newOSFile(file), nil
}

// Empty removes the content of a file.
func Empty(file File) error { return file.Truncate(0) }
