package main

import (
	"log"
	"runtime/debug"

	"github.com/cockroachdb/pebble/v2"
)

// commit ends the process if Pebble panics, which it does with a lock held once it cannot write its log. The host
// would catch that panic and stop one replica, and all others would wait for the lock for ever.
func commit(batch *pebble.Batch, options *pebble.WriteOptions) error {
	defer func() {
		if cause := recover(); cause != nil {
			log.Fatalf("the database has failed: %v\n%s", cause, debug.Stack())
		}
	}()
	return batch.Commit(options)
}

// update commits what fill adds to a new batch.
func update(db *pebble.DB, options *pebble.WriteOptions, fill func(*pebble.Batch) error) error {
	batch := db.NewBatch()
	defer batch.Close()
	if err := fill(batch); err != nil {
		return err
	}
	return commit(batch, options)
}
