//go:build !linux

package main

import "syscall"

// isolate does nothing, and the rows that need it fail at their first command.
func isolate(*syscall.SysProcAttr, bool) {}
