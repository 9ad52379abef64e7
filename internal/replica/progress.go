package replica

import (
	"sync/atomic"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// progress is how far a backup or the restore of a snapshot is. Any goroutine may use it.
type progress struct {
	proto.SnapshotTransfer
	began time.Duration
	done  atomic.Uint64
}

// Write counts bytes.
func (p *progress) Write(b []byte) (int, error) {
	p.done.Add(uint64(len(b)))
	return len(b), nil
}

// status returns nil if p is.
func (p *progress) status(now time.Duration) *proto.SnapshotTransfer {
	if p == nil {
		return nil
	}
	s := p.SnapshotTransfer
	s.Done = p.done.Load()
	s.BytesPerSecond = int64(float64(s.Done) / max(now-p.began, time.Millisecond).Seconds())
	return &s
}
