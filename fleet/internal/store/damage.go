package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/raft/raft"
)

// Damage does not keep a host from starting, because only a host that runs has its replicas replaced.

func (d *database) reportDamage(log *zap.Logger, cause error) {
	if !d.isDamaged.Swap(true) {
		log.Error("replace all replicas of the database", zap.String("because", d.dir+" is damaged"), zap.String("cause", cause.Error()))
	}
}

// openPebble opens as much as can be read.
func (d *database) openPebble(options *pebble.Options, log *zap.Logger) (err error) {
	if err = checkManifest(d.volume, d.dir); err == nil {
		if d.DB, err = pebble.Open(d.dir, options); err == nil {
			return nil
		}
		if _, isRefusal := errors.AsType[syscall.Errno](err); d.volume.err() != nil || isRefusal && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		// If this helps, a table is missing or has the wrong size. Pebble's own tasks would try to read it without end.
		options.DisableConsistencyCheck, options.DisableTableStats, options.DisableAutomaticCompactions = true, true, true
		if d.DB, _ = pebble.Open(d.dir, options); d.DB != nil {
			d.reportDamage(log, err)
			return nil
		}
	}
	if !pebble.IsCorruptionError(err) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	d.reportDamage(log, err)
	d.loss, options.FS = fmt.Errorf("%w: the database in %s cannot be opened: %v", raft.ErrCorrupt, d.dir, err), vfs.NewMem()
	d.DB, err = pebble.Open("", options)
	return err
}

// Get fails in a lost database, so that no replica opens there. It can still be deleted.
func (d *database) Get(key []byte) ([]byte, io.Closer, error) {
	if d.loss != nil {
		return nil, nil, d.loss
	}
	return d.DB.Get(key)
}

// checkManifest finds the damage for which Pebble would silently go back to an earlier state, and remove the later tables.
func checkManifest(files vfs.FS, dir string) error {
	names, err := files.List(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !slices.ContainsFunc(names, isTable) {
		return nil
	}
	found, err := pebble.Peek(dir, files)
	if err != nil {
		return err
	} else if !found.Exists {
		return fmt.Errorf("%w: it has tables, and no manifest", pebble.ErrCorruption)
	}
	file, err := files.Open(found.ManifestFilename)
	if err != nil {
		return err
	}
	defer file.Close()
	data, err := io.ReadAll(file)
	if err != nil {
		return err
	}
	// Each record is synced before the next, so a crash can only tear the last.
	const typeOffset, typeWhole = 6, 1
	for at := intactBytes(data) + 1; at+typeOffset < len(data); at++ {
		if data[at+typeOffset] == typeWhole && intactBytes(data[at:]) > 0 {
			return fmt.Errorf("%w: %s has an invalid record before byte %d", pebble.ErrCorruption, found.ManifestFilename, at)
		}
	}
	return nil
}

// intactBytes returns the length of the valid records with which data begins.
func intactBytes(data []byte) (length int) {
	for records := record.NewReader(bytes.NewReader(data), 0); ; length = int(records.Offset()) {
		r, err := records.Next()
		if err == nil {
			_, err = io.Copy(io.Discard, r)
		}
		if err != nil {
			return length
		}
	}
}
