package driver

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/inside"
	"github.com/raft/raft/internal/test/testenv"
)

// The exploration uses copies of a driver to return to an earlier state.

// clone returns an independent copy. That includes the answers to heartbeats that wait for a write, because the driver writes
// its reports into them when they leave.
func clone(original *Driver) *Driver {
	d := inside.Copy(copier, original)
	replies := *inside.Field[[]core.Reply](d.core, "held.replies")
	for i, r := range replies {
		if answer, ok := r.Response.(*proto.HeartbeatResponse); ok {
			own := *answer
			replies[i].Response = &own
		}
	}
	return d
}

// copier shares the callers that wait, and the structs of package proto, which never change.
var copier = &inside.Copier{IsShared: func(t reflect.Type) bool {
	isCaller := t.Kind() == reflect.Pointer && t.Implements(reflect.TypeFor[core.Event]())
	return isCaller || t.Kind() == reflect.Struct && t.PkgPath() == reflect.TypeFor[proto.Index]().PkgPath()
}}

// step holds the arguments of one call of Advance.
type step struct {
	now     time.Duration
	wait    time.Duration // the end of the election wait, which timeOut moves
	events  []core.Event
	batches []*CommandBatch
}

// describe formats the work of a step, for comparison.
func describe(w Work) string {
	text := fmt.Sprintln(w.Resets, w.LogLines, w.Failure, w.SnapshotReads, w.Closes, len(w.Chunks), len(w.Outcomes))
	if w.Save != nil {
		text += fmt.Sprintln(w.Save.HardState, w.Save.Commit, termsOf(w.Save.Entries), w.Save.Compacted)
	}
	if w.Apply != nil {
		text += fmt.Sprintln("apply", w.Apply.First, w.Apply.Last, w.Apply.Entries.Len(), w.Apply.Restore, w.Apply.Capture)
	}
	if w.Snapshot != nil {
		text += fmt.Sprintf("write %+v\n", w.Snapshot.Metadata)
	}
	for _, r := range w.Reads {
		text += fmt.Sprintf("read %+v\n", r)
	}
	for _, r := range w.Requests {
		text += fmt.Sprintf("to %s %T %+v\n", r.To, r.Message, withoutPointers(r.Message))
	}
	for _, r := range w.Replies {
		text += fmt.Sprintf("reply %T %+v %v\n", r.Response, r.Response, r.Err)
	}
	for _, f := range w.Failed {
		text += fmt.Sprintln("failed", f.First, f.Term, len(f.Proposals), f.Err)
	}
	return text
}

// Stepping a clone never changes the original, and equal events lead both to equal states.
func TestCloneIsIndependentAndActsAlike(t *testing.T) {
	t.Parallel()
	seeds := uint64(40)
	if !testenv.Full() {
		seeds = testenv.Size[uint64](3, 8)
	}
	for seed := range seeds {
		w := newWalk(t, seed, "a b c")
		clones := map[proto.NodeID]*Driver{}
		runs := map[proto.NodeID]int{}
		hashes := map[proto.NodeID]uint64{}
		record := func(n *rigNode, s step, out Work) {
			if clones[n.id] == nil || runs[n.id] != n.run {
				return
			}
			require.Equal(t, hashes[n.id], inside.Digest(clones[n.id]), "seed %d: stepping the original changed the clone", seed)
			inside.Set(clones[n.id].core, "timer.deadline", s.wait)
			before := inside.Digest(n.driver)
			require.Equal(t, describe(out), describe(clones[n.id].Advance(s.now, s.events, s.batches)), "seed %d", seed)
			require.Equal(t, before, inside.Digest(n.driver), "seed %d: stepping the clone changed the original", seed)
			require.Equal(t, before, inside.Digest(clones[n.id]), "seed %d: equal steps, equal hashes", seed)
			hashes[n.id] = before
		}
		w.watch = record
		for i := range testenv.Size(300, 600) {
			if i%50 == 0 {
				clear(clones)
				for _, id := range w.ids {
					if w.up(id) {
						clones[id] = clone(w.node(id).driver)
						hashes[id], runs[id] = inside.Digest(clones[id]), w.node(id).run
						require.Equal(t, inside.Digest(w.node(id).driver), hashes[id])
					}
				}
			}
			w.act()
		}
	}
}

// The rig is deterministic: two walks of one seed end in the same states.
func TestEqualWalksHaveEqualHashes(t *testing.T) {
	for seed := range testenv.Size[uint64](3, 6) {
		one, two := newWalk(t, seed, "a b c"), newWalk(t, seed, "a b c")
		for i := range testenv.Size(150, 500) {
			one.act()
			two.act()
			for _, id := range one.ids {
				require.Equal(t, one.up(id), two.up(id))
				if one.up(id) {
					require.Equal(t, inside.Digest(one.node(id).driver), inside.Digest(two.node(id).driver), "seed %d, action %d", seed, i)
				}
			}
		}
	}
}

// withoutPointers returns a value that prints the same for equal messages.
func withoutPointers(message any) any {
	if r, ok := message.(*proto.VoteRequest); ok && r.Members != nil {
		plain := *r
		plain.Members = nil
		return []any{plain, proto.ListedMembers(r)}
	}
	return message
}
