package engine

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// scrub is the goroutine that checks files at rest.
func (l *loop) scrub() {
	n := l.node
	n.Scrubber.Run(l.ctx, func(pace vfs.Pace) error {
		err := n.Replica.Scrub(pace)
		n.reportFinding(err)
		return err
	})
}

// reportFinding passes the result of a scrub to the replica. It logs each finding once.
func (n *Node) reportFinding(err error) {
	if store.IsDamage(err) || store.IsOfOlderSnapshot(err) {
		if text := proto.ErrorText(err); n.finding.Swap(text) != text {
			n.log.Error("found damage", zap.String("because", text))
		}
	}
	n.Replica.ReportFinding(err)
}

// forgetFindings drops what scrubs have found on an earlier disk.
func (n *Node) forgetFindings() {
	n.Scrubber.Forget()
	n.finding.Store("")
}

// watchLog calls fail once the file that a log writes to is gone. The next write would notice too, but until then
// an idle node would pass for a good copy.
func watchLog(ctx context.Context, electionTimeout time.Duration, check func() error, fail func(error)) {
	for {
		select {
		case <-time.After(4 * electionTimeout):
		case <-ctx.Done():
			return
		}
		if err := check(); err != nil {
			fail(err)
			return
		}
	}
}

// CheckFiles implements [replica.Env].
func (l *loop) CheckFiles(ctx context.Context, maxAge time.Duration) error {
	l.node.home.prepareScrub()
	pass, err := l.node.Scrubber.Fresh(ctx, maxAge)
	return cmp.Or(err, pass.Err)
}

// Status is raft.Node.Status: that of the replica, with the last scrub.
func (n *Node) Status() proto.Status {
	s := n.Replica.RequestStatus()()
	if pass, _ := n.Scrubber.Last(); !pass.Ended.IsZero() {
		s.Scrub = &proto.ScrubStatus{Ended: pass.Ended, Bytes: pass.Bytes}
		if pass.Err != nil {
			s.Scrub.Found = proto.ErrorText(pass.Err)
		}
	}
	return s
}
