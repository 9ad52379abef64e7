//go:build !(linux || darwin || freebsd || dragonfly || windows)

package vfs

func (*osFS) Space(string) Space { return Space{} }
