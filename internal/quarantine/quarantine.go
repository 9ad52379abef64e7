// Package quarantine moves the log and the snapshots of a damaged data directory out of the way, so that a
// node can begin there with a new disk. They stay inside the directory, which may be a mount point and
// may have files of the application.
//
// A ticket makes the move safe against crashes. It has what the node needs to return, and a CRC-32C of that:
//
//	repair.tmp     is being written, and nothing was moved
//	repair.moving  the files are being moved, and [Resume] moves the rest
//	repair         all were moved, and the files beside it belong to the new disk
package quarantine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"

	"github.com/raft/raft/internal/crc32c"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// Name is that of the directory which gets the files, in place of those of an earlier move.
const Name = "damaged"

const (
	ticketName = "repair"
	movingName = "repair.moving"
	tempName   = "repair.tmp"
	ownerName  = "cluster"
	snapshots  = "/snapshots"

	maxTicketBytes = 1 << 20
)

// Move sets the data in dir aside, with a file that has the reason. The caller has locked dir.
func Move(fs vfs.FS, dir string, ticket []byte, reason string) error {
	if err := Check(fs, dir); err != nil {
		return err
	}
	to := dir + "/" + Name
	if err := fs.MkdirAll(to + snapshots); err != nil {
		return err
	}
	for _, old := range []string{to + snapshots, to} {
		if err := each(fs, old, func(name string) error { return fs.Remove(old + "/" + name) }); err != nil {
			return err
		}
	}
	if err := write(fs, to+"/REASON", []byte(reason+"\n")); err != nil {
		return err
	}
	if err := write(fs, dir+"/"+tempName, withChecksum(ticket)); err != nil {
		return err
	}
	if err := fs.Rename(dir+"/"+tempName, dir+"/"+movingName); err != nil {
		return err
	}
	return moveFiles(fs, dir)
}

// Check returns an error if Move could not finish, as when the snapshots are a mount of their own. It
// renames an empty file, because two mounts of one file system look alike and refuse that too.
func Check(fs vfs.FS, dir string) error {
	for _, below := range []string{snapshots, ""} {
		from, to := dir+below, dir
		if names, err := list(fs, from); err != nil {
			return err
		} else if len(names) == 0 {
			continue
		}
		for _, nearer := range []string{dir + "/" + Name, dir + "/" + Name + below} {
			if _, err := fs.List(nearer); err == nil {
				to = nearer
			}
		}
		if err := tryRename(fs, from, to); err != nil {
			return err
		}
	}
	return nil
}

// tryRename moves an empty file between two directories, and removes it.
func tryRename(fs vfs.FS, from, to string) error {
	if from == to {
		return nil
	}
	source, target := from+"/"+tempName, to+"/"+tempName
	if err := write(fs, source, nil); err != nil {
		return err
	}
	if err := fs.Rename(source, target); err != nil {
		return errors.Join(fmt.Errorf("the files of %s cannot be set aside, which needs the whole data directory on one mount: %w", from, err), fs.Remove(source))
	}
	return fs.Remove(target)
}

// moveFiles moves what is left. The file that says that there was a log is the last by its name.
func moveFiles(fs vfs.FS, dir string) error {
	if err := fs.SyncDir(dir); err != nil {
		return err
	}
	for _, below := range []string{snapshots, ""} {
		from, to := dir+below, dir+"/"+Name+below
		if err := fs.MkdirAll(to); err != nil {
			return err
		}
		err := each(fs, from, func(name string) error {
			if from == dir && !wal.Owns(name) {
				return nil
			}
			if err := fs.Rename(from+"/"+name, to+"/"+name); err != nil {
				return fmt.Errorf("%w: move that file by hand, and start the node again", err)
			}
			return fs.SyncDir(to)
		})
		if err != nil {
			return err
		}
	}
	if err := fs.Rename(dir+"/"+movingName, dir+"/"+ticketName); err != nil {
		return err
	}
	return fs.SyncDir(dir)
}

// Resume completes a move that was interrupted, and returns the ticket, or nil if there is none. The
// caller has not locked dir.
func Resume(fs vfs.FS, dir string) (ticket []byte, err error) {
	names, err := list(fs, dir)
	if !slices.Contains(names, movingName) && !slices.Contains(names, ticketName) {
		return nil, err
	}
	lock, err := fs.Lock(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if names, err = fs.List(dir); slices.Contains(names, movingName) { // another process may have been faster
		err = moveFiles(fs, dir)
	}
	if err == nil {
		err = fs.SyncDir(dir) // the last name of the ticket must be durable before the new disk is
	}
	if err != nil {
		return nil, err
	}
	return read(fs, dir+"/"+ticketName)
}

// Ticket returns the ticket, or nil if there is none. Unlike [Resume] it changes nothing.
func Ticket(fs vfs.FS, dir string) (ticket []byte, isMoving bool, err error) {
	switch names, err := list(fs, dir); {
	case slices.Contains(names, movingName):
		return nil, true, nil
	case !slices.Contains(names, ticketName):
		return nil, false, err
	}
	ticket, err = read(fs, dir+"/"+ticketName)
	return ticket, false, err
}

// Finish removes the ticket, because the node has returned.
func Finish(fs vfs.FS, dir string) error {
	if err := fs.Remove(dir + "/" + ticketName); err != nil {
		return err
	}
	return fs.SyncDir(dir)
}

// Record keeps a few bytes that say whose data dir holds, for when the log cannot tell. A crash may leave
// them unreadable, until the next call.
func Record(fs vfs.FS, dir string, owner []byte) error {
	if was, _ := Recorded(fs, dir); bytes.Equal(was, owner) {
		return nil
	}
	if err := write(fs, dir+"/"+ownerName, withChecksum(owner)); err != nil {
		return err
	}
	return fs.SyncDir(dir)
}

// Recorded returns what [Record] has kept.
func Recorded(fs vfs.FS, dir string) ([]byte, error) { return read(fs, dir+"/"+ownerName) }

func withChecksum(data []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clip(data), crc32c.Checksum(data))
}

// list takes a missing directory for an empty one.
func list(fs vfs.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	return names, err
}

// each calls do for the files of a directory, and makes durable which are left.
func each(fs vfs.FS, dir string, do func(name string) error) error {
	names, err := list(fs, dir)
	if names == nil {
		return err
	}
	for _, name := range names {
		if err := do(name); err != nil {
			return err
		}
	}
	return fs.SyncDir(dir)
}

func write(fs vfs.FS, name string, content []byte) error {
	if err := vfs.RemoveIfExists(fs, name); err != nil {
		return err
	}
	file, err := fs.Create(name)
	if err != nil {
		return err
	}
	if _, err = file.WriteAt(content, 0); err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

func read(fs vfs.FS, name string) ([]byte, error) {
	file, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close() // it was only read
	b, err := io.ReadAll(io.NewSectionReader(file, 0, maxTicketBytes))
	if err != nil {
		return nil, err
	}
	end := len(b) - 4
	if end < 1 || crc32c.Checksum(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return nil, vfs.Corruptf(name, 0, "its checksum is wrong")
	}
	return b[:end], nil
}
