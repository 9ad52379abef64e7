package raft

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/vfs"
)

// scrubStorage reads the log, if it is in a data directory, and the snapshots. Damage to an older
// snapshot does not match ErrCorrupt, because the node does not need that file.
func scrubStorage(storage Storage, snapshots *SnapshotStore, pace vfs.Pace) error {
	if disk, ok := storage.(*diskStorage); ok {
		if err := disk.log.Scrub(pace); err != nil {
			return diskError(err)
		}
	}
	for i, info := range snapshots.files.List() {
		switch err := snapshots.files.Scrub(info.ID, pace); {
		case err != nil && i == 0:
			return diskError(err)
		case err != nil:
			return fmt.Errorf("an older snapshot, which the next one replaces: %w", err)
		}
	}
	return nil
}

// scrub is the goroutine that checks files at rest. It logs each finding once.
func (l *loop) scrub() {
	logged := ""
	l.node.scrubber.Run(l.ctx, func(pace vfs.Pace) error {
		err := scrubStorage(l.node.storage, l.snapshots, pace)
		if isFinding := isDamage(err) || errors.As(err, new(*vfs.CorruptError)); isFinding && wordsOf(err) != logged {
			logged = wordsOf(err)
			l.node.log.Error("found damage", zap.String("because", logged))
		}
		return err
	})
}
