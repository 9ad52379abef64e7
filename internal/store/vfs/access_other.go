//go:build !unix

package vfs

import "os"

// These systems have no groups as Unix has. On Windows, files inherit the access list of their directory.

func setAccess(*os.File, bool) {}

func makeDir(dir string) error { return os.Mkdir(dir, privateDir) }
