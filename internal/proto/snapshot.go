package raft

import (
	"context"
	"io"
	"slices"

	"github.com/raft/raft/internal/proto/session"
)

// SnapshotMetadata describes what a snapshot covers.
type SnapshotMetadata struct {
	EntryID                          // the last entry that the snapshot covers
	Configuration ConfigurationEntry // in force at that entry (thesis §5.1)
	Sessions      []byte             // the client sessions at that entry (§6.3); empty if there never were any

	forReaders ForReaders
}

// ForReaders is what a snapshot tells the readers of a log that it replaces. Each field is zero if it is not known.
type ForReaders struct {
	IdleAfter    EntryID // no command follows this entry, up to the last
	RetainedFrom Index   // the member that took the snapshot retained the entries from here on
}

// ForReadersIn returns that part of the metadata, which is not public.
func ForReadersIn(m *SnapshotMetadata) *ForReaders { return &m.forReaders }

// BackupTarget receives a state in place of a snapshot file.
type BackupTarget interface {
	Begin(SnapshotMetadata) // before the first Write
	Write(state []byte) (int, error)
	Abort(error)      // makes a Write that waits return
	End(Index, error) // the state is written, or cannot be
}

// SnapshotJob is a view of the state, and what becomes of it.
type SnapshotJob struct {
	Kind     ViewKind
	Metadata SnapshotMetadata
	View     SnapshotView // nil if there is none
	Backup   BackupTarget // with ToBackup
}

// ViewKind says what becomes of a view. The zero value is none, so that no file is written by default.
type ViewKind uint8

// The kinds of views.
const (
	ToFile     ViewKind = iota + 1 // a snapshot of this node
	ToBackup                       // SnapshotJob.Backup gets it
	ToChecksum                     // fails unless it is a ChecksumView; nothing rests on it, so it needs no sessions
	ToFollower                     // it is streamed
	NoView                         // the state is only made durable
)

// AppendSnapshotMetadata appends the metadata, except for what the header of the file says.
func AppendSnapshotMetadata(m *SnapshotMetadata, dst []byte) ([]byte, error) {
	c := newEncoder(dst, "SnapshotMetadata")
	m.fields(&c)
	return c.finishEncoding()
}

// UnmarshalSnapshotMetadata reads what AppendSnapshotMetadata wrote. It copies what it keeps.
func UnmarshalSnapshotMetadata(m *SnapshotMetadata, data []byte) error {
	c := newDecoder(append([]byte(nil), data...), "SnapshotMetadata")
	m.fields(&c)
	return c.finishDecoding()
}

func (m *SnapshotMetadata) fields(c *codec) {
	number(c, &m.Configuration.Index)
	c.bytes(&m.Configuration.Data)
	isForReaders := m.forReaders != ForReaders{}
	if c.reading && c.left == 0 || !c.reading && len(m.Sessions) == 0 && !isForReaders { // a file may end here
		return
	}
	table, details := session.Split(m.Sessions)
	c.bytes(&table)
	c.optionalFields()
	if c.reading || len(details) > 0 || isForReaders {
		c.bytes(&details)
	}
	if c.reading || isForReaders {
		m.forReaders.IdleAfter.fields(c)
		number(c, &m.forReaders.RetainedFrom)
	}
	if c.reading {
		m.Sessions = append(slices.Clip(table), details...)
	}
}

// MaxChunks is how many chunks a leader sends to a follower before the first one is answered.
const MaxChunks = 32

type (
	// SnapshotRead asks for a chunk of a snapshot for a follower.
	SnapshotRead struct {
		Peer   NodeID
		Term   Term // in which this node leads
		ID     EntryID
		View   uint64 // numbers the view that is streamed; 0: the file is read
		Offset uint64
		Bytes  int // at most
	}
	// ReadResult is the result of a SnapshotRead.
	ReadResult struct {
		SnapshotRead
		Number, Size uint64 // of the snapshot; the size of a stream is 0 before its last bytes
		Data         []byte
		Err          error // instead of Data
		Unopened     bool  // Err says that the file cannot be opened at the moment
	}
	// WriteResult reports that a snapshot is on disk, or could not be written.
	WriteResult struct {
		ID         EntryID
		Size       uint64
		Err        error
		Superseded bool    // it was not written because there is a newer one
		Newest     EntryID // that one
		Sum        uint64  // of a view that was for a checksum

		Lacked int64 // the size at which the file found no space; 0 if it did
	}
	// SnapshotChunk is a chunk that a leader has sent.
	SnapshotChunk struct {
		Request *InstallSnapshot
		Respond Responder
	}
	// StoreResult reports that a chunk was stored, or could not be.
	StoreResult struct {
		Chunk    SnapshotChunk
		Next     uint64            // the offset that is needed next
		Complete *SnapshotMetadata // set once the whole snapshot is durable
		Err      error
	}
)

// SnapshotView mirrors the type of that name in package raft, which documents it.
type SnapshotView interface {
	WriteTo(ctx context.Context, w io.Writer) error
	Close() error
}

// ChecksumView mirrors the type of that name in package raft, which documents it.
type ChecksumView interface {
	Checksum(ctx context.Context) (uint64, error)
}

// RestoreSource is the checked state of a backup. The driver only passes it on.
type RestoreSource interface {
	// Context ends with the call of Restore.
	Context() context.Context
	// Open returns a reader of the whole state.
	Open() (io.Reader, error)
	// NextPiece returns up to size further bytes, and whether they are the last.
	NextPiece(size int) (piece []byte, isLast bool, err error)
}
