// Package quarantine moves the log and the snapshots of a damaged data directory into a subdirectory, so
// that the node can start there with a new disk. The files stay inside the directory, because it may be a
// mount point and may hold files of the application.
//
// A ticket file makes the move safe against crashes. It holds what the node needs to rejoin, and a CRC-32C
// of that. Its name shows the progress:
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

	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/wire/crc32c"
)

// Name is the subdirectory that receives the files. They replace those of an earlier move.
const Name = "damaged"

const (
	ticketName = "repair"
	movingName = "repair.moving"
	tempName   = "repair.tmp"
	ownerName  = "cluster"
	snapshots  = "/snapshots"

	maxTicketBytes = 1 << 20
)

// Move quarantines the data in dir, and adds a file with the reason. The caller must hold the lock on dir.
// If the log lies elsewhere, discardLog durably removes it, and may be called again after a crash. Otherwise it is nil.
func Move(fs vfs.FS, dir string, ticket []byte, reason string, discardLog func() error) error {
	if err := Check(fs, dir); err != nil {
		return err
	}
	to := dir + "/" + Name
	if err := fs.MkdirAll(to + snapshots); err != nil {
		return err
	}
	for _, old := range []string{to + snapshots, to} {
		if err := forEachFile(fs, old, func(name string) error { return fs.Remove(old + "/" + name) }); err != nil {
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
	return moveFiles(fs, dir, discardLog)
}

// Check returns an error if Move could not finish, as when the snapshots are on a separate mount. It
// renames an empty file, because two mounts of one file system look alike but also refuse a rename.
func Check(fs vfs.FS, dir string) error {
	for _, subdir := range []string{snapshots, ""} {
		from, to := dir+subdir, dir
		if names, err := list(fs, from); err != nil {
			return err
		} else if len(names) == 0 {
			continue
		}
		for _, existing := range []string{dir + "/" + Name, dir + "/" + Name + subdir} {
			if _, err := fs.List(existing); err == nil {
				to = existing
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
		err = fmt.Errorf("the files of %s cannot be set aside, which needs the whole data directory on one mount: %w", from, err)
		return errors.Join(err, fs.Remove(source))
	}
	return fs.Remove(target)
}

// moveFiles moves the remaining files. The marker file of the log sorts last, so it moves last.
func moveFiles(fs vfs.FS, dir string, discardLog func() error) error {
	if err := fs.SyncDir(dir); err != nil {
		return err
	}
	for _, subdir := range []string{snapshots, ""} {
		from, to := dir+subdir, dir+"/"+Name+subdir
		if err := fs.MkdirAll(to); err != nil {
			return err
		}
		err := forEachFile(fs, from, func(name string) error {
			if from == dir && !wal.Owns(name) || name == snapshot.RestoringName || name == snapshot.BeforeTrialName || snapshot.LastRetained(name) > 0 {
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
	if discardLog != nil {
		if err := discardLog(); err != nil {
			return err
		}
	}
	if err := fs.Rename(dir+"/"+movingName, dir+"/"+ticketName); err != nil {
		return err
	}
	return fs.SyncDir(dir)
}

// Resume completes an interrupted move, and returns the ticket, or nil if there is none. The caller must
// not hold the lock on dir.
func Resume(fs vfs.FS, dir string, discardLog func() error) (ticket []byte, err error) {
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
		err = moveFiles(fs, dir, discardLog)
	}
	if err == nil {
		err = fs.SyncDir(dir) // the final name of the ticket must be durable before the new disk is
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

// Finish removes the ticket, once the node has rejoined.
func Finish(fs vfs.FS, dir string) error {
	if err := fs.Remove(dir + "/" + ticketName); err != nil {
		return err
	}
	return fs.SyncDir(dir)
}

// Record stores a few bytes that identify the owner of dir, in case the log becomes unreadable. A crash
// may leave them unreadable until the next call.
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

// list treats a missing directory as empty.
func list(fs vfs.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	return names, err
}

// forEachFile calls do for each file of a directory, and then syncs the directory.
func forEachFile(fs vfs.FS, dir string, do func(name string) error) error {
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
	return vfs.WriteFile(fs, name, func(w io.Writer) error { _, err := w.Write(content); return err })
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
