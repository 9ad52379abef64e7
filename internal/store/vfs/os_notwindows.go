//go:build !windows

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

func openFile(name string, flag int) (*os.File, error) { return os.OpenFile(name, flag, privateFile) }

func rename(from, to string) error { return os.Rename(from, to) }

func remove(name string) error { return os.Remove(name) }

// openDir opens a directory to be synced.
func openDir(dir string) (*os.File, error) { return os.Open(dir) }

// syncDir syncs a directory like a file.
func syncDir(dir string) error {
	file, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// Resolve returns the canonical name of a directory, which need not exist. The name is
// independent of the working directory. Symbolic links and ".." are resolved as the system
// resolves them, so cleaning the name does not change its meaning.
func Resolve(dir string) (string, error) {
	if !filepath.IsAbs(dir) {
		here, err := os.Getwd()
		if err != nil {
			return "", err
		}
		dir = here + "/" + dir
	}
	missing := ""
	for {
		found, err := filepath.EvalSymlinks(dir)
		if !errors.Is(err, fs.ErrNotExist) {
			return filepath.Join(found, missing), err
		}
		dir = strings.TrimRight(dir, "/")
		at := strings.LastIndexByte(dir, '/')
		dir, missing = dir[:at+1], filepath.Join(dir[at+1:], missing)
	}
}
