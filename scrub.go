package raft

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/vfs"
)

// scrub is the goroutine that checks files at rest. It logs each finding once.
func (l *loop) scrub() {
	logged := ""
	l.node.scrubber.Run(l.ctx, func(pace vfs.Pace) error {
		err := l.node.replica.scrub(pace)
		if isFinding := isDamage(err) || isOfOlderSnapshot(err); isFinding && wordsOf(err) != logged {
			logged = wordsOf(err)
			l.node.log.Error("found damage", zap.String("because", logged))
		}
		l.node.replica.reportFinding(err)
		return err
	})
}

// watchLog is the goroutine that ends the event loop once the file that the log writes to is gone.
// The next write would notice too, but until then an idle node would pass for a good copy.
func (l *loop) watchLog() {
	n := l.node
	for n.dataDir != nil && n.pause(l.ctx, 4*n.config.ElectionTimeout) {
		if err := n.dataDir.checkName(); err != nil {
			n.replica.saved(err)
			return
		}
	}
}

// checkFiles implements [env].
func (l *loop) checkFiles(ctx context.Context, maxAge time.Duration) error {
	pass, err := l.node.scrubber.Fresh(ctx, maxAge)
	return cmp.Or(err, pass.Err)
}
