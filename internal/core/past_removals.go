package core

import (
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// Removals remembers which ids the last configurations have removed, because a configuration says only when it last lost any.
type Removals struct {
	since proto.Index // all after this entry are listed
	last  []removed
}

type removed struct {
	id proto.NodeID
	at proto.Index
}

const maxRemovals = 64

func (r *Removals) record(before, next proto.Configuration) {
	for _, m := range slices.Concat(before.Members, before.Vacancies) {
		if next.Slot(m.ID).ID == "" {
			r.last = append(slices.Clip(r.last), removed{m.ID, next.Index})
		}
	}
	for ; len(r.last) > maxRemovals; r.last = r.last[1:] {
		r.since = max(r.since, r.last[0].at)
	}
}

// MayHaveRemoved reports whether a configuration after an entry may have removed an id.
func (r Removals) MayHaveRemoved(id proto.NodeID, after proto.Index) bool {
	return after < r.since || slices.ContainsFunc(r.last, func(one removed) bool { return one.id == id && one.at > after })
}

// Removals returns what this node knows of past removals.
func (c *State) Removals() Removals { return c.removals }
