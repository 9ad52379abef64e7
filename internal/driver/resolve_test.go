package driver

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/reading"
	proto "github.com/raft/raft/internal/proto"
)

// The rules of Resolve, one by one: a log of which entries 1 to 3 are compacted, 4 to 6 are
// committed and 7 is not.
func TestResolveFollowsTheLog(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("a", nodeState{log: "1 1 2 2 4 4 4", term: 4, commit: 6, compacted: 3})
	const committed, never, forgotten, open = "committed", "never", "forgotten", "open"
	for id, want := range map[proto.EntryID]string{
		{Index: 4, Term: 2}: committed, {Index: 5, Term: 4}: committed, {Index: 6, Term: 4}: committed,
		{Index: 4, Term: 1}: never, {Index: 4, Term: 3}: never, {Index: 5, Term: 2}: never, {Index: 6, Term: 5}: never,
		{Index: 7, Term: 3}: never, {Index: 9, Term: 2}: never, // behind a committed entry of a later term
		{Index: 7, Term: 4}: open, {Index: 7, Term: 5}: open, {Index: 9, Term: 4}: open,
		{Index: 3, Term: 2}: committed, // the last of what is compacted is known
		{Index: 3, Term: 1}: never,
		{Index: 2, Term: 1}: forgotten, {Index: 2, Term: 2}: forgotten, {Index: 1, Term: 1}: forgotten,
		{Index: 2, Term: 3}: never, {Index: 1, Term: 4}: never, // before a committed entry of an earlier term
	} {
		ended, at := open, proto.Index(0)
		wait := &reading.Resolution{EntryID: id, Done: func(index proto.Index, err error) {
			require.Equal(t, open, ended, "it ends once")
			at = index
			switch {
			case err != nil:
				require.ErrorIs(t, err, proto.ErrCompacted)
				ended = forgotten
			case index > 0:
				ended = committed
			default:
				ended = never
			}
		}}
		r.do("a", wait)
		require.Equal(t, want, ended, "entry %d of term %d", id.Index, id.Term)
		if want == committed {
			require.Equal(t, id.Index, at)
		}
		if want == open {
			r.do("a", reading.ResolveCancelled{Resolution: wait})
		}
	}
	require.Empty(t, r.driver("a").Stop(nil).Outcomes, "nothing is left of a wait")
}

// Waiting callers of Resolve are bounded, and all of them end when the node stops.
func TestResolutionsAreBounded(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("a", nodeState{log: "1 1 2", term: 2, commit: 2})
	var events []core.Event
	overloaded, stopped := 0, 0
	for range reading.MaxResolutions + 10 {
		events = append(events, &reading.Resolution{Index: 3, Term: 2, Done: func(_ proto.Index, err error) {
			if errors.Is(err, proto.ErrOverloaded) {
				overloaded++
			}
			if errors.Is(err, proto.ErrStopped) {
				stopped++
			}
		}})
	}
	r.do("a", events...)
	require.Equal(t, 10, overloaded)
	for _, o := range r.driver("a").Stop(nil).Outcomes {
		o.Done(o.Index, o.Err)
	}
	require.Equal(t, reading.MaxResolutions, stopped)
}
