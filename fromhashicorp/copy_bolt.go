package fromhashicorp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"time"

	boltstore "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/raft/raft"
)

// lock opens the BoltDB file that both log stores have, for reading. That fails while a server holds it.
func (c *copied) lock(database string) (db *bbolt.DB, err error) {
	if _, err := os.Stat(database); err != nil { // BoltDB would create it
		return nil, err
	}
	err = guard(func() error {
		db, err = bbolt.Open(database, 0, &bbolt.Options{ReadOnly: true, Timeout: 100 * time.Millisecond})
		return err
	})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("%w: %s is locked: stop the server", raft.ErrDataDirInUse, database)
	case err != nil && !errors.Is(err, os.ErrPermission):
		return nil, c.source.damaged("%s: %w", database, err)
	}
	return db, err
}

func (c *copied) openBolt(file string) error {
	if err := copyFiles(c.dir, file); err != nil {
		return err
	}
	return c.openLog(file, func() (logStore, error) { return boltstore.NewBoltStore(filepath.Join(c.dir, filepath.Base(file))) })
}

// Each of the first two pages of a BoltDB file has a record with its own checksum. Transactions write them in turn.
const (
	boltRecordOffset = 16
	boltRecordBytes  = 56
)

// checkBolt looks for the damage that BoltDB hides. It reads zeros after the end of a file, and returns to the
// previous transaction if the record of the last one is damaged.
func (c *copied) checkBolt(db *bbolt.DB) error {
	file, err := os.Open(db.Path())
	if err != nil {
		return err
	}
	defer file.Close() // it was only read
	info, err := file.Stat()
	if err != nil {
		return err
	}
	var size int64
	if err := db.View(func(tx *bbolt.Tx) error { size = tx.Size(); return nil }); err != nil {
		return err
	}
	if info.Size() < size {
		return c.source.damaged("%s is cut short: it has %d bytes, want at least %d", db.Path(), info.Size(), size)
	}
	for page := range 2 {
		record, hash := make([]byte, boltRecordBytes+8), fnv.New64a()
		if _, err := file.ReadAt(record, int64(page*db.Info().PageSize+boltRecordOffset)); err != nil {
			return err
		}
		hash.Write(record[:boltRecordBytes])
		if hash.Sum64() != binary.NativeEndian.Uint64(record[boltRecordBytes:]) {
			c.doubtf("page %d of %s is damaged", page, db.Path())
		}
	}
	return nil
}
