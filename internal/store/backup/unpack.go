package backup

import (
	"bufio"
	"bytes"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
)

// ErrPacked is matched by the error for an archive, or for a compression other than gzip.
var ErrPacked = errors.New("unpack it first")

// ErrLogFile is returned for a file of a log.
var ErrLogFile = errors.New("it is a log file, not a backup: use the data directory that it belongs to")

// Entire is a stream that holds a backup and nothing else, so all of it is checked. Any other stream may
// stay open or continue after the backup.
type Entire struct{ io.Reader }

const (
	gzipMagic = "\x1f\x8b"
	logMagic  = "raft.wal"

	// magicAndVersionBytes are enough to recognize a file of this library.
	magicAndVersionBytes = 12
)

// packings are formats in which backups are kept, with the bytes that identify them.
var packings = []struct {
	offset      int
	magic, name string
}{
	{0, gzipMagic, "compressed with gzip twice"},
	{0, "\x28\xb5\x2f\xfd", "compressed with zstd"},
	{0, "\xfd7zXZ\x00", "compressed with xz"},
	{0, "BZh", "compressed with bzip2"},
	{0, "\x04\x22\x4d\x18", "compressed with lz4"},
	{0, "PK\x03\x04", "a zip archive"},
	{0, "7z\xbc\xaf\x27\x1c", "a 7z archive"},
	{257, "ustar", "a tar archive"},
}

// Unpack returns the content of a stream that may be compressed with gzip, and its first bytes. The
// content of a gzip stream is [Entire], because its checksum comes last.
func Unpack(r io.Reader) (content io.Reader, start []byte, err error) {
	_, isEntire := r.(Entire)
	content, start, err = peek(r)
	if err == nil && bytes.HasPrefix(start, []byte(gzipMagic)) {
		isEntire = true
		content, start, err = peek(&gzipReader{packed: bufio.NewReader(content)})
	}
	if err == nil {
		err = checkFormat(start)
	}
	if isEntire {
		content = Entire{content}
	}
	return content, start, err
}

// checkFormat returns an error if start belongs to a known format that is not a backup.
func checkFormat(start []byte) error {
	if isOwnFormat(start) {
		if bytes.HasPrefix(start, []byte(logMagic)) {
			return ErrLogFile
		}
		return nil
	}
	for _, p := range packings {
		if bytes.HasPrefix(start[min(p.offset, len(start)):], []byte(p.magic)) {
			return fmt.Errorf("it is %s: %w", p.name, ErrPacked)
		}
	}
	return nil
}

// isOwnFormat reports whether start begins a backup or a snapshot, whose state may hold any magic. A tar
// archive begins with the name of a file, which may be "raft.bak", but no version follows that.
func isOwnFormat(start []byte) bool {
	return len(start) >= magicAndVersionBytes && bytes.HasPrefix(start, []byte("raft.")) && start[8] == 0 && start[11] != 0
}

// peek returns all of r, and enough of its beginning to tell the format. It never reads beyond a backup.
func peek(r io.Reader) (io.Reader, []byte, error) {
	start, err := io.ReadAll(io.LimitReader(r, magicAndVersionBytes))
	if err == nil && !isOwnFormat(start) {
		var more []byte
		more, err = io.ReadAll(io.LimitReader(r, 512))
		start = append(start, more...)
	}
	if err != nil {
		return nil, nil, damaged(err, "it ends early")
	}
	return io.MultiReader(bytes.NewReader(start), r), start, nil
}

// skipPadding reads r to its end, and returns io.EOF if it has only the zeros with which tapes and
// block devices fill their last block.
func skipPadding(r io.Reader) error {
	for b := make([]byte, 4096); ; {
		n, err := r.Read(b)
		switch {
		case bytes.Count(b[:n], []byte{0}) < n:
			return damaged(nil, "other bytes follow its end")
		case err != nil:
			return err
		}
	}
}

// gzipReader reads the members of a gzip stream, and its padding. It distinguishes damage from errors of
// the underlying stream.
type gzipReader struct {
	packed   *bufio.Reader
	member   gzip.Reader
	isInside bool // of a member
}

func (r *gzipReader) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil && len(p) > 0 {
		if !r.isInside {
			if err := r.beginMember(); err != nil {
				return 0, err
			}
		}
		if n, err = r.member.Read(p); err == io.EOF {
			r.isInside, err = false, nil
		}
	}
	if err != nil {
		return n, gzipError(err)
	}
	return n, nil
}

// beginMember returns io.EOF if no member follows.
func (r *gzipReader) beginMember() error {
	switch next, err := r.packed.Peek(1); {
	case err != nil:
		return err
	case next[0] == 0:
		return skipPadding(r.packed)
	}
	if err := r.member.Reset(r.packed); err != nil {
		return gzipError(err)
	}
	r.member.Multistream(false)
	r.isInside = true
	return nil
}

func gzipError(err error) error {
	if errors.Is(err, gzip.ErrHeader) || errors.Is(err, gzip.ErrChecksum) || errors.As(err, new(flate.CorruptInputError)) {
		return damaged(nil, "%v", err)
	}
	return damaged(err, "its gzip stream ends early, or other bytes follow it")
}
