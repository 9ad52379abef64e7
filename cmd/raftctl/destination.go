package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// maxLinks bounds a chain of symbolic links.
const maxLinks = 40

// writeBackup writes to a file, a pipe or a device. If that is standard output, the results of the
// command must not follow there, so isStdout is set.
func (t *tool) writeBackup(name string, write func(io.Writer) error) (isStdout bool, err error) {
	var stdout os.FileInfo
	if file, ok := t.stdout.(*os.File); ok {
		stdout, _ = file.Stat()
	}
	info, _ := os.Stat(name) // replaceFile reports what is wrong with the name
	if name == "-" {
		info = stdout
	}
	switch {
	case mayBeTerminal(info):
		return false, failf(exitUsage, "a backup is binary, and is not written to a terminal: name a file, or redirect the output")
	case name == "-" || os.SameFile(info, stdout):
		return true, write(t.stdout)
	case info == nil || info.Mode().IsRegular():
		return false, replaceFile(name, write)
	case info.IsDir() || info.Mode().Type() == os.ModeDevice:
		return false, fmt.Errorf("%s is not a regular file: name one, a pipe, or - for standard output", name)
	}
	pipe, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return false, err
	}
	return false, errors.Join(write(pipe), pipe.Close())
}

func mayBeTerminal(info os.FileInfo) bool {
	null, _ := os.Stat(os.DevNull)
	return info != nil && info.Mode()&os.ModeCharDevice != 0 && !os.SameFile(info, null)
}

// followLinks returns the file that a name leads to, which need not exist.
func followLinks(name string) (string, error) {
	for range maxLinks {
		dir, base := filepath.Split(name)
		dir, err := filepath.EvalSymlinks(dir + ".")
		if err != nil {
			return "", err
		}
		name = filepath.Join(dir, base)
		target, err := os.Readlink(name)
		if err != nil {
			return name, nil
		}
		name = target
		if !filepath.IsAbs(target) {
			name = dir + string(filepath.Separator) + target // Join would drop a ".." that follows a link
		}
	}
	return "", fmt.Errorf("%s: too many symbolic links", name)
}

// tempFile is a file that does not have its final name yet. Unlike a stream, it can be truncated and written again.
type tempFile struct{ *os.File }

func (d tempFile) truncate() error {
	_, err := d.Seek(0, io.SeekStart)
	return errors.Join(err, d.Truncate(0))
}

// replaceFile writes a file that only its owner can read, and renames it to name once it is complete.
func replaceFile(name string, write func(io.Writer) error) error {
	name, err := followLinks(name)
	if err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".unfinished-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if err := errors.Join(write(tempFile{file}), file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), name); err != nil {
		return err
	}
	if dir, err := os.Open(filepath.Dir(name)); err == nil {
		defer dir.Close()
		_ = dir.Sync() // not every system can sync a directory
	}
	return nil
}
