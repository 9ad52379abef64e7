package rafttest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// file is a directory, a regular file or a symbolic link.
type file struct {
	name    string
	mode    fs.FileMode
	content string
}

// copyDir copies a directory to a new one beside it. It reads until two passes agree, because
// background work may change the files, and no crash leaves a mix of two moments.
func copyDir(dir string) (string, error) {
	const passes = 1000
	var last []file
	for range passes {
		files, err := readTree(dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			last = nil
		case err != nil:
			return "", err
		case slices.Equal(files, last):
			return writeTree(filepath.Dir(dir), files)
		default:
			last = files
		}
	}
	return "", fmt.Errorf("cannot copy %s: it changed during each of %d attempts", dir, passes)
}

func readTree(dir string) (files []file, err error) {
	tree := os.DirFS(dir)
	err = fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f := file{name: name, mode: entry.Type()}
		if f.mode.IsRegular() {
			var content []byte
			content, err = fs.ReadFile(tree, name)
			f.content = string(content)
		} else if f.mode == fs.ModeSymlink {
			f.content, err = fs.ReadLink(tree, name)
		}
		files = append(files, f)
		return err
	})
	return files, err
}

func writeTree(parent string, files []file) (string, error) {
	dir, err := os.MkdirTemp(parent, "")
	for _, f := range files {
		switch name := filepath.Join(dir, f.name); {
		case err != nil:
			return "", err
		case f.mode.IsDir():
			err = os.MkdirAll(name, 0o700)
		case f.mode.IsRegular():
			err = os.WriteFile(name, []byte(f.content), 0o600)
		case f.mode == fs.ModeSymlink:
			err = os.Symlink(f.content, name)
		}
	}
	return dir, err
}
