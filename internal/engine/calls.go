package engine

import (
	"context"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// What a Node adds to the calls of its replica.

// Wait implements [replica.CallerEnv].
func (*loop) Wait(limit time.Duration, a, b, c <-chan struct{}) <-chan struct{} {
	var passed <-chan time.Time
	switch {
	case limit != replica.NoAlarm:
		passed = time.After(limit)
	case b == nil && c == nil: // much cheaper than a select
		<-a
		return a
	}
	select {
	case <-a:
		return a
	case <-b:
		return b
	case <-c:
		return c
	case <-passed:
		return nil
	}
}

func (*loop) AfterFunc(ctx context.Context, f func()) func() bool { return context.AfterFunc(ctx, f) }
func (*loop) Date() time.Time                                     { return time.Now() }

// Status is raft.Node.Status.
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
