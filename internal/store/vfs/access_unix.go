//go:build unix

package vfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
)

// Who may use the files and directories of the library. They are for their owner, and for the group with which an operator
// has shared the directory around them, as far as that grants. Others get nothing. A new directory passes the grant on
// inside a data directory, or by the setgid bit. Any other parent may be shared by chance, as a working directory with 0775 is.
//
// A failure to share is no error: the file stays private, or its file system has no modes.

// sharing is what a directory grants its group.
type sharing struct {
	group int
	mode  fs.FileMode // the bits of the group, and ModeSetgid; 0: it is not shared
}

// sharingAround returns that of the directory which holds a name. One that treats its group like everybody, as 0755 and 1777 do,
// has not chosen a group, unless it has the setgid bit. Kubernetes sets that bit on the volumes of an fsGroup.
func sharingAround(name string) sharing {
	dir := filepath.Dir(name)
	for key := range unfinishedDirs.Range {
		if made := key.(*unfinishedDir); made.name == dir {
			return made.sharing
		}
	}
	info, err := os.Stat(dir)
	if err != nil {
		return sharing{}
	}
	mode := info.Mode()
	if group, others := mode>>3&7, mode&7; group&^others == 0 && mode&fs.ModeSetgid == 0 {
		return sharingOfDataDir(dir, mode&0o070)
	}
	return sharing{group: int(info.Sys().(*syscall.Stat_t).Gid), mode: mode & (0o070 | fs.ModeSetgid)}
}

// sharingOfDataDir returns that of the data directory around dir, as far as dir grants it too. Version 0.4.0 has made its
// subdirectories with 0755, down to groups/N/snapshots, so the operator's choice shows only above them.
func sharingOfDataDir(dir string, granted fs.FileMode) sharing {
	if granted == 0 {
		return sharing{}
	}
	dataDir := lockedDirAbove(dir)
	if dataDir == "" {
		return sharing{}
	}
	s := sharingAround(filepath.Join(dataDir, LockName))
	s.mode &= granted
	return s
}

// lockedDirAbove returns the nearest directory above a name that this process has locked, as it does with its data directories, or "".
func lockedDirAbove(name string) string {
	for dir := filepath.Dir(name); dir != name; name, dir = dir, filepath.Dir(dir) {
		info, err := os.Stat(dir)
		for _, locked := range lockedDirs.Range {
			if err == nil && os.SameFile(info, locked.(fs.FileInfo)) {
				return dir
			}
		}
	}
	return ""
}

// setAccess applies the rule to a file that was just created, or that an earlier release has left open to others. The log
// reuses its files, so those would otherwise stay open for ever.
func setAccess(file *os.File, isNew bool) {
	info, err := file.Stat()
	if err != nil || !isNew && info.Mode()&0o007 == 0 {
		return
	}
	if named, err := os.Lstat(file.Name()); err != nil || !os.SameFile(named, info) { // a link may lead to anybody's file
		return
	}
	mode := info.Mode() & privateFile
	s := sharingAround(file.Name())
	if !isNew {
		s.mode &= info.Mode() // nobody gains access
	}
	if s.mode&0o060 != 0 && file.Chown(-1, s.group) == nil {
		mode |= s.mode & 0o060
	}
	if mode != info.Mode() {
		_ = file.Chmod(mode)
	}
}

// unfinishedDir is a directory that may exist, and lack its group or its mode. Another goroutine may already create something in it.
type unfinishedDir struct {
	name    string
	sharing sharing
}

// unfinishedDirs has an *unfinishedDir as the key for each call of [makeDir] that shares one.
var unfinishedDirs sync.Map

// makeDir creates one directory.
func makeDir(dir string) error {
	s := sharingAround(dir)
	if s.mode != 0 && s.mode&fs.ModeSetgid == 0 && lockedDirAbove(dir) == "" {
		s = sharing{}
	}
	if s.mode == 0 {
		return os.Mkdir(dir, privateDir)
	}
	if s.mode&fs.ModeSetgid != 0 && !isInGroup(s.group) { // it inherits the group, and a chmod would clear the bit that passes that on
		return os.Mkdir(dir, privateDir|s.mode.Perm())
	}
	unfinished := &unfinishedDir{dir, s}
	unfinishedDirs.Store(unfinished, nil)
	defer unfinishedDirs.Delete(unfinished)
	if err := os.Mkdir(dir, privateDir); err != nil {
		return err
	}
	// Not by name, because a member of the group may have put a link in its place.
	if made, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_DIRECTORY, 0); err == nil {
		if made.Chown(-1, s.group) == nil {
			_ = made.Chmod(privateDir | s.mode)
		}
		_ = made.Close() // nothing was written
	}
	return nil
}

func isInGroup(group int) bool {
	groups, _ := os.Getgroups()
	return os.Geteuid() == 0 || os.Getegid() == group || slices.Contains(groups, group)
}
