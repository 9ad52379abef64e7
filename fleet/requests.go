package fleet

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/fleet/internal/store"
)

// Request is a command or a query for one shard.
type Request struct {
	Table string
	Key   []byte // chooses the shard, by its hash; Apply and Query do not see it
	Data  []byte // for Apply or Query

	// ID is optional, and Query ignores it. A client that may repeat a request chooses a UUID of version 7 for it, such as
	// that of uuid.NewV7. All calls with that ID and Key then return the reply of one execution. A shard keeps such replies for
	// 24 hours and up to 64 MiB, and drops the oldest IDs first. The ID's time may be up to 5 minutes ahead.
	ID [16]byte
}

func (f *Fleet) check(r *Request) error {
	switch {
	case len(r.Key) > store.MaxKeyBytes:
		return fmt.Errorf("%w: a Key of %d bytes: want at most %d", raft.ErrTooLarge, len(r.Key), store.MaxKeyBytes)
	case len(r.Data) > min(f.config.Host.MaxCommandBytes, maxEntry-1<<10):
		return fmt.Errorf("%w: Data of %d bytes, and MaxCommandBytes is %d", raft.ErrTooLarge, len(r.Data), f.config.Host.MaxCommandBytes)
	default:
		return nil
	}
}

// Execute runs a command at most once, and returns what Apply has returned. An error says one of these things:
//
//   - [*raft.ApplyError]: Apply has refused the command, or has panicked. It matches those of Config.Host.ApplyErrors that
//     Apply's error does. Any other error keeps only its text.
//   - [raft.ErrNotAccepted]: this call has had no effect, and never will. The error also matches its cause: [ErrNoTable],
//     [ErrInvalid], [raft.ErrTooLarge], [raft.ErrOverloaded], [raft.ErrDiskFull], [raft.ErrStopped] or the error of ctx.
//   - [raft.ErrOutcomeUnknown]: the command may have been executed, or may still be. Repeat it only with its ID. A request
//     whose ID is older than the replies that its shard keeps gets this error too, and is never executed.
func (f *Fleet) Execute(ctx context.Context, r Request) ([]byte, error) {
	c := shardCall{kind: callCommand, Command: store.Command{Op: store.OpExecute, ID: store.IDOf(r.ID), Table: r.Table, Data: r.Data}}
	key := xxhash.Sum64(r.Key)
	switch err := f.check(&r); {
	case err != nil:
		return nil, err
	case r.ID == [16]byte{}:
		c.Flags, c.ID = store.IsDrawn, drawID()
	case r.ID[6]>>4 != 7 || r.ID[8]>>6 != 2:
		return nil, fmt.Errorf("%w: the ID %x is no UUID of version 7", ErrInvalid, r.ID)
	default:
		var hash xxhash.Digest
		hash.ResetWithSeed(key)
		_, _ = hash.Write(r.Data)
		c.Number = hash.Sum64()
	}
	reply, err := f.callTable(ctx, &c, key)
	if err == nil && reply.Code == store.Refused {
		err = &raft.ApplyError{Index: raft.Index(reply.Number), Err: f.fromText(reply.Text, reply.Matches)}
	}
	return reply.Data, err
}

// drawID returns ids that mostly rise, so a shard seldom has to look one up.
func drawID() store.ID {
	now := time.Now()
	return store.ID{High: uint64(now.Nanosecond()%1e6) >> 4, Low: rand.Uint64()}.At(now)
}

// Query returns what Config.Query has returned. By default it sees every command that had succeeded before the call. It
// always retries, whatever options say. An error of Config.Query keeps its text, and matches those of
// Config.Host.ApplyErrors that it did. A panic is such an error. Any other error matches [raft.ErrNotAccepted], as for
// [Fleet.Execute].
func (f *Fleet) Query(ctx context.Context, r Request, options raft.ReadOptions) ([]byte, error) {
	c, err := f.newQuery(&r, options)
	if err != nil {
		return nil, err
	}
	return f.answerOf(f.callTable(ctx, &c, xxhash.Sum64(r.Key)))
}

func (f *Fleet) newQuery(r *Request, options raft.ReadOptions) (shardCall, error) {
	if options.Level > raft.ReadLocal || options.MaxStaleness < 0 {
		return shardCall{}, fmt.Errorf("%w: the options of the query are %+v", ErrInvalid, options)
	}
	return shardCall{kind: callQuery, options: options, Command: store.Command{Op: store.OpExecute, Table: r.Table, Data: r.Data}}, f.check(r)
}

func (f *Fleet) answerOf(reply store.Reply, err error) ([]byte, error) {
	if err == nil && reply.Code == store.Refused {
		err = f.fromText(reply.Text, reply.Matches)
	}
	return reply.Data, err
}

// queryWindow is how many shards QueryAll asks ahead.
const queryWindow = 32

// QueryAll is [Fleet.Query] for each shard of a table, and yields the answers in the order of the shards. It ends after
// the first error. The answers are not of one moment.
func (f *Fleet) QueryAll(ctx context.Context, table string, query []byte, options raft.ReadOptions) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		c, err := f.newQuery(&Request{Table: table, Data: query}, options)
		if err == nil {
			err = f.withTable(ctx, table, func(t *catalog.Table) error { return f.queryShards(ctx, c, t, yield) })
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// queryShards returns an error in place of the first answer, when QueryAll can still turn to another table.
func (f *Fleet) queryShards(ctx context.Context, c shardCall, t *catalog.Table, yield func([]byte, error) bool) error {
	type answer struct {
		reply store.Reply
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	var pending []chan answer
	defer func() { // the caller may change the query afterwards
		cancel()
		for _, answers := range pending {
			<-answers
		}
	}()
	for shard := range t.Shards {
		for asked := shard + len(pending); asked < len(t.Shards) && len(pending) < queryWindow; asked++ {
			answers, c := make(chan answer, 1), c
			pending = append(pending, answers)
			go func() {
				reply, err := f.callShard(ctx, &c, t, asked)
				answers <- answer{reply, err}
			}()
		}
		a := <-pending[0]
		if pending = pending[1:]; shard == 0 && a.err != nil {
			return a.err
		}
		if data, err := f.answerOf(a.reply, a.err); !yield(data, err) || err != nil {
			break
		}
	}
	return nil
}
