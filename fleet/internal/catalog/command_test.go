package catalog

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft"
)

// history applies commands, and checks that none changes an earlier state.
type history struct {
	*State
	t     *testing.T
	index raft.Index
}

func (h *history) try(c Command) (err error) {
	before := h.State
	copied, err := Decode(encode(before))
	require.NoError(h.t, err)
	h.index++
	c.Random = uint64(h.index)
	h.State, err = before.Apply(h.index, &c)
	require.Equal(h.t, []any{copied.Hosts, copied.Tables, copied.Ranges}, []any{before.Hosts, before.Tables, before.Ranges})
	return err
}

func (h *history) apply(commands ...Command) {
	for _, c := range commands {
		require.NoError(h.t, h.try(c))
	}
}

func (h *history) shard() Shard { return h.Tables["t"].Shards[0] }

func (h *history) placement() []Placement {
	return []Placement{{Place{"t", 0}, h.shard().Group, []raft.NodeID{"a", "b"}}}
}

// withAttempt has the table "t", whose one shard is being founded.
func withAttempt(t *testing.T) *history {
	h := &history{State: new(State), t: t}
	h.apply(Command{Create: []NewTable{{Name: "t", Shards: 1}}})
	h.apply(Command{Attempts: h.placement()})
	return h
}

func TestOnlyTheFirstOfActivationAndAbandonmentCounts(t *testing.T) {
	h := withAttempt(t)
	first := h.placement()
	h.apply(Command{Attempts: first}, Command{Seen: first})
	require.True(t, h.IsDeleted(first[0].Group))
	require.Equal(t, Creating, h.Tables["t"].Stage)

	second := h.placement()
	h.apply(Command{Seen: second}, Command{Attempts: second}, Command{Dropped: second})
	require.Equal(t, Shard{Group: second[0].Group, IsActive: true, Hosts: second[0].Hosts}, h.shard())
	require.Equal(t, Active, h.Tables["t"].Stage)
}

func TestRecoveredCatalogDeletesNoGroupThatItMayHaveForgotten(t *testing.T) {
	h := withAttempt(t)
	attempt := h.placement()
	h.index += 1 << 40
	h.apply(Command{Attempts: attempt})
	require.Equal(t, attempt[0].Group, h.shard().Group, "it may have been activated")

	h.apply(Command{Drop: "t"}, Command{Dropped: attempt}, Command{Create: []NewTable{{Name: "t", Shards: 1}}})
	h.apply(Command{Attempts: h.placement()})
	h.apply(Command{Attempts: h.placement()})
	require.True(t, h.IsDeleted(attempt[0].Group))
	require.False(t, h.IsDeleted(attempt[0].Group+1), "the lost entries may have founded it")
}

func TestRefusedCommandChangesNothing(t *testing.T) {
	h := withAttempt(t)
	h.apply(Command{Addresses: map[raft.NodeID]string{"a": "a", "b": "b", "c": "c"}})
	before := h.State
	require.ErrorIs(t, h.try(Command{Create: []NewTable{{Name: "u", Shards: 1}, {Name: "t", Shards: 2}}}), ErrExists)
	require.ErrorIs(t, h.try(Command{Drop: "u", Pause: new(true)}), ErrNoTable)
	require.ErrorIs(t, h.try(Command{Retire: "d"}), ErrNoHost)
	require.ErrorIs(t, h.try(Command{Retire: "a"}), ErrTooFew)
	require.NoError(t, h.try(Command{}))
	require.Same(t, before, h.State)

	h.apply(Command{Drop: "t"})
	require.ErrorIs(t, h.try(Command{Create: []NewTable{{Name: "t", Shards: 1}}}), ErrDropping)
}

func TestDataOfALaterReleaseIsRefused(t *testing.T) {
	data, err := msgpack.Marshal(map[string]int{"Split": 1})
	require.NoError(t, err)
	m := NewCopy().Open()
	require.ErrorIs(t, m.ApplyTransaction([]raft.Command{{Index: 1, Data: data}}, make([]raft.ApplyResult, 1)), raft.ErrUnsupported)
	require.ErrorIs(t, m.RestoreFrom(t.Context(), bytes.NewReader(data)), raft.ErrUnsupported)
}
