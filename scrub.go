package raft

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/vfs"
)

// scrub is the goroutine that checks files at rest. It logs each finding once.
func (l *loop) scrub() {
	logged := ""
	l.node.scrubber.Run(l.ctx, func(pace vfs.Pace) error {
		err := l.node.replica.Scrub(pace)
		if isFinding := store.IsDamage(err) || store.IsOfOlderSnapshot(err); isFinding && proto.ErrorText(err) != logged {
			logged = proto.ErrorText(err)
			l.node.log.Error("found damage", zap.String("because", logged))
		}
		l.node.replica.ReportFinding(err)
		return err
	})
}

// watchLog is the goroutine that ends the event loop once the file that the log writes to is gone.
// The next write would notice too, but until then an idle node would pass for a good copy.
func (l *loop) watchLog() {
	n := l.node
	for n.dataDir != nil && n.pause(l.ctx, 4*n.config.ElectionTimeout) {
		if err := n.dataDir.CheckName(); err != nil {
			n.replica.Saved(err)
			return
		}
	}
}

// CheckFiles implements [replica.Env].
func (l *loop) CheckFiles(ctx context.Context, maxAge time.Duration) error {
	pass, err := l.node.scrubber.Fresh(ctx, maxAge)
	return cmp.Or(err, pass.Err)
}
