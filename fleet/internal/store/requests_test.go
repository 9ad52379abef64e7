package store

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// withRoomFor returns a shard whose bound is reached by so many empty replies.
func withRoomFor(t *testing.T, replies uint64) shard {
	options := optionsOn(vfs.NewMem())
	options.Limits.ReplyBytes = replies * (12 + recordOverhead)
	return openWith(t, options).shard(1)
}

// proposedAt returns the command as a leader proposes it at a time after the epoch.
func proposedAt(at time.Duration, c Command) Command {
	c.Time = epoch.Add(at).UnixMicro()
	return c
}

func TestRepliesExpireByTheTimesInTheLog(t *testing.T) {
	t.Parallel()
	m, chosen, drawn := newStore(t).shard(1), request(0, "emit"), request(0, "emit")
	drawn.Flags |= IsDrawn
	first, second := m.apply(chosen), m.apply(drawn)
	for _, at := range []time.Duration{9 * time.Minute, 11 * time.Minute, 23 * time.Hour, 26 * time.Hour} {
		for _, flags := range []Flags{0, IsDrawn} {
			other := request(at, "")
			other.Flags = flags
			m.apply(other)
		}
		for _, c := range []struct {
			Command
			want    Reply
			keptFor time.Duration
		}{{chosen, first, 24 * time.Hour}, {drawn, second, 10 * time.Minute}} {
			if reply := m.apply(c.Command); at > c.keptFor { // by a leader whose clock is behind
				require.Equal(t, Forgotten, reply.Code, "after %v", at)
			} else {
				require.Equal(t, c.want, reply, "after %v", at)
			}
		}
	}
	require.EqualValues(t, 2, m.Header().Events)
}

func TestBoundDropsTheOldestIDsAndRefusesOlderOnes(t *testing.T) {
	t.Parallel()
	m := withRoomFor(t, 3)
	at := func(id time.Duration) Reply { return m.apply(proposedAt(time.Minute, request(id*time.Second, "emit"))) }
	for _, id := range []time.Duration{5, 2, 7, 4, 9} {
		require.Equal(t, Done, at(id).Code)
	}
	require.Equal(t, []Code{Forgotten, Forgotten, Forgotten}, []Code{at(2).Code, at(3).Code, at(4).Code})
	require.Equal(t, Reply{Code: Done, Number: 1}, at(5))
	require.EqualValues(t, 5, m.Header().Events)
}

func TestIDsFromTheFutureAreNotDropped(t *testing.T) {
	t.Parallel()
	m := withRoomFor(t, 3)
	for i := range time.Duration(4) {
		require.Equal(t, Done, m.apply(proposedAt(0, request(time.Minute+i, ""))).Code)
	}
	require.Equal(t, Overloaded, m.apply(request(time.Second, "")).Code)
	require.Equal(t, Reply{Code: Done, Number: 1}, m.apply(proposedAt(time.Second, request(time.Minute, ""))))
	drawn := request(time.Second, "")
	drawn.Flags |= IsDrawn
	require.Equal(t, Done, m.apply(drawn).Code, "drawn ids have their own bound")
	require.Equal(t, Done, m.apply(request(61*time.Second, "")).Code)
}

func TestClosedShardOnlyRepeatsReplies(t *testing.T) {
	t.Parallel()
	m := newStore(t).shard(1)
	first := m.apply(request(1, "set:a:b get:a"))
	m.apply(Command{Op: OpClose})
	require.Equal(t, first, m.apply(request(1, "set:a:b get:a")))
	require.Equal(t, Closed, m.apply(request(2, "")).Code)
	reply, err := m.Query(t.Context(), "t", []byte("get:a"))
	require.NoError(t, err)
	require.Equal(t, Reply{Code: Closed}, reply)
}

func TestPassingRefusalIsNotStored(t *testing.T) {
	t.Parallel()
	m, c := newStore(t).shard(1), request(0, "set:a:b")
	c.Flags |= LacksSpace
	require.Equal(t, NoSpace, m.apply(c).Code)
	require.Empty(t, m.query("scan"))
	require.Equal(t, Done, m.apply(request(0, "set:a:b")).Code)
}
