package fromhashicorp

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// openWAL copies, checks and opens the directory of raft-wal. The check comes first, because opening drops whatever
// follows a bad frame, creates a missing last file, and deletes files that the metadata does not list.
func (c *copied) openWAL(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var segments []string
	files := []string{filepath.Join(dir, metadb.FileName)}
	for _, entry := range entries {
		if name := entry.Name(); filepath.Ext(name) == ".wal" {
			segments, files = append(segments, name), append(files, filepath.Join(dir, name))
		}
	}
	if err := copyFiles(c.dir, files...); err != nil {
		return err
	}
	meta := new(metadb.BoltMetaDB) // the WAL does not close it
	c.stores = append(c.stores, meta)
	return c.openLog(dir, func() (logStore, error) {
		state, err := meta.Load(c.dir)
		if err == nil {
			err = c.checkSegments(dir, segments, state)
		}
		if err != nil {
			return nil, err
		}
		return wal.Open(c.dir, wal.WithMetaStore(meta), wal.WithLogger(hclog.NewNullLogger()))
	})
}

// checkSegments records the entries that are damaged, and the signs that the log has lost its end.
func (c *copied) checkSegments(original string, names []string, state types.PersistentState) error {
	for _, info := range state.Segments {
		name := segment.FileName(info)
		isLast := info.SealTime.IsZero()
		file, err := os.ReadFile(filepath.Join(c.dir, name))
		if err != nil && !(isLast && errors.Is(err, fs.ErrNotExist)) {
			return err
		}
		c.source.damagedEntries = append(c.source.damagedEntries, damagedEntriesOf(file, info)...)
		if isLast {
			c.checkLastSegment(filepath.Join(original, name), file, info)
		}
	}
	for _, name := range names {
		var base, id uint64
		if _, err := fmt.Sscanf(name, "%d-%x.wal", &base, &id); err != nil || id < state.NextSegmentID {
			continue
		}
		file, err := os.ReadFile(filepath.Join(c.dir, name))
		if err != nil {
			return err
		}
		if intactBytes(file) > 0 { // raft-wal records an id before it creates that file
			c.doubtf("%s is newer than %s", filepath.Join(original, name), metadb.FileName)
		}
	}
	return nil
}

func (c *copied) checkLastSegment(name string, file []byte, info types.SegmentInfo) {
	switch end := intactBytes(file); {
	case len(file) == 0 && wasNeverWritten(name, info.CreateTime):
		c.source.remarks = append(c.source.remarks, name+" is missing or empty, and the times of the files show that the server stopped as it began that one")
	case len(file) == 0:
		c.doubtf("%s is missing or empty", name)
	case len(file) < int(info.SizeLimit): // raft-wal creates each file in its full size
		c.doubtf("%s is cut short: it has %d bytes, want at least %d", name, len(file), info.SizeLimit)
	case !isTornWrite(file, end):
		c.doubtf("%s is damaged in the batch at offset %d", name, end)
	}
}

// wasNeverWritten reports whether a kill explains a missing or empty file. raft-wal records a file, then creates it,
// and then gives it its size. Only the times tell a kill between these steps from a later loss. A copy that has not
// kept them, or only their seconds, proves nothing.
func wasNeverWritten(name string, recorded time.Time) bool {
	dir, err := os.Stat(filepath.Dir(name))
	if err != nil || dir.ModTime().Nanosecond() == 0 {
		return false
	}
	file, err := os.Stat(name)
	if err != nil {
		return dir.ModTime().Before(recorded)
	}
	return !file.ModTime().After(dir.ModTime()) && dir.ModTime().Before(recorded.Add(time.Second))
}

// damagedEntriesOf returns the entries of a file that no checksum confirms. raft-wal reads them without a check.
func damagedEntriesOf(file []byte, info types.SegmentInfo) (damaged []indexRange) {
	end := info.MaxIndex + 1
	if info.SealTime.IsZero() {
		end = math.MaxUint64
	}
	next := info.BaseIndex
	for b, ok := batchAt(file, 0); ok && next < end; b, ok = batchAt(file, b.end) {
		if !b.isIntact {
			damaged = append(damaged, indexRange{next, min(next+b.entries, end)})
		}
		next += b.entries
	}
	if next < end && !info.SealTime.IsZero() {
		damaged = append(damaged, indexRange{next, end})
	}
	return damaged
}
