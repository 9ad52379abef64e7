package backup

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
)

// ErrPacked is matched by the error for an archive, or for a compression other than gzip.
var ErrPacked = errors.New("unpack it first")

const gzipMagic = "\x1f\x8b"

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

// Unpack returns the content of a stream that may be compressed with gzip, and its first bytes.
func Unpack(r io.Reader) (content io.Reader, start []byte, err error) {
	content, start, err = peek(r)
	if err == nil && bytes.HasPrefix(start, []byte(gzipMagic)) {
		var z *gzip.Reader
		if z, err = gzip.NewReader(content); err != nil {
			return nil, nil, gzipError(err)
		}
		content, start, err = peek(gzipReader{z})
	}
	if err != nil {
		return nil, nil, err
	}
	if isOwn(start) {
		return content, start, nil
	}
	for _, p := range packings {
		if bytes.HasPrefix(start[min(p.offset, len(start)):], []byte(p.magic)) {
			return nil, nil, fmt.Errorf("it is %s: %w", p.name, ErrPacked)
		}
	}
	return content, start, nil
}

// isOwn reports whether start is that of a backup or a snapshot, whose state may hold any magic. A tar
// archive begins with the name of a file, which may be "raft.bak", but no version follows that.
func isOwn(start []byte) bool {
	return len(start) >= 12 && bytes.HasPrefix(start, []byte("raft.")) && start[8] == 0 && start[11] != 0
}

// peek returns all of r, and enough of its beginning to tell the format.
func peek(r io.Reader) (io.Reader, []byte, error) {
	start, err := io.ReadAll(io.LimitReader(r, 512))
	if err != nil {
		return nil, nil, damaged(err, "it ends early")
	}
	return io.MultiReader(bytes.NewReader(start), r), start, nil
}

// gzipReader tells damage from errors of the stream below.
type gzipReader struct{ z *gzip.Reader }

func (r gzipReader) Read(p []byte) (int, error) {
	n, err := r.z.Read(p)
	if err != nil && err != io.EOF {
		err = gzipError(err)
	}
	return n, err
}

func gzipError(err error) error {
	if errors.Is(err, gzip.ErrHeader) || errors.Is(err, gzip.ErrChecksum) || errors.As(err, new(flate.CorruptInputError)) {
		return damaged(nil, "%v", err)
	}
	return damaged(err, "its gzip stream ends early, or other bytes follow it")
}
