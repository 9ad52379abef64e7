package vfs

import (
	"syscall"
	"unsafe"
)

var getDiskFreeSpaceEx = syscall.NewLazyDLL("kernel32.dll").NewProc("GetDiskFreeSpaceExW")

func (*osFS) Space(dir string) Space {
	name, err := syscall.UTF16PtrFromString(dir + `\`) // a share needs the separator
	if err != nil {
		return Space{}
	}
	var s Space
	if ok, _, _ := getDiskFreeSpaceEx.Call(uintptr(unsafe.Pointer(name)), uintptr(unsafe.Pointer(&s.Free)), uintptr(unsafe.Pointer(&s.Total)), 0); ok == 0 {
		return Space{}
	}
	return s
}
