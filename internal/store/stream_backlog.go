package store

import (
	"github.com/raft/raft/internal/store/backup"
)

// streamBacklog holds what a view has written ahead of its follower. The bytes have checksums, which the follower verifies.
type streamBacklog struct {
	file     backup.File // nil until it is needed
	from, to int64       // the unread bytes in the file
	rest     []byte      // what follows them, because the file has refused it
}

func (b *streamBacklog) isEmpty() bool { return b.from == b.to && len(b.rest) == 0 }

// add appends bytes, and reports whether more may follow.
func (b *streamBacklog) add(data []byte, create func() (backup.File, error)) bool {
	var err error
	if b.file == nil {
		b.file, err = create()
	}
	if err == nil {
		_, err = b.file.WriteAt(data, b.to)
	}
	if err != nil {
		b.rest = data
		return false
	}
	b.to += int64(len(data))
	return true
}

// take removes up to so many of the first bytes. The file goes once it is read.
func (b *streamBacklog) take(most int) (data []byte, err error) {
	if b.from == b.to {
		n := min(most, len(b.rest))
		data, b.rest = b.rest[:n:n], b.rest[n:]
		return data, nil
	}
	data = make([]byte, min(int64(most), b.to-b.from))
	if n, err := b.file.ReadAt(data, b.from); n < len(data) {
		return nil, err
	}
	if b.from += int64(len(data)); b.from == b.to {
		b.removeFile()
	}
	return data, nil
}

func (b *streamBacklog) removeFile() {
	if b.file != nil {
		_ = b.file.Close() // or else the next start removes it
	}
	b.file, b.from, b.to = nil, 0, 0
}
