package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/raft/raft/internal/recovery"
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
		return false, t.replaceFile(name, write)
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

// replaceFile writes a private file, and gives it the name once it is complete.
func (t *tool) replaceFile(name string, write func(io.Writer) error) error {
	name, err := followLinks(name)
	if err != nil {
		return err
	}
	kept, err := recovery.FileWriter{Insists: t.force, Take: func(d *recovery.Draft) error { return write(d) }}.Write(name)
	if kept != "" {
		t.warnOfKept(kept)
	}
	return withForceAdvice(err)
}

func (t *tool) warnOfKept(name string) {
	t.warnf("nothing proves that the new backup has all that the earlier one had, so that is kept as %s. Delete it once you do not need it.", name)
}

func withForceAdvice(err error) error {
	if errors.As(err, new(recovery.RefusedError)) {
		return fmt.Errorf("%w; nothing is replaced: write elsewhere, or insist once with -force, which deletes no earlier backup", err)
	}
	return err
}
