package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

// A file of retained entries has the format of a snapshot, whose index is that of the first entry. Its data is a sequence of
// pieces: a length as a big-endian u64, and that many bytes of [proto.Entries].

// SetAside durably copies the entries from first to last into a file, unless an intact one has them, and returns its name.
// read returns at least one entry, from an index on.
func (s *Snapshots) SetAside(first, last proto.Index, read func(proto.Index) (proto.Entries, error)) (string, error) {
	name := s.Files.RetainedPath(uint64(first), uint64(last))
	if ReadRetained(s.FS, name, func(proto.LogEntry) bool { return true }) == nil { // the volume may have no room for a second copy
		return name, nil
	}
	return name, s.Files.WriteRetained(uint64(first), uint64(last), func(w io.Writer) error {
		var piece []byte
		for next := first; next <= last; {
			entries, err := read(next)
			if err != nil {
				return err
			}
			if piece, err = entries.AppendBinary(binary.BigEndian.AppendUint64(piece[:0], 0)); err != nil {
				return err
			}
			binary.BigEndian.PutUint64(piece, uint64(len(piece)-8))
			if _, err := w.Write(piece); err != nil {
				return err
			}
			next = proto.LastIndex(entries) + 1
		}
		return nil
	})
}

// ReadRetained calls visit for each entry in a file of [Snapshots.SetAside], until that returns false.
func ReadRetained(fs vfs.FS, name string, visit func(proto.LogEntry) bool) error {
	file, err := fs.Open(name)
	if err != nil {
		return err
	}
	defer file.Close() // it was only read
	stream, err := snapshot.NewStream(io.NewSectionReader(file, 0, math.MaxInt64), name)
	if err != nil {
		return DiskError(err)
	}
	for next := proto.Index(stream.ID.Index); ; {
		var length int64
		if err := binary.Read(stream, binary.BigEndian, &length); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return DiskError(err)
		}
		var piece bytes.Buffer // grows only for bytes that are there
		if _, err := piece.ReadFrom(io.LimitReader(stream, length)); err != nil {
			return DiskError(err)
		}
		entries, err := proto.ParseEntries(next, piece.Bytes())
		if err != nil || int64(piece.Len()) != length {
			return &proto.CorruptError{File: name, Reason: "it does not hold entries"}
		}
		for entry := range entries.All() {
			if !visit(entry) {
				return nil
			}
		}
		next += proto.Index(entries.Len())
	}
}
