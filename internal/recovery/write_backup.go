package recovery

import (
	"errors"
	"fmt"
	"io"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
)

// WriteBackup writes a backup of a state without sessions. It refuses a last entry that no cluster can continue.
func WriteBackup(w io.Writer, last proto.EntryID, state io.Reader) error {
	var err error
	switch {
	case w == nil:
		err = errors.New("the writer is nil")
	case state == nil:
		err = errors.New("the state is nil")
	case last.Index == 0 || last.Index > proto.MaxImportedIndex:
		err = fmt.Errorf("the last index is %d: want 1 to %d", last.Index, proto.MaxImportedIndex)
	case last.Term == 0 || last.Term > proto.MaxContinuedTerm:
		err = fmt.Errorf("the last term is %d: want 1 to %d", last.Term, proto.MaxContinuedTerm)
	default:
		err = writeBackup(w, proto.BackupMetadata{EntryID: last}, state)
	}
	if err != nil {
		return fmt.Errorf("raft: cannot write a backup: %w", err)
	}
	return nil
}

// writeBackup writes the end of the backup only after the whole state, so readers notice a failure.
func writeBackup(w io.Writer, m proto.BackupMetadata, state io.Reader) error {
	b, err := backup.NewWriter(w, m.Marshal())
	if err != nil {
		return err
	}
	if _, err := io.Copy(b, state); err != nil {
		return err
	}
	return b.Close()
}
