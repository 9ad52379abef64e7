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

// watchLog is the goroutine that ends the event loop once the file that the log writes to is gone.
// The next write would notice too, but until then an idle node would pass for a good copy.
func (l *loop) watchLog() {
	n := l.node
	disk, ok := n.storage.(*diskStorage)
	for ok && n.pause(l.ctx, 4*n.config.ElectionTimeout) {
		if err := disk.log.CheckName(); err != nil {
			n.inbox.post(failed{fmt.Errorf("raft: node %s cannot write to its storage: %w", n.config.ID, diskError(err))})
			return
		}
	}
}
