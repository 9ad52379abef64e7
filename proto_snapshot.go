package raft

import (
	"context"
	"io"
)

// SnapshotMetadata describes what a snapshot covers.
type SnapshotMetadata struct {
	EntryID                          // the last entry that it covers
	Configuration ConfigurationEntry // in force at that entry (§5.1)
	Sessions      []byte             // client sessions at that entry (§6.3), see [sessionTable]; empty if there never were any
}

// backupTarget receives a state in place of a snapshot file.
type backupTarget interface {
	begin(SnapshotMetadata) // before the first Write
	Write(state []byte) (int, error)
	abort(error)      // makes a Write that waits return
	end(Index, error) // the state is written, or cannot be
}

// snapshotJob is a state to be written.
type snapshotJob struct {
	metadata    SnapshotMetadata
	view        SnapshotView // nil if there is none
	backup      backupTarget // gets the state in place of a file; nil: none
	forChecksum bool         // nothing is written
}

// appendSnapshotMetadata appends the metadata, except for what the header of the file says.
func appendSnapshotMetadata(m *SnapshotMetadata, dst []byte) ([]byte, error) {
	c := appending(dst, "SnapshotMetadata")
	m.fields(&c)
	return c.appended()
}

// unmarshalSnapshotMetadata reads what marshal wrote. It copies what it keeps.
func unmarshalSnapshotMetadata(m *SnapshotMetadata, data []byte) error {
	c := reading(append([]byte(nil), data...), "SnapshotMetadata")
	m.fields(&c)
	return c.done()
}

func (m *SnapshotMetadata) fields(c *codec) {
	number(c, &m.Configuration.Index)
	c.bytes(&m.Configuration.Data)
	if c.reading && c.left == 0 || !c.reading && len(m.Sessions) == 0 { // files without sessions end here
		return
	}
	c.bytes(&m.Sessions)
}

type (
	// snapshotRead asks for a chunk of a snapshot for a follower. It arrives with the event
	// chunkRead.
	snapshotRead struct {
		peer   NodeID
		term   Term // in which this node leads
		id     EntryID
		offset uint64
		bytes  int // at most
	}
	// chunkRead: the result of a snapshotRead.
	chunkRead struct {
		snapshotRead
		number, size uint64 // of the snapshot
		data         []byte
		err          error // instead of data
		unopened     bool  // err says that the file cannot be opened at the moment
	}
	// snapshotWritten: a snapshot is on disk, or could not be written.
	snapshotWritten struct {
		id         EntryID
		size       uint64
		err        error
		superseded bool    // it was not written because there is a newer one
		newest     EntryID // that one
		sum        uint64  // of a view that was for a checksum
	}
	// snapshotChunk is a chunk that a leader has sent.
	snapshotChunk struct {
		request *InstallSnapshot
		respond responder
	}
	// chunkStored: a chunk was stored, or could not be.
	chunkStored struct {
		chunk    snapshotChunk
		next     uint64            // the offset that is needed next
		complete *SnapshotMetadata // set once the whole snapshot is durable
		err      error
	}
)

// SnapshotView is the state of a state machine at one moment.
type SnapshotView interface {
	// WriteTo writes the state. It is called at most once, on a separate goroutine, while commands
	// are applied. It should return soon after ctx has ended, which it does when the node stops or
	// restores a newer snapshot, and must return the error of a failed write.
	WriteTo(ctx context.Context, w io.Writer) error

	// Close releases the view. It is always called, once.
	Close() error
}

// ChecksumView is an optional extension of [SnapshotView], found by type assertion, for a state
// whose checksum takes long. It has the effect of [ChecksumStateMachine], which is preferred if both
// exist. A leader that has seen no view yet captures one to find out.
type ChecksumView interface {
	// Checksum is called in place of WriteTo, under the same rules, while commands are applied. No
	// snapshot is taken meanwhile.
	Checksum(ctx context.Context) (uint64, error)
}
