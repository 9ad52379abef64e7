package fleet

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/store"
)

const (
	maxIDLead     = 5 * time.Minute // by which the time in an id may be ahead of the leader's
	smallDeletion = 4 << 10         // a full volume takes only commands up to this size, which may be deletions
)

// shardCall is one attempt at a command or a read.
type shardCall struct {
	kind    callKind
	group   raft.GroupID
	options raft.ReadOptions
	store.Command
}

const shardCallHead = 1 + 8 + 1 + 8 + 8

func (c *shardCall) encode() []byte {
	b := binary.BigEndian.AppendUint64(append(make([]byte, 0, shardCallHead+c.Size()), byte(c.kind)), uint64(c.group))
	b = binary.BigEndian.AppendUint64(append(b, byte(c.options.Level)), uint64(c.options.MinIndex))
	return c.AppendTo(binary.BigEndian.AppendUint64(b, uint64(c.options.MaxStaleness)))
}

func decodeShardCall(b []byte) (c shardCall, err error) {
	if len(b) < shardCallHead {
		return c, fmt.Errorf("%w: the call of a shard has only %d bytes", raft.ErrInvalidMessage, len(b))
	}
	c.kind, c.group, c.options.Level = callKind(b[0]), raft.GroupID(binary.BigEndian.Uint64(b[1:])), raft.ReadLevel(b[9])
	c.options.MinIndex, c.options.MaxStaleness = raft.Index(binary.BigEndian.Uint64(b[10:])), time.Duration(binary.BigEndian.Uint64(b[18:]))
	c.Command, err = store.DecodeCommand(b[shardCallHead:])
	return c, err
}

// serveOwn is serveShard for a caller on this host, who must not wait beyond its context for a Query that ignores that.
func (f *Fleet) serveOwn(ctx context.Context, c shardCall) store.Reply {
	if c.kind != callQuery {
		return f.serveShard(ctx, c)
	}
	c.Data = slices.Clone(c.Data)
	replies := make(chan store.Reply, 1)
	go func() { replies <- f.serveShard(ctx, c) }()
	select {
	case reply := <-replies:
		return reply
	case <-ctx.Done():
		return store.Reply{Code: store.Unavailable, Text: "it has not answered in time"}
	}
}

// serveShard passes a call to this host's replica.
func (f *Fleet) serveShard(ctx context.Context, c shardCall) store.Reply {
	node, ok := f.host.Node(c.group)
	switch {
	case !ok || c.group == catalogGroup:
		return store.Reply{Code: store.Unavailable, Text: "the host has no replica"}
	case c.kind == callCommand:
		return f.propose(ctx, node, c.Command)
	}
	var reply store.Reply
	options := c.options
	if m := f.store().Machine(c.group); options.Level == raft.ReadLocal && (m == nil || m.Header().Applied == 0) && node.Status().AppliedIndex == 0 {
		return store.Reply{Code: store.Unavailable, Text: "its replica has no state yet"}
	}
	options.Retry = false // the router may find a better replica
	err := node.View(ctx, options, func(ctx context.Context) (err error) {
		switch m := f.store().Machine(c.group); {
		case c.kind == callQuery:
			reply, err = m.Query(ctx, c.Table, c.Data)
		case m.Header().IsInUse:
			reply.Code = store.Done
		default:
			reply.Code = store.Refused
		}
		return err
	})
	if err != nil {
		if reply = failure(notAccepted(err)); reply.Code == store.NoSpace {
			reply.Code = store.Unavailable
		}
		return reply
	}
	if reply.Code == store.Done {
		reply.Text = string(node.Leader().Leader)
	}
	return reply
}

// propose adds what only the leader's host knows, and makes one attempt.
func (f *Fleet) propose(ctx context.Context, node *raft.Node, c store.Command) store.Reply {
	now, full := time.Now(), f.store().Full()
	c.Time = now.UnixMicro()
	if f.config.Deliver != nil {
		c.Flags |= store.MayEmit
	}
	if full != nil {
		c.Flags |= store.LacksSpace
	}
	switch leadership := node.Leader(); {
	case !leadership.IsSelf && leadership.Leader != "":
		return store.Reply{Code: store.NotLeader, Text: string(leadership.Leader)}
	case c.Op == store.OpExecute && c.Flags&store.IsRedrawn == 0 && c.ID.Time().Sub(now) > maxIDLead:
		return store.Reply{Code: store.TooEarly, Number: uint64(now.UnixMilli())}
	case full != nil && len(c.Data) > smallDeletion && leadership.IsSelf:
		return store.Reply{Code: store.NoSpace, Text: full.Error()}
	}
	result, err := node.Propose(ctx, c.AppendTo(make([]byte, 0, c.Size())))
	var reply store.Reply
	if err == nil {
		reply, err = store.DecodeReply(result.Response)
	}
	if err != nil {
		return failure(err)
	}
	return reply
}

// failure returns the reply for an attempt that has got none from the shard.
func failure(err error) store.Reply {
	switch notLeader, isNotLeader := errors.AsType[*raft.NotLeaderError](err); {
	case !errors.Is(err, raft.ErrNotAccepted):
		return store.Reply{Code: store.Uncertain, Text: err.Error()}
	case isNotLeader:
		return store.Reply{Code: store.NotLeader, Text: string(notLeader.Leader)}
	case errors.Is(err, raft.ErrDiskFull):
		return store.Reply{Code: store.NoSpace, Text: err.Error()}
	default:
		return store.Reply{Code: store.Unavailable, Text: err.Error()}
	}
}
