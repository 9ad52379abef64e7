package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/raft/raft/internal/store/vfs"
)

// A log that has moved elsewhere ends with a notice. That is a file with the name of the next segment, which holds only
// a header. Its version is movedVersion, its salt is the token, and its state is the destination. So a release that
// does not know notices refuses the directory as newer, and neither repairs it nor takes it for empty.

// movedVersion is far from the versions of segments, so that they can go on counting.
const movedVersion = 1000

// noticeTempName is the name of a notice until it is complete.
const noticeTempName = "moved.tmp"

// MovedError is a notice. Open and OpenShared return it for a directory that has one.
type MovedError struct {
	Token       uint64 // by which the destination recognizes the move
	Destination string // for people
}

func (e *MovedError) Error() string { return "its data has moved to " + e.Destination }

// MarkMoved durably and atomically adds a notice to a log that has none. The caller holds the lock on dir.
func MarkMoved(fs vfs.FS, dir string, notice MovedError) error {
	numbers, err := durableSegments(fs, dir)
	if err != nil {
		return err
	}
	h := header{number: numbers[len(numbers)-1] + 1, salt: notice.Token, base: base{summary: summary{state: []byte(notice.Destination)}}}
	b := h.encode()
	binary.BigEndian.PutUint32(b[8:], movedVersion)
	binary.BigEndian.PutUint32(b[12:], headerChecksum(b))
	temp := dir + "/" + noticeTempName
	if err := vfs.WriteFile(fs, temp, func(w io.Writer) error { _, err := w.Write(b); return err }); err != nil {
		return err
	}
	if err := fs.Rename(temp, dir+"/"+fileName(h.number, segmentSuffix)); err != nil {
		return err
	}
	return fs.SyncDir(dir)
}

// durableSegments makes the names in the directory of a log durable, and returns the numbers of its segments.
func durableSegments(fs vfs.FS, dir string) ([]uint64, error) {
	if err := fs.SyncDir(dir); err != nil {
		return nil, err
	}
	return existingSegments(fs, dir)
}

// existingSegments returns the numbers of the segments in order, or ErrNoLog if there is none.
func existingSegments(fs vfs.FS, dir string) (numbers []uint64, err error) {
	names, err := fs.List(dir)
	for _, name := range names {
		if number, ok := fileNumber(name, segmentSuffix); ok {
			numbers = append(numbers, number)
		}
	}
	if err == nil && len(numbers) == 0 {
		err = ErrNoLog
	}
	return numbers, err
}

// FindMoved returns the notice of a log, or nil if it has none. It also returns a file system on which the log
// can be read as it was before, until RemoveMoved is called.
func FindMoved(fs vfs.FS, dir string) (notice *MovedError, before vfs.FS, err error) {
	numbers, err := existingSegments(fs, dir)
	if errors.Is(err, ErrNoLog) {
		return nil, fs, nil
	} else if err != nil {
		return nil, nil, err
	}
	name := fileName(numbers[len(numbers)-1], segmentSuffix)
	file, err := fs.Open(dir + "/" + name)
	if err != nil {
		return nil, nil, err
	}
	defer file.Close() // it was only read
	if notice, err = readNotice(file); notice == nil {
		return nil, fs, err
	}
	return notice, withoutFile{fs, name}, nil
}

// readNotice returns nil unless a file is an intact notice.
func readNotice(file vfs.File) (*MovedError, error) {
	b, err := io.ReadAll(io.NewSectionReader(file, 0, align(headerBytes+maxStateBytes)))
	get := binary.BigEndian
	if err != nil || len(b) < headerBytes || get.Uint32(b[8:]) != movedVersion || headerChecksum(b) != get.Uint32(b[12:]) {
		return nil, err
	}
	destination := b[headerBytes:min(int64(len(b)), headerBytes+int64(get.Uint32(b[92:])))]
	return &MovedError{Token: get.Uint64(b[24:]), Destination: string(destination)}, nil
}

// movedError returns the error for a file that has the version of a notice.
func movedError(file vfs.File) error {
	if notice, _ := readNotice(file); notice != nil {
		return notice
	}
	return &MovedError{Destination: "an unknown location, because this file cannot be read"}
}

// withoutFile is a file system that does not list one name.
type withoutFile struct {
	vfs.FS
	name string
}

func (fs withoutFile) List(dir string) ([]string, error) {
	names, err := fs.FS.List(dir)
	return slices.DeleteFunc(names, func(name string) bool { return name == fs.name }), err
}

// RemoveMoved removes the segments before a notice, which the log must have. The oldest goes first, because
// a gap would look like damage. The caller holds the lock on dir.
func RemoveMoved(fs vfs.FS, dir string) error {
	numbers, err := durableSegments(fs, dir)
	if err != nil {
		return err
	}
	for _, number := range numbers[:len(numbers)-1] {
		if err := errors.Join(fs.Remove(dir+"/"+fileName(number, segmentSuffix)), fs.SyncDir(dir)); err != nil {
			return fmt.Errorf("the old log cannot be removed: %w", err)
		}
	}
	return nil
}
