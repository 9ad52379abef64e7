package simulation

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// Readers follow the commands, on any member. retention_test.go has what they ask members to keep.

// withReaders gives half of the runs readers.
func (s runSettings) withReaders(random *rand.Rand) runSettings {
	s.readers = pick(random, 0, 0, 0, 1, 2, 3)
	return s
}

// reader follows the commands of a cluster.
type reader struct {
	*simulation
	random  *rand.Rand
	node    *node
	next    proto.Index   // the first entry that it has not got
	last    proto.EntryID // the last one that it has got
	owed    proto.Index   // it has got lost entries from here on, and has not started over; 0: it has not
	pause   time.Duration // between two pieces, at most
	retains bool
	call    int    // counts its calls; the result of an earlier one moves it no more
	cancel  func() // of the call under way, or nil
}

func startReaders(s *simulation) {
	for i := range s.settings.readers {
		random := s.world.Random(fmt.Sprint(s.name, "reader ", i))
		r := &reader{
			simulation: s, random: random, node: pick(random, s.nodes...), next: 1,
			pause: pick(random, time.Millisecond, heartbeatInterval, 4*electionTimeout), retains: random.IntN(3) > 0,
		}
		s.readers = append(s.readers, r)
		r.later()
	}
}

func (r *reader) later() {
	call, pause := r.call, time.Duration(r.random.Int64N(int64(r.pause)))
	r.world.After(pause, func() {
		if call == r.call {
			r.act()
		}
	})
}

// act asks for the next piece. Amid the faults it sometimes changes the member, or goes back to entries that it has had.
func (r *reader) act() {
	if r.node.driver == nil || !r.faultsOver && r.random.IntN(12) == 0 {
		r.node = pick(r.random, r.nodes...)
	}
	n := r.node
	if n.driver == nil || n.isWitness && r.faultsOver {
		r.node = pick(r.random, r.nodes...)
		r.world.After(heartbeatInterval, r.resume(r.call))
		return
	}
	if !r.faultsOver {
		r.mayGoBack(n)
		if r.retains && r.random.IntN(4) == 0 {
			n.retain(pick(r.random, 0, r.next, r.next, r.next, r.next, n.compacted+1, r.next+5), func(error) {})
		} else if r.retains && r.random.IntN(16) == 0 { // as the guide says
			for _, member := range r.nodes {
				member.retain(r.next, func(error) {})
			}
		}
	}
	r.read(n)
}

func (r *reader) resume(call int) func() {
	return func() {
		if call == r.call {
			r.later()
		}
	}
}

// mayGoBack has the reader begin again at the first entry that a member keeps, or has promised to keep.
func (r *reader) mayGoBack(n *node) {
	switch p := r.random.IntN(16); {
	case p == 0:
		r.next, r.owed = n.compacted+1, 0
	case p < 3 && n.promised() > 0:
		r.next, r.owed = n.promised(), 0
	}
}

// read takes some pieces. Once the faults are over it waits for ever, which must keep no group awake.
func (r *reader) read(n *node) {
	r.call++
	call, from, isWitness, c := r.call, r.next, n.isWitness, n.newCaller(0)
	take := func(piece replica.Piece, err error) (goesOn bool) {
		n.checkServed(isWitness, "a reader", err)
		if from = n.checkPiece(from, piece, err); call == r.call && from > 0 {
			r.advance(n, piece, from)
		} else if call == r.call {
			r.node = pick(r.random, r.nodes...)
		}
		return call == r.call && from > 0 && r.random.IntN(2) == 0
	}
	r.cancel, c.lost = c.ctx.end, func() {
		if call == r.call {
			r.call, r.cancel = r.call+1, nil
			r.world.After(time.Millisecond, r.resume(r.call))
		}
	}
	r.world.After(20*time.Microsecond<<r.random.IntN(18), func() {
		if !r.faultsOver {
			c.ctx.end()
		}
	})
	c.run(func(ctx context.Context, of *replica.Replica) {
		defer c.lost()
		if err := of.ReadFeed(ctx, from, func(piece replica.Piece) bool { return take(piece, nil) }); errors.Is(err, errTimeout) {
			r.world.Count("readers that cancelled")
		} else if err != nil {
			take(replica.Piece{}, err)
		}
	})
}

// advance takes the reader past a piece, which is empty if it starts over after an error. Across all histories, a reader that has met no
// error has every command.
func (r *reader) advance(n *node, piece replica.Piece, next proto.Index) {
	for entry := range piece.Entries.All() {
		r.last = proto.EntryID{Index: entry.Index, Term: entry.Term}
	}
	if r.owed > 0 && piece.Entries.First() > 0 {
		r.judge.Failf("a feed never skips", "a reader has got the lost entries %d to %d, and %s gives it those after them, without %v",
			r.owed, r.next-1, n.id, r.oracle.Before(uint64(r.next))[len(r.oracle.Before(uint64(r.owed))):])
	} else if r.owed > 0 {
		r.world.Count("readers of lost entries that started over")
	}
	r.next, r.owed = next, 0
}

// moveTo ends the reader's call, and has it go on at a member from an entry on.
func (r *reader) moveTo(n *node, next proto.Index) {
	if r.cancel != nil {
		r.cancel()
	}
	r.call, r.cancel, r.node, r.next = r.call+1, nil, n, next
	r.later()
}

// checkPiece judges the result of a read from an index on. It returns where the reader goes on, or 0 if it needs another member.
func (n *node) checkPiece(from proto.Index, piece replica.Piece, err error) proto.Index {
	switch {
	case n.members.foundedTwice:
	case err == nil:
		n.checkCommands(from, piece)
		return proto.LastIndex(piece.Entries) + 1
	case errors.Is(err, proto.ErrCompacted):
		if n.checkGap(from, err); n.random.IntN(2) == 0 { // as after a backup
			return max(from, n.lastCompacted(), n.skippedTo) + 1
		}
	case !n.mayFailReader(err):
		n.judge.Failf("documented errors", "a reader on %s ends with %v", n.id, err)
	}
	return 0
}

// mayFailReader reports whether a node has a reason for another error than a gap.
func (n *node) mayFailReader(err error) bool {
	isOneOf := func(causes ...error) bool {
		return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
	}
	return isOneOf(proto.ErrWitness, proto.ErrStopped, errNoFiles, vfs.ErrIO, vfs.ErrCrashed) ||
		isOneOf(proto.ErrNotLeader) && n.isDamaged() || store.IsDamage(err) && (n.isDamaged() || n.snapshotCorrupted)
}

// checkCommands requires that a piece has exactly the commands that state machines have executed among its entries.
func (n *node) checkCommands(from proto.Index, piece replica.Piece) {
	last := proto.LastIndex(piece.Entries)
	if first := piece.Entries.First(); first > from && n.missesNothing(from, first-1) {
		n.world.Count("readers that went on behind a snapshot")
	} else if first != from {
		n.judge.Failf("a feed never skips", "%s is asked for entry %d, and gives %d to %d", n.id, from, piece.Entries.First(), last)
		return
	}
	var got []sim.Applied
	for entry := range piece.Commands {
		data := bytes.TrimSuffix(bytes.TrimRight(entry.Data, padding), []byte(errorSuffix))
		got = append(got, sim.Applied{Index: uint64(entry.Index), Command: string(data)})
	}
	if want := n.oracle.Before(uint64(last + 1))[len(n.oracle.Before(uint64(from))):]; !slices.Equal(got, want) {
		n.judge.Failf("a feed has what was executed", "%s gives %v for the entries %d to %d, want %v", n.id, got, from, last, want)
	}
	n.world.Count("pieces of feeds checked")
	if from <= n.deferredTo {
		n.world.Count("pieces of feeds from before a leader's snapshot")
	}
	if len(piece.Repeats) > 0 && piece.Repeats[0].First <= last {
		n.world.Count("repeats that a feed left out")
		if piece.Repeats[0].First <= n.skippedTo {
			n.world.Count("repeats from before a restart that a feed left out")
		}
	}
}

// missesNothing reports whether state machines have got nothing from some entries of one history: no command, and no backup.
func (n *node) missesNothing(first, last proto.Index) bool {
	const restoreGap = 1 << 20
	return last-first < restoreGap/2 && len(n.oracle.Before(uint64(last+1))) == len(n.oracle.Before(uint64(first)))
}

// lastCompacted returns up to where the node has compacted its log, even if it has stopped.
func (n *node) lastCompacted() proto.Index {
	if n.driver == nil {
		return n.compacted
	}
	return n.driver.Compacted().Index
}

// checkGap requires a reason for ErrCompacted. The entry is gone, or this process has not applied it, and it was not retained.
func (n *node) checkGap(from proto.Index, err error) {
	if n.driver != nil { // a reader may get its answer after the node has stopped
		n.checkRetention()
		if n.promised() > 0 && n.driver.Status(n.clock.Now()).RetentionLost && n.excusesLostRetention() { // there was no room to record the repeats
			n.retainedFrom = 0
		}
	}
	switch promised := n.promised(); {
	case promised > 0 && from >= promised:
		n.judge.Failf("retained entries can be read", "%s retains from %d on, and refuses entry %d: %v", n.id, promised, from, err)
	case from <= n.lastCompacted():
		n.world.Count("readers that met a compaction")
	case from <= n.skippedTo:
		n.world.Count("readers that met sessions from before a restart")
	default:
		n.judge.Failf("a gap has a reason", "%s has applied all after entry %d, and refuses %d: %v", n.id, n.skippedTo, from, err)
	}
}

// resumeReaders has the readers go on in a new history, where they have stopped. One that comes from another continuation of the
// same log may be at indexes that the new history uses too. It relies on Resolve, as the guide says.
func (s *simulation) resumeReaders(n *node, kept proto.Index) {
	for _, r := range s.readers {
		if r.next > kept+1 {
			r.owed = min(cmp.Or(r.owed, r.next), kept+1)
		}
		if r.next > kept+1<<39 {
			if r.last.Index > kept {
				n.checkLostEntry(r.last)
			}
			r.next, r.last, r.owed = kept+1, proto.EntryID{}, 0
		}
		r.moveTo(r.node, r.next)
	}
}

// awaitReaders requires that each reader catches up with a healthy member, and that this takes a request to retain.
func (s *simulation) awaitReaders(stop func() bool) error {
	for _, r := range s.readers {
		r.pause = time.Millisecond
		isRetained, target, nextAt := false, s.committed(), s.world.Now()
		hasCaughtUp := func() bool {
			if r.next > target && isRetained {
				return true
			}
			if members := s.healthyDataMembers(); len(members) > 0 && s.world.Now() >= nextAt {
				n := pick(r.random, members...)
				if n.promised() > r.next {
					r.next, r.owed = n.promised(), 0
				}
				r.moveTo(n, r.next)
				n.retain(target+1, func(err error) { isRetained = isRetained || err == nil || errors.Is(err, proto.ErrCompacted) })
				nextAt = s.world.Now() + heartbeatInterval
			}
			return false
		}
		if !s.await(recoveryTime, stop, hasCaughtUp, s.graceOfRestart, s.graceOfAddresses) {
			return fmt.Errorf("liveness: a reader on %s stays at entry %d of %d, and has retained: %t: %s", r.node.id, r.next, target, isRetained, s)
		}
		r.pause = heartbeatInterval
		s.world.Count("readers that caught up")
	}
	return nil
}
