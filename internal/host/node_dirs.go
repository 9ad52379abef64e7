package host

import (
	"fmt"
	iofs "io/fs"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// A replica has no log in its directory. A log among the groups is that of a node, such as a restored one. A host
// that started beside it would bootstrap that group again, empty.

// HasOwnLog reports whether a directory has the files of a log that has not been adopted.
func HasOwnLog(fs vfs.FS, dir string) bool {
	if names, _ := fs.List(dir); !slices.ContainsFunc(names, wal.Owns) { // errors concern only those who open it
		return false
	}
	notice, _, _ := wal.FindMoved(fs, dir)
	return notice == nil
}

// NodeDirError is the error for the directory of a node among the groups of a host.
func NodeDirError(dir string) error {
	return proto.WithSentinel(fmt.Errorf("%s has the data of a node, which a host does not read: "+
		`make it a replica with AdoptDataDir or "raftctl adopt", or move it out of the host's directory`, dir), iofs.ErrExist)
}

// checkNoNodeDirs returns an error if the directory of a node lies among the groups of a host.
func checkNoNodeDirs(fs vfs.FS, hostDir string) error {
	groups := hostDir + groupsDir
	dirs := []string{groups}
	names, _ := fs.ListAll(groups) // openLog reports errors
	for _, name := range names {
		dirs = append(dirs, groups+"/"+name)
	}
	found := slices.DeleteFunc(dirs, func(dir string) bool { return !HasOwnLog(fs, dir) })
	switch len(found) {
	case 0:
		return nil
	case 1:
		return NodeDirError(found[0])
	default:
		return fmt.Errorf("%w (the first of %d such directories)", NodeDirError(found[0]), len(found))
	}
}
