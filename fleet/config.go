package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft"
)

// Config holds the settings of one host. All hosts need the same functions.
type Config struct {
	// Host has the ID, the Address, the DataDir, the Cluster name and so on. Peers are the first hosts, which must all run
	// for the first start. For a later host, list any hosts that run. It joins unless Admit refuses it. ApplyErrors also
	// applies to the errors of Query. Repair is always on.
	Host raft.Config

	// Zone names what may fail together with this host, such as its rack. With three zones, none has the majority of a shard.
	Zone string

	// Apply executes a command on each replica of its shard, so it must be deterministic. An error or a panic discards its
	// writes and events. It runs for several shards at once, and must not call the Fleet.
	Apply func(tx Tx, command []byte) ([]byte, error)

	// Query reads one shard. It may run at any time on any goroutine, and more than once for a call.
	Query func(r Reader, query []byte) ([]byte, error)

	// Deliver, if set, gets the events of a shard on the host that leads it: in order, and again until it has returned nil.
	// It may get an event twice even so. It runs for several shards at once, and must return once ctx has ended. While 64 MiB
	// of a shard's events wait, its commands that emit fail with [raft.ErrOverloaded].
	Deliver func(ctx context.Context, events []Event) error

	// DeadAfter is how long a host may be silent before its replicas are replaced. Default 5 minutes.
	DeadAfter time.Duration
}

// Reader is one shard at one moment. It is valid only until Apply or Query returns, and for one goroutine at a time. What it
// returns belongs to the caller. If a read fails, the function's result is dropped, and the call goes to another replica.
type Reader interface {
	// Get returns the value of a key, or nil if there is none. An empty value is not nil.
	Get(key []byte) ([]byte, error)

	// Scan yields the keys from from up to, but without, to, in ascending order with their values. An empty to means no end.
	// It does not see the writes that are made during the loop.
	Scan(from, to []byte) iter.Seq2[[]byte, []byte]

	// Table returns the name of the table.
	Table() string
}

// Tx is a [Reader] that also writes, and reads its own writes. Its methods copy their arguments.
type Tx interface {
	Reader
	Set(key, value []byte)
	Delete(key []byte)

	// Emit adds an event for Config.Deliver. Without that, the command fails.
	Emit(event []byte)
}

// Event is what a command has emitted.
type Event struct {
	Table string
	Shard int

	// Sequence rises by one with each event of the shard. It begins at the time in microseconds, and jumps to that after a
	// restore or a recovery. So it does not repeat, not even in a table that is created again.
	Sequence uint64

	Data []byte
}

// withDefaults fills in those of package raft that the fleet needs too.
func (c Config) withDefaults() Config {
	h := &c.Host
	c.DeadAfter = cmp.Or(c.DeadAfter, 5*time.Minute)
	h.DataDir = cmp.Or(h.DataDir, strings.ReplaceAll(string(h.ID), ":", "@")+".raft")
	h.ElectionTimeout = cmp.Or(h.ElectionTimeout, max(500*time.Millisecond, 3*h.HeartbeatInterval))
	h.MaxCommandBytes = cmp.Or(h.MaxCommandBytes, 1<<20)
	if h.Logger == nil {
		h.Logger = raft.NewSlogLogger(nil).WithOptions(zap.IncreaseLevel(zap.WarnLevel))
	}
	h.Repair, h.ForwardAll, h.ForwardProposals = true, false, false
	return c
}

func (c *Config) validate() error {
	var problems []error
	check := func(ok bool, problem string) {
		if !ok {
			problems = append(problems, errors.New(problem))
		}
	}
	check(c.Apply != nil && c.Query != nil, "Apply or Query is nil: want both")
	check(c.DeadAfter > 0, "DeadAfter is negative")
	check(len(c.Host.Peers) > 0, "Host.Peers is empty: want the first hosts, or for a later host any that run")
	check(!c.Host.Witness, "Host.Witness is set: a fleet has no witnesses")
	check(c.Host.Storage == nil, "Host.Storage is set: a fleet keeps its data in Host.DataDir")
	check(c.Host.RemoveDeadAfter == 0, "Host.RemoveDeadAfter is set: use DeadAfter")
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("%w of host %q: %w", raft.ErrConfig, c.Host.ID, errors.Join(problems...))
}
