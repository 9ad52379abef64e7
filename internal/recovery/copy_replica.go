package recovery

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"math"
	"reflect"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/quarantine"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

// How an adoption copies the data of a node. Only one batch of entries, or one buffer of a file, is in memory at a time.

const (
	copyBatchBytes = 1 << 20
	copyRunBytes   = 64 << 10 // a log reads and moves whole runs
)

// copyLog saves the state and the entries of a storage to an empty log.
func copyLog(from store.Storage, state proto.StorageState, to store.LogWriter, group proto.GroupID) error {
	hard, err := adoptedState(state.HardState, group)
	if err != nil {
		return err
	}
	if err := to.Save(proto.SaveBatch{HardState: &hard, Compacted: state.Compacted}); err != nil {
		return err
	}
	for next := state.Compacted.Index + 1; next <= state.Last; {
		entries, err := from.Entries(next, state.Last, copyBatchBytes)
		if err != nil {
			return err
		}
		if err := to.Save(proto.SaveBatch{Entries: repack(entries), Commit: state.Commit}); err != nil {
			return err
		}
		next += proto.Index(entries.Len())
	}
	return nil
}

// adoptedAddress is the address of no host.
const adoptedAddress = "(adopted)"

// adoptedState returns the hard state of the replica. It keeps the node's cluster name, by which a copy is detected.
// The members of a group other than 0 convert together, and perhaps only some get new addresses. All of them count
// as moved, so that under a new name they all get the same new fingerprint.
func adoptedState(hard proto.HardState, group proto.GroupID) (proto.HardState, error) {
	var learned proto.Learned
	if err := learned.Unmarshal(hard.Learned); err != nil {
		return hard, err
	}
	if group != 0 && learned.LastUse.IsKnown() {
		learned.LastUse.Address = adoptedAddress
	}
	hard.Learned = learned.Marshal()
	return hard, nil
}

// repack returns the same entries in few runs. A node that got one command at a time has a run for each, and a
// host counts each run against LogBytes.
func repack(entries proto.Entries) proto.Entries {
	var runs []proto.EntryRun
	for next := entries.First(); next <= proto.LastIndex(entries); {
		part := proto.EntriesFrom(entries, next, copyRunBytes)
		runs = append(runs, proto.RunsOf(proto.MakeEntries(slices.Collect(part.All())...))...)
		next += proto.Index(part.Len())
	}
	return proto.EntriesOfRuns(runs)
}

// copyFiles durably copies the cluster record, and what a start needs of the snapshots' directory.
func copyFiles(fs vfs.FS, from, to string) error {
	record, err := quarantine.Recorded(fs, from)
	if err == nil {
		err = quarantine.Record(fs, to, record)
	} else if errors.Is(err, iofs.ErrNotExist) || errors.As(err, new(*vfs.CorruptError)) { // the next start writes it again
		err = nil
	}
	if err != nil {
		return err
	}
	from, to = from+store.SnapshotsDir, to+store.SnapshotsDir
	names, err := fs.List(from)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	for _, name := range names {
		if snapshot.IsComplete(name) {
			if err := copyFile(fs, from+"/"+name, to+"/"+name); err != nil {
				return err
			}
		}
	}
	return fs.SyncDir(to)
}

func copyFile(fs vfs.FS, from, to string) error {
	file, err := fs.Open(from)
	if err != nil {
		return err
	}
	defer file.Close() // it was only read
	return vfs.WriteFile(fs, to, func(w io.Writer) error {
		_, err := io.CopyBuffer(w, io.NewSectionReader(file, 0, math.MaxInt64), make([]byte, copyBatchBytes))
		return err
	})
}

// checkCopy reads the entries and the newest snapshot of a copy, and compares its description with that of the source.
func checkCopy(copied store.Storage, source Survivor) error {
	c, err := survivingCore(copied)
	if err != nil {
		return err
	}
	found, err := survivorOf(c, copied)
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(found, source) {
		return fmt.Errorf("the copy is %v, and the original is %v", found, source)
	}
	return readAllEntries(copied)
}
