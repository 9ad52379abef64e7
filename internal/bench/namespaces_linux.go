package main

import (
	"os"
	"syscall"
)

// isolate gives a process a network namespace. The outermost one also gets a user namespace, so that it needs no root.
func isolate(attributes *syscall.SysProcAttr, isOutermost bool) {
	attributes.Cloneflags = syscall.CLONE_NEWNET
	if isOutermost {
		attributes.Cloneflags |= syscall.CLONE_NEWUSER
		attributes.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		attributes.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
}
