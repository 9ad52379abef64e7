package store

import (
	"encoding/binary"
	"time"
)

// A request runs once, because its reply is stored in the batch that has its effects. The oldest ids are dropped first, so
// one number says which ids the shard may have forgotten. A clock only decides when they go.

// replies describes the stored replies of one kind. Those of drawn ids are apart, so that they displace no client's.
type replies struct {
	Dropped        ID // the newest that was dropped
	Oldest, Newest ID // that are stored; Oldest counts only while Bytes is not 0
	Bytes          uint64
}

const (
	recordOverhead = 64   // counted for each reply and each event
	maxExpired     = 4096 // replies that one command drops because of their age
)

// execute runs a request unless it has run before.
func (a *applier) execute(c *Command) (Reply, error) {
	kind, kept, keepFor := byte(kindChosen), &a.Chosen, a.limits.ChosenFor
	if c.Flags&IsDrawn != 0 {
		kind, kept, keepFor = kindDrawn, &a.Drawn, a.limits.DrawnFor
	}
	key, now := makeKey(a.group, kind, c.ID.appendTo(make([]byte, 0, 16))), time.UnixMicro(c.Time)
	if c.ID.isAfter(kept.Dropped) && !c.ID.isAfter(kept.Newest) {
		if stored, err := lookUp(a.batch, key); err != nil || stored != nil {
			return repeat(c, stored, err)
		}
	}
	if a.IsClosed {
		return Reply{Code: Closed}, nil
	}
	if err := a.dropReplies(kind, kept, now, keepFor); err != nil {
		return Reply{}, err
	}
	switch {
	case !c.ID.isAfter(kept.Dropped):
		return Reply{Code: Forgotten, Number: uint64(max(now.UnixMilli(), kept.Dropped.Time().UnixMilli()+1))}, nil
	case kept.Bytes > a.limits.ReplyBytes:
		return replyf(Overloaded, "its replies take %d bytes, and their ids are from the future: check the clocks of the clients", kept.Bytes), nil
	}
	a.IsInUse = true
	reply, err := a.run(c)
	if err != nil || reply.Code > TooLarge {
		return reply, err
	}
	reply.Number = uint64(a.Applied)
	record := reply.AppendTo(binary.BigEndian.AppendUint64(make([]byte, 0, 24+len(reply.Data)), c.Number))
	if kept.Bytes == 0 || kept.Oldest.isAfter(c.ID) {
		kept.Oldest = c.ID
	}
	if c.ID.isAfter(kept.Newest) {
		kept.Newest = c.ID
	}
	kept.Bytes += uint64(len(record) + recordOverhead)
	return reply, a.batch.Set(key, record, nil)
}

// repeat returns the reply in a record, which begins with the hash of its request.
func repeat(c *Command, record []byte, err error) (Reply, error) {
	switch {
	case err != nil:
		return Reply{}, err
	case len(record) < 8:
		return Reply{}, errMalformedReply
	case binary.BigEndian.Uint64(record) != c.Number:
		return Reply{Code: Reused}, nil
	default:
		return DecodeReply(record[8:])
	}
}

// dropReplies drops those that have expired, and then as many as the bound needs. It waits until several are due.
// An id from the future stays, because dropping it would shut out all clients whose clocks are right.
func (a *applier) dropReplies(kind byte, kept *replies, now time.Time, keepFor time.Duration) error {
	bound := a.limits.ReplyBytes
	if kept.Bytes == 0 || kept.Bytes <= bound && now.Sub(kept.Oldest.Time()) < keepFor+keepFor/16 {
		return nil
	}
	count := 0
	return scanKind(a.batch, a.group, kind, kept.Oldest.appendTo(nil), func(rest, record []byte) error {
		id := IDOf([16]byte(rest))
		hasExpired := now.Sub(id.Time()) > keepFor && count < maxExpired
		makesRoom := kept.Bytes > bound-bound/256 && (kind == kindDrawn || !id.Time().After(now)) // a host draws again
		if kept.Oldest = id; !hasExpired && !makesRoom {
			return errEnough
		}
		count++
		kept.Dropped, kept.Bytes = id, kept.Bytes-uint64(len(record)+recordOverhead)
		return a.batch.Delete(makeKey(a.group, kind, rest), nil)
	})
}
