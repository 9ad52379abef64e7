//go:build !linux

package testenv

func memoryRoot() (dir string, ok bool) { return "", false }
