package fleet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/fleet/internal/store"
)

// A host routes by its last copy of the catalog, and by what replicas say of their leader. An old copy is harmless: a
// shard is closed before its table is dropped, and its group never changes.

// activeTable waits while a table is being created or restored. It asks the catalog's leader only if this host does not
// know the table, or doubts it.
func (f *Fleet) activeTable(ctx context.Context, name string, isDoubted bool) (*catalog.Table, error) {
	state, _ := f.catalog.State()
	if t := state.Tables[name]; t != nil && t.Stage == catalog.Active && !isDoubted {
		return t, nil
	}
	if err := checkName(name); err != nil {
		return nil, &matching{err.Error(), []error{ErrInvalid, ErrNoTable}}
	}
	for {
		if _, _, err := f.readCatalog(ctx); err != nil {
			return nil, err
		}
		state, changed := f.catalog.State()
		switch t := state.Tables[name]; {
		case t == nil || t.Stage == catalog.Dropping:
			return nil, fmt.Errorf("%w: %q", ErrNoTable, name)
		case t.Stage == catalog.Active:
			return t, nil
		case f.pause(ctx, time.Hour, changed) != nil:
			return nil, notAccepted(fmt.Errorf("%w: the fleet is still %s table %q", f.ended(ctx), t.Stage, name))
		}
	}
}

// withTable calls use again if that returns ErrNoTable, because another table may have the name by now.
func (f *Fleet) withTable(ctx context.Context, name string, use func(*catalog.Table) error) error {
	for dropped := raft.GroupID(0); ; {
		t, err := f.activeTable(ctx, name, dropped != 0)
		if err != nil {
			return err
		} else if t.Shards[0].Group == dropped { // the catalog was recovered from a copy that lacks the drop
			return fmt.Errorf("%w: %q is closed: drop it again", ErrNoTable, name)
		}
		if err := use(t); !errors.Is(err, ErrNoTable) {
			return err
		}
		dropped = t.Shards[0].Group
	}
}

// callTable calls the shard for the hash of a key.
func (f *Fleet) callTable(ctx context.Context, c *shardCall, hash uint64) (reply store.Reply, err error) {
	err = f.withTable(ctx, c.Table, func(t *catalog.Table) (err error) {
		reply, err = f.callShard(ctx, c, t, int(hash%uint64(len(t.Shards))))
		return err
	})
	return reply, err
}

// route is the way of one call to its shard.
type route struct {
	*Fleet
	call    *shardCall
	timeout time.Duration // of the next attempt

	isUncertain bool // an attempt may have had an effect, or may still have one
	last        store.Reply
	lastAt      raft.NodeID
}

// callShard returns a reply that is Done or Refused, or an error.
func (f *Fleet) callShard(ctx context.Context, c *shardCall, t *catalog.Table, shard int) (store.Reply, error) {
	c.group, c.Shard = t.Shards[shard].Group, uint32(shard)
	r := route{Fleet: f, call: c, timeout: f.timeouts(4)}
	for round := 0; ; round++ {
		state, changed := f.catalog.State()
		hosts := t.Shards[shard].Hosts
		if now := state.Tables[t.Name]; now != nil && shard < len(now.Shards) && now.Shards[shard].Group == c.group {
			hosts = now.Shards[shard].Hosts
		} else if state.IsDeleted(c.group) {
			return r.finish(store.Reply{Code: store.Closed})
		}
		if round%4 == 3 { // the shard may have moved while this host heard nothing of the catalog
			hosts = slices.Concat(hosts, f.allHosts(state))
		}
		if reply, isFinal := r.try(ctx, hosts); isFinal {
			return r.finish(reply)
		}
		wait := f.timeouts(0.5) >> max(0, 5-round)
		if err := f.pause(ctx, wait/2+rand.N(wait/2+1), changed); err != nil {
			return store.Reply{}, r.giveUp(err)
		}
	}
}

// allHosts returns those that may have a replica, sorted.
func (f *Fleet) allHosts(state *catalog.State) []raft.NodeID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(state.Hosts)), func(id raft.NodeID) bool { return state.Hosts[id].Stage == catalog.Retired })
}

// firstHost returns the best guess for a call, or "".
func (f *Fleet) firstHost(c *shardCall) raft.NodeID {
	if node, ok := f.host.Node(c.group); ok && node.Err() == nil {
		if c.options.Level == raft.ReadLocal || c.options.MaxStaleness > 0 {
			return f.config.Host.ID
		} else if leader := node.Leader().Leader; leader != "" {
			return leader
		}
	}
	last, _ := f.leaders.Load(c.group)
	leader, _ := last.(raft.NodeID)
	return leader
}

// try asks each host at most once, and first those that are said to lead.
func (r *route) try(ctx context.Context, hosts []raft.NodeID) (_ store.Reply, isFinal bool) {
	var tried []raft.NodeID
	for next := r.firstHost(r.call); r.ended(ctx) == nil; {
		for ; (next == "" || slices.Contains(tried, next)) && len(hosts) > 0; hosts = hosts[1:] {
			next = hosts[0]
		}
		if next == "" || slices.Contains(tried, next) {
			break
		}
		reply := r.attempt(ctx, next)
		switch {
		case reply.Code == store.NotLeader && reply.Text != "":
			tried, next = append(tried, next), raft.NodeID(reply.Text)
			continue
		case reply.Code == store.NotLeader:
			reply.Text = "it knows no leader"
		case (reply.Code == store.Forgotten || reply.Code == store.TooEarly) && r.call.Flags&store.IsDrawn != 0 && !r.isUncertain:
			r.call.ID, r.call.Flags = drawID().At(time.UnixMilli(int64(reply.Number))), r.call.Flags|store.IsRedrawn // this host's clock is wrong
			continue
		case reply.Code == store.Uncertain:
			r.isUncertain = r.isUncertain || r.call.kind == callCommand
		case reply.Code == store.NoSpace: // another host may be taking over
			r.last, r.lastAt = reply, next
			return reply, false
		case reply.Code != store.Unavailable:
			r.remember(next, reply)
			return reply, true
		}
		r.leaders.CompareAndDelete(r.call.group, next)
		if r.ended(ctx) == nil || r.lastAt == "" {
			r.last, r.lastAt = reply, next
		}
		tried = append(tried, next)
	}
	return store.Reply{}, false
}

// remember records the leader that a final reply shows. Any replica answers a query, and names its leader.
func (r *route) remember(answerer raft.NodeID, reply store.Reply) {
	if r.call.kind != callCommand {
		answerer = ""
		if reply.Code == store.Done {
			answerer = raft.NodeID(reply.Text)
		}
	}
	if last, _ := r.leaders.Load(r.call.group); answerer != "" && last != answerer {
		r.leaders.Store(r.call.group, answerer)
	}
}

// attempt gives the next one twice the time if this one has used it all, so that a slow command or link still gets through.
func (r *route) attempt(ctx context.Context, host raft.NodeID) (reply store.Reply) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer func() {
		if ctx.Err() != nil {
			r.timeout *= 2
		}
		cancel()
	}()
	if host == r.config.Host.ID {
		return r.serveOwn(ctx, *r.call)
	}
	answer, err := r.host.Call(ctx, host, r.call.encode())
	if err == nil {
		reply, err = store.DecodeReply(answer)
	}
	if err != nil {
		return failure(err)
	}
	return reply
}

func (r *route) where() string {
	return fmt.Sprintf("shard %d of table %q", r.call.Shard, r.call.Table)
}

// finish turns the last reply into the result of the call. A refusal that the shard does not store says nothing of earlier attempts.
func (r *route) finish(reply store.Reply) (_ store.Reply, err error) {
	switch reply.Code {
	case store.Done, store.Refused:
		return reply, nil
	case store.TooLarge:
		return store.Reply{}, fmt.Errorf("%w: %s", raft.ErrTooLarge, reply.Text)
	case store.Reused:
		err = fmt.Errorf("%w: another request has used its ID", ErrInvalid)
	case store.TooEarly:
		err = fmt.Errorf("%w: its ID is from %v, and the leader's time is %v", ErrInvalid, r.call.ID.Time().UTC(), time.UnixMilli(int64(reply.Number)).UTC())
	case store.Overloaded:
		err = fmt.Errorf("%w: %s: %s", raft.ErrOverloaded, r.where(), reply.Text)
	case store.Closed:
		err = fmt.Errorf("%w: %q", ErrNoTable, r.call.Table)
	case store.Forgotten:
		err, r.isUncertain = fmt.Errorf("its ID is from %v, and older than the replies that %s keeps", r.call.ID.Time().UTC(), r.where()), true
	default:
		err, r.isUncertain = fmt.Errorf("%s has answered with code %d of a later release", r.where(), reply.Code), r.call.kind == callCommand
	}
	if r.isUncertain {
		err = unknown(errors.New(err.Error()))
	}
	return store.Reply{}, err
}

func (r *route) giveUp(cause error) error {
	if r.lastAt != "" {
		cause = fmt.Errorf("%w; %s on %s: %s", cause, r.where(), r.lastAt, r.last.Text)
	}
	switch {
	case r.isUncertain:
		return unknown(cause)
	case r.last.Code == store.NoSpace:
		return fmt.Errorf("%w: %w", raft.ErrDiskFull, cause)
	default:
		return notAccepted(cause)
	}
}
